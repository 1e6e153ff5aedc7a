/** Requests for stored events that wait until an earlier one is done. */
import assert from "node:assert/strict";
import { PendingReplays } from "../../../lib/hub/session/replay.ts";
import type { SubscribeRequest } from "../../../lib/hub/protocol/subscribe_request.ts";
import { workSlice } from "../../../lib/internal/async/event_loop.ts";

function request(ref: number, ...filters: string[]): SubscribeRequest {
  return { topic: filters, ref, filters, from: "start", via: false };
}

Deno.test("a pending replay begins without the filters that were cancelled meanwhile", () => {
  const pending = new PendingReplays();
  for (const asked of [request(1, "a", "b"), request(2, "b"), request(3, "b", "c")]) {
    assert.equal(workSlice(pending.add(asked)), true);
  }
  assert.equal(pending.filters, 5);
  pending.cancel("b");
  pending.cancel("unknown");
  assert.equal(pending.filters, 2);
  assert.deepEqual(pending.shift(), { ...request(1, "a", "b"), filters: ["a"] });
  assert.deepEqual(pending.shift()?.filters, ["c"]);
  assert.equal(pending.shift(), undefined);
  assert.equal(pending.filters, 0);
});

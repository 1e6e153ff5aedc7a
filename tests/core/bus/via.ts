/** Checks that a bus keeps the `via` of an event. */
import assert from "node:assert/strict";
import { generateIdentity } from "../../../lib/core/bus/identity.ts";
import type { RawBus } from "../../../lib/backends/mod.ts";
import { take } from "../../support/reading.ts";

/** Publishes an event that has been on other buses and one that has not. Returns the `via` of both. */
export async function checkVia(bus: RawBus): Promise<void> {
  const via = [generateIdentity(), generateIdentity()];
  await using events = bus.subscribe(">");
  await events.ready;
  await bus.publish("n", "1", { via });
  await bus.publish("n", "2");
  const [linked, plain] = await take(events, 2);
  assert.deepEqual([linked.via, "via" in plain], [via, false]);
}

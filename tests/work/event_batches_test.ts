/** Batches of events, which become jobs. */
import assert from "node:assert/strict";
import { EventBatches } from "../../lib/work/event_batches.ts";
import { MemoryBus } from "../../mod.ts";
import { within } from "../support/deadline.ts";

Deno.test("a batch ends when its subscription catches up without another event", async () => {
  await using bus = new MemoryBus();
  await using events = bus.subscribe("a");
  await events.ready;
  let caughtUp = false;
  Object.defineProperty(events, "caughtUp", { get: () => caughtUp });
  const batch = new EventBatches(events).next(10, () => setTimeout(() => caughtUp = true));
  await bus.publish("a", "x");
  assert.equal(await within(batch, "the end of the batch"), 1);
});

/** The subscription of a bus that stores no events, fed as a backend feeds it. */
import assert from "node:assert/strict";
import { RawEvent } from "../../../../lib/backends/mod.ts";
import { LiveBudget, QueuedEvent, QueuedSubscription } from "../../../../lib/core/bus/subscription/queued.ts";
import type { EventOrError, ReaderOptions } from "../../../../lib/core/bus/subscription/subscription.ts";
import { GapError, UnreadableEventError } from "../../../../mod.ts";
import { REJECT_ON_LOSS, take } from "../../../support/reading.ts";

function createEvent(year: number, payload = new Uint8Array(0)): RawEvent {
  return new RawEvent({ id: `${year}`, time: `${year}-01-01T00:00:00.000000000Z`, topic: "n", payload });
}

function subscribe(contents: readonly EventOrError[], options: ReaderOptions = {}): QueuedSubscription {
  const events = new QueuedSubscription(new LiveBudget(), { ...REJECT_ON_LOSS, ...options }, () => {});
  events.begin();
  for (const content of contents) events.deliver(new QueuedEvent(content));
  return events;
}

Deno.test("a queue reports a gap and an unreadable event in their places, and knows their times", async () => {
  const [lost, damaged, last] = [2001, 2002, 2003].map((year) => createEvent(year));
  const gap = new GapError("bus", { after: undefined, until: lost });
  const unreadable = new UnreadableEventError("damaged", { event: damaged });
  await using events = subscribe([gap, unreadable, last]);
  for (const [error, { time }] of [[gap, lost], [unreadable, damaged]] as const) {
    assert.equal(events.unreadTime, time);
    await assert.rejects(take(events, 1), error);
  }
  assert.deepEqual(await take(events, 1), [last]);
});

Deno.test("a queue with an end time returns only the events before it", async () => {
  const [early, level, late] = [2001, 2002, 2003].map((year) => createEvent(year));
  await using events = subscribe([level, late, early], { until: { before: level.time } });
  assert.deepEqual(await take(events, 3), [early]);
});

Deno.test("a queue that fails twice returns its events, then the first error", async () => {
  await using events = subscribe([createEvent(2001)]);
  for (const message of ["first", "second"]) events.fail(new Error(message));
  assert.equal((await take(events, 1))[0].id, "2001");
  await assert.rejects(take(events, 1), /first/);
});

Deno.test("a long queue does not keep the larger buffers of its later payloads in memory", async () => {
  const event = createEvent(2001, new Uint8Array(1000).fill(7).subarray(0, 2));
  const gap = new GapError("bus", { after: undefined, until: event });
  await using events = subscribe([...Array(1025).fill(event), gap]);
  const { payload } = (await take(events, 1025))[1024];
  assert.deepEqual([...new Uint8Array(payload.buffer)], [7, 7]);
  await assert.rejects(take(events, 1), gap);
});

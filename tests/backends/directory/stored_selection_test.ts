/** Subscriptions that begin with the last events of their topics, or at a time, and that end. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import type { RawSubscribeOptions } from "../../../lib/core/bus/bus.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Publishes one event a second from 08:00:00 on, and returns the bus. */
async function busWith(path: string, ...topics: readonly string[]): Promise<DirectoryBus> {
  let moment = BigInt(Date.parse("2026-12-01T08:00:00Z")) * 1_000_000n;
  const bus = new DirectoryBus(path, { clock: () => (moment += 1_000_000_000n) - 1_000_000_000n });
  for (const topic of topics) await bus.publish(topic, "");
  return bus;
}

/** Returns the topic and the second of each event that a subscription returns until it ends. */
async function readEvents(bus: DirectoryBus, filter: string, options: RawSubscribeOptions): Promise<string[]> {
  const events: string[] = [];
  const all = async () => {
    for await (const { topic, time } of bus.subscribe(filter, options)) events.push(`${topic} ${time.slice(17, 19)}`);
  };
  await within(all(), "the end");
  return events;
}

Deno.test("a subscription begins with the last event of each topic that matches", async () => {
  using directory = temporaryDirectory();
  await using bus = await busWith(directory.path, "a.x", "b", "a.y", "a.x", "a.y", "b");
  assert.deepEqual(await readEvents(bus, "a.*", { from: "latest", until: "now" }), ["a.x 03", "a.y 04"]);
  await using live = bus.subscribe(">", { from: "latest" });
  await live.ready;
  await bus.publish("a.x", "");
  const topics = [];
  for (let count = 0; count < 4; count++) topics.push((await within(live.next(), "an event")).value?.topic);
  assert.deepEqual(topics, ["a.x", "a.y", "b", "a.x"]);
});

Deno.test("a subscription returns the events of a period", async () => {
  using directory = temporaryDirectory();
  await using bus = await busWith(directory.path, "a", "b", "a", "b", "a");
  const from = { since: "2026-12-01T08:00:01Z" };
  assert.deepEqual(await readEvents(bus, ">", { from, until: "now" }), ["b 01", "a 02", "b 03", "a 04"]);
  assert.deepEqual(await readEvents(bus, ">", { from, until: { before: "2026-12-01T08:00:03Z" } }), ["b 01", "a 02"]);
  assert.deepEqual(await readEvents(bus, "a", { from: { last: 2 }, until: "now" }), ["a 02", "a 04"]);
  assert.throws(() => bus.subscribe(">", { from: { since: "yesterday" } }), /"yesterday" is not a time/);
});

Deno.test("a subscription ends at a time to come, and returns the live events before it", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const events = bus.subscribe(">", { until: { before: new Date(Date.now() + 3000).toISOString() } });
  await events.ready;
  await bus.publish("a", "");
  assert.equal((await within(events.next(), "the event")).value?.topic, "a");
  assert.equal((await within(events.next(), "the end")).done, true);
});

Deno.test("a cursor returns what has come since its last run, and ends", async () => {
  using directory = temporaryDirectory();
  await using bus = await busWith(`${directory.path}/bus`, "a", "b", "c");
  const options = {
    from: { since: "2026-12-01T08:00:01Z" },
    until: "now",
    cursor: `${directory.path}/cursor`,
  } as const;
  assert.deepEqual(await readEvents(bus, ">", options), ["b 01", "c 02"]);
  assert.deepEqual(await readEvents(bus, ">", options), []);
  await bus.publish("d", "");
  assert.deepEqual(await readEvents(bus, ">", options), ["d 03"]);
});

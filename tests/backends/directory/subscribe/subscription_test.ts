/** How a subscription to a directory ends, and which events it leaves out. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/directory/mod.ts";
import { UnreadableEventError } from "../../../../lib/bus/errors.ts";
import { BusEvent } from "../../../../lib/bus/event/event.ts";
import { positionAfter } from "../../../../lib/bus/position/position.ts";
import { ArrivalLog } from "../../../../lib/backends/directory/arrivals/log.ts";
import { formatName, parseName } from "../../../../lib/backends/directory/names/name.ts";
import { DirectorySubscription } from "../../../../lib/backends/directory/subscribe/subscription.ts";
import { within } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { make, nameAt } from "../bus_files.ts";

Deno.test("a subscription returns an event that is published a moment before its end", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using others = bus.subscribe(">");
  await others.ready;
  const end = Date.now() + 100;
  const events = bus.subscribe(">", { until: { before: new Date(end).toISOString() } });
  const next = events.next();
  await events.ready;
  // No watch event is read before the end has come.
  while (Date.now() < end);
  const name = formatName(BigInt(end - 1) * 1_000_000n, "a");
  make(directory.path, [name]);
  assert.equal((await within(next, "the event")).value?.id, name);
  assert.equal((await within(events.next(), "the end")).done, true);
});

Deno.test("a subscription from the last events skips an event found after a newer one of its topic", async () => {
  const log = new ArrivalLog();
  const subscription = new DirectorySubscription({
    bus: "bus",
    read: (id) => new BusEvent({ id, payload: new Uint8Array(), ...parseName(id) ?? { time: "", topic: "" } }),
    log,
    filters: [">"],
    start: undefined,
    options: {},
    catchUp: () => Promise.resolve(),
    release: () => {},
  });
  subscription.begin({ late: [], rest: [nameAt(1)], settled: undefined, isPartial: true });
  for (const name of [nameAt(3), nameAt(2), nameAt(2, "other"), nameAt(4)]) subscription.arrived(log.push(name));
  const found = [];
  for (let count = 0; count < 4; count++) found.push((await within(subscription.next(), "an event")).value?.id);
  assert.deepEqual(found, [nameAt(1), nameAt(3), nameAt(2, "other"), nameAt(4)]);
});

Deno.test("a subscriber that is behind reads no event from after the end of its subscription", async () => {
  const log = new ArrivalLog();
  const read: string[] = [];
  const subscription = new DirectorySubscription({
    bus: "bus",
    read: (id) => {
      read.push(id);
      return new BusEvent({ id, payload: new Uint8Array(), ...parseName(id) ?? { time: "", topic: "" } });
    },
    log,
    filters: [">"],
    start: undefined,
    options: { until: { before: parseName(nameAt(3))?.time ?? "" } },
    catchUp: () => Promise.resolve(),
    release: () => {},
  });
  subscription.begin({ late: [], rest: [nameAt(1)], settled: undefined });
  for (const name of [3, 4, 2, 5].map((at) => nameAt(at))) subscription.arrived(log.push(name));
  const found = [];
  for await (const { id } of subscription) found.push(id);
  assert.deepEqual([found, read], [[nameAt(1), nameAt(2)], [nameAt(1), nameAt(2)]]);
});

Deno.test("a subscription to stored events rejects if they cannot be read", async () => {
  using directory = temporaryDirectory();
  Deno.writeTextFileSync(`${directory.path}/events`, "");
  await using bus = new DirectoryBus(directory.path);
  for (const from of ["start", "latest"] as const) {
    await assert.rejects(bus.subscribe(">", { from, until: "now" }).next(), /not a directory/);
  }
});

Deno.test("a live event that cannot be read is reported once, and the next one is returned", async () => {
  const log = new ArrivalLog();
  const reported: string[] = [];
  const subscription = new DirectorySubscription({
    bus: "bus",
    read: (id) => {
      if (id === nameAt(1)) throw new UnreadableEventError(id);
      return new BusEvent({ id, payload: new Uint8Array(), ...parseName(id) ?? { time: "", topic: "" } });
    },
    log,
    filters: [">"],
    start: undefined,
    options: { onUnreadable: ({ message }) => void reported.push(message) },
    catchUp: () => Promise.resolve(),
    release: () => {},
  });
  subscription.begin({ late: [], rest: [], settled: undefined });
  for (const name of [nameAt(1), nameAt(2)]) subscription.arrived(log.push(name));
  assert.equal((await within(subscription.next(), "the second event")).value?.id, nameAt(2));
  assert.deepEqual(reported, [nameAt(1)]);
});

Deno.test("a subscription that resumes until now returns an event that was published just before", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using publisher = new DirectoryBus(directory.path);
  await bus.publish("other", "");
  await using live = bus.subscribe("n", { windowMs: 0 });
  await live.ready;
  await publisher.publish("n", "first");
  for (const payload of "12345") {
    const { value } = await within(live.next(), "the last event");
    const from = value && positionAfter(value, { settled: live.settled, listed: undefined });
    await publisher.publish("n", payload);
    assert.deepEqual(await Array.fromAsync(bus.subscribe("n", { from, until: "now" }), (event) => event.text()), [
      payload,
    ]);
  }
});

for (const isPartial of [false, true]) {
  const when = isPartial ? "before" : "after";
  Deno.test(`a subscription catches up only with the gap for a new event that it misses ${when} its first listing`, async () => {
    const log = new ArrivalLog();
    const gap = Promise.withResolvers<string>();
    await using subscription = new DirectorySubscription({
      bus: "bus",
      read: () => "gone",
      log,
      filters: [">"],
      start: undefined,
      options: { onGap: ({ until }) => gap.resolve(until.id) },
      catchUp: () => Promise.resolve(),
      release: () => {},
    });
    subscription.begin({ late: [], rest: [], settled: undefined, isPartial });
    subscription.next();
    const name = formatName(BigInt(Date.now() + 1000) * 1_000_000n, "n");
    subscription.missed(log.push(name), name);
    assert.equal(subscription.caughtUp, false);
    assert.equal(await within(gap.promise, "the gap"), name);
  });
}

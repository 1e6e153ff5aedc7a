/** Retained events: which ones a bus returns, and that they outlast the removal of old events. */
import assert from "node:assert/strict";
import type { RawBus } from "../core/bus/bus.ts";
import { subscribeResumably } from "../servers/shared/resumable_subscription.ts";
import { type Backend, type StoringBackend, testOn, testOnStores } from "./backend.ts";
import { within } from "./support/deadline.ts";
import { awaitReady, REJECT_ON_LOSS, take, takeTexts } from "./support/reading.ts";

const RETAIN = { headers: { retain: "true" } };

/** Returns the topic and the payload of each retained event, sorted. */
async function listRetained(bus: RawBus, filter: string | string[] = ">"): Promise<string[]> {
  await using retained = bus.subscribe(filter, { from: "retained", until: "now", ...REJECT_ON_LOSS });
  return (await Array.fromAsync(retained, (event) => `${event.topic} ${event.text()}`)).sort();
}

/** Returns the retained count and the later ones, up to a number. */
async function readCounts(bus: RawBus, last: number): Promise<number[]> {
  await using events = bus.subscribe("count", { ...REJECT_ON_LOSS, from: "retained" });
  const counts: number[] = [];
  while (counts.at(-1) !== last) counts.push(...(await takeTexts(events, 1)).map(Number));
  return counts;
}

/** Tests a bus that has retained events, or a server of one. */
export function testRetained(backend: Backend): void {
  testOn(backend, "each topic retains its last marked event, until an empty one clears it", async (bus) => {
    assert.deepEqual(await listRetained(bus), []);
    await bus.publish("home.door", "toggle");
    await bus.publish("home.door", "toggle", { headers: { retain: "false", note: '"retain":"true"' } });
    assert.deepEqual(await listRetained(bus), []);

    await bus.publish("home.lamp", "old", RETAIN);
    await bus.publish("garden", "dry", RETAIN);
    await bus.publish("home.lamp", "keep", RETAIN);
    await bus.publish("home.lamp", "other");
    await bus.publish("home.lamp", "");
    assert.deepEqual(await listRetained(bus), ["garden dry", "home.lamp keep"]);
    assert.deepEqual(await listRetained(bus, "home.*"), ["home.lamp keep"]);
    assert.deepEqual(await listRetained(bus, ["home.lamp", "home.>"]), ["home.lamp keep"]);
    assert.deepEqual(await listRetained(bus, "home.door"), []);

    await bus.publish("home.lamp", "", RETAIN);
    assert.deepEqual(await listRetained(bus), ["garden dry"]);
    assert.deepEqual(await listRetained(bus, "home.lamp"), []);
  });

  testOn(backend, "a retained event is delivered live once, and later with its headers and bytes", async (bus) => {
    await using live = await awaitReady(bus.subscribe(">"));
    const [payload, headers] = [new Uint8Array([0, 255, 10]), { retain: "true", "content-type": "image/png" }];
    await bus.publish("photo", payload, { headers });
    await bus.publish("end", "");
    assert.deepEqual((await take(live, 2)).map(({ topic }) => topic), ["photo", "end"]);

    await using retained = bus.subscribe("photo", { from: "retained", until: "now", resumable: true });
    const [event] = await take(retained, 1);
    assert.deepEqual([[...event.payload], event.headers, retained.position], [[...payload], headers, undefined]);
  });

  testOn(backend, "a retained event has the id and the time with which it was published", async (bus) => {
    const { id, time } = await bus.publish("lamp", "on", RETAIN);
    const [event] = await take(bus.subscribe("lamp", { from: "retained", until: "now" }), 1);
    assert.deepEqual([event.id, event.time], [id, time]);
  });

  testOn(backend, "live events follow the retained ones", async (bus) => {
    await bus.publish("home.lamp", "on", RETAIN);
    await bus.publish("home.door", "toggle");
    await using events = await awaitReady(bus.subscribe("home.*", { ...REJECT_ON_LOSS, from: "retained" }));
    await bus.publish("home.door", "open");
    await bus.publish("home.lamp", "off", RETAIN);
    await bus.publish("home.lamp", "", RETAIN);
    const texts = await takeTexts(events, 3);
    // The retained event may have been replaced before it was read.
    if (texts[0] === "on") texts.push(...await takeTexts(events, 1));
    assert.deepEqual(texts.slice(-3), ["open", "off", ""]);
    await bus.publish("home.lamp", "dim", RETAIN);
    assert.deepEqual(await takeTexts(bus.subscribe("home.*", { from: "retained" }), 1), ["dim"]);
  });

  testOn(backend, "no change is lost or repeated between the retained and the live events", async (bus) => {
    await bus.publish("count", "0", RETAIN);
    const reading: Promise<number[]>[] = [];
    for (let count = 1; count <= 20; count++) {
      const publishing = bus.publish("count", `${count}`, RETAIN);
      reading.push(readCounts(bus, 20));
      await publishing;
    }
    for (const counts of await Promise.all(reading)) {
      assert.deepEqual(counts, Array.from(counts, (_, at) => 21 - counts.length + at));
    }
  });
}

/** Tests the retained events of a backend that stores events, and removes old ones. */
export function testRetainedAfterRemoval(backend: StoringBackend, { hasDelayedEvents = true } = {}): void {
  testOn(backend, "an event that deduplication drops is not retained", async (bus) => {
    await bus.publish("door", "open", { ...RETAIN, key: "1" });
    await bus.publish("door", "ajar", { ...RETAIN, key: "1" });
    await bus.publish("door", "knock", { key: "2" });
    await bus.publish("door", "closed", { ...RETAIN, key: "2" });
    assert.deepEqual(await listRetained(bus), ["door open"]);
  });

  testOnStores(backend, "the last event of concurrent publishers is the retained one", async (create) => {
    await using stack = new AsyncDisposableStack();
    const store = create();
    const [bus, other] = [store.open(), store.open()].map((bus) => stack.use(bus));
    const topics = Array.from({ length: 20 }, (_, number) => `lamp${number}`);
    for (const topic of topics) {
      await Promise.all([bus, other, bus, other].map((each, at) => each.publish(topic, `${at}`, RETAIN)));
    }
    const latest = await take(stack.use(bus.subscribe(">", { from: "latest" })), topics.length);
    assert.deepEqual(await listRetained(bus), latest.map((event) => `${event.topic} ${event.text()}`).sort());
  });

  testOn(
    backend,
    "a topic does not go back to an earlier state for a client that resumes its retained events",
    async (bus) => {
      const topics = Array.from({ length: 200 }, (_, number) => `lamp.${number}`);
      const publishAll = (text: string) => Promise.all(topics.map((topic) => bus.publish(topic, text, RETAIN)));
      await publishAll("1");
      const request = { filters: ["lamp.*"], from: "retained" } as const;
      const first = await awaitReady(subscribeResumably(bus, request, REJECT_ON_LOSS));
      await first.return();
      const resumed = await awaitReady(subscribeResumably(bus, { ...request, end: first.end }, REJECT_ON_LOSS));
      for (const text of ["2", "3", "4"]) await publishAll(text);
      const states = new Map<string, string>();
      for (let finished = 0; finished < topics.length;) {
        const { value } = await within(resumed.next(), "an event");
        assert(value !== undefined && value.text() > (states.get(value.topic) ?? ""));
        states.set(value.topic, value.text());
        if (value.text() === "4") finished++;
      }
      await resumed.return();
    },
  );

  testOnStores(backend, "retained events outlast the removal of old events, also a delayed one", async (create) => {
    const store = create();
    const ids: string[] = [];
    {
      await using bus = store.open();
      await using live = await awaitReady(bus.subscribe("delayed"));
      const due = hasDelayedEvents ? new Date(Date.now() + 50).toISOString() : undefined;
      await bus.publish("delayed", "due", { ...RETAIN, due });
      ids.push((await take(live, 1))[0].id);
      for (const [topic, payload] of [["lamp", "old"], ["lamp", "keep"], ["cleared", "on"], ["cleared", ""]]) {
        ids.push((await bus.publish(topic, payload, RETAIN)).id);
      }
      ids.push((await bus.publish("lamp", "other")).id);
    }
    await store.remove(ids, ids.length);
    await using bus = store.open();
    assert.deepEqual(await listRetained(bus), ["delayed due", "lamp keep"]);
  });
}

/** Live events, and the input that every bus refuses. */
import assert from "node:assert/strict";
import type { RawBus, RawPublishOptions } from "../core/bus/bus.ts";
import type { Capabilities } from "../core/bus/capabilities.ts";
import { removeOrigin } from "../core/bus/publish/origin.ts";
import { reply } from "../core/bus/request.ts";
import { trySubscribe } from "../core/bus/subscription/probe.ts";
import { MAX_PAYLOAD_BYTES } from "../core/event/limits.ts";
import { TopicError } from "../core/event/topic.ts";
import { RefusedEventError } from "../platform/errors/bus_error.ts";
import { type Backend, testOn } from "./backend.ts";
import { within } from "./support/deadline.ts";
import { awaitReady, decodePayloads, take, takeTexts } from "./support/reading.ts";

/** Calls `publish` with a value that its type forbids, as JavaScript can. */
const publishAny = (bus: Pick<RawBus, "publish">, topic: unknown, payload: unknown): Promise<unknown> =>
  Reflect.apply(bus.publish, bus, [topic, payload]);

/** Values that are not a payload, and their names in the error. */
const INVALID_PAYLOADS: [payload: unknown, name: string][] = [
  [{ a: 1 }, "an Object"],
  [[1, 2], "an Array"],
  [undefined, "undefined"],
  [null, "null"],
  [5, "a Number"],
  [true, "a Boolean"],
  [new ArrayBuffer(3), "an ArrayBuffer"],
  [new DataView(new ArrayBuffer(3)), "a DataView"],
  [Uint16Array.of(1), "a Uint16Array"],
  [new Uint8ClampedArray(1), "a Uint8ClampedArray"],
];

/** Names that are not topics, since they have a segment that only a filter may have. */
const FILTERS = ["*", ">", "a.*", "a.>", "*.a", "a.>.b", "message.sent:*", "a:*.b", "a:b:*"];

/** Tests the live events of a backend. */
export function testEvents(backend: Backend): void {
  testCapabilities(backend);

  testOn(backend, "a publisher may change its bytes as soon as it has called publish", async (bus) => {
    await using events = await awaitReady(bus.subscribe("a"));
    const payload = new TextEncoder().encode("first");
    await Promise.all([bus.publish("a", payload), payload.fill(0)]);
    assert.deepEqual(await takeTexts(events, 1), ["first"]);
  });

  testOn(backend, "each subscriber receives the events that match, once, in order", async (bus) => {
    const subscriptions = [">", ["color", "*", "c.*"], "color", ["c.*", "*.d", "message:*"]].map((filter) =>
      bus.subscribe(filter)
    );
    await Promise.all(subscriptions.map(({ ready }) => ready));
    const events = [["color", "red"], ["c.d", "x"], ["number", "one"], ["message:5", "hi"], ["color", "blue"]];
    for (const [topic, payload] of events) await bus.publish(topic, payload);
    const [all, some, colors, overlapping] = subscriptions;
    assert.deepEqual(await takeTexts(all, 5), ["red", "x", "one", "hi", "blue"]);
    assert.deepEqual(await takeTexts(some, 5), ["red", "x", "one", "hi", "blue"]);
    assert.deepEqual(await takeTexts(colors, 2), ["red", "blue"]);
    assert.deepEqual(await takeTexts(overlapping, 2), ["x", "hi"]);
  });

  testOn(backend, "a last * or name:* takes an id with dots, and any other * takes one segment", async (bus) => {
    const topics = ["m.to:ann@example.com", "m.to:.rc", "m.cc:ann.lee", "m.to:a:b.c:d", "m.to:bob", "m.a.b"];
    const cases = [
      { filters: ["m.to:*", "m.to:bob"], wanted: topics.filter((topic) => topic.startsWith("m.to:")) },
      { filters: ["m.*"], wanted: topics.slice(0, -1) },
      { filters: ["m.to:*.com", "m.*.lee"], wanted: ["m.to:ann@example.com", "m.cc:ann.lee"] },
      { filters: ["m.to:ann@example.com"], wanted: ["m.to:ann@example.com"] },
    ];
    const subscriptions = cases.map(({ filters }) => bus.subscribe([...filters, "end"]));
    await Promise.all(subscriptions.map(({ ready }) => ready));
    for (const topic of [...topics, "end"]) await bus.publish(topic, "");
    for (const [index, { wanted }] of cases.entries()) {
      const received = await take(subscriptions[index], wanted.length + 1);
      assert.deepEqual(received.map(({ topic }) => topic), [...wanted, "end"]);
    }
  });

  testOn(backend, "an event arrives to the byte, with the id and the time that its publisher received", async (bus) => {
    await using events = await awaitReady(bus.subscribe(">"));
    const topic = "a.é/50%";
    for (
      const payload of [new Uint8Array(), Uint8Array.of(0, 255, 10, 13), new TextEncoder().encode('{ "n": 1.0 }\n')]
    ) {
      const { id, time } = await bus.publish(topic, payload);
      const [event] = await take(events, 1);
      assert.deepEqual({ ...event }, { id, time, topic, payload });
    }
  });

  testOn(backend, "events keep their order when the publisher does not wait for each", async (bus) => {
    await using events = await awaitReady(bus.subscribe("n"));
    const payloads = Array.from({ length: 200 }, (_, i) => `${i}`);
    await Promise.all(payloads.map((payload) => bus.publish("n", payload)));
    assert.deepEqual(await takeTexts(events, payloads.length), payloads);
  });

  testOn(backend, "a batch has a result for each event, and stops at a failure only on request", async (bus) => {
    await using events = await awaitReady(bus.subscribe("n"));
    const batch = ["n", "n..", "n"].map((topic, i) => ({ topic, payload: `${i}` }));
    const results = [...await bus.publishBatch(batch, { stopOnFailure: true }), ...await bus.publishBatch(batch)];
    const received = await take(events, 3);
    assert.deepEqual(decodePayloads(received), ["0", "0", "2"]);
    const [first, second, third] = received.map(({ id }) => id);
    const outcomes = results.map((result) => result instanceof Error ? result.name : result.id);
    assert.deepEqual(outcomes, [first, "TopicError", "BusError", second, "TopicError", third]);
  });

  testOn(backend, "a request returns its answer", async (bus) => {
    await using requests = await awaitReady(bus.subscribe("double"));
    const answer = bus.request("double", "21");
    const [request] = await take(requests, 1);
    assert(await reply(bus, request, "42"));
    assert.equal((await answer).text(), "42");
  });

  testOn(backend, "waiting calls of next() are answered in their order", async (bus) => {
    const events = await awaitReady(bus.subscribe(">"));
    const reads = [events.next(), events.next(), events.next()];
    for (const payload of ["1", "2"]) await bus.publish("a", payload);
    assert.deepEqual(decodePayloads([(await reads[0]).value, (await reads[1]).value]), ["1", "2"]);
    await events.return();
    assert.deepEqual(await reads[2], { done: true, value: undefined });
  });

  testOn(backend, "leaving the loop, disposing, a signal and closing the bus end a subscription", async (bus) => {
    const stop = new AbortController();
    const [left, disposed, stopped, ended] = [{}, {}, { signal: stop.signal }, {}].map((options) =>
      bus.subscribe(">", options)
    );
    await Promise.all([left, disposed, stopped, ended].map(({ ready }) => ready));
    await bus.publish("a", "1");
    for await (const _ of left) break;
    await disposed[Symbol.asyncDispose]();
    stop.abort();
    await bus[Symbol.asyncDispose]();
    for (const subscription of [left, disposed, stopped, ended]) {
      assert.deepEqual(await within(subscription.next(), "the end"), { done: true, value: undefined });
    }
    const preAborted = bus.subscribe(">", { signal: AbortSignal.abort() });
    assert.deepEqual(await within(preAborted.next(), "the end"), { done: true, value: undefined });
  });

  testOn(
    backend,
    "publish rejects with a TypeError when a payload is neither a string nor a Uint8Array",
    async (bus) => {
      await using events = await awaitReady(bus.subscribe(">"));
      for (const [payload, kind] of INVALID_PAYLOADS) {
        await assert.rejects(publishAny(bus, "t", payload), (error) => {
          assert(error instanceof TypeError, String(error));
          assert.match(error.message, new RegExp(`^cannot publish "t": its payload is ${kind}; pass a string`));
          return true;
        });
      }
      await assert.rejects(publishAny(bus, 5, "x"), TypeError);
      await bus.publish("t", Uint8Array.of(111, 107));
      assert.deepEqual(await takeTexts(events, 1), ["ok"]);
    },
  );

  testOn(backend, "publish rejects with a TopicError when a topic is a filter", async (bus) => {
    await using events = await awaitReady(bus.subscribe(">"));
    for (const topic of FILTERS) {
      await assert.rejects(bus.publish(topic, "x"), (error) => {
        assert(error instanceof TopicError, String(error));
        assert.match(error.message, /is a filter, not a topic: no segment may be \* or >, or end with :\*$/);
        return true;
      });
    }
    await bus.publish("a*.*b.c>:d", "ok");
    assert.deepEqual(await takeTexts(events, 1), ["ok"]);
  });

  testOn(backend, "publish rejects with a RefusedEventError when a payload is longer than the limit", async (bus) => {
    await using events = await awaitReady(bus.subscribe(">"));
    for (const payload of [new Uint8Array(MAX_PAYLOAD_BYTES + 1), "é".repeat(MAX_PAYLOAD_BYTES / 2) + "x"]) {
      await assert.rejects(bus.publish("t", payload), (error) => {
        assert(error instanceof RefusedEventError, String(error));
        assert.match(
          error.message,
          /^cannot publish "t": its payload has 10485761 bytes, and 10485760 are allowed; /,
        );
        return true;
      });
    }
    await bus.publish("t", "ok");
    assert.deepEqual(await takeTexts(events, 1), ["ok"]);
  });
}

// The capabilities of a bus: it has each feature that it reports, and refuses the others.

/** Options of `publish`, each with the capability that it needs. */
const OPTIONS: readonly [keyof Capabilities, RawPublishOptions][] = [
  ["headers", { headers: { a: "b" } }],
  ["headers", { via: ["0".repeat(32)] }],
  ["headers", { time: "2026-05-08T12:34:56.123456789Z" }],
  ["deduplication", { key: "short" }],
  ["lastingKeys", { key: "long", keyForMs: 30 * 86_400_000 }],
  ["producers", { producer: { id: "counting", sequence: 0, oldest: 0 } }],
  ["scheduling", { due: "2100-01-01T00:00:00Z" }],
  ["scheduling", { cron: "0 3 1 1 *", timeZone: "UTC" }],
  ["scheduling", { due: "2100-01-01T00:00:00Z", key: "delayed" }],
  ["sync", { sync: true }],
];

/** Options that no bus takes, each with the capability without which it may report `unsupported` instead. */
const INVALID_OPTIONS: typeof OPTIONS = [
  ["headers", { headers: { "a b": "c" } }],
  ["headers", { time: "yesterday" }],
  ["headers", { via: ["nowhere"] }],
  ["deduplication", { key: "" }],
  ["deduplication", { key: "a\0b" }],
  ["lastingKeys", { keyForMs: 60_000 }],
  ["lastingKeys", { key: "k", keyForMs: 0 }],
  ["lastingKeys", { key: "k", keyForMs: 366 * 86_400_000 }],
  ["lastingKeys", { key: "k", keyForMs: 60_000, cron: "0 3 1 1 *", timeZone: "UTC" }],
  ["producers", { producer: { id: "counting", sequence: 1024, oldest: 0 } }],
  ["producers", { producer: { id: "a\0b", sequence: 0, oldest: 0 } }],
  ["expiry", { ttlMs: -1 }],
  ["scheduling", { due: "soon" }],
  ["scheduling", { cron: "often", timeZone: "UTC" }],
  ["scheduling", { cron: "0 3 * * *\0", timeZone: "UTC" }],
];

/** Tests that the capabilities of a backend are true. */
function testCapabilities(backend: Backend): void {
  testOn(backend, "publish rejects with the code invalid when an option is wrong", async (bus) => {
    await bus.ping();
    for (const [capability, options] of INVALID_OPTIONS) {
      if (!bus.capabilities[capability]) continue;
      await assert.rejects(() => bus.publish("n", "", options), { name: "RefusedEventError", code: "invalid" });
    }
  });

  testOn(backend, "publish honours the options in the capabilities, and refuses the others", async (bus) => {
    await bus.ping();
    await using events = await awaitReady(bus.subscribe("n"));
    for (const [capability, options] of OPTIONS) {
      const payload = Object.keys(options).join();
      const publish = () => bus.publish("n", payload, options);
      if (!bus.capabilities[capability]) {
        await assert.rejects(publish, { name: "RefusedEventError", code: "unsupported" }, payload);
        continue;
      }
      const published = await publish();
      if ((options.due ?? options.cron) !== undefined) continue;
      if (options.key !== undefined) assert.deepEqual(await publish(), { ...published, duplicate: true });
      if (options.producer !== undefined) assert.deepEqual(await publish(), published);
      const [event] = await take(events, 1);
      // A server may give a backdated event an origin.
      const headers = options.time === undefined ? event.headers : removeOrigin(event.headers);
      assert.deepEqual([event.text(), headers, event.via], [payload, options.headers, options.via]);
      if (options.time !== undefined) assert.equal(event.originalTime ?? event.time, options.time);
    }
    // A refused, repeated or scheduled event would come before this one.
    await bus.publish("n", "last");
    assert.equal((await take(events, 1))[0].text(), "last");
  });

  testOn(backend, "a bus with deduplication takes the first event with a key on each topic", async (bus) => {
    await bus.ping();
    if (!bus.capabilities.deduplication) return;
    await using events = await awaitReady(bus.subscribe(["a", "b"]));
    const publish = (topic: string, payload: string) => bus.publish(topic, payload, { key: "k" });
    const [a, b] = [await publish("a", "a1"), await publish("b", "b1")];
    assert.deepEqual(await publish("a", "a2"), { ...a, duplicate: true });
    assert.deepEqual(await publish("b", "b2"), { ...b, duplicate: true });
    await bus.publish("a", "last");
    assert.deepEqual(await takeTexts(events, 3), ["a1", "b1", "last"]);
  });

  testOn(backend, "a bus with producers keeps the results from the oldest awaited event on", async (bus) => {
    await bus.ping();
    if (!bus.capabilities.producers) return;
    const publish = (sequence: number, oldest: number) =>
      bus.publish("n", "", { producer: { id: "p", sequence, oldest } });
    const [first, second, third] = await Promise.all([publish(0, 0), publish(1, 0), publish(2, 1)]);
    await publish(0, 0).then((result) => assert.deepEqual(result, first), ({ code }) => assert.equal(code, "conflict"));
    assert.deepEqual([await publish(1, 0), await publish(2, 2)], [second, third]);
    const forgotten = { id: "q", sequence: 0, oldest: 0, firstSentAt: Date.parse("2020-01-01") };
    await assert.rejects(() => bus.publish("n", "", { producer: forgotten }), { code: "unknown-outcome" });
  });

  testOn(backend, "a retry of an overdue event spares a later schedule with its key", async (bus) => {
    await bus.ping();
    if (!bus.capabilities.producers || !bus.capabilities.scheduling) return;
    const overdue = {
      due: "2020-01-01T00:00:00Z",
      key: "k",
      producer: { id: "p", sequence: 0, oldest: 0 },
    };
    const first = await bus.publish("n", "overdue", overdue);
    const { id } = await bus.publish("n", "later", { due: "2100-01-01T00:00:00Z", key: "k" });
    assert.deepEqual(await bus.publish("n", "overdue", overdue), first);
    if (bus.later !== undefined) assert.deepEqual((await bus.later.list()).map(({ id }) => id), [id]);
  });

  testOn(backend, "an empty list of buses is the same as none", async (bus) => {
    await using events = await awaitReady(bus.subscribe("n"));
    await bus.publish("n", "1", { via: [] });
    assert.equal((await take(events, 1))[0].via, undefined);
  });

  testOn(backend, "a bus replays events if its capabilities say so", async (bus) => {
    await bus.publish("n", "1");
    await bus.ping();
    const { refusal } = await trySubscribe(bus, "n", { from: "start", until: "now" });
    assert.equal(refusal === undefined, bus.capabilities.replay);
  });
}

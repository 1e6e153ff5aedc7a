/** The capabilities of a bus: it has each feature that it reports, and refuses the others. */
import assert from "node:assert/strict";
import type { PublishOptions } from "../core/bus/bus.ts";
import type { Capabilities } from "../core/bus/capabilities.ts";
import { trySubscribe } from "../core/bus/subscription/probe.ts";
import { type Backend, testOn } from "./backend.ts";
import { take } from "./support/reading.ts";

/** Options of `publish`, each with the capability that it needs. */
const OPTIONS: readonly [keyof Capabilities, PublishOptions][] = [
  ["headers", { headers: { a: "b" } }],
  ["headers", { via: ["0".repeat(32)] }],
  ["headers", { time: "2026-05-08T12:34:56.123456789Z" }],
  ["deduplication", { deduplicationId: "short" }],
  ["longDeduplication", { deduplicationId: "long", deduplicationWindow: "days" }],
  ["producers", { producer: { id: "counting", sequence: 0, oldest: 0 } }],
  ["scheduling", { due: "2100-01-01T00:00:00Z" }],
  ["scheduling", { cron: "0 3 1 1 *", timeZone: "UTC" }],
  ["scheduling", { due: "2100-01-01T00:00:00Z", deduplicationId: "delayed" }],
  ["sync", { sync: true }],
];

/** Options that no bus takes, each with the capability without which it may report `unsupported` instead. */
const INVALID_OPTIONS: typeof OPTIONS = [
  ["headers", { headers: { "a b": "c" } }],
  ["headers", { time: "yesterday" }],
  ["headers", { via: ["nowhere"] }],
  ["deduplication", { deduplicationId: "" }],
  ["producers", { producer: { id: "counting", sequence: 1024, oldest: 0 } }],
  ["expiry", { ttlMs: -1 }],
  ["scheduling", { due: "soon" }],
  ["scheduling", { cron: "often", timeZone: "UTC" }],
];

/** Tests that the capabilities of a backend are true. */
export function testCapabilities(backend: Backend): void {
  testOn(backend, "publish rejects with the code invalid when an option is wrong", async (bus) => {
    await bus.ping();
    for (const [capability, options] of INVALID_OPTIONS) {
      if (!bus.capabilities[capability]) continue;
      await assert.rejects(() => bus.publish("n", "", options), { name: "RefusedEventError", code: "invalid" });
    }
  });

  testOn(backend, "publish honours the options in the capabilities, and refuses the others", async (bus) => {
    await bus.ping();
    await using events = bus.subscribe("n");
    await events.ready;
    for (const [capability, options] of OPTIONS) {
      const payload = Object.keys(options).join();
      const publish = () => bus.publish("n", payload, options);
      if (!bus.capabilities[capability]) {
        await assert.rejects(publish, { name: "RefusedEventError", code: "unsupported" }, payload);
        continue;
      }
      const published = await publish();
      if ((options.due ?? options.cron) !== undefined) continue;
      if (options.deduplicationId !== undefined) assert.deepEqual(await publish(), { ...published, duplicate: true });
      if (options.producer !== undefined) assert.deepEqual(await publish(), published);
      const [event] = await take(events, 1);
      assert.deepEqual([event.text(), event.headers, event.via], [payload, options.headers, options.via]);
      if (options.time !== undefined) assert.equal(event.originalTime ?? event.time, options.time);
    }
    // A refused, repeated or scheduled event would come before this one.
    await bus.publish("n", "last");
    assert.equal((await take(events, 1))[0].text(), "last");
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

  testOn(backend, "an empty list of buses is the same as none", async (bus) => {
    await using events = bus.subscribe("n");
    await events.ready;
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

/** Prune removes the latest event of a topic after all its others, so that no replaced value comes back. */
import assert from "node:assert/strict";
import type { RawBus, RawSubscribeOptions } from "../../../lib/backends/mod.ts";
import { MAX_SKEW_MS } from "../../../lib/platform/time/clock.ts";
import { takeJob } from "../../support/reading.ts";
import { testOnLocalStores as test } from "./local_store.ts";

const RETAIN = { headers: { retain: "true" } };

/** A directory orders an event from the future by its file's time, which may lie before an event of this instant. */
const PAST = { time: "2020-01-01T00:00:00Z" };

async function read(bus: RawBus, from: RawSubscribeOptions["from"]): Promise<string> {
  return (await Array.fromAsync(bus.subscribe(">", { from, until: "now" }), (event) => event.text().trim())).join(" ");
}

test("the latest event stays while a dead job keeps an older one", async (bus, prune) => {
  for (const value of ["open", "half", "closed"]) await bus.publish("valve", value);
  await bus.publish("other", "1");
  await using jobs = bus.work("log", ">", { from: "start" });
  for (const answer of ["fail", "ack", "ack", "ack"] as const) await (await takeJob(jobs))[answer]();
  for (const dryRun of [true, false]) {
    const { events, unfinished, latest } = await prune({ keep: 1, dryRun });
    assert.deepEqual({ events, unfinished, latest }, { events: 1, unfinished: 1, latest: 1 });
  }
  assert.deepEqual([await read(bus, "start"), await read(bus, "latest")], ["open closed 1", "closed 1"]);
  await prune({ keep: 1, force: true });
  assert.equal(await read(bus, "start"), "1");
});

test("the latest event stays while an older one is retained", async (bus, prune) => {
  await bus.publish("valve", "open", RETAIN);
  for (const value of ["half", "closed"]) await bus.publish("valve", value);
  await prune({ keep: 0 });
  assert.deepEqual([await read(bus, "start"), await read(bus, "latest")], ["open closed", "closed"]);
});

test("the latest event stays while a new copy of an older one is too young to be removed", async (bus, prune) => {
  await bus.publish("valve", "closed", { time: "2020-01-02T00:00:00Z" });
  const agedAt = Date.now();
  // The age of an event is a time that must pass.
  await new Promise((resolve) => setTimeout(resolve, 100));
  await bus.publish("valve", "open", { time: "2020-01-01T00:00:00Z" });
  await prune({ olderThanMs: Date.now() - agedAt - 10 });
  assert.notEqual(await read(bus, "latest"), "open");
});

for (const aheadMs of [MAX_SKEW_MS / 2, 3_600_000]) {
  test(
    `the latest event stays while an older one does, although it is dated ${aheadMs} ms ahead`,
    async (bus, prune) => {
      await bus.publish("valve", "open", PAST);
      const time = new Date(Date.now() + aheadMs).toISOString();
      await bus.publish("valve", "closed", { time });
      for (const topic of "abc") await bus.publish(topic, "", { time });
      await prune({ keep: 2 });
      assert.doesNotMatch(await read(bus, "latest"), /open/);
    },
  );
}

test("the latest event stays while one that was dated in the future does", async (bus, prune) => {
  await bus.publish("valve", "open", { time: "2999-01-01T00:00:00Z" });
  await using jobs = bus.work("log", ">", { from: "start" });
  await (await takeJob(jobs)).fail();
  await bus.publish("valve", "closed");
  await (await takeJob(jobs)).ack();
  await prune({ keep: 0 });
  assert.equal(await read(bus, "latest"), "closed");
  await prune({ keep: 0, force: true });
  assert.equal(await read(bus, "start"), "");
});

test("an event dated in the future does not push the latest one out of its topic", async (bus, prune) => {
  await bus.publish("valve", "old", { time: "2019-01-01T00:00:00Z" });
  await bus.publish("valve", "new", PAST);
  await bus.publish("valve", "ahead", { time: "2200-01-01T00:00:00Z" });
  for (const limits of [{ keep: 1 }, { keepPerTopic: 1 }]) {
    assert.equal((await prune({ ...limits, dryRun: true })).events, 1);
  }
  await prune({ keepPerTopic: 1 });
  assert.equal(await read(bus, "start"), "new ahead");
});

test("a limit of bytes counts a latest event that stays, and removes it with its retained one", async (bus, prune) => {
  for (const topic of "ab") await bus.publish(topic, `${topic}1`, RETAIN);
  for (const topic of "ab") await bus.publish(topic, `${topic}2`.padEnd(10_000));
  await bus.publish("c", "c1".padEnd(1000));
  await prune({ maxBytes: 21_500 });
  assert.equal(await read(bus, "start"), "a1 b1 a2 b2");
  await prune({ maxBytes: 11_000 });
  assert.equal(await read(bus, "start"), "b1 b2");
});

/** The latest events of more topics than a page holds. */
import assert from "node:assert/strict";
import type { RawBus } from "../../../lib/backends/mod.ts";
import { REJECT_ON_LOSS } from "../../../lib/core/bus/subscription/subscription.ts";
import { GapError } from "../../../mod.ts";
import { testWithManyEvents as test } from "./local_store.ts";

const TOPICS = Array.from({ length: 600 }, (_, i) => `n.${i}`);

async function publishTo(bus: RawBus, topics: readonly string[]): Promise<void> {
  await bus.publishBatch(topics.map((topic) => ({ topic, payload: topic })));
}

for (const resumable of [true, false]) {
  const subject = `a ${resumable ? "resumable" : "plain"} replay of the latest events`;

  test(`${subject} reports those that are removed meanwhile`, async (bus, prune) => {
    await publishTo(bus, TOPICS);
    await using events = bus.subscribe(">", { from: "latest", until: "now", resumable, ...REJECT_ON_LOSS });
    await events.next();
    // The replaced events leave no tombstones of their own.
    await publishTo(bus, TOPICS.slice(-10));
    await prune({ keep: 0 });
    const gap = await events.next().catch((error) => error);
    assert(gap instanceof GapError);
    assert.deepEqual(new Set(gap.topics), new Set(TOPICS.slice(1)));
  });

  test(`${subject} has the successors of those that are replaced and removed, and no gap`, async (bus, prune) => {
    await publishTo(bus, TOPICS);
    await using events = bus.subscribe(">", { from: "latest", until: "now", resumable, ...REJECT_ON_LOSS });
    await events.ready;
    for (const payload of ["second", "third"]) await bus.publishBatch(TOPICS.map((topic) => ({ topic, payload })));
    await prune({ keepPerTopic: 1 });
    const received = await Array.fromAsync(events, (event) => `${event.topic} ${event.text()}`);
    assert.deepEqual(received.sort(), TOPICS.map((topic) => `${topic} third`).sort());
  });
}

test("a replay of the retained events has no gap for a topic that is cleared meanwhile", async (bus, prune) => {
  const options = { headers: { retain: "true" } };
  for (const topic of ["a", "b"]) await bus.publish(topic, "on", options);
  await using events = bus.subscribe(">", { from: "retained", until: "now", ...REJECT_ON_LOSS });
  await events.next();
  await bus.publish("b", "", options);
  await prune({ keepPerTopic: 1 });
  assert.deepEqual(await Array.fromAsync(events), []);
});

test("the latest event of one topic does not wait for the searches of many topics", async (bus) => {
  await publishTo(bus, TOPICS);
  const finished: string[] = [];
  await Promise.all([...Array(40).fill(">"), "n.1"].map(async (filter) => {
    await using events = bus.subscribe(filter, { from: "latest" });
    await events.next();
    finished.push(filter);
  }));
  assert.equal(finished.at(-1), ">");
});

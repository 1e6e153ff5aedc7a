import assert from "node:assert/strict";
import { parseSearch } from "../../lib/dashboard/events/search.ts";
import { createTopicOrder, selectTopTopics, Topics } from "../../lib/dashboard/topics.ts";
import { formatEpochMs } from "../../lib/platform/time/clock.ts";
import { formatEnvelope } from "../../lib/protocols/hub/envelope.ts";

const ALL = parseSearch("");

/** Returns an event with a time in milliseconds since 1970. */
function event(topic: string, milliseconds: number, payload = "") {
  const line = formatEnvelope({ topic, payload: new TextEncoder().encode(payload) });
  return { id: `${milliseconds}`, topic, time: formatEpochMs(milliseconds), line };
}

Deno.test("Topics keeps the topics of the latest events, up to its maximum", () => {
  const topics = new Topics(50);
  for (let i = 0; i < 1000; i++) {
    topics.add(event(`topic-${i}`, i));
    topics.add(event("busy", i));
  }
  assert(topics.size >= 45 && topics.size <= 50, `${topics.size}`);
  assert(topics.overflowed);
  const names = selectTopTopics(topics.listMatching(ALL), 3, createTopicOrder("age", new Map())).map(({ name }) =>
    name
  );
  assert.deepEqual(names, ["busy", "topic-999", "topic-998"]);
});

Deno.test("the function `selectTopTopics` returns the first topics of the whole order", () => {
  const topics = new Topics(10_000);
  for (let i = 0; i < 5000; i++) topics.add(event(`t${(i * 7919) % 1000}`, i));
  const rates = new Map(Array.from({ length: 500 }, (_, i) => [`t${i}`, i % 7]));
  for (const column of ["topic", "rate", "age"] as const) {
    const order = createTopicOrder(column, rates);
    const all = topics.listMatching(ALL);
    assert.deepEqual(selectTopTopics(all, 10, order), selectTopTopics(all, 10_000, order).slice(0, 10));
  }
});

Deno.test("a topic keeps its last event, in whichever order events are received", () => {
  const topics = new Topics(10);
  for (const [time, payload] of [[5, "b"], [9, "c"], [1, "a"]] as const) topics.add(event("x", time, payload));
  assert.deepEqual(topics.listMatching(ALL).map(({ time, line }) => [time, line]), [[
    formatEpochMs(9),
    event("x", 9, "c").line,
  ]]);
});

Deno.test("a topic keeps only the start of a long payload", () => {
  const topics = new Topics(10);
  topics.add(event("x", 5, `start ${"x".repeat(100_000)}`));
  const [{ line }] = topics.listMatching(parseSearch("start xxx"));
  assert(line.length < 3000, `${line.length}`);
});

Deno.test("a topic is dropped once its last event has expired", () => {
  const topics = new Topics(100);
  topics.add(event("valve", 0));
  topics.add({ ...event("valve", 1), deadline: 0 });
  topics.add({ ...event("pump", 1), deadline: Infinity });
  topics.dropExpired();
  assert.deepEqual(topics.listMatching(ALL).map(({ name }) => name), ["pump"]);
});

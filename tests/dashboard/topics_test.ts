import assert from "node:assert/strict";
import { parseSearch } from "../../lib/dashboard/events/search.ts";
import { selectTopTopics, SORT_ORDERS, Topics } from "../../lib/dashboard/topics.ts";
import { formatEpochMs } from "../../lib/platform/time/clock.ts";
import { formatEnvelope } from "../../lib/protocols/hub/envelope.ts";

const ALL = parseSearch("");

/** Returns an event with a time in milliseconds since 1970. */
function event(topic: string, milliseconds: number, payload = "") {
  const line = formatEnvelope({ topic, payload: new TextEncoder().encode(payload) });
  return { id: `${milliseconds}`, topic, time: formatEpochMs(milliseconds), line };
}

Deno.test("the rate of a topic covers the last ten seconds", () => {
  const topics = new Topics(100, 0);
  const rate = () => selectTopTopics(topics.listMatching(ALL), 1, SORT_ORDERS.rate)[0].recent / topics.windowSeconds;
  for (let second = 0; second < 30; second++) {
    topics.advance(second);
    for (let i = 0; i < 4; i++) topics.add(event("color", second * 1000), true);
  }
  topics.advance(30);
  assert.equal(rate(), 4);
  topics.advance(35);
  assert.equal(rate(), 2);
  topics.advance(1000);
  assert.equal(rate(), 0);
});

Deno.test("getCountHistory returns the live events of each of the last sixty seconds", () => {
  const topics = new Topics(100, 0);
  for (let second = 0; second < 70; second++) {
    topics.advance(second);
    for (let i = 0; i < second % 3; i++) topics.add(event("color", second * 1000), true);
    topics.add(event("color", second * 1000), false);
  }
  topics.advance(70);
  const [color] = topics.listMatching(ALL);
  assert.deepEqual(topics.getCountHistory(color), Array.from({ length: 60 }, (_, at) => (at + 10) % 3));
  topics.advance(1000);
  assert.deepEqual(topics.getCountHistory(color), Array(60).fill(0));
});

Deno.test("Topics keeps the topics of the latest events, up to its maximum", () => {
  const topics = new Topics(50, 0);
  for (let i = 0; i < 1000; i++) {
    topics.add(event(`topic-${i}`, i), true);
    topics.add(event("busy", i), true);
  }
  assert(topics.size >= 45 && topics.size <= 50, `${topics.size}`);
  assert(topics.overflowed);
  topics.advance(1);
  const names = selectTopTopics(topics.listMatching(ALL), 3, SORT_ORDERS.rate).map(({ name }) => name);
  assert.deepEqual(names, ["busy", "topic-999", "topic-998"]);
});

Deno.test("the function `selectTopTopics` returns the first topics of the whole order", () => {
  const topics = new Topics(10_000, 0);
  for (let i = 0; i < 5000; i++) topics.add(event(`t${(i * 7919) % 1000}`, i), i % 3 === 0);
  topics.advance(1);
  for (const order of Object.values(SORT_ORDERS)) {
    const all = topics.listMatching(ALL);
    assert.deepEqual(selectTopTopics(all, 10, order), selectTopTopics(all, 10_000, order).slice(0, 10));
  }
});

Deno.test("an event that was missed at first does not count for the rate", () => {
  const topics = new Topics(10, 0);
  topics.add(event("late", 5), false);
  topics.advance(1);
  const [{ name, recent, time }] = topics.listMatching(ALL);
  assert.deepEqual([name, recent, time], ["late", 0, formatEpochMs(5)]);
});

Deno.test("a topic keeps its last event, in whichever order events are received", () => {
  const topics = new Topics(10, 0);
  for (const [time, payload] of [[5, "b"], [9, "c"], [1, "a"]] as const) topics.add(event("x", time, payload), false);
  assert.deepEqual(topics.listMatching(ALL).map(({ time, line }) => [time, line]), [[
    formatEpochMs(9),
    event("x", 9, "c").line,
  ]]);
});

Deno.test("a topic keeps only the start of a long payload", () => {
  const topics = new Topics(10, 0);
  topics.add(event("x", 5, `start ${"x".repeat(100_000)}`), false);
  const [{ line }] = topics.listMatching(parseSearch("start xxx"));
  assert(line.length < 3000, `${line.length}`);
});

Deno.test("a topic is dropped once its last event has expired", () => {
  const topics = new Topics(100, 0);
  topics.add(event("valve", 0), true);
  topics.add({ ...event("valve", 1), deadline: 0 }, true);
  topics.add({ ...event("pump", 1), deadline: Infinity }, true);
  topics.advance(1);
  assert.deepEqual(topics.listMatching(ALL).map(({ name }) => name), ["pump"]);
});

import assert from "node:assert/strict";
import { parseSearch } from "../../lib/dashboard/events/search.ts";
import { createTopicOrder, selectTopTopics, type SortColumn, Topics } from "../../lib/dashboard/topics.ts";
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

function listNames(topics: Topics): string[] {
  return topics.listMatching(ALL).map(({ name }) => name);
}

Deno.test("only the deadline of a topic's last event counts", () => {
  const topics = new Topics(100);
  const add = (topic: string, time: number, deadline?: number) => topics.add({ ...event(topic, time), deadline });
  for (const [topic, first, last] of [["longer", 0, Infinity], ["lasting", 0], ["shorter", Infinity, 0]] as const) {
    add(topic, 1, first);
    add(topic, 2, last);
  }
  add("late", 2);
  add("late", 1, 0);
  topics.dropExpired();
  assert.deepEqual(listNames(topics), ["longer", "lasting", "late"]);
});

Deno.test("an event replaces one of the same time, and one that is dated in the future", () => {
  for (const time of [5, Date.now() + 3_600_000]) {
    const topics = new Topics(10);
    topics.add(event("x", time, "old"));
    topics.add(event("x", 5, "new"));
    assert.deepEqual(topics.listMatching(ALL).map(({ line }) => line), [event("x", 5, "new").line]);
  }
});

Deno.test("a topic too many drops the tenth that has been quiet for longest", () => {
  const topics = new Topics(10);
  for (const name of "abcdefghija") topics.add(event(name, 1));
  assert.deepEqual([topics.size, topics.overflowed], [10, false]);
  topics.add(event("k", 1));
  assert.deepEqual([listNames(topics).join(""), topics.overflowed], ["defghijak", true]);
  assert.deepEqual([topics.has("a"), topics.has("b")], [true, false]);
});

Deno.test("Topics remembers that it has cut a payload", () => {
  const topics = new Topics(10);
  const flags = [3000, 5000, 1].map((length) => {
    topics.add(event("x", 1, "x".repeat(length)));
    return topics.hasShortened;
  });
  assert.deepEqual(flags, [false, true, true]);
});

Deno.test("a search finds a topic by its name or by its payload", () => {
  const topics = new Topics(10);
  for (const [name, payload] of [["valve", ""], ["pump", "valve"], ["fan", "on"]]) topics.add(event(name, 1, payload));
  assert.deepEqual(topics.listMatching(parseSearch("valve")).map(({ name }) => name), ["valve", "pump"]);
});

Deno.test("each column sorts its highest value first, and equal topics by name", () => {
  const topics = new Topics(10);
  for (const [name, time] of [["d", 2], ["c", 2], ["b", 3], ["a", 1]] as const) topics.add(event(name, time));
  const sort = (column: SortColumn) => {
    const order = createTopicOrder(column, new Map([["d", 5], ["c", 1]]));
    return selectTopTopics(topics.listMatching(ALL), 4, order).map(({ name }) => name).join("");
  };
  assert.deepEqual([sort("topic"), sort("rate"), sort("age")], ["abcd", "dcab", "bcda"]);
});

Deno.test("similar topics share their start up to the word in which they differ", () => {
  const topics = new Topics(10);
  const [north, nord] = ["north", "nord"].map((wing) => `factory.berlin.hall.${wing}.machine.press.sensor.temperature`);
  topics.add(event(north, 1));
  assert.equal(topics.getSharedLength(north), 0);
  topics.add(event(nord, 1));
  topics.add(event("factory.paris", 1));
  assert.equal(north.slice(0, topics.getSharedLength(north)), "factory.berlin.hall");
  topics.delete(nord);
  assert.equal(topics.getSharedLength(north), 0);
});

/** A SQLite bus as time passes, and under a clock that jumps. */
import assert from "node:assert/strict";
import { toCopy } from "../../support/copies.ts";
import { pruneDatabase } from "../../support/prune.ts";
import { replaceMethod } from "../../support/replace.ts";
import { readTexts, testOnDatabase as test } from "./database.ts";

const DAY_MS = 86_400_000;
const OLD = "2020-05-08T12:34:56.123456789Z";

/** Moves the clock of this process during an action. */
async function withClock<Result>(aheadMs: number, action: () => Promise<Result>): Promise<Result> {
  const { now } = Date;
  Date.now = () => now() + aheadMs;
  return await action().finally(() => Date.now = now);
}

test("copies keep their time and order, are stored once, and age from their arrival", async (bus, path) => {
  await bus.publish("a", "new");
  const copies = await Promise.all(
    ["2", "1", "2", "", ""].map((payload) => bus.publish("a", payload, toCopy({ time: OLD }, `"${payload}"`))),
  );
  assert.deepEqual(copies.map(({ time }) => time), Array(5).fill(OLD));
  assert.deepEqual(await readTexts(bus), ["2", "1", "", "new"]);
  assert.deepEqual(await readTexts(bus, { resumable: true }), ["new", "2", "1", ""]);
  assert.equal((await pruneDatabase(path, { olderThanMs: DAY_MS })).events, 0);
  assert.equal((await withClock(2 * DAY_MS, () => pruneDatabase(path, { olderThanMs: DAY_MS }))).events, 4);
});

test("a copy repeats only a stored event with the same time, topic and id", async (bus) => {
  const copy = async (topic: string, nanoseconds: number, key?: string) =>
    (await bus.publish(topic, "same", toCopy({ time: `2020-05-08T12:34:56.${100_000_000 + nanoseconds}Z`, key })))
      .id;
  const ids = [await copy("a/b", 1), await copy("b", 1), await copy("a/b", 0), await copy("a/b", 2)];
  assert.equal(new Set(ids).size, ids.length);
  assert.deepEqual([await copy("a/b", 1), await copy("b", 1, "k")], ids.slice(0, 2));
  await bus.prune({ keep: 0 });
  await copy("b", 1);
  assert.deepEqual(await readTexts(bus), ["same"]);
});

test("copies with the same time stay in the order of their arrival", async (bus) => {
  // Their numbers outgrow one digit of an id.
  const texts = Array.from({ length: 40 }, (_, at) => `${at}`);
  await bus.publishBatch(texts.map((payload) => ({ topic: "a", payload, options: toCopy({ time: OLD }, payload) })));
  assert.deepEqual(await readTexts(bus), texts);
});

test("an event is dated after that of a clock which is a little ahead, but not after such a copy", async (bus) => {
  const copy = await bus.publish("a", "", { time: new Date(Date.now() + 59_000).toISOString() });
  assert((await bus.publish("a", "")).time < copy.time);
  const ahead = await withClock(59_500, () => bus.publish("a", ""));
  assert((await bus.publish("a", "")).time > ahead.time);
});

test("an event gets a new id when the clock repeats the time of an earlier one", async (bus) => {
  const now = Date.now();
  using _stoppedDate = replaceMethod(Date, "now", () => now);
  using _stopped = replaceMethod(performance, "now", () => 0);
  const ids = new Set<string>();
  for (const text of "123") {
    ids.add((await bus.publish("a", text)).id);
    // After a copy, the next event takes its time from the clock alone.
    await bus.publish("a", text, { time: OLD });
  }
  assert.equal(ids.size, 3);
});

test("the catalog neither finds nor reads an event once it has expired", async (bus) => {
  await bus.publish("a", "", { ttlMs: DAY_MS });
  const entry = await bus.catalog.findLatest?.("a") ?? assert.fail("the event is missing");
  const lookUp = () => Promise.all([bus.catalog.find(entry.name), bus.catalog.read(entry)]);
  assert.deepEqual((await lookUp()).map((found) => found?.id), [entry.id, entry.id]);
  assert.deepEqual(await withClock(2 * DAY_MS, lookUp), [undefined, undefined]);
});

test("an event from a clock that was ahead is not the latest for ever", async (bus) => {
  await withClock(365 * DAY_MS, () => bus.publish("a", "wrong"));
  await bus.publish("a", "right");
  for (const from of ["latest", { last: 1 }] as const) assert.deepEqual(await readTexts(bus, { from }), ["right"]);
});

test("an event whose time is taken keeps that time", async (bus) => {
  const publish = async (topic: string, fraction = "000000000") =>
    (await bus.publish(topic, "", { time: `2020-01-01T00:00:00.${fraction}Z` })).time.slice(20, -1);
  const fractions = [await publish("other"), await publish("door", "000500000")];
  fractions.push(...await Promise.all(Array.from({ length: 7 }, () => publish("door"))), await publish("door"));
  assert.deepEqual(fractions.map(Number), [0, 500_000, ...Array(8).fill(0)]);
});

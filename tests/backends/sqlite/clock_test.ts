/** A SQLite bus as time passes, and under a clock that jumps. */
import assert from "node:assert/strict";
import { pruneDatabase } from "../../support/prune.ts";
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
  const copies = await Promise.all(["2", "1", "2", "", ""].map((payload) => bus.publish("a", payload, { time: OLD })));
  assert.deepEqual(copies.map(({ time }) => time), Array(5).fill(OLD));
  assert.deepEqual(await readTexts(bus), ["2", "1", "", "new"]);
  assert.deepEqual(await readTexts(bus, { resumable: true }), ["new", "2", "1", ""]);
  assert.equal((await pruneDatabase(path, { olderThanMs: DAY_MS })).events, 0);
  assert.equal((await withClock(2 * DAY_MS, () => pruneDatabase(path, { olderThanMs: DAY_MS }))).events, 4);
});

test("an event from a clock that was ahead is not the latest for ever", async (bus) => {
  await withClock(365 * DAY_MS, () => bus.publish("a", "wrong"));
  await bus.publish("a", "right");
  for (const from of ["latest", { last: 1 }] as const) assert.deepEqual(await readTexts(bus, { from }), ["right"]);
});

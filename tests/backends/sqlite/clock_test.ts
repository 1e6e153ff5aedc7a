/** A database as time passes, and under a clock that jumps. */
import assert from "node:assert/strict";
import { prune, SqliteBus } from "../../../lib/backends/sqlite/mod.ts";
import { readTexts, testOnDatabase as test } from "./database.ts";

const DAY_MS = 86_400_000;
const OLD = "2020-05-08T12:34:56.123456789Z";

/** Moves the clock of this process during an action. */
async function withClock<Result>(aheadMs: number, action: () => Promise<Result>): Promise<Result> {
  const { now } = Date;
  Date.now = () => now() + aheadMs;
  return await action().finally(() => Date.now = now);
}

test("events with keys keep their order, and each is stored once, also within a transaction", async (bus, path) => {
  await using other = new SqliteBus(path);
  const publishAll = (bus: SqliteBus) =>
    Promise.all([..."1213"].map((n) => bus.publish("a", n, { deduplicationId: `k\0${n}` })));
  const [one, two] = await Promise.all([publishAll(bus), publishAll(other)]);
  assert.deepEqual(one, two);
  await withClock(121_000, () => publishAll(bus));
  assert.deepEqual(await readTexts(bus), [..."123123"]);
});

test("a key for days is forgotten with its event", async (bus, path) => {
  const publish = () => bus.publish("a", "x", { deduplicationId: "k", deduplicationWindow: "days" });
  assert.deepEqual(await publish(), await withClock(DAY_MS, publish));
  await prune(path, { keep: 0 });
  await publish();
  assert.deepEqual(await readTexts(bus), ["x"]);
});

test("copies keep their time and order, are stored once, and age from their arrival", async (bus, path) => {
  await bus.publish("a", "new");
  const copies = await Promise.all(["2", "1", "2", "", ""].map((payload) => bus.publish("a", payload, { time: OLD })));
  assert.deepEqual(copies.map(({ time }) => time), Array(5).fill(OLD));
  assert.deepEqual(await readTexts(bus), ["2", "1", "", "new"]);
  assert.deepEqual(await readTexts(bus, { resumable: true }), ["new", "2", "1", ""]);
  assert.equal((await prune(path, { olderThanMs: DAY_MS })).events, 0);
  assert.equal((await withClock(2 * DAY_MS, () => prune(path, { olderThanMs: DAY_MS }))).events, 4);
});

test("an event from a clock that was ahead is not the latest for ever", async (bus) => {
  await withClock(365 * DAY_MS, () => bus.publish("a", "wrong"));
  await bus.publish("a", "right");
  for (const from of ["latest", { last: 1 }] as const) assert.deepEqual(await readTexts(bus, { from }), ["right"]);
});

test("two processes publish a delayed event and a missed occurrence once", async (bus, path) => {
  await using other = new SqliteBus(path);
  await bus.publish("a", "", { due: new Date(Date.now() + DAY_MS).toISOString() });
  const add = () => bus.publish("a", "yearly", { cron: "0 0 1 1 *", timeZone: "UTC" });
  const { id } = await add();
  await withClock(1000 * DAY_MS, async () => {
    await add();
    await Promise.all([bus, other].map(({ later }) => later.publishDue?.()));
    assert.deepEqual((await readTexts(bus)).sort(), ["", "yearly"]);
  });
  assert.deepEqual((await bus.later.list()).map(({ id }) => id), [id]);
});

test("a recurring event goes on after a clock that was ahead", async (bus) => {
  await bus.publish("a", "", { cron: "* * * * * *", timeZone: "UTC" });
  await withClock(365 * DAY_MS, async () => await bus.later.publishDue?.());
  assert.equal((await bus.later.publishDue?.())?.length, 1);
});

test("a recurring event does not repeat after a clock that was behind", async (bus) => {
  const { time } = await bus.publish("a", "", { cron: "0 0 1 1 *", timeZone: "UTC" });
  await withClock(-1000 * DAY_MS, async () => await bus.later.publishDue?.());
  assert.deepEqual(await bus.later.publishDue?.(), []);
  assert.equal((await bus.later.list())[0].time, time);
});

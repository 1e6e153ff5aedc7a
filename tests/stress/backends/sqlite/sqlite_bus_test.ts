/** The size of a database and its log under many large events. */
import assert from "node:assert/strict";
import { publishMany, readTexts, runSql, testOnDatabase as test } from "../../../backends/sqlite/database.ts";
import { until } from "../../../support/deadline.ts";
import { take } from "../../../support/reading.ts";

const MIB = 1024 * 1024;
test("the log stays bounded beside a stalled subscriber, which loses nothing", async (bus, path) => {
  await bus.publish("a", "first");
  await using events = bus.subscribe(">", { from: "start" });
  await take(events, 1);
  await publishMany(bus, 500, 100_000);
  assert(Deno.statSync(`${path}-wal`).size < 20 * MIB);
  assert.equal((await take(events, 500)).length, 500);
});

test("the log shrinks again once another program has ended its transaction", async (bus, path) => {
  await bus.publish("a", "first");
  const other = runSql(path, "BEGIN; SELECT * FROM events");
  await publishMany(bus, 30, MIB);
  other.close();
  await publishMany(bus, 10, MIB);
  assert(Deno.statSync(`${path}-wal`).size < 20 * MIB);
});

test("retention shrinks the files", async (bus, path) => {
  await publishMany(bus, 2000, 10_000);
  await using _ = bus.startRetention({ keep: 10 });
  const files = ["", "-wal", "-run/reserve"];
  await until("small files", () => files.reduce((sum, ending) => sum + Deno.statSync(path + ending).size, 0) < 2 * MIB);
  assert.equal((await readTexts(bus)).length, 10);
});

test("a commit to many topics writes far less than a page for each event", async (bus, path) => {
  let count = 0;
  const commit = (length: number) =>
    Promise.all(Array.from({ length }, () => bus.publish(`a.${count++ * 617 % 1000}`, "x".repeat(300))));
  await commit(30_000);
  // That empties the WAL.
  await bus.close();
  for (let commits = 0; commits < 50; commits++) await commit(100);
  const bytes = Deno.statSync(`${path}-wal`).size / 5000;
  assert.ok(bytes < 2000, `${bytes} bytes for each event`);
});

/** What only the prune of a SQLite bus does: its transactions, its epochs, and the erasure of payloads. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { DatabaseConnection } from "../../../lib/backends/sqlite/connection.ts";
import { createRetentionTarget } from "../../../lib/backends/sqlite/prune.ts";
import { listRules } from "../../../lib/backends/store/retention/rules.ts";
import type { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { until } from "../../support/deadline.ts";
import { pruneDatabase } from "../../support/prune.ts";
import { takeJob } from "../../support/reading.ts";
import { createSqliteError } from "../store/watched_disk.ts";
import { beforeEachCommit } from "../store/work/commits.ts";
import { publishMany, readTexts, runSql, testOnDatabase as test } from "./database.ts";

function countStored(sql: Sqlite): number {
  return sql.getNumber("SELECT count(*) AS number FROM log WHERE length(payload) > 0") ?? 0;
}

test("prune keeps the events that a group has not finished", async (bus, path) => {
  for (const payload of "123") await bus.publish("a", payload);
  await using jobs = bus.work("g");
  await (await takeJob(jobs)).ack();
  const { events, unfinished } = await pruneDatabase(path, { keep: 0 });
  assert.deepEqual([events, unfinished, await readTexts(bus)], [1, 2, ["2", "3"]]);
});

test("prune removes the old epochs of publishers whose events are gone", async (bus, path) => {
  await bus.publish("a", "1");
  await using events = bus.subscribe("a", { resumable: true });
  await events.ready;
  const after = events.position ?? "";
  using other = runSql(
    path,
    `WITH RECURSIVE n(i) AS (VALUES (2) UNION ALL SELECT i + 1 FROM n WHERE i < 102000)
    INSERT INTO epochs SELECT i, 'e' || i FROM n; INSERT OR REPLACE INTO state VALUES (1, 102399, 0)`,
  );
  await bus.publish("a", "2");
  await pruneDatabase(path, { keep: 10 });
  assert.equal(other.prepare("SELECT count(*) AS count FROM epochs").get()?.count, 100_002);
  assert.deepEqual(await readTexts(bus, { from: { after } }), ["2"]);
});

test("two retentions of one database do not disturb each other", async (bus, path) => {
  await bus.publishBatch(Array.from({ length: 20 }, (_, at) => ({ topic: "ab"[at % 2], payload: "" })));
  const messages: string[] = [];
  const log = (message: string) => messages.push(message);
  await using _a = new SqliteBus(path, { retention: { filter: "a", keep: 1 }, log });
  await using _b = new SqliteBus(path, { retention: { filter: "b", keep: 1 }, log });
  await until("the first runs", async () => messages.length > 0 || (await readTexts(bus)).length === 2);
  assert.deepEqual(messages, []);
});

test("two runs that share the connection of a bus take turns", async (bus, path) => {
  for (const topic of "aabb") await bus.publish(topic, topic);
  await using connection = await DatabaseConnection.open(path, "maintenance");
  const target = createRetentionTarget(path, () => Promise.resolve(connection));
  await Promise.all(["a", "b"].map((filter) => target.prune(listRules({ filter, keep: 1 }), {})));
  assert.deepEqual(await readTexts(bus), ["a", "b"]);
});

test("prune removes nothing in a dry run", async (bus, path) => {
  await bus.publish("a", "1");
  assert.deepEqual([(await pruneDatabase(path, { keep: 0, dryRun: true })).events, await readTexts(bus)], [1, ["1"]]);
});

test("prune fails, and counts no event, when its commit fails", async (bus, path) => {
  await bus.publish("a", "1");
  using _ = beforeEachCommit((sql) => {
    if (countStored(sql) === 0) throw createSqliteError("no memory");
  });
  await assert.rejects(pruneDatabase(path, { keep: 0 }), /cannot prune .*: out of memory$/);
  assert.deepEqual(await readTexts(bus), ["1"]);
});

test("prune removes fewer events at once on a full disk, and reports that it could not erase them", async (bus) => {
  await publishMany(bus, 4, 10);
  let stored = 4;
  using _ = beforeEachCommit((sql) => {
    const remaining = countStored(sql);
    if (stored - remaining > 2) throw createSqliteError("full disk");
    stored = remaining;
  });
  const { events, unerasedReason = "" } = await bus.prune({ keep: 0 });
  assert.deepEqual([events, stored], [4, 0]);
  assert.match(unerasedReason, /the disk was too full to overwrite the removed payloads/);
});

test("an erasure overwrites the copies of payloads in the unused parts of pages, and in the WAL", async (bus, path) => {
  for (const options of [{}, { due: "2999-01-01T00:00:00Z" }]) {
    await bus.publishBatch(Array.from({ length: 100 }, () => ({ topic: "kept", payload: "x".repeat(1000), options })));
  }
  await bus.close();
  // Without `secure_delete`, a row that shrinks leaves a copy, as one does that moves to another page.
  for (const table of ["log", "schedules"]) {
    const setPayload = `UPDATE ${table} SET payload = CAST(? AS BLOB) WHERE rowid = 50`;
    using other = runSql(path, "PRAGMA secure_delete = OFF");
    for (const payload of ["hunter".repeat(100), "kept"]) other.prepare(setPayload).run(payload);
  }
  await bus.publish("user", "hunter");
  const findCopies = () => [path, `${path}-wal`].map((file) => Deno.readTextFileSync(file).includes("hunter"));
  assert.deepEqual(findCopies(), [true, true]);
  await bus.prune({ filter: "user", keep: 0 });
  assert.deepEqual([findCopies(), (await readTexts(bus)).length], [[false, false], 100]);
});

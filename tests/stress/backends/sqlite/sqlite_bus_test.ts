/** The size of a database and its log under many large events. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../../lib/backends/mod.ts";
import { publishMany, readTexts, runSql, testOnDatabase as test } from "../../../backends/sqlite/database.ts";
import { until } from "../../../support/deadline.ts";
import { pruneDatabase } from "../../../support/prune.ts";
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
  await using _ = new SqliteBus(path, { retention: { keep: 10 } });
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

test("a lone event writes about two pages, and the log is recycled without being truncated", async (bus, path) => {
  const publishEach = async (count: number) => {
    const sizes: number[] = [];
    for (let n = 0; n < count; n++) {
      await bus.publish(`a.${n % 100}`, "x".repeat(100), { producer: { id: `p${count}`, sequence: n, oldest: n } });
      sizes.push(Deno.statSync(`${path}-wal`).size);
    }
    return sizes;
  };
  await publishEach(100);
  const sizes = await publishEach(3000);
  const pages = sizes.slice(1, 201).map((size, at) => Math.round((size - sizes[at]) / 4096));
  assert.equal(pages.sort((a, b) => a - b)[50], 2);
  assert.deepEqual(sizes, sizes.toSorted((a, b) => a - b));
  assert.ok(sizes[2999] < 9 * MIB);
});

test(
  "a retry is recognized by any connection, also after summaries and the removal of its event",
  async (bus, path) => {
    await using other = new SqliteBus(path);
    const publish = (bus: SqliteBus, ids: string) =>
      Promise.all(
        [...ids].flatMap((id) =>
          [0, 1, 2, 5].map((sequence) => bus.publish("a", "", { producer: { id, sequence, oldest: 0 } }))
        ),
      );
    const first = [...await publish(bus, "pq"), ...await publish(other, "r")];
    const steps = [() => {}, () => publishMany(other, 5000, 1), () => pruneDatabase(path, { keep: 0 })];
    for (const [at, step] of steps.entries()) {
      first.push(...await publish(bus, `${at}`));
      await step();
      await using restarted = new SqliteBus(path);
      for (const each of [restarted, other, bus]) {
        assert.deepEqual(await publish(each, "pqr012".slice(0, at + 4)), first);
      }
    }
  },
);

test("the topics of removed events leave the database, and their gaps stay", async (bus, path) => {
  const { id } = await bus.publish("first", "");
  await Promise.all(Array.from({ length: 101_000 }, (_, n) => bus.publish(`t.${n}`, "")));
  await Promise.all(Array.from({ length: 500 }, (_, n) => bus.publish(`reply.${n}`, "", { ttlMs: 0 })));
  await pruneDatabase(path, { keep: 0 });
  using other = runSql(path, "");
  assert.equal(other.prepare("SELECT count(*) AS count FROM topics").get()?.count, 100_000);
  await bus.publish("t.0", "again");
  for (const [topic, texts] of [["t.0", ["GAP", "again"]], ["t.100999", ["GAP"]], ["other", ["GAP"]]] as const) {
    const found: string[] = [];
    const onGap = () => found.push("GAP");
    for await (const event of bus.subscribe(topic, { from: { after: id }, until: "now", onGap })) {
      found.push(event.text());
    }
    assert.deepEqual(found, texts);
  }
});

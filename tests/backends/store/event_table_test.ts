/** What a table keeps through removals, rollbacks, the commits of other processes, and the pauses of a query. */
import assert from "node:assert/strict";
import { formatCopyId } from "../../../lib/backends/store/database_id.ts";
import { isKeyAfter, MAX_SEQ } from "../../../lib/backends/store/event_table.ts";
import { CHUNK_SIZE } from "../../../lib/backends/store/recent_chunks.ts";
import { findChangedTopics, readPage, searchPage } from "../../../lib/backends/store/table_pages.ts";
import { countByTopic, findLatest, sumTopics } from "../../../lib/backends/store/table_topics.ts";
import { findTopicId } from "../../../lib/backends/store/topic_names.ts";
import { runToEnd, STEP_SIZE } from "../../../lib/platform/async/steps.ts";
import { CorruptDatabaseError } from "../../../lib/platform/sqlite/sqlite.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { Connection, nameRows, toTime } from "./connection.ts";

function repeat(topic: string, count: number): string[] {
  return Array(count).fill(topic);
}

function rollBack(table: Connection, change: () => void): void {
  assert.throws(() =>
    table.database.transaction(() => {
      change();
      throw new RangeError("rolled back");
    }), RangeError);
}

function findIds(table: Connection, ...topics: string[]): number[] {
  return topics.flatMap((topic) => findTopicId(table.database, topic) ?? []);
}

/** Deletes topics whose last rows are not after a number. */
function deleteTopics(table: Connection, topics: string[], upTo = MAX_SEQ): void {
  table.database.transaction(() => table.deleteTopics(findIds(table, ...topics), upTo));
}

// Numbers and epochs.

Deno.test("a table gives no number twice when one has no row, or another process writes", () => {
  using directory = temporaryDirectory();
  using own = new Connection(`${directory.path}/log.db`);
  using other = new Connection(`${directory.path}/log.db`);
  own.append("a");
  other.append("b");
  assert.equal(own.readEnd().upTo, 2);
  own.append("c");
  other.remove(3);
  own.append("a");
  own.database.transaction(() => own.allocateSeqs((last) => last + 1));
  own.append("a");
  assert.equal(nameRows(other.read()), "a1 b2 (c3) a5 a7");
});

Deno.test("a table keeps nothing in memory of a transaction that is rolled back", () => {
  using table = new Connection();
  rollBack(table, () => {
    table.add(["a", "a"]);
    assert.deepEqual([table.head().seq, table.hasEpoch], [2, true]);
  });
  assert.deepEqual([table.head().seq, table.hasEpoch], [0, false]);
  table.append("b", "a");
  assert.deepEqual([nameRows(table.read()), nameRows(table.read("a"))], ["b1 a2", "a2"]);
});

Deno.test("an epoch ends before the first number of the next process", () => {
  using directory = temporaryDirectory();
  using stack = new DisposableStack();
  const tables = [1, 2, 3].map(() => stack.use(new Connection(`${directory.path}/log.db`)));
  const epochs = tables.map((table) => (table.append("a", "b"), table.head().epoch));
  assert.deepEqual([...epochs, "other"].map((epoch) => tables[0].findEpochEnd(epoch)), [2, 4, 6, undefined]);
});

Deno.test("a table is corrupt when its end moves back while it is open", () => {
  using table = new Connection();
  table.append("a", "b");
  table.head();
  table.database.exec("DELETE FROM log WHERE seq = 2");
  assert.throws(() => table.head(), CorruptDatabaseError);
});

Deno.test("a copy of a table has its numbers, its tombstones, its newest events and its counts", () => {
  // The last event, or else the last removal, fills a chunk.
  for (const fillers of [CHUNK_SIZE, CHUNK_SIZE - 4]) {
    using source = new Connection();
    using copy = new Connection();
    source.now = 10_000;
    source.append(...repeat("a", fillers), "b@50000", "b", "c");
    source.removeRows(source.read("c"));
    deleteTopics(source, ["c"]);
    copy.database.transaction(() => {
      copy.insertCopies(source.read());
      copy.adoptHistory(source, source.head().seq);
    });
    assert.deepEqual(copy.head(), source.head());
    const [actual, expected] = [copy, source].map((table) => {
      table.append("d");
      return [nameRows(table.read("d")), nameRows(runToEnd(findLatest(table, ["b"], MAX_SEQ))), sumTopics(table)];
    });
    assert.deepEqual(actual, expected);
  }
});

// Dates.

Deno.test("an event that was dated in the future is the newest only until the next one of its topic", () => {
  // The first events arrive at the date 10, and the others at `now`.
  const cases = [
    { first: [50, 5], now: 10, others: [3], newest: 5 },
    { first: [5, 50], now: 10, others: [40], newest: 40 },
    { first: [50], now: 30, others: [20, 3], newest: 20 },
    { first: [50], now: 100, others: [60, 3], newest: 60 },
  ];
  for (const { first, now, others, newest } of cases) {
    using table = new Connection();
    table.now = 10;
    for (const date of first) table.append(`a@${date}`);
    table.now = now;
    for (const date of others) table.append(`a@${date}`);
    const rows = (["all", "retained"] as const).flatMap((scope) => runToEnd(findLatest(table, [">"], MAX_SEQ, scope)));
    const times = [...rows.map(({ id }) => table.ids.parseTime(id)), sumTopics(table).last];
    assert.deepEqual(times, repeat(toTime(newest), 3));
  }
});

Deno.test("the newest event at a number is none that arrived after it", () => {
  using table = new Connection();
  table.append("a", "a");
  for (const scope of ["all", "retained"] as const) {
    assert.equal(nameRows(runToEnd(findLatest(table, [">"], 1, scope))), "a1");
  }
});

Deno.test("keys have the order that SQLite gives them, also beyond U+FFFF", () => {
  assert(isKeyAfter("a\u{1f600}", "a\uff01") && !isKeyAfter("a\uff01", "a\u{1f600}"));
});

// Tombstones.

Deno.test("a removed event has a tombstone of its topic at or after it, by arrival and by date", () => {
  const cases = [
    { removals: [[4, 1, 2, 3]], expected: "(a2) (a4)" },
    { removals: [[1], [2]], expected: "(a2) a3 a4" },
    { removals: [[2], [3]], expected: "a1 (a2) (a3) a4" },
    { removals: [[3], [2]], expected: "a1 (a2) (a3) a4" },
  ];
  for (const { removals, expected } of cases) {
    using table = new Connection();
    table.append("a@5", "a@9", "a@2", "a@1");
    for (const seqs of removals) table.remove(...seqs);
    assert.equal(nameRows(table.read()), expected);
  }
});

Deno.test("no lookup of stored events returns a removed one", () => {
  using table = new Connection();
  table.append("a");
  table.database.run("UPDATE log SET expires = ?", MAX_SEQ);
  const [{ id }] = table.read();
  table.remove(1);
  assert.deepEqual([table.has(id), table.find(id), table.readExpired(MAX_SEQ, 1)], [false, undefined, []]);
  assert.deepEqual(table.listIds(0, MAX_SEQ, () => true), { live: [], expired: [], nextExpiry: Infinity });
});

Deno.test("the tombstone of an event that never had a row is a new removal, and hides no event", () => {
  using table = new Connection();
  table.append("a@5");
  // One of these numbers would be a sample of the dates.
  for (let seq = 2; seq < 40; seq++) table.removeUnseen(`b${seq}`, formatCopyId(toTime(1), seq));
  assert.deepEqual(table.findRemovedSince(38).map(({ seq }) => seq), [39]);
  const query = { filters: ["a"], upTo: MAX_SEQ, removedAfter: MAX_SEQ, limit: 1 };
  assert.equal(nameRows(readPage(table, "afterKey", table.ids.toKeyPrefix(toTime(3)), query)), "a1");
});

Deno.test("the tombstone of an event that never had a row replaces only those with an earlier date", () => {
  using table = new Connection();
  table.append("a@5");
  table.remove(1);
  table.removeUnseen("a", formatCopyId(toTime(1), 3));
  assert.equal(nameRows(table.read()), "(a1) (a3)");
  table.removeUnseen("a", formatCopyId(toTime(9), 4));
  assert.equal(nameRows(table.read()), "(a4)");
});

Deno.test("an id has the number of its new event when it comes again after its removal", () => {
  using table = new Connection();
  const id = formatCopyId(toTime(2), 2);
  table.removeUnseen("a", id);
  table.append("a");
  assert.equal(table.findSeq(id), 2);
});

Deno.test("a removal counts an event once when it is named twice, or has been removed meanwhile", () => {
  using table = new Connection();
  table.append("a", "b");
  const [a, b] = table.read();
  table.removeRows([a]);
  assert.deepEqual(table.database.transaction(() => table.markRemoved([a, b, b], 4)), [b.size]);
  assert.equal(nameRows(table.read(">", 3)), "(b2)");
});

Deno.test("the tombstones of deleted topics stand for all topics", () => {
  using table = new Connection();
  table.append("a@1", "b@9", "c@5", "d@2", "e");
  const rows = table.read();
  table.remove(2, 3, 4, 5);
  table.remove(1);
  table.append("e");
  // The search for unused topics has not seen the last event.
  deleteTopics(table, ["a", "b", "c", "d", "e"], 7);
  assert.equal(nameRows(table.read()), "(*2) (*4) (e5) e8");
  assert.equal(nameRows(table.read("e", 6)), "(*2) (*4) e8");
  assert.match(nameRows(table.rereadRows([rows[0]], 6)), /^\(\*\d\)$/);
  table.append("a");
  assert.equal(nameRows(table.read("a")), "(*2) (*4) a9");
});

Deno.test("a row that is read again has the tombstone that stands for it, and none of another removal", () => {
  using table = new Connection();
  table.append("a", "a", "b", "b", "c", "c");
  const rows = table.read();
  table.remove(4);
  // An expired event leaves no tombstone.
  table.removeRows([rows[2], rows[5]].map((row) => ({ ...row, expires: 0 })));
  table.remove(1, 2, 5);
  const reread = table.rereadRows([rows[0], rows[2], rows[5]], 7);
  assert.deepEqual([nameRows(reread), reread.map(({ seq }) => seq)], ["(a2)", [1]]);
});

Deno.test("a topic has changed when it has a late event or a tombstone", () => {
  using table = new Connection();
  table.append("a", "b", "c");
  table.append("a@0");
  table.remove(2);
  const changed = runToEnd(findChangedTopics(table, new Set(findIds(table, "a", "b", "c")), 3));
  assert.deepEqual(changed, new Set(findIds(table, "a", "b")));
});

// Queries in steps, which need more topics or events than one step takes.

const MANY_TOPICS = Array.from({ length: 10 * STEP_SIZE }, (_, n) => `t.${n}`);

Deno.test("a page of a busy type has the tombstone for all topics", () => {
  using table = new Connection();
  table.append("a", ...MANY_TOPICS);
  table.remove(1);
  deleteTopics(table, ["a"]);
  const query = { filters: ["t.*"], upTo: MAX_SEQ, removedAfter: 0, limit: 2 };
  assert.equal(nameRows(runToEnd(searchPage(table, "afterSeq", 0, query))), "(*1) t.02");
});

Deno.test("a page has the tombstone of a topic that is deleted during its search", () => {
  using table = new Connection();
  const topics = MANY_TOPICS.slice(0, STEP_SIZE + 1);
  table.append(...topics);
  table.remove(topics.length);
  const query = { filters: [], topics: new Set(findIds(table, ...topics)), upTo: MAX_SEQ, removedAfter: 0, limit: 1 };
  const search = searchPage(table, "afterSeq", topics.length - 1, query);
  // The second pause comes after the tombstones of the first topics.
  assert(!search.next().done && !search.next().done);
  deleteTopics(table, topics.slice(-1));
  assert.equal(nameRows(runToEnd(search)), `(*${topics.length})`);
});

Deno.test("a search for the latest events misses no topic when chunks are emptied or filled meanwhile", () => {
  using table = new Connection();
  table.append(...["a", "b", "c"].flatMap((topic) => repeat(topic, CHUNK_SIZE)), "d");
  const search = findLatest(table, [">"], table.head().seq);
  search.next();
  table.removeRows(table.read("b"));
  table.append(...repeat("e", CHUNK_SIZE));
  assert.deepEqual(runToEnd(search).map(({ topic }) => topic).sort(), ["a", "c", "d"]);
});

Deno.test("a count leaves out only the topics of its exceptions when most of those are empty", () => {
  using table = new Connection();
  table.append(...MANY_TOPICS);
  table.removeRows(table.read());
  table.append("a", "t.1");
  assert.deepEqual([...runToEnd(countByTopic(table, [">"], ["t.*"])).keys()], findIds(table, "a"));
});

/**
 * The changes of an {@linkcode EventTable}: it takes sequence numbers, begins epochs, adds events, and turns them into
 * tombstones. The invariants are listed in `log.ts`.
 *
 * @module
 */
import type { SQLInputValue } from "node:sqlite";
import { hasPassed } from "../../core/event/headers.ts";
import { encodeTopic } from "../../core/event/topic.ts";
import { runToEnd } from "../../platform/async/steps.ts";
import { copyString } from "../../platform/encoding/bytes.ts";
import { BoundedMap } from "../../platform/runtime/bounded_map.ts";
import type { Sqlite } from "../../platform/sqlite/sqlite.ts";
import { isRedacted, redactId, redactTopic } from "./erased_topics.ts";
import {
  COLUMNS,
  EventTable,
  formatList,
  isKeyAfter,
  MAX_SEQ,
  type NewRow,
  respellKeyPrefix,
  type Row,
  selectListedRows,
  type TableEnd,
} from "./event_table.ts";
import { findEnds } from "./table_pages.ts";
import { findTopicId } from "./topic_names.ts";

/** Maximum number of topics whose ids a writer keeps in memory. */
const MAX_CACHED_TOPICS = 10_000;

/** Rows in one INSERT statement, if they have only the usual values. That takes a third of the time for each row. */
const ROWS_PER_INSERT = 10;
const USUAL_COLUMNS = ["seq", "key", "topic", "bytes", "size", "producer", "metadata", "payload"];
const INSERT_USUAL = buildInsert(USUAL_COLUMNS, 1);
const INSERT_MANY = buildInsert(USUAL_COLUMNS, ROWS_PER_INSERT);
const INSERT_ANY = buildInsert([...USUAL_COLUMNS, "retained", "late", "priority", "expires", "stamp"], 1);

/** A row of another table, with the key that it has in this one. */
export type CopiedRow = Omit<NewRow, "topic"> & Pick<Row, "topic" | "removed">;

/** The values that each commit needs. They hold until a rollback or another commit (invariant 10). */
interface WriteCache {
  readonly version: number;
  /** The ids of the topics that were written lately. */
  readonly topicIds: Map<string, number>;
  /** The end after the last insert, unless another change has followed. */
  end?: TableEnd;
}

/** A table that its store changes. Call each change in a transaction. */
export abstract class WritableTable<Database extends Sqlite = Sqlite> extends EventTable<Database> {
  #writeCache: WriteCache | undefined;
  #chosenEpoch: string | undefined;
  #hasEpoch = false;

  /** The epoch that the first change through this object begins. A reader needs none, and so does not load `crypto`. */
  get #epoch(): string {
    return this.#chosenEpoch ??= (crypto.getRandomValues(new BigUint64Array(1))[0] >> 16n).toString(36);
  }

  /**
   * Whether this object's epoch has begun. Until then, a transaction that takes numbers must be synced before it is
   * visible (invariant 2).
   */
  get hasEpoch(): boolean {
    const hasEpoch = this.#hasEpoch || this.findEpochEnd(this.#epoch) !== undefined;
    if (!this.database.isWriting) this.#hasEpoch = hasEpoch;
    return hasEpoch;
  }

  /**
   * Allocates sequence numbers, and upholds invariants 1, 2 and 4.
   *
   * @param change receives the last number, and returns the new last one
   */
  allocateSeqs(change: (last: number) => number): void {
    this.summaries.beginChange();
    const before = this.readEnd().upTo;
    const last = change(before);
    if (last === before) return;
    if (!this.#hasEpoch) this.database.run("INSERT OR IGNORE INTO epochs VALUES (?, ?)", before + 1, this.#epoch);
    if (last > this.readEnd().upTo) this.#recordLastSeq(last);
    this.summaries.extend(before, last);
  }

  #recordLastSeq(seq: number): void {
    this.database.run("INSERT INTO state VALUES (1, ?1, 0) ON CONFLICT DO UPDATE SET last = ?1", seq);
    this.#getWriteCache().end = undefined;
  }

  /** Adds events with new numbers, in their order. It marks the late ones and the future ones (invariants 3 and 8). */
  insert(rows: readonly NewRow[]): void {
    const last = rows.at(-1);
    if (last === undefined) return;
    let { upTo, maxKey } = this.readEnd();
    const topics = this.#internTopics(rows);
    const pending: SQLInputValue[] = [];
    const insertPending = () => {
      if (pending.length === ROWS_PER_INSERT * USUAL_COLUMNS.length) {
        this.database.run(INSERT_MANY, ...pending.splice(0));
      }
      while (pending.length > 0) this.database.run(INSERT_USUAL, ...pending.splice(0, USUAL_COLUMNS.length));
    };
    for (const [at, row] of rows.entries()) {
      const { seq, key, bytes, size, isRetained, priority, expires = null, arrivedAt = null, producer = null } = row;
      const isLate = !isKeyAfter(key, maxKey);
      if (!isLate) maxKey = key;
      const values = [seq, key, topics[at], bytes, size, producer, row.metadata ?? null, row.payload ?? null];
      if (isRetained || isLate || priority !== 0 || (expires ?? arrivedAt) !== null) {
        insertPending();
        this.database.run(INSERT_ANY, ...values, Number(isRetained), Number(isLate), priority, expires, arrivedAt);
      } else if (pending.push(...values) === ROWS_PER_INSERT * USUAL_COLUMNS.length) insertPending();
    }
    insertPending();
    this.#getWriteCache().end = { upTo: Math.max(upTo, last.seq), maxKey, lastKey: last.key };
    const future = this.findFutureKey();
    if (maxKey <= future) return;
    const newest = runToEnd(findEnds(this, new Set(topics), "afterKey", future, { upTo: MAX_SEQ }));
    const sql = "UPDATE topics SET skewed = ?, future = ? WHERE id IN (SELECT value FROM json_each(?))";
    this.database.run(sql, last.seq, future, formatList(newest.keys()));
  }

  /** Adds the next rows of another table, with their numbers. {@linkcode adoptHistory} completes the copy. */
  insertCopies(rows: readonly CopiedRow[]): void {
    this.summaries.beginChange();
    const before = this.readEnd().upTo;
    this.insert(rows.map((row) => ({ ...row, topic: row.topic ?? "" })));
    for (const { seq, topic, removed } of rows.filter(({ removed }) => removed > 0)) {
      const sql = "UPDATE log SET removed = ?, topic = iif(?, 0, topic) WHERE seq = ?";
      this.database.run(sql, removed, Number(topic === undefined), seq);
    }
    this.summaries.extend(before, this.readEnd().upTo);
  }

  /**
   * Copies the epochs of another table, and its record of the topics that had an event dated in the future.
   *
   * @param lastSeq the last number that was assigned
   */
  adoptHistory(source: EventTable, lastSeq: number): void {
    this.summaries.beginChange();
    const before = this.readEnd().upTo;
    for (const epoch of source.database.allArrays<[number, string]>("SELECT first, id FROM epochs")) {
      this.database.run("INSERT INTO epochs VALUES (?, ?)", ...epoch);
    }
    const select = "SELECT name, skewed, future FROM topics WHERE skewed NOT NULL";
    for (const [name, skewed, future] of source.database.allArrays<[string, number, string]>(select)) {
      const update = "UPDATE topics SET skewed = ?, future = ? WHERE name = ?";
      this.database.run(update, skewed, respellKeyPrefix(future, this.ids), name);
    }
    this.#recordLastSeq(lastSeq);
    this.summaries.extend(before, lastSeq);
  }

  /**
   * Turns stored events into tombstones, and deletes expired ones. Returns the size of each one that was still stored.
   *
   * @param removalSeq an unused sequence number for this removal
   */
  markRemoved(candidates: readonly Row[], removalSeq: number): number[] {
    this.#getWriteCache().end = undefined;
    const select = `SELECT seq AS number FROM ${selectListedRows("?")} WHERE removed = 0`;
    const stored = new Set(this.database.allNumbers(select, formatList(candidates.map(({ seq }) => seq))));
    const rows = candidates.filter(({ seq }) => stored.delete(seq)).sort((a, b) => a.seq - b.seq);
    this.summaries.remove(rows);
    // Invariants 5 and 7: of each topic, the last unexpired event by number and the last by date stay as tombstones.
    const lastByTopic = new Map<number, { readonly seq: number; readonly byDate: Row }>();
    for (const row of rows.filter(({ expires }) => !hasPassed(expires))) {
      const { byDate = row } = lastByTopic.get(row.topicId) ?? {};
      lastByTopic.set(row.topicId, { seq: row.seq, byDate: isKeyAfter(byDate.key, row.key) ? byDate : row });
    }
    const pairs = Array.from(lastByTopic.values(), ({ seq, byDate }) => [seq, byDate.seq]);
    const tombstones = new Set(pairs.flat());
    this.database.run(
      `DELETE FROM log WHERE seq IN (SELECT value FROM json_each(?) UNION ALL
         SELECT older.seq FROM json_each(?) CROSS JOIN log AS own ON own.seq = value ->> 1
         CROSS JOIN log AS older INDEXED BY tombstones ON older.topic = own.topic
         WHERE older.removed > 0 AND older.seq < value ->> 0 AND older.key <= own.key)`,
      formatList(rows.filter(({ seq }) => !tombstones.has(seq)).map(({ seq }) => seq)),
      JSON.stringify(pairs),
    );
    this.database.run(
      `UPDATE OR FAIL log SET removed = ?, priority = 0, expires = NULL, producer = NULL, metadata = NULL, payload = NULL
       WHERE seq IN (SELECT value FROM json_each(?))`,
      removalSeq,
      formatList(tombstones),
    );
    return rows.map(({ size }) => size);
  }

  /**
   * Adds the tombstone of an event that never had a row, in place of its topic's ones with no later date (invariant 5).
   *
   * @param topic `undefined` stands for all topics
   */
  protected addTombstone(seq: number, key: string, topic: string | undefined): void {
    const erasedTopic = topic !== undefined && isRedacted(topic) ? topic : null;
    const [id] = topic === undefined || erasedTopic !== null ? [0] : this.#internTopics([{ topic }]);
    const earlier = "log INDEXED BY tombstones WHERE topic = ? AND removed > 0 AND +key <= ? AND metadata IS ?";
    this.database.run(`DELETE FROM ${earlier}`, id, key, erasedTopic);
    this.#recordLastSeq(seq);
    // Any row may count as late.
    const insert = `INSERT INTO log (seq, key, topic, bytes, size, removed, late, metadata)
      VALUES (?1, ?2, ?3, 0, 0, ?1, true, ?4)`;
    this.database.run(insert, seq, key, id, erasedTopic);
  }

  /**
   * Deletes topics, and merges their tombstones into the one for all topics (invariant 5).
   *
   * @param ids topic ids from `findUnusedTopics`
   * @param upTo the last sequence number that the search has seen. A topic with a later row stays
   */
  deleteTopics(ids: readonly number[], upTo: number): void {
    const unused = "SELECT value FROM json_each(?1) WHERE value NOT IN (SELECT topic FROM log WHERE seq > ?2)";
    this.database.run(`DELETE FROM topics WHERE id IN (${unused})`, formatList(ids), upTo);
    this.database.run(`UPDATE log SET topic = 0 WHERE removed > 0 AND topic IN (${unused})`, formatList(ids), upTo);
    this.#mergeTombstones();
    this.#writeCache = undefined;
  }

  /**
   * Takes the ids of erased topics out of some tombstones (invariant 5). Their topics are then unused.
   *
   * @param seqs the numbers of the tombstones, in ascending order
   */
  redactTombstones(seqs: readonly number[]): void {
    // Any row may count as late. Of two tombstones that get the same key, the later one stands for both.
    const update = "UPDATE OR REPLACE log SET topic = 0, metadata = ?, key = ?, late = true WHERE seq = ?";
    for (const row of this.readRows(`SELECT ${COLUMNS} FROM ${selectListedRows("?")}`, formatList(seqs))) {
      const erasedTopic = row.topic === undefined ? row.erasedTopic : redactTopic(row.topic);
      this.database.run(update, erasedTopic ?? null, this.ids.toKey(redactId(row.id)), row.seq);
    }
    this.#mergeTombstones();
    this.#writeCache = undefined;
  }

  /** Also finds a tombstone by the id that it had before {@linkcode redactTombstones}. */
  override findSeq(id: string): number | undefined {
    return super.findSeq(id) ?? (redactId(id) === id ? undefined : super.findSeq(redactId(id)));
  }

  /** Keeps the last tombstone by number and the last by date, of all topics and of each redacted name. */
  #mergeTombstones(): void {
    const rows = this.database.allArrays<[seq: number, isKept: number, removed: number, lastRemoved: number]>(
      `SELECT seq, seq IN (max(seq) OVER own, first_value(seq) OVER (own ORDER BY key DESC, seq DESC)), removed,
         max(removed) OVER own
       FROM log INDEXED BY tombstones WHERE topic = 0 AND removed > 0 WINDOW own AS (PARTITION BY metadata) ORDER BY 2`,
    );
    for (const [seq, isKept, removed, lastRemoved] of rows) {
      if (!isKept) this.database.run("DELETE FROM log WHERE seq = ?", seq);
      else if (removed < lastRemoved) this.database.run("UPDATE log SET removed = ? WHERE seq = ?", lastRemoved, seq);
    }
  }

  override readEnd(): TableEnd {
    return (this.database.isWriting ? this.#getWriteCache().end : undefined) ?? super.readEnd();
  }

  #getWriteCache(): WriteCache {
    const version = this.database.readVersion();
    if (this.#writeCache?.version !== version) {
      this.#writeCache = { version, topicIds: new BoundedMap(MAX_CACHED_TOPICS) };
    }
    return this.#writeCache;
  }

  /** Returns the ids of the topics of some events, and adds the new ones. */
  #internTopics(events: readonly { readonly topic: string }[]): number[] {
    const { topicIds } = this.#getWriteCache();
    return events.map(({ topic }) => {
      let id = topicIds.get(topic);
      if (id !== undefined) return id;
      id = findTopicId(this.database, topic) ??
        this.database.insert("INSERT INTO topics (name) VALUES (?)", encodeTopic(topic));
      topicIds.set(copyString(topic), id);
      return id;
    });
  }
}

function buildInsert(columns: readonly string[], rows: number): string {
  return `INSERT OR FAIL INTO log (${columns}) VALUES ${Array(rows).fill(`(${columns.map(() => "?")})`)}`;
}

/**
 * The events of a bus as rows in SQLite. The table gives each event a sequence number, and serves queries. It is the
 * index of a directory, and the whole store of a database.
 *
 * - A removed event stays as a tombstone until a later one of its topic is removed. A subscription meets it in its
 *   place, and reports a gap. Each removal takes a number, too, which shows whether it came before a subscription.
 * - An expired event leaves no tombstone, since no subscriber can miss it.
 * - Each process that writes begins an epoch. After a restored backup or a power cut, sequence numbers are reused, but
 *   in another epoch. So the table knows which positions belong to its own history. The first commit of an epoch is
 *   synced. So after a power cut, the table knows the epoch of each position, and how much of it is lost.
 * - The newest event is the last by date, so that linked buses agree on it. But an event that was dated in the
 *   future counts only until the next one of its topic arrives.
 *
 * @module
 */
import type { SQLInputValue } from "node:sqlite";
import type { BusSummary, TopicCount } from "../../core/bus/catalog.ts";
import { isVia } from "../../core/bus/identity.ts";
import type { EventParts } from "../../core/event/event.ts";
import { findExpiry, hasPassed, TTL_HEADER } from "../../core/event/expiry.ts";
import { isHeaders } from "../../core/event/headers.ts";
import { readPriority } from "../../core/event/priority.ts";
import { isRetained } from "../../core/event/retained.ts";
import { decodeTopic, encodeTopic } from "../../core/event/topic.ts";
import { isLiteral } from "../../core/filter/filter.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { CorruptDatabaseError, type Sqlite } from "../../platform/sqlite/sqlite.ts";
import {
  boundSeqByKey,
  type Direction,
  FOLLOWS,
  HAS_ROWS,
  HAS_UNMERGED_ROWS,
  IS_INDEX_COMPLETE,
  LAST_MERGED_SEQ,
  MAX_RECENT_ROWS,
  MERGE_TIERS,
  RECENT_COUNTS,
  selectByArrival,
  selectByDate,
  selectFirstKey,
  selectFirstOfTiers,
  TOPIC_INDEX_SCHEMA,
  UNCOUNTED_ROWS,
} from "./topic_index.ts";

/**
 * The tables. `removed` is 0 for a stored event. The topic 0 stands for all topics. `skewed` is the last sequence
 * number that was assigned while the topic had an event dated in the future, which then began after the key `future`.
 * `topic_index.ts` explains `merged` and `late`.
 */
export const LOG_SCHEMA: readonly string[] = [
  "CREATE TABLE state (id INTEGER PRIMARY KEY, last INTEGER NOT NULL, merged INTEGER NOT NULL) STRICT",
  "CREATE TABLE epochs (first INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE) STRICT",
  "CREATE TABLE topics (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, events INTEGER NOT NULL, " +
  "bytes INTEGER NOT NULL, skewed INTEGER NOT NULL, future TEXT NOT NULL) STRICT",
  "CREATE TABLE log (seq INTEGER PRIMARY KEY, key TEXT NOT NULL, topic INTEGER NOT NULL, bytes INTEGER NOT NULL, " +
  "retained INTEGER NOT NULL, removed INTEGER NOT NULL, late INTEGER NOT NULL, priority INTEGER, expires INTEGER, " +
  "stamp INTEGER, metadata TEXT, payload BLOB) STRICT",
  "CREATE UNIQUE INDEX by_key ON log (key, removed)",
  "CREATE INDEX retained ON log (topic, key) WHERE retained AND removed = 0",
  "CREATE INDEX tombstones ON log (topic) WHERE removed > 0",
  "CREATE INDEX expiring ON log (expires) WHERE expires NOT NULL",
  "CREATE INDEX urgent ON log (seq) WHERE priority > 0",
  "CREATE INDEX urgent_by_topic ON log (topic) WHERE priority > 0",
  ...TOPIC_INDEX_SCHEMA,
];

/** With more filters or topics than this, it is faster to read all rows than to look each topic up. */
const MAX_LOOKUP_FILTERS = 100;
const MAX_LOOKUP_TOPICS = 1000;

/** Maximum number of topics that have only a tombstone. Older ones are merged into one tombstone for all topics. */
const MAX_EMPTY_TOPICS = 100_000;
const TOPIC_MERGE_BATCH_SIZE = 10_000;

/** Number of rows that are read at once. */
export const ROWS_PER_PAGE = 256;

/** Maximum bytes of a payload that comes with its page, and of its metadata. Each subscription may hold a page. */
export const MAX_INLINE_BYTES = 512;

/** Rows in one INSERT statement. Batching halves the time per row. */
const ROWS_PER_INSERT = 10;
const VALUES_PER_ROW = 11;
const INSERT_ONE = "INSERT OR FAIL INTO log VALUES (?, ?, ?, ?, ?, 0, ?, ?, ?, ?, ?, ?)";
const INSERT_MANY = INSERT_ONE + ", (?, ?, ?, ?, ?, 0, ?, ?, ?, ?, ?, ?)".repeat(ROWS_PER_INSERT - 1);

const COLUMNS =
  "seq, key, (SELECT name FROM topics WHERE topics.id = topic) AS name, bytes, retained, removed, priority, expires";
const IS_INLINE = `max(bytes, ifnull(octet_length(metadata), 0)) <= ${MAX_INLINE_BYTES}`;
const COLUMNS_WITH_CONTENT = `${COLUMNS}, stamp, iif(${IS_INLINE}, metadata, NULL) AS metadata,
  iif(${IS_INLINE}, payload, NULL) AS payload`;
const FIND_BY_KEY = `SELECT ${COLUMNS_WITH_CONTENT} FROM log WHERE key = ? AND removed = 0`;
const FIND_OLDEST = selectFirstOfTiers(COLUMNS, {
  topics: "topic = ?1",
  condition: "removed = 0 AND +seq <= ?2",
  direction: "ASC",
}, "?3 + 0");

const IS_EMPTY_TOPIC = `events = 0 AND id NOT IN (SELECT topic FROM ${UNCOUNTED_ROWS})`;

/** The keys of the first and the last stored event of a row of `topics`. */
const [FIRST_KEY, LAST_KEY] = (["ASC", "DESC"] as const).map((direction) =>
  selectFirstKey({ topics: "topic = topics.id", condition: "removed = 0", direction })
);

/** The statements that read a page, by order. */
const PAGE_QUERIES = {
  afterSeq: buildPageQueries("seq", "ASC"),
  beforeSeq: buildPageQueries("seq", "DESC"),
  afterKey: buildPageQueries("key", "ASC"),
  beforeKey: buildPageQueries("key", "DESC"),
};

/** Whether all events of a topic count, or only the retained ones. */
type Scope = "all" | "retained";

const NEWEST_QUERIES = { all: buildNewestQueries("all"), retained: buildNewestQueries("retained") };

/** The ids of a store's events, and their keys. A key is a text that orders events by date. */
export interface IdFormat {
  /** Names the kind of store in an error, such as `a directory`. */
  readonly store: string;
  /** An id, for that error. */
  readonly example: string;
  isId(text: string): boolean;
  toKey(id: string): string;
  toId(key: string): string;
  /** Returns the time in an id, in the form of `formatTime`. */
  parseTime(id: string): string;
  /** Returns the topic in an id, if ids have one. */
  parseTopic?(id: string): string;
  /** Returns the common prefix of the keys with a time. It comes after the keys of all earlier events. */
  toKeyPrefix(time: string): string;
}

/** The parts of an event that no query filters by. A row may lack them. */
export interface RowContent {
  /** In a directory, the version of the file whose payload is cached. In a database, the time when a copy arrived. */
  readonly stamp?: number | null;
  /** The headers and the buses of the event: {@linkcode formatMetadata}. */
  readonly metadata?: string | null;
  readonly payload?: Uint8Array | null;
}

/** An event to insert. */
export interface NewRow extends RowContent {
  readonly seq: number;
  readonly key: string;
  readonly topic: string;
  readonly bytes: number;
  /** Whether its publisher has marked it as retained. */
  readonly isRetained: boolean;
  /** When it expires, in milliseconds since 1970. */
  readonly expires?: number | null;
  /** The priority of its jobs. */
  readonly priority: number;
}

/** An event in the table, or its tombstone. */
export interface Row extends Omit<NewRow, "topic"> {
  /** Its id, which has been checked. */
  readonly id: string;
  /** `undefined` for the tombstone that stands for all topics. */
  readonly topic: string | undefined;
  /** The sequence number of its removal; 0 if it is stored. */
  readonly removed: number;
}

/** The result of {@linkcode COLUMNS_WITH_CONTENT}, or of {@linkcode COLUMNS}. */
type StoredRow = readonly [
  seq: number,
  key: string,
  encodedTopic: string | null,
  bytes: number,
  retained: number,
  removed: number,
  priority: number,
  expires: number | null,
  stamp?: RowContent["stamp"],
  metadata?: RowContent["metadata"],
  payload?: RowContent["payload"],
];

/** A number of events, and the bytes of their payloads. */
export interface Counts {
  readonly events: number;
  readonly bytes: number;
}

/** The stored events of one topic. */
interface TopicCounts extends Counts {
  readonly id: number;
  readonly topic: string;
}

/** The end of a table. */
export interface TableHead {
  readonly epoch: string;
  /** The last sequence number that was assigned. */
  readonly seq: number;
}

/** The rows that a query selects. It may also return some whose topics do not match. */
export interface RowQuery {
  readonly filters: readonly string[];
  /** The ids of the topics to search, in place of those that the filters select. */
  readonly topics?: readonly number[];
  /** The last number to return. */
  readonly upTo: number;
  /** Tombstones up to this number are left out. */
  readonly removedAfter: number;
  readonly limit: number;
  /** Whether the rows of small events have their {@linkcode RowContent}. `@default {false}` */
  readonly withContent?: boolean;
}

/** The events of one bus. Its methods throw the errors of SQLite, and never wait for a lock. */
export abstract class EventTable<Database extends Sqlite = Sqlite> {
  readonly database: Database;
  readonly ids: IdFormat;
  /** The epoch that the first change through this object begins. */
  readonly #epoch = (crypto.getRandomValues(new BigUint64Array(1))[0] >> 16n).toString(36);
  #lastSeq = 0;

  constructor(database: Database, ids: IdFormat) {
    this.database = database;
    this.ids = ids;
  }

  /** Returns the key after which events are dated in the future. */
  abstract findFutureKey(): string;

  /** Returns when a stored event was written, and when it arrived on this bus, in milliseconds since 1970. */
  abstract readTimes(id: string): { readonly written?: number; readonly arrived?: number };

  /** Checks the database before a query, if other programs may remove it at any time. */
  protected verify(): void {}

  /** Returns the end of the table. The epoch of a table without numbers is `0`. */
  head(): TableHead {
    this.verify();
    const head = this.database.get<TableHead>(
      "SELECT (SELECT id FROM epochs ORDER BY first DESC LIMIT 1) AS epoch, last AS seq FROM state WHERE last > 0",
    ) ?? { epoch: "0", seq: 0 };
    if (head.seq < this.#lastSeq || !/^\w+$/.test(head.epoch)) throw new CorruptDatabaseError("it has lost events");
    if (!this.database.isWriting) this.#lastSeq = head.seq;
    return head;
  }

  /** Returns the last number that means the same event here as in an epoch; `undefined` if the epoch is unknown. */
  findEpochEnd(epoch: string): number | undefined {
    if (epoch === "0") return 0;
    this.verify();
    return this.database.get<{ last: number }>(
      `SELECT coalesce((SELECT min(first) - 1 FROM epochs WHERE first > own.first), (SELECT last FROM state)) AS last
       FROM epochs AS own WHERE id = ?`,
      epoch,
    )?.last;
  }

  /** Whether the tables are intact and agree with each other. It takes seconds for a million events. */
  isConsistent(): boolean {
    const [check] = this.database.all<{ integrity_check: string }>("PRAGMA integrity_check(1)");
    return check.integrity_check === "ok" && this.database.get(
          `SELECT 1 WHERE (SELECT max(seq) FROM log) > (SELECT total(last) FROM state)
       OR (SELECT count(*) FROM log WHERE removed = 0 AND seq <= ${LAST_MERGED_SEQ})
         != (SELECT total(events) FROM topics)
       OR NOT (${IS_INDEX_COMPLETE})`,
        ) === undefined;
  }

  // Changes. Call them in a transaction.

  /** Whether its epoch has begun. Until then, a transaction that takes numbers must be synced before it is visible. */
  get hasEpoch(): boolean {
    return this.findEpochEnd(this.#epoch) !== undefined;
  }

  /** Allocates sequence numbers. `change` receives the last number, and returns the new last one. */
  allocateSeqs(change: (last: number) => number): void {
    const before = this.database.get<{ last: number }>("SELECT last FROM state")?.last ?? 0;
    const last = change(before);
    if (last === before) return;
    this.database.run("INSERT OR IGNORE INTO epochs VALUES (?, ?)", before + 1, this.#epoch);
    this.database.run("INSERT INTO state VALUES (1, ?, 0) ON CONFLICT DO UPDATE SET last = excluded.last", last);
  }

  /** Adds events with new numbers, in their order. */
  insert(rows: readonly NewRow[]): void {
    if (rows.length === 0) return;
    let { maxKey = "", recentRows = 0 } = this.database.get<{ maxKey: string; recentRows: number }>(
      "SELECT (SELECT ifnull(max(key), '') FROM log) AS maxKey, (SELECT total(last - merged) FROM state) AS recentRows",
    ) ?? {};
    if (recentRows >= MAX_RECENT_ROWS) this.database.exec(MERGE_TIERS);
    const topics = this.#internTopics(rows.map(({ topic }) => topic));
    const values: SQLInputValue[] = [];
    for (const [at, row] of rows.entries()) {
      const { seq, key, bytes, isRetained, expires = null, stamp = null, metadata = null, payload = null } = row;
      const isLate = !isKeyAfter(key, maxKey);
      if (!isLate) maxKey = key;
      values.push(seq, key, topics[at], bytes, Number(isRetained), Number(isLate));
      values.push(row.priority, expires, stamp, metadata, payload);
      if (values.length === VALUES_PER_ROW * ROWS_PER_INSERT) this.database.run(INSERT_MANY, ...values.splice(0));
    }
    while (values.length > 0) this.database.run(INSERT_ONE, ...values.splice(0, VALUES_PER_ROW));
    const future = this.findFutureKey();
    if (maxKey <= future) return;
    this.database.run(
      `UPDATE topics SET skewed = ?1, future = ?2 WHERE id IN (SELECT value FROM json_each(?3)) AND ${LAST_KEY} > ?2`,
      rows[rows.length - 1].seq,
      future,
      JSON.stringify(topics),
    );
  }

  /**
   * Turns stored events into tombstones, and deletes expired ones. Returns the bytes of each one that was still stored.
   *
   * @param removalSeq a new number
   */
  markRemoved(ids: readonly string[], removalSeq: number): number[] {
    type RemovedRow = [seq: number, topic: number, bytes: number, isCounted: number, expires: number | null];
    const rows = this.database.allArrays<RemovedRow>(
      `SELECT seq, topic, bytes, seq <= ${LAST_MERGED_SEQ}, expires FROM log
       WHERE key IN (SELECT value FROM json_each(?)) AND removed = 0 ORDER BY +seq`,
      JSON.stringify(ids.map(this.ids.toKey)),
    );
    const lastSeqs = new Map(
      rows.filter(([, , , , expires]) => !hasPassed(expires)).map(([seq, topic]) => [topic, seq]),
    );
    const select = (isSelected: (row: RemovedRow) => unknown) =>
      JSON.stringify(rows.filter(isSelected).map(([seq]) => seq));
    const last = JSON.stringify([...lastSeqs.values()]);
    this.database.run(
      `UPDATE topics SET events = events - gone.count, bytes = bytes - gone.size
       FROM (SELECT topic, count(*) AS count, sum(bytes) AS size FROM json_each(?) CROSS JOIN log ON seq = value
         GROUP BY topic) AS gone
       WHERE id = gone.topic`,
      select(([, , , isCounted]) => isCounted),
    );
    this.database.run(
      `DELETE FROM log WHERE seq IN (SELECT value FROM json_each(?) UNION ALL
         SELECT older.seq FROM json_each(?) CROSS JOIN log AS own ON own.seq = value
         CROSS JOIN log AS older INDEXED BY tombstones ON older.topic = own.topic AND older.seq < own.seq
         WHERE older.removed > 0)`,
      select(([seq, topic]) => seq !== lastSeqs.get(topic)),
      last,
    );
    this.database.run(
      `UPDATE OR FAIL log SET removed = ?, priority = 0, expires = NULL, metadata = NULL, payload = NULL
       WHERE seq IN (SELECT value FROM json_each(?))`,
      removalSeq,
      last,
    );
    this.database.run(
      `DELETE FROM topics WHERE id IN (SELECT value FROM json_each(?)) AND NOT ${HAS_ROWS}`,
      JSON.stringify(rows.map(([, topic]) => topic).filter((topic) => !lastSeqs.has(topic))),
    );
    return rows.map(([, , bytes]) => bytes);
  }

  /**
   * Adds the tombstone of an event that never had a row, in place of the earlier ones of its topic.
   *
   * @param topic `undefined` stands for all topics
   */
  protected addTombstone(seq: number, key: string, topic: string | undefined): void {
    const [id] = topic === undefined ? [0] : this.#internTopics([topic]);
    this.database.run("DELETE FROM log INDEXED BY tombstones WHERE topic = ? AND removed > 0", id);
    // Any row may count as late.
    this.database.run("INSERT INTO log VALUES (?1, ?2, ?3, 0, 0, ?1, true, 0, NULL, NULL, NULL, NULL)", seq, key, id);
  }

  /** Whether too many topics have only a tombstone. It needs no transaction. */
  get hasTooManyEmptyTopics(): boolean {
    const offset = MAX_EMPTY_TOPICS + TOPIC_MERGE_BATCH_SIZE - 1;
    return this.database.get(`SELECT 1 FROM topics WHERE ${IS_EMPTY_TOPIC} LIMIT 1 OFFSET ${offset}`) !== undefined;
  }

  /** Merges the tombstones of some of these topics. */
  mergeEmptyTopics(): void {
    // The merged tombstone is a gap for all subscribers before it, so it should be as early as possible.
    const oldestEmptyTopicsSql = `SELECT id FROM topics WHERE ${IS_EMPTY_TOPIC}
      ORDER BY (SELECT max(seq) FROM log WHERE topic = id AND removed > 0) LIMIT ${TOPIC_MERGE_BATCH_SIZE}`;
    this.database.exec(`
      UPDATE log SET topic = 0 WHERE removed > 0 AND topic IN (${oldestEmptyTopicsSql});
      DELETE FROM topics WHERE id IN (${oldestEmptyTopicsSql});
      DELETE FROM log WHERE topic = 0 AND removed > 0
        AND seq < (SELECT max(seq) FROM log WHERE topic = 0 AND removed > 0)`);
  }

  /** Returns the ids of some topics, and adds the new ones. */
  #internTopics(topics: readonly string[]): number[] {
    const names = JSON.stringify(topics.map(encodeTopic));
    const select = "SELECT topics.id FROM json_each(?) CROSS JOIN topics ON name = value";
    const ids = this.database.allArrays<[number]>(select, names);
    if (ids.length === topics.length) return ids.map(([id]) => id);
    this.database.run("INSERT OR IGNORE INTO topics SELECT NULL, value, 0, 0, 0, '' FROM json_each(?)", names);
    return this.database.allArrays<[number]>(select, names).map(([id]) => id);
  }

  // Queries.

  /** Whether an event is stored and has a number. */
  has(id: string): boolean {
    return this.database.get("SELECT 1 FROM log WHERE key = ? AND removed = 0", this.ids.toKey(id)) !== undefined;
  }

  /** Returns a stored event, with its content if that is small. */
  find(id: string): Row | undefined {
    const [row] = this.database.allArrays<StoredRow>(FIND_BY_KEY, this.ids.toKey(id));
    return row && this.#toRow(row);
  }

  /** Returns the number of an event, also of a tombstone. */
  findSeq(id: string): number | undefined {
    return this.#queryNumber("SELECT max(seq) AS number FROM log WHERE key = ?", this.ids.toKey(id));
  }

  /** Returns the key of an event, also of a tombstone. */
  findKey(seq: number): string | undefined {
    return this.database.get<Pick<Row, "key">>("SELECT key FROM log WHERE seq = ?", seq)?.key;
  }

  /** Returns the lowest number among the events and tombstones whose keys come after a text. */
  findFirstSeqAfter(key: string): number | undefined {
    const first = this.database.get<Pick<Row, "seq" | "key">>("SELECT seq, key FROM log ORDER BY seq LIMIT 1");
    if (first === undefined || first.key > key) return first?.seq;
    return this.#queryNumber("SELECT min(+seq) AS number FROM log INDEXED BY by_key WHERE key > ?", key);
  }

  /** Returns the key of the stored event that comes a number of events after a key, by date. It reads no row. */
  findKeyAfter(key: string, count: number): string | undefined {
    const sql = "SELECT key FROM log WHERE key > ? AND removed = 0 ORDER BY key LIMIT 1 OFFSET ? - 1";
    return this.database.get<Pick<Row, "key">>(sql, key, count)?.key;
  }

  /** Returns the rows after a number, in order of arrival. */
  readAfterSeq(seq: number, query: RowQuery): Row[] {
    return this.#queryRows(query, "afterSeq", seq);
  }

  /** Returns the last number of an event that has a positive priority and may match. */
  findLastUrgentSeq(filters: readonly string[]): number | undefined {
    const select = "SELECT max(seq) FROM log INDEXED BY urgent WHERE priority > 0";
    const [[last]] = this.database.allArrays<[number | null]>(select);
    if (last === null) return undefined;
    const topics = this.#findTopics(filters);
    if (topics === undefined) return last;
    const sql = `SELECT max((SELECT max(seq) FROM log INDEXED BY urgent_by_topic WHERE priority > 0 AND topic = value))
      AS number FROM json_each(?)`;
    return this.#queryNumber(sql, JSON.stringify(topics));
  }

  /** Returns the rows before a number, the last to arrive first. */
  readBeforeSeq(seq: number, query: RowQuery): Row[] {
    return this.#queryRows(query, "beforeSeq", seq);
  }

  /** Returns the rows after a key, by date. */
  readAfterKey(key: string, query: RowQuery): Row[] {
    return this.#queryRows(query, "afterKey", key);
  }

  /** Returns the first stored events of one topic, by date. For a few, it is much faster than `readAfterKey`. */
  readOldest(topicId: number, { upTo, limit }: Pick<RowQuery, "upTo" | "limit">): Row[] {
    const rows = this.database.allArrays<StoredRow>(FIND_OLDEST, topicId, upTo, limit);
    return rows.sort(([, key], [, other]) => isKeyAfter(key, other) ? 1 : -1).slice(0, limit).map(this.#toRow);
  }

  /** Returns the events that have expired by a time, in that order, after one of them. */
  readExpired(now: number, limit: number, after?: Row): Row[] {
    this.verify();
    const sql = `SELECT ${COLUMNS} FROM log INDEXED BY expiring
      WHERE expires <= ? AND (expires, seq) > (?, ?) ORDER BY expires, seq LIMIT ? + 0`;
    const values = [now, after?.expires ?? Number.MIN_SAFE_INTEGER, after?.seq ?? 0, limit];
    return this.database.allArrays<StoredRow>(sql, ...values).map(this.#toRow);
  }

  /** Returns the rows before a key, the newest first. */
  readBeforeKey(key: string, query: RowQuery): Row[] {
    return this.#queryRows(query, "beforeKey", key);
  }

  #queryRows(query: RowQuery, order: keyof typeof PAGE_QUERIES, start: string | number): Row[] {
    this.verify();
    const topics = query.topics ?? this.#findTopics(query.filters);
    const { allTopics, someTopics } = PAGE_QUERIES[order][query.withContent ? "withContent" : "plain"];
    const values = [start, query.upTo, query.removedAfter, query.limit];
    const rows = topics === undefined
      ? this.database.allArrays<StoredRow>(allTopics, ...values)
      : this.database.allArrays<StoredRow>(someTopics, ...values, JSON.stringify([0, ...topics]));
    return rows.map(this.#toRow);
  }

  /** Returns the ids of the topics that may match; `undefined` if there are too many. */
  #findTopics(filters: readonly string[]): number[] | undefined {
    if (filters.length > MAX_LOOKUP_FILTERS || filters.includes(">") || filters.includes("*")) return undefined;
    const ids: number[] = [];
    for (const filter of filters) {
      const encoded = encodeTopic(filter);
      // With a bare parameter as the pattern, SQLite would compile the statement for each call.
      const found = isLiteral(filter)
        ? this.database.allArrays<[number]>("SELECT id FROM topics WHERE name = ?", encoded)
        : this.database.allArrays<[number]>(
          `SELECT id FROM topics WHERE name BETWEEN ?1 AND ?1 || x'ff' AND name GLOB ?2 || ''
           LIMIT ${MAX_LOOKUP_TOPICS + 1}`,
          encoded.split(/[*>]/, 1)[0],
          encoded.replace(/[?[]/g, "[$&]").replace(/>$/, "*"),
        );
      if (ids.push(...found.map(([id]) => id)) > MAX_LOOKUP_TOPICS) return undefined;
    }
    return ids;
  }

  /** Returns the newest stored event of each topic that may match, or the newest retained one, in pages. */
  *readLatest({ filters, upTo, limit }: Omit<RowQuery, "removedAfter">, scope: Scope = "all"): Generator<Row[]> {
    this.verify();
    const topics = this.#findTopics(filters);
    const pages = topics === undefined ? this.countTopics(limit).map((page) => page.map(({ id }) => id)) : [topics];
    for (const ids of pages) {
      const values = [upTo, JSON.stringify(ids), findExpiryCutoff(scope)];
      yield this.database.allArrays<StoredRow>(NEWEST_QUERIES[scope].rows, ...values).map(this.#toRow);
    }
  }

  /** Counts the stored events by topic. */
  summary(): BusSummary {
    const sql = "SELECT key FROM log INDEXED BY tombstones WHERE removed > 0 ORDER BY seq DESC LIMIT 1";
    const removed = this.database.get<{ key: string }>(sql);
    return { topics: this.#listTopics(), pruned: removed && this.#parseKeyTime(removed.key) };
  }

  #listTopics(): TopicCount[] {
    return this.database.all<{ name: string; events: number; bytes: number; first: string; last: string }>(
      `SELECT name, topics.events + ifnull(recent.events, 0) AS events, topics.bytes + ifnull(recent.bytes, 0) AS bytes,
         ${FIRST_KEY} AS first, ${selectNewestKey("all", "(SELECT last FROM state)")} AS last
       FROM topics LEFT JOIN ${RECENT_COUNTS} AS recent ON recent.topic = id
       WHERE (topics.events > 0 OR recent.events > 0) AND first NOT NULL`,
    ).map(({ name, events, bytes, first, last }) => {
      return {
        topic: decodeTopic(name),
        events,
        bytes,
        first: this.#parseKeyTime(first),
        last: this.#parseKeyTime(last),
      };
    });
  }

  /**
   * Returns the id and the counts of each topic that has stored events, in pages. Exact counts need a snapshot.
   *
   * @param above leaves out the topics that exceed neither of these counts
   */
  *countTopics(limit: number, above: Counts = { events: 0, bytes: Infinity }): Generator<TopicCounts[]> {
    const recentRows = this.database.allArrays<[number, number, number]>(`SELECT * FROM ${RECENT_COUNTS}`);
    const recent = new Map(recentRows.map((row) => [row[0], row]));
    // If most topics are left out, one list for each page costs less than a search for each topic.
    const isRecent = above.events > 0 ? `+id IN (SELECT topic FROM ${UNCOUNTED_ROWS})` : HAS_UNMERGED_ROWS;
    for (let after: number | undefined = 0; after !== undefined;) {
      this.verify();
      const rows: [id: number, name: string, events: number, bytes: number][] = this.database.allArrays(
        `SELECT id, name, events, bytes FROM topics
         WHERE id > ? AND (events > ? OR bytes > ? OR ${isRecent}) ORDER BY id LIMIT ? + 0`,
        after,
        above.events,
        above.bytes,
        limit,
      );
      yield rows.map(([id, name, events, bytes]) => {
        const [, recentEvents = 0, recentBytes = 0] = recent.get(id) ?? [];
        return { id, topic: decodeTopic(name), events: events + recentEvents, bytes: bytes + recentBytes };
      }).filter(({ events, bytes }) => events > above.events || bytes > above.bytes);
      after = rows[limit - 1]?.[0];
    }
  }

  /** Returns the last sequence number that was assigned, the highest key, and the key of the last row. */
  readEnd(): { readonly upTo: number; readonly maxKey: string; readonly lastKey?: string | null } {
    this.verify();
    return this.database.get(
      "SELECT last AS upTo, (SELECT ifnull(max(key), '') FROM log) AS maxKey, (SELECT key FROM log ORDER BY seq DESC LIMIT 1) AS lastKey FROM state",
    ) ??
      { upTo: 0, maxKey: "" };
  }

  /** Returns the number and the bytes of the stored events. */
  readTotals(): Counts {
    this.verify();
    return this.database.get(
      `SELECT total(events) AS events, total(bytes) AS bytes
       FROM (SELECT events, bytes FROM topics UNION ALL SELECT 1, bytes FROM ${UNCOUNTED_ROWS})`,
    ) ?? { events: 0, bytes: 0 };
  }

  /** Whether an event is the newest one of its topic, or the newest retained one. */
  isLatest({ seq }: Row, scope: Scope = "all"): boolean {
    return this.database.get(NEWEST_QUERIES[scope].isNewest, seq, findExpiryCutoff(scope)) !== undefined;
  }

  /** Whether a retained event still counts: it is the newest one. An empty or expired one must also hide another. */
  isEffectiveRetained(row: Row): boolean {
    const other = `SELECT 1 FROM log INDEXED BY retained
      WHERE topic = (SELECT topic FROM log WHERE seq = ?) AND seq != ? AND retained AND removed = 0`;
    return this.isLatest(row, "retained") &&
      ((row.bytes > 0 && !hasPassed(row.expires)) || this.database.get(other, row.seq, row.seq) !== undefined);
  }

  /** Returns the tombstones of the events that were stored at a number, and have been removed since. */
  findRemovedSince(seq: number): Row[] {
    const sql = `SELECT ${COLUMNS} FROM log INDEXED BY tombstones WHERE removed > 0 AND removed > ? AND +seq <= ?`;
    return this.database.allArrays<StoredRow>(sql, seq, seq).map(this.#toRow);
  }

  readonly #toRow = (row: StoredRow): Row => {
    const [seq, key, name, bytes, retained, removed, priority, expires, stamp, metadata, payload] = row;
    const { ids } = this;
    const id = ids.toId(key);
    if (!ids.isId(id) || ids.toKey(id) !== key) throw new CorruptDatabaseError("a row is not that of an event");
    const topic = name === null ? undefined : ids.parseTopic?.(id) ?? decodeTopic(name);
    return {
      seq,
      key,
      id,
      topic,
      bytes,
      isRetained: retained === 1,
      removed,
      priority,
      expires,
      stamp,
      metadata,
      payload,
    };
  };

  #parseKeyTime(key: string): string {
    return this.ids.parseTime(this.ids.toId(key));
  }

  #queryNumber(sql: string, value: string): number | undefined {
    return this.database.get<{ number: number | null }>(sql, value)?.number ?? undefined;
  }
}

/** Whether SQLite orders a key after another. It compares UTF-8, so JavaScript may disagree where a topic decides. */
function isKeyAfter(key: string, other: string): boolean {
  let at = 0;
  while (at < key.length && key.charCodeAt(at) === other.charCodeAt(at)) at++;
  return (key.codePointAt(at) ?? -1) > (other.codePointAt(at) ?? -1);
}

/** Builds the statements of one order. Their parameters are the start, `upTo`, `removedAfter`, `limit` and `topics`. */
function buildPageQueries(column: "seq" | "key", direction: Direction) {
  // Without `+ 0`, SQLite would plan by the value of a parameter, and so compile the statement for each call.
  const [isVisible, limit] = ["(removed = 0 OR removed > ?3 + 0)", "?4 + 0"];
  const topics = "topic IN (SELECT value FROM json_each(?5))";
  // The plus keeps SQLite from searching by number where the order is by date.
  const range = `${column} ${FOLLOWS[direction]} ?1 AND ${column === "seq" ? "" : "+"}seq <= ?2`;
  const condition = `${range} AND ${isVisible}`;
  const seqs = column === "seq"
    ? selectByArrival({ topics, condition: isVisible, direction }, range, limit)
    : selectByDate({ topics, condition, direction }, `${boundSeqByKey(direction, "?1")} AND +seq <= ?2`, limit);
  const order = `ORDER BY ${column} ${direction} LIMIT ${limit}`;
  const build = (columns: string) => ({
    allTopics: `SELECT ${columns} FROM log WHERE ${condition} ${order}`,
    someTopics: `SELECT ${columns} FROM log NOT INDEXED WHERE seq IN (${seqs}) ${order}`,
  });
  return { plain: build(COLUMNS), withContent: build(COLUMNS_WITH_CONTENT) };
}

/** Returns the time up to which expired events are not the newest. A retained one still replaces the earlier ones. */
function findExpiryCutoff(scope: Scope): number | null {
  return scope === "all" ? Date.now() : null;
}

/** Builds the statements for the newest rows up to a number in a list of topics, and for whether a number is such. */
function buildNewestQueries(scope: Scope) {
  const newestKey = selectNewestKey(scope, "?1", "?3");
  return {
    rows: `SELECT ${COLUMNS} FROM log WHERE removed = 0
      AND key IN (SELECT ${newestKey} FROM topics WHERE id IN (SELECT value FROM json_each(?2)))`,
    isNewest: `SELECT 1 FROM log AS own CROSS JOIN topics ON id = own.topic
      WHERE seq = ?1 AND removed = 0 AND key = ${selectNewestKey(scope, "(SELECT last FROM state)", "?2")}`,
  };
}

/**
 * Returns the SQL for the key of the newest stored event of a row of `topics`.
 *
 * @param upTo the SQL for the last number that counts
 * @param cutoff the SQL for the result of {@linkcode findExpiryCutoff}
 */
function selectNewestKey(scope: Scope, upTo: string, cutoff = "NULL"): string {
  const topics = "topic = topics.id";
  const stored = `removed = 0 AND +seq <= ${upTo}
    AND ifnull(expires > ${cutoff}, true)${scope === "all" ? "" : " AND retained"}`;
  const selectLastKey = (condition: string, range?: string) =>
    scope === "all"
      ? selectFirstKey({ topics, condition, direction: "DESC" }, range)
      : `(SELECT key FROM log INDEXED BY retained WHERE ${topics} AND ${condition} ORDER BY key DESC)`;
  const lastUnskewed = selectLastKey(`${stored} AND key < future`, boundSeqByKey("DESC", "future"));
  const lastArrived = selectByArrival({ topics, condition: stored, direction: "DESC" }, "true", "1");
  const afterSkew = `(SELECT iif(key > future, key, ${lastUnskewed}) FROM log WHERE seq = (${lastArrived}))`;
  return `(SELECT iif(seq > skewed, key, ${afterSkew}) FROM log WHERE key = ${selectLastKey(stored)} AND removed = 0)`;
}

/** Returns the columns that the headers of an event determine. */
export function readHeaderColumns(
  ids: IdFormat,
  id: string,
  headers: EventParts["headers"],
): Pick<NewRow, "isRetained" | "priority" | "expires"> {
  // It takes long to parse a time.
  const expires = headers?.[TTL_HEADER] === undefined ? undefined : findExpiry({ time: ids.parseTime(id), headers });
  return { isRetained: isRetained(headers), priority: readPriority(headers), expires };
}

/** The content of the column `metadata`. */
export type Metadata = Pick<EventParts, "headers" | "via">;

/** Returns the column `metadata` of an event. */
export function formatMetadata({ headers, via }: Metadata): string | null {
  return (headers ?? via) === undefined ? null : JSON.stringify({ headers, via });
}

/** Parses the column `metadata`, which another program may have changed. */
export function parseMetadata(text: RowContent["metadata"]): Metadata {
  if (!text) return {};
  const { headers, via } = tryOrUndefined(() => JSON.parse(text)) ?? {};
  return { headers: isHeaders(headers) ? headers : undefined, via: isVia(via) ? via : undefined };
}

/**
 * The events of a bus as rows in SQLite. The table gives each event a sequence number, and serves queries. It is the
 * index of a directory, and the whole store of a database.
 *
 * - A removed event stays as a tombstone until a later one of its topic is removed. A subscription meets it in its
 *   place, and reports a gap. Each removal takes a number, too, which shows whether it came before a subscription.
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
import { isHeaders } from "../../core/event/headers.ts";
import { decodeTopic, encodeTopic } from "../../core/event/topic.ts";
import { isLiteral } from "../../core/filter/filter.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { CorruptDatabaseError, type Sqlite } from "../../platform/sqlite/sqlite.ts";

/**
 * The tables. `removed` is 0 for a stored event. The topic 0 stands for all topics. `skewed` is the last sequence
 * number that was assigned while the topic had an event dated in the future, which then began after the key `future`.
 */
export const LOG_SCHEMA: readonly string[] = [
  "CREATE TABLE state (id INTEGER PRIMARY KEY, last INTEGER NOT NULL) STRICT",
  "CREATE TABLE epochs (first INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE) STRICT",
  "CREATE TABLE topics (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, events INTEGER NOT NULL, bytes INTEGER NOT NULL, skewed INTEGER NOT NULL, future TEXT NOT NULL) STRICT",
  "CREATE TABLE log (seq INTEGER PRIMARY KEY, key TEXT NOT NULL, topic INTEGER NOT NULL, bytes INTEGER NOT NULL, retained INTEGER NOT NULL, removed INTEGER NOT NULL, stamp INTEGER, metadata TEXT, payload BLOB) STRICT",
  "CREATE UNIQUE INDEX by_key ON log (key, removed)",
  "CREATE INDEX by_topic ON log (topic)",
  "CREATE INDEX by_topic_and_key ON log (topic, key, removed)",
  "CREATE INDEX retained ON log (topic, key) WHERE retained AND removed = 0",
  "CREATE INDEX tombstones ON log (topic) WHERE removed > 0",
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
const VALUES_PER_ROW = 8;
const INSERT_ONE = "INSERT OR FAIL INTO log VALUES (?, ?, ?, ?, ?, 0, ?, ?, ?)";
const INSERT_MANY = INSERT_ONE + ", (?, ?, ?, ?, ?, 0, ?, ?, ?)".repeat(ROWS_PER_INSERT - 1);

const COLUMNS = "seq, key, (SELECT name FROM topics WHERE topics.id = topic) AS name, bytes, retained, removed";
const IS_INLINE = `max(bytes, ifnull(octet_length(metadata), 0)) <= ${MAX_INLINE_BYTES}`;
const COLUMNS_WITH_CONTENT = `${COLUMNS}, stamp, iif(${IS_INLINE}, metadata, NULL) AS metadata,
  iif(${IS_INLINE}, payload, NULL) AS payload`;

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
  stamp?: RowContent["stamp"],
  metadata?: RowContent["metadata"],
  payload?: RowContent["payload"],
];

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
    this.#lastSeq = head.seq;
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
       OR (SELECT count(*) FROM log WHERE removed = 0) != (SELECT total(events) FROM topics)`,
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
    this.database.run("INSERT OR REPLACE INTO state VALUES (1, ?)", last);
  }

  /** Adds events with new numbers, in their order. */
  insert(rows: readonly NewRow[]): void {
    if (rows.length === 0) return;
    const topics = new Map<string, { id: number; events: number; bytes: number }>();
    const values: SQLInputValue[] = [];
    for (const { seq, key, topic, bytes, isRetained, stamp = null, metadata = null, payload = null } of rows) {
      let count = topics.get(topic);
      if (count === undefined) topics.set(topic, count = { id: this.internTopic(topic), events: 0, bytes: 0 });
      count.events++;
      count.bytes += bytes;
      values.push(seq, key, count.id, bytes, Number(isRetained), stamp, metadata, payload);
      if (values.length === VALUES_PER_ROW * ROWS_PER_INSERT) this.database.run(INSERT_MANY, ...values.splice(0));
    }
    while (values.length > 0) this.database.run(INSERT_ONE, ...values.splice(0, VALUES_PER_ROW));
    for (const { id, events, bytes } of topics.values()) this.#adjustTopicCounts(id, events, bytes);
    this.#recordSkew(Array.from(topics.values(), ({ id }) => id), rows[rows.length - 1].seq);
  }

  /** Marks those of some topics that have an event dated in the future. */
  #recordSkew(topics: readonly number[], last: number): void {
    const future = this.findFutureKey();
    if (this.database.get("SELECT 1 FROM log WHERE key > ? AND removed = 0", future) === undefined) return;
    this.database.run(
      `UPDATE topics SET skewed = ?, future = ? WHERE id IN (SELECT value FROM json_each(?))
       AND EXISTS (SELECT 1 FROM log INDEXED BY by_topic_and_key WHERE topic = id AND key > ? AND removed = 0)`,
      last,
      future,
      JSON.stringify(topics),
      future,
    );
  }

  /**
   * Turns stored events into tombstones. Returns the bytes of each one that was still stored.
   *
   * @param removalSeq a new number
   */
  markRemoved(ids: readonly string[], removalSeq: number): number[] {
    const rows = this.database.all<{ seq: number; topic: number; bytes: number }>(
      `UPDATE log SET removed = ?, metadata = NULL, payload = NULL
       WHERE key IN (SELECT value FROM json_each(?)) AND removed = 0 RETURNING seq, topic, bytes`,
      removalSeq,
      JSON.stringify(ids.map(this.ids.toKey)),
    );
    for (const [topic, topicRows] of Map.groupBy(rows, ({ topic }) => topic)) {
      this.#adjustTopicCounts(topic, -topicRows.length, -topicRows.reduce((sum, { bytes }) => sum + bytes, 0));
      const last = Math.max(...topicRows.map(({ seq }) => seq));
      this.database.run(
        "DELETE FROM log INDEXED BY tombstones WHERE topic = ? AND seq < ? AND removed > 0",
        topic,
        last,
      );
    }
    return rows.map(({ bytes }) => bytes);
  }

  /** Whether too many topics have only a tombstone. It needs no transaction. */
  get hasTooManyEmptyTopics(): boolean {
    const sql = `SELECT 1 FROM topics WHERE events = 0 LIMIT 1 OFFSET ${MAX_EMPTY_TOPICS + TOPIC_MERGE_BATCH_SIZE - 1}`;
    return this.database.get(sql) !== undefined;
  }

  /** Merges the tombstones of some of these topics. */
  mergeEmptyTopics(): void {
    // The merged tombstone is a gap for all subscribers before it, so it should be as early as possible.
    const oldestEmptyTopicsSql = `SELECT id FROM topics WHERE events = 0
      ORDER BY (SELECT max(seq) FROM log WHERE topic = id) LIMIT ${TOPIC_MERGE_BATCH_SIZE}`;
    this.database.exec(`
      UPDATE log SET topic = 0 WHERE topic IN (${oldestEmptyTopicsSql});
      DELETE FROM topics WHERE id IN (${oldestEmptyTopicsSql});
      DELETE FROM log WHERE topic = 0 AND seq < (SELECT max(seq) FROM log WHERE topic = 0)`);
  }

  /** Returns the id of a topic, which is added if it is new. */
  protected internTopic(decoded: string): number {
    const topic = encodeTopic(decoded);
    const row = this.database.get<{ id: number }>("SELECT id FROM topics WHERE name = ?", topic) ??
      this.database.get<{ id: number }>("INSERT INTO topics VALUES (NULL, ?, 0, 0, 0, '') RETURNING id", topic);
    return row?.id ?? 0;
  }

  #adjustTopicCounts(topic: number, events: number, bytes: number): void {
    this.database.run("UPDATE topics SET events = events + ?, bytes = bytes + ? WHERE id = ?", events, bytes, topic);
  }

  // Queries.

  /** Whether an event is stored and has a number. */
  has(id: string): boolean {
    return this.database.get("SELECT 1 FROM log WHERE key = ? AND removed = 0", this.ids.toKey(id)) !== undefined;
  }

  /** Returns a stored event, with its content if that is small. */
  find(id: string): Row | undefined {
    const sql = `SELECT ${COLUMNS_WITH_CONTENT} FROM log WHERE key = ? AND removed = 0`;
    const [row] = this.database.allArrays<StoredRow>(sql, this.ids.toKey(id));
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

  /** Returns the rows after a number, in order of arrival. */
  readAfterSeq(seq: number, query: RowQuery): Row[] {
    return this.#queryRows(query, "by_topic", "seq > ?", seq, "seq");
  }

  /** Returns the rows before a number, the last to arrive first. */
  readBeforeSeq(seq: number, query: RowQuery): Row[] {
    return this.#queryRows(query, "by_topic", "seq < ?", seq, "seq DESC");
  }

  /** Returns the rows after a key, by date. */
  readAfterKey(key: string, query: RowQuery): Row[] {
    return this.#queryRows(query, "by_topic_and_key", "key > ?", key, "key");
  }

  /** Returns the rows before a key, the newest first. */
  readBeforeKey(key: string, query: RowQuery): Row[] {
    return this.#queryRows(query, "by_topic_and_key", "key < ?", key, "key DESC");
  }

  #queryRows(query: RowQuery, index: string, condition: string, value: string | number, order: string): Row[] {
    this.verify();
    const topics = query.topics ?? this.#findTopics(query.filters);
    // The plus keeps SQLite from searching by number where the order is by date.
    const range = `${condition} AND ${order.startsWith("seq") ? "" : "+"}seq <= ? AND (removed = 0 OR removed > ? + 0)`;
    const values = [value, query.upTo, query.removedAfter];
    // Without `+ 0`, SQLite would plan by the value of a parameter, and so compile the statement for each call.
    const columns = query.withContent ? COLUMNS_WITH_CONTENT : COLUMNS;
    const rows = topics === undefined
      ? this.database.allArrays<StoredRow>(
        `SELECT ${columns} FROM log WHERE ${range} ORDER BY ${order} LIMIT ? + 0`,
        ...values,
        query.limit,
      )
      : this.database.allArrays<StoredRow>(
        `SELECT ${columns} FROM log INDEXED BY ${index}
         WHERE ${range} AND topic IN (SELECT value FROM json_each(?)) ORDER BY ${order} LIMIT ? + 0`,
        ...values,
        JSON.stringify([0, ...topics]),
        query.limit,
      );
    return rows.map(this.#toRow);
  }

  /** Returns the ids of the topics that may match; `undefined` if there are too many. */
  #findTopics(filters: readonly string[]): number[] | undefined {
    if (filters.length > MAX_LOOKUP_FILTERS || filters.includes(">") || filters.includes("*")) return undefined;
    const ids: number[] = [];
    for (const filter of filters) {
      const encoded = encodeTopic(filter);
      const found = isLiteral(filter)
        ? this.database.all<{ id: number }>("SELECT id FROM topics WHERE name = ?", encoded)
        : this.database.all<{ id: number }>(
          `SELECT id FROM topics WHERE name GLOB ? LIMIT ${MAX_LOOKUP_TOPICS + 1}`,
          encoded.replace(/[?[]/g, "[$&]").replace(/>$/, "*"),
        );
      if (ids.push(...found.map(({ id }) => id)) > MAX_LOOKUP_TOPICS) return undefined;
    }
    return ids;
  }

  /** Returns the newest stored event of each topic that may match, or the newest retained one, in pages. */
  *readLatest(
    { filters, upTo, limit }: Omit<RowQuery, "removedAfter">,
    scope: "all" | "retained" = "all",
  ): Generator<Row[]> {
    const sql = `SELECT ${COLUMNS} FROM log WHERE seq IN
      (SELECT ${buildNewestSeqSql(scope, "own.id", "bound.last")}
       FROM (SELECT ? AS last) AS bound, (SELECT value AS id FROM json_each(?)) AS own)`;
    this.verify();
    const topics = this.#findTopics(filters);
    const pages = topics === undefined ? this.countTopics(limit).map((page) => page.map(({ id }) => id)) : [topics];
    for (const ids of pages) yield this.database.allArrays<StoredRow>(sql, upTo, JSON.stringify(ids)).map(this.#toRow);
  }

  /** Counts the stored events by topic. */
  summary(): BusSummary {
    const sql = "SELECT key FROM log INDEXED BY tombstones WHERE removed > 0 ORDER BY seq DESC LIMIT 1";
    const removed = this.database.get<{ key: string }>(sql);
    return { topics: this.#listTopics(), pruned: removed && this.#parseKeyTime(removed.key) };
  }

  #listTopics(): TopicCount[] {
    const first = `SELECT key FROM log INDEXED BY by_topic_and_key
      WHERE topic = id AND removed = 0 ORDER BY key LIMIT 1`;
    const last = `SELECT key FROM log WHERE seq = ${buildNewestSeqSql("all", "topics.id", "(SELECT last FROM state)")}`;
    return this.database.all<{ name: string; events: number; bytes: number; first: string; last: string }>(
      `SELECT name, events, bytes, (${first}) AS first, (${last}) AS last FROM topics
       WHERE events > 0 AND first NOT NULL`,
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

  /** Returns the id and the counts of each topic that has stored events, in pages. */
  *countTopics(limit: number): Generator<{ id: number; topic: string; events: number; bytes: number }[]> {
    for (let after: number | undefined = 0; after !== undefined;) {
      this.verify();
      const rows: { id: number; name: string; events: number; bytes: number }[] = this.database.all(
        "SELECT * FROM topics WHERE id > ? AND events > 0 ORDER BY id LIMIT ?",
        after,
        limit,
      );
      yield rows.map(({ id, name, events, bytes }) => ({ id, topic: decodeTopic(name), events, bytes }));
      after = rows[limit - 1]?.id;
    }
  }

  /** Returns the number and the bytes of the stored events, and the last sequence number that was assigned. */
  readTotals(): { readonly events: number; readonly bytes: number; readonly upTo: number } {
    this.verify();
    return this.database.get(
      "SELECT total(events) AS events, total(bytes) AS bytes, (SELECT total(last) FROM state) AS upTo FROM topics",
    ) ?? { events: 0, bytes: 0, upTo: 0 };
  }

  /** Whether an event is the newest one of its topic, or the newest retained one. */
  isLatest({ seq }: Row, scope: "all" | "retained" = "all"): boolean {
    const newest = buildNewestSeqSql(scope, "own.topic", "(SELECT last FROM state)");
    return this.database.get(`SELECT 1 FROM log AS own WHERE seq = ? AND seq = ${newest}`, seq) !== undefined;
  }

  /** Whether a retained event still counts: it is the newest one. An empty one counts only while it hides another. */
  isEffectiveRetained(row: Row): boolean {
    const other = `SELECT 1 FROM log INDEXED BY retained
      WHERE topic = (SELECT topic FROM log WHERE seq = ?) AND seq != ? AND retained AND removed = 0`;
    return this.isLatest(row, "retained") &&
      (row.bytes > 0 || this.database.get(other, row.seq, row.seq) !== undefined);
  }

  /** Returns the tombstones of the events that were stored at a number, and have been removed since. */
  findRemovedSince(seq: number): Row[] {
    const sql = `SELECT ${COLUMNS} FROM log INDEXED BY tombstones WHERE removed > 0 AND removed > ? AND +seq <= ?`;
    return this.database.allArrays<StoredRow>(sql, seq, seq).map(this.#toRow);
  }

  readonly #toRow = ([seq, key, name, bytes, retained, removed, stamp, metadata, payload]: StoredRow): Row => {
    const { ids } = this;
    const id = ids.toId(key);
    if (!ids.isId(id) || ids.toKey(id) !== key) throw new CorruptDatabaseError("a row is not that of an event");
    const topic = name === null ? undefined : ids.parseTopic?.(id) ?? decodeTopic(name);
    return { seq, key, id, topic, bytes, isRetained: retained === 1, removed, stamp, metadata, payload };
  };

  #parseKeyTime(key: string): string {
    return this.ids.parseTime(this.ids.toId(key));
  }

  #queryNumber(sql: string, value: string): number | undefined {
    return this.database.get<{ number: number | null }>(sql, value)?.number ?? undefined;
  }
}

/**
 * Returns the SQL for the number of the newest stored event of a topic.
 *
 * @param topic the SQL for the id of the topic
 * @param upTo the SQL for the last number that counts
 */
function buildNewestSeqSql(scope: "all" | "retained", topic: string, upTo: string): string {
  const stored = `topic = ${topic} AND removed = 0 AND +seq <= ${upTo}${scope === "all" ? "" : " AND retained"}`;
  const byDate = `FROM log INDEXED BY ${scope === "all" ? "by_topic_and_key" : "retained"} WHERE ${stored}`;
  const future = `(SELECT future FROM topics AS marked WHERE marked.id = ${topic})`;
  const lastUnskewed = `(SELECT seq ${byDate} AND key <= ${future} ORDER BY key DESC LIMIT 1)`;
  const afterSkew = `(SELECT iif(key > ${future}, seq, ${lastUnskewed})
    FROM log INDEXED BY by_topic WHERE ${stored} ORDER BY seq DESC LIMIT 1)`;
  return `(SELECT iif(seq > (SELECT skewed FROM topics AS marked WHERE marked.id = ${topic}), seq, ${afterSkew})
    ${byDate} ORDER BY key DESC LIMIT 1)`;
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

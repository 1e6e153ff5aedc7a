/**
 * The index of a directory: it gives each event a sequence number, and answers questions without a listing.
 *
 * - An event is numbered by the first process that sees its file. The file is checked in the same transaction, so a
 *   late report of a removed file numbers nothing.
 * - A removed event stays as a tombstone until a later one of its topic is removed. A subscription meets it in its
 *   place, and reports a gap. Each removal takes a number, too, which shows whether it came before a subscription.
 * - Each process that writes begins an epoch. After a restored backup or a power cut, numbers are given again, but in
 *   another epoch. So the index knows which positions belong to its own history. The first commit of an epoch is
 *   synced. So after a power cut, the index knows the epoch of each position, and how much of it is lost.
 * - If prune has removed an event that this index has never numbered, a tombstone stands for it, too.
 * - The newest event is the last by date, so that linked buses agree on it. But an event that was dated in the
 *   future counts only until the next one of its topic arrives.
 *
 * @module
 */
import type { TopicCount } from "../../../bus/catalog.ts";
import type { EventParts } from "../../../bus/event/event.ts";
import { MAX_SKEW_MS, timeAt } from "../../../bus/event/time.ts";
import { decodeTopic, encodeTopic } from "../../../bus/event/topic.ts";
import { isRetained } from "../../../bus/retained.ts";
import { isLiteral } from "../../../filter/filter.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { EventFiles } from "../event_files.ts";
import { checkPart } from "../layout.ts";
import { isEventName, keyBefore, keyOf, nameOfKey, timeOf, topicOfName } from "../name.ts";
import { DamagedIndexError, type Database } from "./database.ts";
import { type PrunedName, readPrunedNames } from "./last_pruned.ts";

/**
 * The tables. `removed` is 0 for a stored event. The topic 0 stands for all topics. `pruned` has the names from
 * `DIR/pruned` that have been checked. `skewed` is the last number that was given while the topic had an event
 * dated in the future, which then began after the key `future`.
 */
export const SCHEMA: readonly string[] = [
  "CREATE TABLE state (id INTEGER PRIMARY KEY, last INTEGER NOT NULL, stamp TEXT NOT NULL, complete INTEGER NOT NULL) STRICT",
  "CREATE TABLE pruned (name TEXT PRIMARY KEY) STRICT, WITHOUT ROWID",
  "CREATE TABLE epochs (first INTEGER PRIMARY KEY, id TEXT NOT NULL UNIQUE) STRICT",
  "CREATE TABLE topics (id INTEGER PRIMARY KEY, name TEXT NOT NULL UNIQUE, events INTEGER NOT NULL, bytes INTEGER NOT NULL, skewed INTEGER NOT NULL, future TEXT NOT NULL) STRICT",
  "CREATE TABLE events (seq INTEGER PRIMARY KEY, key TEXT NOT NULL, topic INTEGER NOT NULL, bytes INTEGER NOT NULL, retained INTEGER NOT NULL, removed INTEGER NOT NULL) STRICT",
  "CREATE UNIQUE INDEX by_key ON events (key, removed)",
  "CREATE INDEX by_topic ON events (topic)",
  "CREATE INDEX by_topic_and_key ON events (topic, key, removed)",
  "CREATE INDEX retained ON events (topic, key) WHERE retained AND removed = 0",
  "CREATE INDEX tombstones ON events (topic) WHERE removed > 0",
];

/** With more filters or topics than this, it is faster to read all rows than to look each topic up. */
const MAX_FILTERS = 100;
const MAX_TOPICS = 1000;

/** Maximum number of topics that have only a tombstone. Older ones are merged into one tombstone for all topics. */
const MAX_EMPTY_TOPICS = 100_000;

const ROWS_AT_ONCE = 50;
const VALUES_OF_A_ROW = 5;
const INSERT_ONE = "INSERT OR FAIL INTO events VALUES (?, ?, ?, ?, ?, 0)";
const INSERT_MANY = INSERT_ONE + ", (?, ?, ?, ?, ?, 0)".repeat(ROWS_AT_ONCE - 1);

/** An event in the index. */
export interface Row {
  readonly seq: number;
  /** The text that orders it by date: {@linkcode keyOf}. */
  readonly key: string;
  /** The name of its file, which has been checked. */
  readonly name: string;
  /** `undefined` for the tombstone that stands for all topics. */
  readonly topic: string | undefined;
  readonly bytes: number;
  /** Whether its publisher has marked it as retained. */
  readonly isRetained: boolean;
  /** The number that its removal took; 0 if it is stored. */
  readonly removed: number;
}

type StoredRow = Pick<Row, "seq" | "key" | "bytes" | "removed"> & { readonly topic: number; readonly retained: number };

/** The end of an index. */
export interface Head {
  readonly epoch: string;
  /** The last number that was given. */
  readonly seq: number;
}

/** The state of `events/` for which an index is complete. */
export interface Freshness {
  /** The stamp of the directory; empty if it was too recent to trust. */
  readonly stamp: string;
  /** Each event that arrived before this time is numbered, in milliseconds since 1970. */
  readonly complete: number;
}

/** The rows that a query selects. It may also return some whose topics do not match. */
export interface Query {
  readonly filters: readonly string[];
  /** The ids of the topics to search, in place of those that the filters select. */
  readonly topics?: readonly number[];
  /** The last number to return. */
  readonly upTo: number;
  /** Tombstones up to this number are left out. */
  readonly removedAfter: number;
  readonly limit: number;
}

/** The index of one directory. Its methods throw the errors of {@linkcode Database}, and never wait for a lock. */
export class EventIndex {
  readonly bus: string;
  readonly database: Database;
  readonly #files: EventFiles;
  #hasEpoch = false;
  #last = 0;

  constructor(bus: string, database: Database) {
    this.bus = bus;
    this.database = database;
    this.#files = new EventFiles(bus);
  }

  /** Returns the end of the index. The epoch of an index without numbers is `0`. */
  head(): Head {
    this.database.verify();
    const head = this.database.get<Head>(
      "SELECT (SELECT id FROM epochs ORDER BY first DESC LIMIT 1) AS epoch, last AS seq FROM state WHERE last > 0",
    ) ?? { epoch: "0", seq: 0 };
    if (head.seq < this.#last || !/^\w+$/.test(head.epoch)) throw new DamagedIndexError("it has lost events");
    this.#last = head.seq;
    return head;
  }

  /** Returns the last number that means the same event here as in an epoch; `undefined` if the epoch is unknown. */
  findEpochEnd(epoch: string): number | undefined {
    if (epoch === "0") return 0;
    this.database.verify();
    return this.database.get<{ last: number }>(
      `SELECT coalesce((SELECT min(first) - 1 FROM epochs WHERE first > own.first), (SELECT last FROM state)) AS last
       FROM epochs AS own WHERE id = ?`,
      epoch,
    )?.last;
  }

  get freshness(): Freshness {
    this.database.verify();
    return this.database.get<Freshness>("SELECT stamp, complete FROM state") ?? { stamp: "", complete: 0 };
  }

  set freshness({ stamp, complete }: Freshness) {
    this.database.write(() => {
      this.database.run(
        "INSERT INTO state VALUES (1, 0, ?, ?) ON CONFLICT DO UPDATE SET stamp = excluded.stamp, complete = excluded.complete",
        stamp,
        complete,
      );
    });
  }

  /** Whether the tables are intact and agree with each other. It takes seconds for a million events. */
  isSound(): boolean {
    const [check] = this.database.all<{ integrity_check: string }>("PRAGMA integrity_check(1)");
    return check.integrity_check === "ok" && this.database.get(
          `SELECT 1 WHERE (SELECT max(seq) FROM events) > (SELECT total(last) FROM state)
       OR (SELECT count(*) FROM events WHERE removed = 0) != (SELECT total(events) FROM topics)`,
        ) === undefined &&
      this.names(this.head().seq).every((names) => names.every((name) => this.has(name)));
  }

  // Changes.

  /**
   * Numbers the events that exist and have no number, in the given order.
   *
   * @param known some of the events, whose headers need not be read
   */
  add(names: readonly string[], known?: ReadonlyMap<string, EventParts>): void {
    if (names.length === 0) return;
    this.#change((last) => {
      const topics = new Map<string, { id: number; events: number; bytes: number }>();
      const values: (string | number)[] = [];
      const files = this.unnumbered([...new Set(names)]).map((name) => ({ name, info: this.#file(name) }));
      const unchecked = files.some(({ info }) => info === undefined) ? this.#takeUnchecked() : undefined;
      for (const { name, info } of files) {
        const topic = topicOfName(name);
        if (info === undefined) {
          // The tombstone takes the place of the missing event, so that a gap comes where that event would have.
          for (const scope of [topic, undefined]) {
            last = this.#addTombstones(last, unchecked?.get(scope) ?? []);
            unchecked?.delete(scope);
          }
          continue;
        }
        let count = topics.get(topic);
        if (count === undefined) topics.set(topic, count = { id: this.#topicId(topic), events: 0, bytes: 0 });
        const { headers } = known?.get(name) ?? { headers: this.#files.headersOf(name) };
        values.push(++last, keyOf(name), count.id, info.size, Number(isRetained(headers)));
        count.events++;
        count.bytes += info.size;
      }
      while (values.length > 0) {
        // A statement for many rows takes half of the time for each.
        const rows = values.length >= VALUES_OF_A_ROW * ROWS_AT_ONCE ? ROWS_AT_ONCE : 1;
        this.database.run(rows === 1 ? INSERT_ONE : INSERT_MANY, ...values.splice(0, VALUES_OF_A_ROW * rows));
      }
      for (const { id, events, bytes } of topics.values()) this.#count(id, events, bytes);
      this.#recordSkew(Array.from(topics.values(), ({ id }) => id), last);
      return last;
    });
  }

  /** Marks those of some topics that have an event dated in the future. */
  #recordSkew(topics: readonly number[], last: number): void {
    const future = findFutureKey(this.bus);
    if (this.database.get("SELECT 1 FROM events WHERE key > ? AND removed = 0", future) === undefined) return;
    this.database.run(
      `UPDATE topics SET skewed = ?, future = ? WHERE id IN (SELECT value FROM json_each(?))
       AND EXISTS (SELECT 1 FROM events INDEXED BY by_topic_and_key WHERE topic = id AND key > ? AND removed = 0)`,
      last,
      future,
      JSON.stringify(topics),
      future,
    );
  }

  /** Turns the events whose files are gone into tombstones. */
  remove(names: readonly string[]): void {
    const gone = names.filter((name) => this.has(name) && this.#file(name) === undefined);
    if (gone.length === 0) return;
    this.#change((before) => {
      // Check while the tombstones that this deletes are still there.
      const last = this.#addTombstones(before, [...this.#takeUnchecked().values()].flat());
      for (const name of gone) {
        const row = this.database.get<StoredRow>(
          "UPDATE events SET removed = ? WHERE key = ? AND removed = 0 RETURNING *",
          last + 1,
          keyOf(name),
        );
        if (row === undefined) continue;
        this.#count(row.topic, -1, -row.bytes);
        this.database.run(
          "DELETE FROM events INDEXED BY tombstones WHERE topic = ? AND seq < ? AND removed > 0",
          row.topic,
          row.seq,
        );
      }
      return last + 1;
    });
  }

  /**
   * Checks whether prune has removed events without a number. Call it after a listing, before its additions.
   *
   * @returns the names to pass to {@linkcode add} in their places among the listed ones; the others have tombstones now
   */
  checkPruned(): string[] {
    const unchecked = [...this.#readUnchecked(readPrunedNames(this.bus)).values()].flat();
    const isMissed = ({ name }: PrunedName) => this.seqOf(name) === undefined && this.#file(name) === undefined;
    const { missed = [], others } = Object.groupBy(unchecked, (pruned) => isMissed(pruned) ? "missed" : "others");
    if (others !== undefined) this.#change((last) => this.#addTombstones(last, others));
    return missed.map(({ name }) => name);
  }

  /** Adds a tombstone for each name that has no number, in place of the earlier ones. Returns the new last number. */
  #addTombstones(last: number, names: readonly PrunedName[]): number {
    const missed = names.filter(({ name }) => this.seqOf(name) === undefined);
    for (const { name, topic } of missed.sort((a, b) => keyOf(a.name) < keyOf(b.name) ? -1 : 1)) {
      const id = topic === undefined ? 0 : this.#topicId(topic);
      this.database.run("DELETE FROM events INDEXED BY tombstones WHERE topic = ? AND removed > 0", id);
      this.database.run("INSERT INTO events VALUES (?, ?, ?, 0, 0, ?)", ++last, keyOf(name), id, last);
    }
    for (const { name } of names) this.database.run("INSERT OR IGNORE INTO pruned VALUES (?)", name);
    return last;
  }

  /** Returns the unchecked names, and forgets those that have left the file. Call it in a transaction. */
  #takeUnchecked(): Map<string | undefined, PrunedName[]> {
    const all = readPrunedNames(this.bus);
    const sql = "DELETE FROM pruned WHERE name NOT IN (SELECT value FROM json_each(?))";
    if (all.length > 0) this.database.run(sql, JSON.stringify(all.map(({ name }) => name)));
    return this.#readUnchecked(all);
  }

  /** Returns the names in `DIR/pruned` that have yet to be checked, by the topic that they stand for. */
  #readUnchecked(all: readonly PrunedName[]): Map<string | undefined, PrunedName[]> {
    if (all.length === 0) return new Map();
    this.database.verify();
    const checked = new Set(this.database.all<{ name: string }>("SELECT name FROM pruned").map(({ name }) => name));
    return Map.groupBy(all.filter(({ name }) => !checked.has(name)), ({ topic }) => topic);
  }

  /** Keeps a bus whose topics come and go from filling its index with tombstones. Returns whether to call it again. */
  forgetOldTopics(): boolean {
    const empty = "SELECT id FROM topics WHERE events = 0";
    const excess = (this.database.get<{ count: number }>(`SELECT count(*) AS count FROM (${empty})`)?.count ?? 0) -
      MAX_EMPTY_TOPICS;
    if (excess < MAX_EMPTY_TOPICS / 10) return false;
    // The merged tombstone is a gap for all subscribers before it, so it should be as early as possible.
    const old = `${empty} ORDER BY (SELECT max(seq) FROM events WHERE topic = id) LIMIT ${MAX_EMPTY_TOPICS / 10}`;
    this.database.write(() =>
      this.database.exec(`
        UPDATE events SET topic = 0 WHERE topic IN (${old});
        DELETE FROM topics WHERE id IN (${old});
        DELETE FROM events WHERE topic = 0 AND seq < (SELECT max(seq) FROM events WHERE topic = 0)`)
    );
    return true;
  }

  /** Runs a transaction that takes numbers. `change` receives the last number, and returns the new one. */
  #change(change: (last: number) => number): void {
    const transaction = () => {
      const before = this.database.get<{ last: number }>("SELECT last FROM state")?.last ?? 0;
      const last = change(before);
      if (last === before) return this.#hasEpoch;
      if (!this.#hasEpoch) {
        const id = crypto.getRandomValues(new BigUint64Array(1))[0] >> 16n;
        this.database.run("INSERT OR REPLACE INTO epochs VALUES (?, ?)", before + 1, id.toString(36));
      }
      this.database.run(
        "INSERT INTO state VALUES (1, ?, '', 0) ON CONFLICT DO UPDATE SET last = excluded.last",
        last,
      );
      return true;
    };
    this.#hasEpoch = this.#hasEpoch ? this.database.write(transaction) : this.database.writeDurably(transaction);
  }

  #file(name: string): Deno.FileInfo | undefined {
    if (!isEventName(name)) return undefined;
    const info = unlessMissing(() => Deno.lstatSync(`${this.bus}/events/${name}`));
    return info?.isDirectory ? undefined : info;
  }

  #topicId(decoded: string): number {
    const topic = encodeTopic(decoded);
    const row = this.database.get<{ id: number }>("SELECT id FROM topics WHERE name = ?", topic) ??
      this.database.get<{ id: number }>("INSERT INTO topics VALUES (NULL, ?, 0, 0, 0, '') RETURNING id", topic);
    return row?.id ?? 0;
  }

  #count(topic: number, events: number, bytes: number): void {
    this.database.run("UPDATE topics SET events = events + ?, bytes = bytes + ? WHERE id = ?", events, bytes, topic);
  }

  // Questions.

  /** Whether an event is stored and has a number. */
  has(name: string): boolean {
    return this.database.get("SELECT 1 FROM events WHERE key = ? AND removed = 0", keyOf(name)) !== undefined;
  }

  /** Returns the names that {@linkcode has} does not know. */
  unnumbered(names: readonly string[]): string[] {
    if (names.length === 1) return names.filter((name) => !this.has(name));
    const known = new Set(
      this.database.all<{ at: number }>(
        "SELECT own.key AS at FROM json_each(?) AS own CROSS JOIN events ON events.key = value AND removed = 0",
        JSON.stringify(names.map(keyOf)),
      ).map(({ at }) => at),
    );
    return names.filter((_, at) => !known.has(at));
  }

  /** Returns the number of an event, also of a tombstone. */
  seqOf(name: string): number | undefined {
    return this.#number("SELECT max(seq) AS number FROM events WHERE key = ?", keyOf(name));
  }

  /** Returns the lowest number among the events and tombstones whose keys come after a text. */
  firstAfter(key: string): number | undefined {
    const first = this.database.get<StoredRow>("SELECT * FROM events ORDER BY seq LIMIT 1");
    if (first === undefined || first.key > key) return first?.seq;
    return this.#number("SELECT min(+seq) AS number FROM events INDEXED BY by_key WHERE key > ?", key);
  }

  /** Returns the rows after a number, in order of arrival. */
  afterSeq(seq: number, query: Query): Row[] {
    return this.#rows(query, "by_topic", "seq > ?", seq, "seq");
  }

  /** Returns the rows before a number, the last to arrive first. */
  beforeSeq(seq: number, query: Query): Row[] {
    return this.#rows(query, "by_topic", "seq < ?", seq, "seq DESC");
  }

  /** Returns the rows after a key, by date. */
  afterKey(key: string, query: Query): Row[] {
    return this.#rows(query, "by_topic_and_key", "key > ?", key, "key");
  }

  /** Returns the rows before a key, the newest first. */
  beforeKey(key: string, query: Query): Row[] {
    return this.#rows(query, "by_topic_and_key", "key < ?", key, "key DESC");
  }

  #rows(query: Query, index: string, condition: string, value: string | number, order: string): Row[] {
    this.database.verify();
    const topics = query.topics ?? this.#topicsOf(query.filters);
    // The plus keeps SQLite from searching by number where the order is by date.
    const range = `${condition} AND ${order.startsWith("seq") ? "" : "+"}seq <= ? AND (removed = 0 OR removed > ?)`;
    const values = [value, query.upTo, query.removedAfter];
    const rows = topics === undefined
      ? this.database.all<StoredRow>(
        `SELECT * FROM events WHERE ${range} ORDER BY ${order} LIMIT ?`,
        ...values,
        query.limit,
      )
      : this.database.all<StoredRow>(
        `SELECT * FROM events INDEXED BY ${index}
         WHERE ${range} AND topic IN (SELECT value FROM json_each(?)) ORDER BY ${order} LIMIT ?`,
        ...values,
        JSON.stringify([0, ...topics]),
        query.limit,
      );
    return rows.map(rowOf);
  }

  /** Returns the ids of the topics that may match; `undefined` if there are too many. */
  #topicsOf(filters: readonly string[]): number[] | undefined {
    if (filters.length > MAX_FILTERS || filters.includes(">") || filters.includes("*")) return undefined;
    const ids: number[] = [];
    for (const filter of filters) {
      const encoded = encodeTopic(filter);
      const found = isLiteral(filter)
        ? this.database.all<{ id: number }>("SELECT id FROM topics WHERE name = ?", encoded)
        : this.database.all<{ id: number }>(
          `SELECT id FROM topics WHERE name GLOB ? LIMIT ${MAX_TOPICS + 1}`,
          encoded.replace(/[?[]/g, "[$&]").replace(/>$/, "*"),
        );
      if (ids.push(...found.map(({ id }) => id)) > MAX_TOPICS) return undefined;
    }
    return ids;
  }

  /** Returns the newest stored event of each topic that may match, or the newest retained one, in pieces. */
  *latest({ filters, upTo, limit }: Omit<Query, "removedAfter">, among: "all" | "retained" = "all"): Generator<Row[]> {
    const latest = (topics: string) =>
      `SELECT events.*, own.id FROM (SELECT ? AS last) AS bound, (${topics}) AS own
       LEFT JOIN events ON seq = ${selectNewest(among, "own.id", "bound.last")}`;
    const stored = (rows: StoredRow[]) => rows.filter(({ seq }) => seq !== null).map(rowOf);
    this.database.verify();
    const topics = this.#topicsOf(filters);
    if (topics !== undefined) {
      const sql = latest("SELECT DISTINCT value AS id FROM json_each(?)");
      return yield stored(this.database.all(sql, upTo, JSON.stringify(topics)));
    }
    const sql = latest("SELECT id FROM topics WHERE id > ? AND events > 0 ORDER BY id LIMIT ?");
    for (let after = 0;; this.database.verify()) {
      const rows = this.database.all<StoredRow & { id: number }>(sql, upTo, after, limit);
      yield stored(rows);
      if (rows.length < limit) return;
      after = Math.max(...rows.map(({ id }) => id));
    }
  }

  /** Returns each topic that has stored events, with their counts. */
  topics(): TopicCount[] {
    const first = `SELECT key FROM events INDEXED BY by_topic_and_key
      WHERE topic = id AND removed = 0 ORDER BY key LIMIT 1`;
    const last = `SELECT key FROM events WHERE seq = ${selectNewest("all", "topics.id", "(SELECT last FROM state)")}`;
    return this.database.all<{ name: string; events: number; bytes: number; first: string; last: string }>(
      `SELECT name, events, bytes, (${first}) AS first, (${last}) AS last FROM topics
       WHERE events > 0 AND first NOT NULL`,
    ).map(({ name, events, bytes, first, last }) => {
      return {
        topic: decodeTopic(name),
        events,
        bytes,
        first: timeOf(nameOfKey(first)),
        last: timeOf(nameOfKey(last)),
      };
    });
  }

  /** Returns the id and the counts of each topic that has stored events, in pieces. */
  *countTopics(limit: number): Generator<{ id: number; topic: string; events: number; bytes: number }[]> {
    for (let after: number | undefined = 0; after !== undefined;) {
      this.database.verify();
      const rows: { id: number; name: string; events: number; bytes: number }[] = this.database.all(
        "SELECT * FROM topics WHERE id > ? AND events > 0 ORDER BY id LIMIT ?",
        after,
        limit,
      );
      yield rows.map(({ id, name, events, bytes }) => ({ id, topic: decodeTopic(name), events, bytes }));
      after = rows[limit - 1]?.id;
    }
  }

  /** Returns the number and the bytes of the stored events, and the last number that was given. */
  totals(): { readonly events: number; readonly bytes: number; readonly upTo: number } {
    this.database.verify();
    return this.database.get(
      "SELECT total(events) AS events, total(bytes) AS bytes, (SELECT total(last) FROM state) AS upTo FROM topics",
    ) ?? { events: 0, bytes: 0, upTo: 0 };
  }

  /** Whether an event is the newest one of its topic, or the newest retained one. */
  isLatest({ seq }: Row, among: "all" | "retained" = "all"): boolean {
    const newest = selectNewest(among, "own.topic", "(SELECT last FROM state)");
    return this.database.get(`SELECT 1 FROM events AS own WHERE seq = ? AND seq = ${newest}`, seq) !== undefined;
  }

  /** Whether a retained event still counts: it is the newest one. An empty one counts only while it hides another. */
  isInForce(row: Row): boolean {
    const other = `SELECT 1 FROM events INDEXED BY retained
      WHERE topic = (SELECT topic FROM events WHERE seq = ?) AND seq != ? AND retained AND removed = 0`;
    return this.isLatest(row, "retained") &&
      (row.bytes > 0 || this.database.get(other, row.seq, row.seq) !== undefined);
  }

  /** Returns the tombstones of the events that were stored at a number, and have been removed since. */
  findRemovedSince(seq: number): Row[] {
    const sql = "SELECT * FROM events INDEXED BY tombstones WHERE removed > 0 AND removed > ? AND +seq <= ?";
    return this.database.all<StoredRow>(sql, seq, seq).map(rowOf);
  }

  /** Returns the name of the last event to have arrived among the removed ones. */
  lastRemoved(): string | undefined {
    const sql = "SELECT key FROM events INDEXED BY tombstones WHERE removed > 0 ORDER BY seq DESC LIMIT 1";
    const row = this.database.get<{ key: string }>(sql);
    return row && nameOfKey(row.key);
  }

  /** Returns the names of the stored events up to a number, in pieces. This is several times as fast as rows are. */
  *names(upTo: number): Generator<string[]> {
    for (let after = 0; after < upTo;) {
      this.database.verify();
      const piece = this.database.get<{ keys: string | null; last: number }>(
        `SELECT group_concat(key, '//') AS keys, max(seq) AS last
         FROM (SELECT seq, key FROM events WHERE seq > ? AND seq <= ? AND removed = 0 ORDER BY seq LIMIT 1000)`,
        after,
        upTo,
      );
      if (!piece?.keys) return;
      yield piece.keys.split("//").map(nameOfKey);
      after = piece.last;
    }
  }

  #number(sql: string, value: string): number | undefined {
    return this.database.get<{ number: number | null }>(sql, value)?.number ?? undefined;
  }
}

/**
 * Returns the key after which events are dated in the future. No event has arrived after the last change of `events/`.
 * Unlike the present time, that still shows a wrong date when the date has passed.
 */
export function findFutureKey(bus: string): string {
  const changed = unlessMissing(() => checkPart(bus, "events"))?.mtime?.getTime() ?? Date.now();
  return keyBefore(timeAt(Math.max(0, changed) + MAX_SKEW_MS));
}

/**
 * Returns the SQL for the number of the newest stored event of a topic.
 *
 * @param topic the SQL for the id of the topic
 * @param upTo the SQL for the last number that counts
 */
function selectNewest(among: "all" | "retained", topic: string, upTo: string): string {
  const stored = `topic = ${topic} AND removed = 0 AND +seq <= ${upTo}${among === "all" ? "" : " AND retained"}`;
  const byDate = `FROM events INDEXED BY ${among === "all" ? "by_topic_and_key" : "retained"} WHERE ${stored}`;
  const future = `(SELECT future FROM topics AS marked WHERE marked.id = ${topic})`;
  const lastRightlyDated = `(SELECT seq ${byDate} AND key <= ${future} ORDER BY key DESC LIMIT 1)`;
  const afterSkew = `(SELECT iif(key > ${future}, seq, ${lastRightlyDated})
    FROM events INDEXED BY by_topic WHERE ${stored} ORDER BY seq DESC LIMIT 1)`;
  return `(SELECT iif(seq > (SELECT skewed FROM topics AS marked WHERE marked.id = ${topic}), seq, ${afterSkew})
    ${byDate} ORDER BY key DESC LIMIT 1)`;
}

function rowOf({ seq, key, topic, bytes, retained, removed }: StoredRow): Row {
  const name = nameOfKey(key);
  if (!isEventName(name) || keyOf(name) !== key) throw new DamagedIndexError("a row is not that of an event");
  return {
    seq,
    key,
    name,
    topic: topic === 0 ? undefined : topicOfName(name),
    bytes,
    isRetained: retained === 1,
    removed,
  };
}

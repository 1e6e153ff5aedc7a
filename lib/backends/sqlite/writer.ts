/**
 * Writes events with group commit: those that arrive during one sync share the next transaction and the next sync. An
 * event commits together with its headers and its idempotency key.
 *
 * @module
 */
import { queueMacrotask } from "../../async/event_loop.ts";
import { Queue } from "../../async/queue.ts";
import type { Published, PublishOptions } from "../../bus/bus.ts";
import { DEDUPLICATION_WINDOW_SECONDS } from "../../bus/publish/options.ts";
import { isRetained } from "../../event/retained.ts";
import { encodeTopic } from "../../event/topic.ts";
import type { Sqlite } from "../../files/sqlite.ts";
import { formatMetadata, type Metadata, type NewRow } from "../../store/event_table.ts";
import { formatTime, MAX_SKEW_MS, systemClock } from "../../time/clock.ts";
import { parseEpochNs } from "../../time/parse.ts";
import type { Connection } from "./connection.ts";
import { toBusError } from "./files.ts";
import { DATABASE_ID_FORMAT, type DatabaseTable, formatCopyId, formatId, isCopyId } from "./schema.ts";

/** Maximum number of changes in a transaction, and the bytes after which it takes no more. It blocks the event loop. */
const MAX_TRANSACTION_CHANGES = 1000;
const MAX_TRANSACTION_BYTES = 1024 * 1024;

/** How far one query searches for the end of a series of equal copies, in nanoseconds. */
const MAX_COPY_SHIFT_NS = 999_999n;

/** An event whose parts have been checked. */
export interface NewEvent extends Metadata {
  readonly topic: string;
  readonly payload: Uint8Array;
}

/** A change that waits for its transaction. */
interface Change {
  readonly bytes: number;
  readonly sync: boolean;
  /** Returns a function that reports the result, once the transaction is stored. */
  apply(batch: Batch): () => void;
  reject(error: unknown): void;
}

/** Options of a {@linkcode Writer}. */
export interface WriterOptions {
  /** The address of the bus. */
  readonly name: string;
  connect(): Promise<Connection>;
  /** Called when a transaction is stored. */
  onCommit(): void;
}

/** The writer of one bus. */
export class Writer {
  readonly #options: WriterOptions;
  readonly #pendingChanges = new Queue<Change>();
  /** The loop that commits, while changes wait. */
  running: Promise<void> | undefined;

  constructor(options: WriterOptions) {
    this.#options = options;
  }

  /**
   * Applies a change in the next transaction. If that fails, so do the changes that wait behind it.
   *
   * @param change may be called several times
   * @param bytes the size of its payload
   * @param sync whether to wait for the disk
   */
  write<Result>(change: (batch: Batch) => Result, bytes: number, sync: boolean): Promise<Result> {
    return new Promise((resolve, reject) => {
      const apply = (batch: Batch) => {
        const result = change(batch);
        return () => resolve(result);
      };
      this.#pendingChanges.push({ apply, reject, bytes, sync });
      this.running ??= this.#commitAll();
    });
  }

  async #commitAll(): Promise<void> {
    while (this.#pendingChanges.size > 0) {
      // The callers that have just got their results can then join this transaction.
      await new Promise<void>(queueMacrotask);
      const changes = this.#takeChanges();
      try {
        await this.#commit(changes);
      } catch (error) {
        const failure = toBusError(`publish to ${this.#options.name}`, error);
        for (const { reject } of changes) reject(failure);
        for (let change; (change = this.#pendingChanges.shift()) !== undefined;) change.reject(failure);
      }
    }
    this.running = undefined;
  }

  #takeChanges(): Change[] {
    const changes: Change[] = [];
    for (let bytes = 0; bytes < MAX_TRANSACTION_BYTES && changes.length < MAX_TRANSACTION_CHANGES;) {
      const change = this.#pendingChanges.shift();
      if (change === undefined) break;
      changes.push(change);
      bytes += change.bytes;
    }
    return changes;
  }

  async #commit(changes: readonly Change[]): Promise<void> {
    const connection = await this.#options.connect();
    const resolvers = await connection.transact("publish", () => {
      const batch = new Batch(connection.table);
      const resolvers = changes.map(({ apply }) => apply(batch));
      batch.finish();
      return resolvers;
    });
    if (changes.some(({ sync }) => sync)) await connection.sync();
    connection.notifySubscribers();
    this.#options.onCommit();
    for (const resolve of resolvers) resolve();
  }
}

/** The events of one transaction. */
export class Batch {
  readonly sql: Sqlite;
  readonly #table: DatabaseTable;
  /** The rows that have yet to be inserted. */
  readonly #rows: NewRow[] = [];
  #seq: number;
  /** The time of the next event, in nanoseconds since 1970. */
  #nextTimeNs = systemClock();
  /** No stored key is higher. */
  readonly #maxKey: string;
  #addedIdempotencyKeys = 0;

  constructor(table: DatabaseTable) {
    this.#table = table;
    this.sql = table.database;
    const { seq, maxKey, lastKey } =
      this.sql.get<{ seq: number | null; maxKey: string | null; lastKey: string | null }>(
        `SELECT (SELECT last FROM state) AS seq, (SELECT max(key) FROM log) AS maxKey,
        (SELECT key FROM log ORDER BY seq DESC LIMIT 1) AS lastKey`,
      ) ?? {};
    this.#seq = seq ?? 0;
    this.#maxKey = maxKey ?? "";
    // The clocks of processes differ by a millisecond. Times still rise with the sequence numbers, unless a clock was
    // wrong.
    if (lastKey && !isCopyId(lastKey) && lastKey >= DATABASE_ID_FORMAT.toKeyPrefix(formatTime(this.#nextTimeNs))) {
      if (lastKey < table.findFutureKey()) this.#nextTimeNs = parseEpochNs(DATABASE_ID_FORMAT.parseTime(lastKey)) + 1n;
    }
  }

  /** Adds an event with the current time. */
  append(event: NewEvent): Published {
    for (;;) {
      const time = formatTime(this.#nextTimeNs++);
      const id = formatId(time);
      if (id <= this.#maxKey && this.#table.findSeq(id) !== undefined) continue;
      this.#addRow(event, id, null);
      return { id, time };
    }
  }

  /**
   * Adds an event with the time of its original, unless one with the same time, topic and payload is stored.
   *
   * @param isDistinct whether its deduplication id shows that it is another event. It is then dated after the equal
   * ones, since links and imports would merge them
   */
  appendCopy(event: NewEvent, time: string, isDistinct: boolean): Published {
    const duplicate = this.#findLastEqual(event, time, time);
    if (duplicate === undefined) {
      const id = formatCopyId(time, this.#seq + 1);
      this.#addRow(event, id, Date.now());
      return { id, time };
    }
    if (!isDistinct) return { id: duplicate, time };
    const last = this.#findLastEqual(event, time, formatTime(parseEpochNs(time) + MAX_COPY_SHIFT_NS)) ?? duplicate;
    return this.appendCopy(event, formatTime(parseEpochNs(DATABASE_ID_FORMAT.parseTime(last)) + 1n), true);
  }

  /** Returns the id of the last event with the same topic and payload between two times, inclusive. */
  #findLastEqual({ topic, payload }: NewEvent, earliest: string, latest: string): string | undefined {
    const [low, high] = [DATABASE_ID_FORMAT.toKeyPrefix(earliest), `${DATABASE_ID_FORMAT.toKeyPrefix(latest)}~`];
    if (this.#rows.some(({ key }) => key >= low && key <= high)) this.#table.insert(this.#rows.splice(0));
    return this.sql.get<{ key: string }>(
      `SELECT key FROM log INDEXED BY by_topic_and_key
       WHERE topic = (SELECT id FROM topics WHERE name = ?) AND key BETWEEN ? AND ? AND payload = ?
       ORDER BY key DESC LIMIT 1`,
      encodeTopic(topic),
      low,
      high,
      payload,
    )?.key;
  }

  /** Calls `publish` only for the first event with a deduplication id, and returns the first result. */
  deduplicate(options: PublishOptions, publish: () => Published): Published {
    const { deduplicationId, deduplicationWindow: window = "minutes" } = options;
    if (deduplicationId === undefined) return publish();
    const sql = "SELECT id, time FROM keys WHERE name = ? AND window = ? AND added BETWEEN ? AND ?";
    const first = this.sql.get<Published>(sql, deduplicationId, window, ...computeWindowBounds(window));
    if (first !== undefined) return { id: first.id, time: first.time };
    const { id, time } = publish();
    this.sql.run("INSERT OR REPLACE INTO keys VALUES (?, ?, ?, ?, ?)", deduplicationId, window, id, time, Date.now());
    this.#addedIdempotencyKeys++;
    return { id, time };
  }

  /** Stores the events. */
  finish(): void {
    this.#table.insert(this.#rows);
    // The first transaction of a connection blocks for its sync. It always allocates a sequence number, to begin the
    // epoch.
    this.#table.allocateSeqs((last) => this.#seq > last || this.#table.hasEpoch ? this.#seq : last + 1);
    if (this.#addedIdempotencyKeys > 0) removeExpiredKeys(this.sql, 2 * this.#addedIdempotencyKeys);
  }

  #addRow(event: NewEvent, key: string, stamp: number | null): void {
    const { topic, payload, headers } = event;
    const [seq, bytes, metadata] = [++this.#seq, payload.length, formatMetadata(event)];
    this.#rows.push({ seq, key, topic, bytes, isRetained: isRetained(headers), stamp, metadata, payload });
  }
}

/** Returns the times between which an unexpired key was added. A later time is from a wrong clock. */
function computeWindowBounds(window: keyof typeof DEDUPLICATION_WINDOW_SECONDS): [earliest: number, latest: number] {
  return [Date.now() - DEDUPLICATION_WINDOW_SECONDS[window] * 1000, Date.now() + MAX_SKEW_MS];
}

/** Removes some expired idempotency keys, in a transaction. Returns whether there were any. */
export function removeExpiredKeys(sql: Sqlite, limit: number): boolean {
  const expired = `SELECT name FROM keys WHERE window = ?1 AND added < ?2
    UNION ALL SELECT name FROM keys WHERE window = ?1 AND added > ?3 LIMIT ?4 + 0`;
  const remove = `DELETE FROM keys WHERE +window = ?1 AND name IN (${expired}) RETURNING 1`;
  const windows = ["minutes", "days"] as const;
  return windows.flatMap((window) => sql.all(remove, window, ...computeWindowBounds(window), limit)).length > 0;
}

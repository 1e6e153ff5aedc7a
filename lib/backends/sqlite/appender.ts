/**
 * Adds events to a database. An event commits together with its headers and its idempotency key.
 *
 * @module
 */
import type { ProducerSequence, Published, PublishOptions } from "../../core/bus/bus.ts";
import { generateDelayedId } from "../../core/bus/delayed.ts";
import { DEDUPLICATION_WINDOW_SECONDS } from "../../core/bus/publish/options.ts";
import type { Recurrence } from "../../core/bus/publish/recurrence.ts";
import { BusEvent, type EventParts } from "../../core/event/event.ts";
import { encodeTopic } from "../../core/event/topic.ts";
import type { Sqlite } from "../../platform/sqlite/sqlite.ts";
import { formatTime, MAX_SKEW_MS, systemClock } from "../../platform/time/clock.ts";
import { parseEpochNs } from "../../platform/time/parse.ts";
import { formatMetadata, type Metadata, type NewRow, parseMetadata, readHeaderColumns } from "../store/event_table.ts";
import { LoggedProducers, type ProducerRun } from "../store/producer_progress.ts";
import { DATABASE_ID_FORMAT, type DatabaseTable, formatCopyId, formatId, isCopyId } from "./schema.ts";

/** How far one query searches for the end of a series of equal copies, in nanoseconds. */
const MAX_COPY_SHIFT_NS = 999_999n;

/** Finds the last stored key between two texts that has a topic and a payload. */
const FIND_LAST_EQUAL = `SELECT key FROM log INDEXED BY by_key WHERE key BETWEEN ? AND ? AND removed = 0
  AND topic = (SELECT id FROM topics WHERE name = ?) AND payload = ? ORDER BY key DESC LIMIT 1`;

/** Number of events after which the progress of their producers is saved. A new process reads at most so many. */
const MAX_UNSAVED_EVENTS = 4096;

/** An event whose parts have been checked. */
export interface NewEvent extends Metadata {
  readonly topic: string;
  readonly payload: Uint8Array;
}

/** The options that decide whether and when an event is stored. They have been checked. */
export type StoreOptions = Pick<
  PublishOptions,
  "due" | "time" | "deduplicationId" | "deduplicationWindow" | "producer"
>;

/** The times of a recurring event, as the table `delayed` has them. */
interface RecurringTimes {
  readonly last: number;
  readonly since: number;
  readonly due: string;
}

/** The next times of a recurring event. */
export interface Occurrence extends RecurringTimes {
  /** Whether to publish it. Otherwise its times are only corrected. */
  readonly occurs: boolean;
}

/** The events of one transaction, which have consecutive numbers. */
export interface AppendedEvents {
  /** The number before the first one; `undefined` if they begin an epoch. */
  readonly after: number | undefined;
  readonly events: readonly BusEvent[];
}

/** Adds the events of one connection. Call its other methods within {@linkcode appendAll}. */
export class Appender {
  readonly #sql: Sqlite;
  readonly #table: DatabaseTable;
  /** The events of the transaction, and the rows that have yet to be inserted. */
  #events: BusEvent[] = [];
  #rows: NewRow[] = [];
  /** The runs of producers among those rows. */
  #runs: { id: string; sequence: number; oldest: number; firstSeq: number; events: number }[] = [];
  #seq = 0;
  /** The time of the next event, in nanoseconds since 1970. */
  #nextTimeNs = 0n;
  /** No stored key is higher. */
  #maxKey = "";
  #addedIdempotencyKeys = 0;
  readonly #producers: LoggedProducers;

  constructor(table: DatabaseTable) {
    this.#table = table;
    this.#sql = table.database;
    this.#producers = new LoggedProducers(this.#sql);
  }

  /** Stores the events that a function adds, in the caller's transaction. */
  appendAll(addEvents: () => void): AppendedEvents {
    const table = this.#table;
    const { hasEpoch } = table;
    const { upTo: after, maxKey, lastKey } = table.readEnd();
    const events = this.#events = [];
    [this.#rows, this.#seq, this.#maxKey, this.#addedIdempotencyKeys] = [[], after, maxKey, 0];
    this.#runs = [];
    this.#nextTimeNs = systemClock();
    // The clocks of processes differ by a millisecond. Times still rise with the sequence numbers, unless a clock was
    // wrong.
    if (lastKey && !isCopyId(lastKey) && lastKey >= DATABASE_ID_FORMAT.toKeyPrefix(formatTime(this.#nextTimeNs))) {
      if (lastKey < table.findFutureKey()) this.#nextTimeNs = parseEpochNs(DATABASE_ID_FORMAT.parseTime(lastKey)) + 1n;
    }
    table.allocateSeqs(() => {
      addEvents();
      this.#insertRows();
      // The first transaction of a connection always allocates a sequence number, to begin the epoch.
      return this.#seq > after || hasEpoch ? this.#seq : after + 1;
    });
    if (this.#seq - after > this.#seq % MAX_UNSAVED_EVENTS) this.saveProducers(this.#seq);
    if (this.#addedIdempotencyKeys > 0) removeExpiredKeys(this.#sql, 2 * this.#addedIdempotencyKeys);
    this.#events = [];
    return { after: hasEpoch ? after : undefined, events };
  }

  /** Adds an event, a delayed one, or a copy. */
  publish(event: NewEvent, options: StoreOptions = {}): Published {
    const { due, time, deduplicationId, deduplicationWindow: window = "minutes", producer } = options;
    if (producer !== undefined) return this.#appendOnce(event, producer);
    return this.#deduplicate(options, () => {
      if (due !== undefined) return this.#addDelayed(event, due, deduplicationId && `${window} ${deduplicationId}`);
      return time === undefined ? this.#append(event) : this.#appendCopy(event, time, deduplicationId !== undefined);
    });
  }

  #addDelayed(event: NewEvent, due: string, key: string | undefined): Published {
    const id = generateDelayedId(due);
    const insert = "INSERT INTO delayed (id, due, topic, key, metadata, payload) VALUES (?, ?, ?, ?, ?, ?)";
    this.#sql.run(insert, id, due, event.topic, key ?? null, formatMetadata(event), event.payload);
    return { id, time: due };
  }

  /** Publishes a delayed event, unless another process has done so. Returns its new id. */
  publishDelayed(id: string): string | undefined {
    const event = readDelayedEvent(this.#sql, id);
    this.#sql.run("DELETE FROM delayed WHERE id = ?", id);
    return event && this.#append(event).id;
  }

  /** Adds a recurring event, or replaces the one with the same id. */
  addRecurring(id: string, event: NewEvent, { cron, timeZone }: Recurrence, times: RecurringTimes): Published {
    // A deployment that runs during a downtime must not drop the occurrence that was missed.
    const select = "SELECT last, since, due FROM delayed WHERE id = ? AND cron = ? AND zone = ? AND since <= ?";
    const existing = this.#sql.get<RecurringTimes>(select, id, cron, timeZone, times.since + MAX_SKEW_MS);
    const { last, since, due } = existing ?? times;
    const insert = "INSERT OR REPLACE INTO delayed VALUES (?, ?, ?, ?, ?, ?, ?, NULL, ?, ?)";
    this.#sql.run(insert, id, due, event.topic, cron, timeZone, last, since, formatMetadata(event), event.payload);
    return { id, time: due };
  }

  /** Moves a recurring event, unless another process has moved or replaced it. Returns the id of its occurrence. */
  advanceRecurring(id: string, oldSince: number, { due, last, since, occurs }: Occurrence): string | undefined {
    const update = "UPDATE delayed SET due = ?, last = ?, since = ? WHERE id = ? AND since = ? RETURNING 1";
    const hasMoved = this.#sql.get(update, due, last, since, id, oldSince) !== undefined;
    const event = hasMoved && occurs ? readDelayedEvent(this.#sql, id) : undefined;
    return event && this.#append(event).id;
  }

  /** Adds an event with the current time. */
  #append(event: NewEvent): Published {
    for (;;) {
      const time = formatTime(this.#nextTimeNs++);
      const id = formatId(time);
      if (id <= this.#maxKey && this.#table.findSeq(id) !== undefined) continue;
      this.#addRow(event, id, time, null);
      return { id, time };
    }
  }

  /**
   * Adds an event with the time of its original, unless one with the same time, topic and payload is stored.
   *
   * @param isDistinct whether its deduplication id shows that it is another event. It is then dated after the equal
   * ones, since links and imports would merge them
   */
  #appendCopy(event: NewEvent, time: string, isDistinct: boolean): Published {
    const duplicate = this.#findLastEqual(event, time, time);
    if (duplicate === undefined) {
      const id = formatCopyId(time, this.#seq + 1);
      this.#addRow(event, id, time, Date.now());
      return { id, time };
    }
    if (!isDistinct) return { id: duplicate, time };
    const last = this.#findLastEqual(event, time, formatTime(parseEpochNs(time) + MAX_COPY_SHIFT_NS)) ?? duplicate;
    return this.#appendCopy(event, formatTime(parseEpochNs(DATABASE_ID_FORMAT.parseTime(last)) + 1n), true);
  }

  /** Returns the id of the last event with the same topic and payload between two times, inclusive. */
  #findLastEqual({ topic, payload }: NewEvent, earliest: string, latest: string): string | undefined {
    const [low, high] = [DATABASE_ID_FORMAT.toKeyPrefix(earliest), `${DATABASE_ID_FORMAT.toKeyPrefix(latest)}~`];
    if (this.#rows.some(({ key }) => key >= low && key <= high)) this.#insertRows();
    const values = [low, high, encodeTopic(topic), payload];
    return this.#sql.get<{ key: string }>(FIND_LAST_EQUAL, ...values)?.key;
  }

  /** Calls `publish` only for the first event with a deduplication id, and returns the first result. */
  #deduplicate(options: StoreOptions, publish: () => Published): Published {
    const { deduplicationId, deduplicationWindow: window = "minutes" } = options;
    if (deduplicationId === undefined) return publish();
    const sql = `SELECT id, time FROM keys WHERE name = ?1 AND window = ?2 AND added BETWEEN ?3 AND ?4
      UNION ALL SELECT id, due FROM delayed WHERE key = ?2 || ' ' || ?1`;
    const first = this.#sql.get<Published>(sql, deduplicationId, window, ...computeWindowBounds(window));
    if (first !== undefined) return { id: first.id, time: first.time };
    const { id, time } = publish();
    this.#sql.run("INSERT OR REPLACE INTO keys VALUES (?, ?, ?, ?, ?)", deduplicationId, window, id, time, Date.now());
    this.#addedIdempotencyKeys++;
    return { id, time };
  }

  #appendOnce(event: NewEvent, producer: ProducerSequence): Published {
    if (this.#runs.length === 0) this.#producers.catchUp();
    const progress = this.#producers.get(producer.id);
    const id = progress.find(producer);
    if (id !== undefined) return { id, time: DATABASE_ID_FORMAT.parseTime(id) };
    const published = this.#append(event);
    progress.add(producer, published.id);
    const run = this.#runs.at(-1);
    const isNext = run?.id === producer.id && run.sequence + run.events === producer.sequence &&
      run.firstSeq + run.events === this.#seq;
    if (isNext) {
      run.events++;
      run.oldest = Math.max(run.oldest, producer.oldest);
    } else this.#runs.push({ ...producer, firstSeq: this.#seq, events: 1 });
    return published;
  }

  /** Saves the progress of the producers, in the caller's transaction. Call it before events are removed. */
  saveProducers(end: number): void {
    this.#producers.catchUp();
    const count = this.#producers.save(end);
    if (count > 0) removeExpiredKeys(this.#sql, 2 * count);
  }

  #insertRows(): void {
    const rows = this.#rows.splice(0);
    for (const { id, sequence, oldest, events, firstSeq } of this.#runs.splice(0)) {
      rows[firstSeq - rows[0].seq].producer = JSON.stringify([id, sequence, oldest, events] satisfies ProducerRun);
    }
    this.#table.insert(rows);
  }

  #addRow(event: NewEvent, key: string, time: string, stamp: number | null): void {
    const { topic, payload, headers, via } = event;
    const [seq, bytes, metadata] = [++this.#seq, payload.length, formatMetadata(event)];
    const { isRetained, priority, expires } = readHeaderColumns(DATABASE_ID_FORMAT, key, headers);
    this.#rows.push({ seq, key, topic, bytes, isRetained, priority, expires, stamp, metadata, payload });
    this.#events.push(new BusEvent({ id: key, time, topic, payload, headers, via }));
  }
}

/** Reads a delayed or a recurring event. Its time is when it is due. */
export function readDelayedEvent(sql: Sqlite, id: string): EventParts | undefined {
  const select = "SELECT due, topic, metadata, payload FROM delayed WHERE id = ?";
  const row = sql.get<{ due: string; topic: string; metadata: string | null; payload: Uint8Array }>(select, id);
  return row && { id, time: row.due, topic: row.topic, payload: row.payload, ...parseMetadata(row.metadata) };
}

/** Returns the times between which an unexpired key was added. A later time is from a wrong clock. */
function computeWindowBounds(window: keyof typeof DEDUPLICATION_WINDOW_SECONDS): [earliest: number, latest: number] {
  return [Date.now() - DEDUPLICATION_WINDOW_SECONDS[window] * 1000, Date.now() + MAX_SKEW_MS];
}

/** Removes some expired idempotency keys and producers, in a transaction. Returns whether there were any. */
export function removeExpiredKeys(sql: Sqlite, limit: number): boolean {
  const expired = `SELECT name FROM keys WHERE window = ?1 AND added < ?2
    UNION ALL SELECT name FROM keys WHERE window = ?1 AND added > ?3 LIMIT ?4 + 0`;
  const remove = `DELETE FROM keys WHERE +window = ?1 AND name IN (${expired})`;
  let count = sql.run(
    "DELETE FROM producers WHERE rowid IN (SELECT rowid FROM producers WHERE saved < ? OR saved > ? LIMIT ? + 0)",
    ...computeWindowBounds("minutes"),
    limit,
  );
  for (const window of ["minutes", "days"] as const) {
    count += sql.run(remove, window, ...computeWindowBounds(window), limit);
  }
  return count > 0;
}

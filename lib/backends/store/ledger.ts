/**
 * The ledger: the keys, producers and schedules that a store keeps beside its events. It decides whether an event is
 * stored now, later or not at all. A directory, a SQLite bus and `mem:` have the same tables, and follow the same
 * rules:
 *
 * - A retry of a producer gets the first result, and changes nothing.
 * - A key belongs to its topic. On an event, the first one wins until the key expires, even if the event is pruned.
 * - A new key beyond its quota is refused.
 * - On a schedule, the last one wins. Its event is published with a key for its due time, which a repeat has, too.
 *
 * @module
 */
import type { BatchEvent, Published, RawPublishOptions } from "../../core/bus/bus.ts";
import { loadCronSchedule } from "../../core/bus/publish/cron_schedule.ts";
import { type KeyQuota, KeyQuotaError, roundKeyExpiry } from "../../core/bus/publish/key_quota.ts";
import { checkPublish, checkRetryAge, DEFAULT_KEY_FOR_MS, resolveOverdue } from "../../core/bus/publish/options.ts";
import { type Origin, readOrigin } from "../../core/bus/publish/origin.ts";
import { deriveScheduleId, type Recurrence, resolveRecurrence, shortenId } from "../../core/bus/publish/recurrence.ts";
import { ORIGIN_HEADER, PUBLISHED_BY } from "../../core/event/headers.ts";
import { createPublicError } from "../../platform/errors/bus_error.ts";
import type { Sqlite } from "../../platform/sqlite/sqlite.ts";
import { type Clock, formatEpochMs, MAX_SKEW_MS, systemClock, toEpochMs } from "../../platform/time/clock.ts";
import { ORIGIN_SCHEMA } from "./copies.ts";
import { formatMetadata } from "./event_table.ts";
import { PRODUCER_SCHEMA, Producers } from "./producers.ts";

/** The author of a row of `schedules`. Another program may have written metadata that is not JSON. */
export const SCHEDULE_AUTHOR = `iif(json_valid(metadata), json_extract(metadata, '$.headers."${PUBLISHED_BY}"'), NULL)`;

/** The key of a row of `schedules`, for listings. Its id has only a hash of that. */
export const SCHEDULE_KEY = "iif(json_valid(metadata), CAST(json_extract(metadata, '$.key') AS TEXT), NULL)";

/**
 * The tables. Times that are numbers are milliseconds since 1970.
 *
 * - `keys.id` is the first event with the key. That event may have been removed.
 * - `key_counts` has the number of a user's keys that count towards a quota until a time.
 * - A schedule that replaces another one has a new `version`.
 */
export const LEDGER_SCHEMA: readonly string[] = [
  `CREATE TABLE keys (topic TEXT, name TEXT, id TEXT NOT NULL, added INTEGER NOT NULL, expires INTEGER NOT NULL,
    PRIMARY KEY (topic, name)) STRICT, WITHOUT ROWID`,
  "CREATE INDEX keys_by_expiry ON keys (expires)",
  `CREATE TABLE key_counts (user TEXT, until INTEGER, count INTEGER NOT NULL, PRIMARY KEY (user, until))
    STRICT, WITHOUT ROWID`,
  PRODUCER_SCHEMA,
  ...ORIGIN_SCHEMA,
  `CREATE TABLE schedules (version INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT NOT NULL UNIQUE, due TEXT NOT NULL,
    topic TEXT NOT NULL, cron TEXT, zone TEXT, last INTEGER, since INTEGER, metadata TEXT, payload BLOB NOT NULL) STRICT`,
  "CREATE INDEX by_due ON schedules (due)",
  "CREATE INDEX schedules_by_topic ON schedules (topic)",
  "CREATE INDEX recurring ON schedules (since) WHERE since NOT NULL",
  `CREATE INDEX by_author ON schedules (${SCHEDULE_AUTHOR}) WHERE ${SCHEDULE_AUTHOR} NOT NULL`,
];

/** Finds a live key. A key that is dated further ahead than it lasts comes from a wrong clock. */
const SELECT_KEY = `SELECT id FROM keys WHERE topic = ? AND name = ?
  AND ? BETWEEN added - max(expires - added, ${MAX_SKEW_MS}) AND expires`;

/** The name of a key as bytes. Up to format 9, a name may have a NUL, at which Deno would cut the text. */
const WHOLE_NAME = "CAST(name AS BLOB)";

const DELETE_KEY = "DELETE FROM keys WHERE topic = ? AND name = CAST(? AS TEXT)";

/** The keys that a move copies. No publisher can repeat one with a NUL. */
export const MOVED_KEYS = "keys WHERE instr(name, char(0)) = 0";

const COUNT_KEYS = "SELECT total(count) AS count FROM key_counts WHERE user = ? AND until >= ?";

/** The times of a schedule. A recurring one has last occurred at `last`, and is `due` at its first time after `since`. */
export interface ScheduleTimes {
  readonly due: string;
  readonly last?: number | null;
  readonly since?: number | null;
}

/** The change of a schedule that a scheduler has read. Without next times, the schedule ends. */
export interface Advance {
  readonly version: number;
  readonly since: number | null;
  readonly next?: ScheduleTimes;
}

/** An event whose parts have been checked. */
export interface NewEvent extends Omit<RawPublishOptions, "due" | "cron" | "timeZone"> {
  readonly topic: string;
  readonly payload: Uint8Array;
  /** The origin, if the event is a copy. The store decides about it after the ledger. */
  readonly origin?: Origin;
  /** The schedule, if the event is a delayed or a recurring one. */
  readonly schedule?: ScheduleTimes & Partial<Recurrence> & { readonly id: string; readonly key: string | undefined };
  /** The id of a schedule that the event cancels, since it has the same key and is due already. */
  readonly replaces?: string;
  /** The schedule to advance, if the event is one of its occurrences. */
  readonly advance?: Advance;
}

/** Overrides a caller's options with these names, which only the ledger may set. */
const UNSCHEDULED = { schedule: undefined, replaces: undefined, advance: undefined } as const;

/**
 * Checks an event, and returns it as a store takes it. Only a recurring event needs a promise, to load `croner`.
 *
 * @throws {TopicError} If the topic breaks a rule.
 * @throws {RefusedEventError} If the payload is too long, or an option is invalid.
 */
export function checkEvent(raw: BatchEvent, clock: Clock = systemClock): NewEvent | Promise<NewEvent> {
  const { topic } = raw;
  const [payload, options] = checkPublish(topic, raw.payload, raw.options);
  const recurrence = raw.options && resolveRecurrence(topic, raw.options);
  const { headers, due } = options;
  const origin = readOrigin(headers);
  const key = options.key === headers?.[ORIGIN_HEADER] ? undefined : options.key && shortenId(options.key);
  const producer = options.producer && { ...options.producer, id: shortenId(options.producer.id) };
  const event = { ...options, ...UNSCHEDULED, topic, payload, origin, producer, key };
  if (recurrence !== undefined) {
    const id = deriveScheduleId(topic, payload, { ...options, ...recurrence });
    return loadCronSchedule(topic, recurrence).then((times) => {
      const now = toEpochMs(clock());
      const due = formatEpochMs(times.next(now));
      return { ...event, schedule: { id, key: options.key, ...recurrence, due, last: now, since: now } };
    });
  }
  if (due === undefined) return event;
  const id = deriveScheduleId(topic, payload, options);
  const overdue = resolveOverdue(topic, options, clock);
  return overdue
    ? { ...event, headers: overdue.headers, key: overdue.key, replaces: id }
    : { ...event, schedule: { id, key: options.key, due } };
}

/** Whether only the ledger can decide about an event. */
export function needsLedger({ producer, key, schedule, advance }: NewEvent): boolean {
  return (producer ?? key ?? schedule ?? advance) !== undefined;
}

/** The ledger of one database. Call it in a transaction. */
export class Ledger {
  readonly #sql: Sqlite;
  readonly #clock: Clock;
  readonly #parseTime: (id: string) => string;
  readonly #producers: Producers;

  /** @param parseTime returns the time in the id of an event */
  constructor(sql: Sqlite, clock: Clock, parseTime: (id: string) => string, producers = new Producers(sql)) {
    this.#sql = sql;
    this.#clock = clock;
    this.#parseTime = parseTime;
    this.#producers = producers;
  }

  /**
   * Takes an event. The caller saves the producers afterwards.
   *
   * @param append called in the same transaction if the event is to be stored now
   * @throws {BusError} If the ledger refuses the event, which changes nothing: a retry that is stale or cannot be
   *   recognized, a key beyond its quota, or an occurrence whose schedule another process has changed.
   */
  publish(event: NewEvent, append: () => Published): Published {
    const { producer } = event;
    const first = producer && this.#producers.find(producer);
    if (first !== undefined) return typeof first === "string" ? { id: first, time: this.#parseTime(first) } : first;
    if (producer !== undefined && this.#producers.mayHaveEvicted(producer)) checkRetryAge(event.topic, producer, 0);
    const result = this.#publishNew(event, append);
    if (producer !== undefined) this.#producers.add(producer, event.schedule || result.duplicate ? result : result.id);
    return result;
  }

  #publishNew(event: NewEvent, append: () => Published): Published {
    const { topic, key, keyQuota, schedule, replaces, advance } = event;
    if (schedule !== undefined) return this.#addSchedule(event, schedule);
    if (advance !== undefined && !advanceSchedule(this.#sql, advance)) {
      throw createPublicError("conflict", `cannot publish ${JSON.stringify(topic)}: its schedule just changed or ran`);
    }
    if (key === undefined) return append();

    const now = toEpochMs(this.#clock());
    const first = this.#sql.get<{ id: string }>(SELECT_KEY, topic, key, now);
    if (first !== undefined) return { id: first.id, time: this.#parseTime(first.id), duplicate: true };
    this.#checkQuota(event);
    if (replaces !== undefined) cancelSchedule(this.#sql, replaces);
    const published = append();
    const keyForMs = Math.ceil(event.keyForMs ?? DEFAULT_KEY_FOR_MS);
    if (keyQuota !== undefined) this.#countKey(keyQuota, now, keyForMs);
    const expires = now + keyForMs;
    this.#sql.run("INSERT OR REPLACE INTO keys VALUES (?, ?, ?, ?, ?)", topic, key, published.id, now, expires);
    // So the table stays small without any other upkeep.
    removeExpiredKeys(this.#sql, now, 2);
    return published;
  }

  #checkQuota({ topic, keyQuota }: NewEvent): void {
    if (keyQuota === undefined) return;
    const count = this.#sql.get<{ count: number }>(COUNT_KEYS, keyQuota.user, toEpochMs(this.#clock()))?.count ?? 0;
    if (count >= keyQuota.limit) throw new KeyQuotaError(topic);
  }

  #countKey({ user }: KeyQuota, now: number, keyForMs: number): void {
    const upsert = "INSERT INTO key_counts VALUES (?, ?, 1) ON CONFLICT DO UPDATE SET count = count + 1";
    this.#sql.run(upsert, user, roundKeyExpiry(now, keyForMs));
    this.#sql.run("DELETE FROM key_counts WHERE user = ? AND until < ?", user, now);
  }

  #addSchedule(event: NewEvent, schedule: NonNullable<NewEvent["schedule"]>): Published {
    const { id, key, cron = null, timeZone: zone = null } = schedule;
    this.#checkQuota(event);
    // A deployment that runs during a downtime must not drop the occurrence that was missed.
    const select = "SELECT due, last, since FROM schedules WHERE id = ? AND cron = ? AND zone = ? AND since <= ?";
    const existing = this.#sql.get<ScheduleTimes>(select, id, cron, zone, toEpochMs(this.#clock()) + MAX_SKEW_MS);
    const { due, last = null, since = null } = existing ?? schedule;
    const metadata = formatMetadata(
      event,
      key ? { key, keyForMs: event.keyForMs, keyUser: event.keyQuota?.user } : undefined,
    );
    const values = [id, due, event.topic, cron, zone, last, since, metadata, event.payload];
    this.#sql.run("INSERT OR REPLACE INTO schedules VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?)", ...values);
    return { id, time: due };
  }
}

/** Moves a schedule to its next times, or ends it. Returns `false` if it has changed since it was read. */
export function advanceSchedule(sql: Sqlite, { version, since, next }: Advance): boolean {
  if (next === undefined) return sql.run("DELETE FROM schedules WHERE version = ?", version) > 0;
  const update = "UPDATE schedules SET due = ?, last = ?, since = ? WHERE version = ? AND since = ?";
  return sql.run(update, next.due, next.last ?? null, next.since ?? null, version, since) > 0;
}

/** Removes a schedule. Returns whether it was there. */
export function cancelSchedule(sql: Sqlite, id: string): boolean {
  return sql.run("DELETE FROM schedules WHERE id = ?", id) > 0;
}

/** Removes some expired keys, as after a burst. Returns whether there were any. */
export function sweepKeys(sql: Sqlite, limit: number): boolean {
  if (removeExpiredKeys(sql, Date.now(), limit) > 0) return true;
  sql.run("DELETE FROM key_counts WHERE until < ?", Date.now());
  return false;
}

/** Removes the keys that have expired first. Returns their number. */
function removeExpiredKeys(sql: Sqlite, now: number, limit: number): number {
  const keys = sql.allArrays<[string, Uint8Array]>(
    `SELECT topic, ${WHOLE_NAME} FROM keys WHERE expires < ? LIMIT ? + 0`,
    now,
    limit,
  );
  return keys.reduce((count, key) => count + sql.run(DELETE_KEY, ...key), 0);
}

/**
 * Removes the keys of erased events, also of those that were pruned earlier. Yields the changes, each of which needs its
 * own transaction.
 *
 * @param pageSize number of keys that one change reads
 */
export function* eraseKeys(
  sql: Sqlite,
  isErased: (topic: string) => boolean,
  isStored: (id: string) => boolean,
  pageSize: number,
): Generator<() => void> {
  const select = `SELECT topic, ${WHOLE_NAME}, id FROM keys WHERE (topic, name) > (?, CAST(? AS TEXT))
    ORDER BY topic, name LIMIT ${pageSize}`;
  for (let after: readonly (string | Uint8Array)[] | undefined = ["", ""]; after !== undefined;) {
    const start: readonly (string | Uint8Array)[] = after;
    yield () => {
      const page = sql.allArrays<[topic: string, name: Uint8Array, id: string]>(select, ...start);
      for (const [topic, name, id] of page) if (isErased(topic) && !isStored(id)) sql.run(DELETE_KEY, topic, name);
      after = page.at(pageSize - 1)?.slice(0, 2);
    };
  }
}

/**
 * The delayed and the recurring events in the ledger, and the scheduler that publishes them. One transaction advances
 * a schedule and commits its event. So any process may do that, and a kill neither loses nor repeats the event.
 *
 * @module
 */
import type { Published } from "../../core/bus/bus.ts";
import type { OnPage } from "../../core/bus/catalog.ts";
import { compareDueTimes, type DelayedEvent, type DelayedEvents, type DelayedQuery } from "../../core/bus/delayed.ts";
import { loadCronSchedule } from "../../core/bus/publish/cron_schedule.ts";
import { deductLateness, isKeyForMs } from "../../core/bus/publish/options.ts";
import { formatDueKey, hashScheduleKey, isKeyedScheduleId, unscopeKey } from "../../core/bus/publish/recurrence.ts";
import type { EventParts } from "../../core/event/event.ts";
import { checkTopic } from "../../core/event/topic.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../platform/async/event_loop.ts";
import { isTurnOver, waitForTurn } from "../../platform/async/fair_share.ts";
import { computePollDelayMs, Wakeup } from "../../platform/async/timers.ts";
import { BusError, toErrorCode } from "../../platform/errors/bus_error.ts";
import { errorMessage, errorReason, warn } from "../../platform/runtime/errors.ts";
import type { Sqlite } from "../../platform/sqlite/sqlite.ts";
import {
  type Clock,
  formatEpochMs,
  formatTime,
  MAX_SKEW_MS,
  parseEpochMs,
  programTime,
  toEpochMs,
} from "../../platform/time/clock.ts";
import type { CronSchedule } from "../../platform/time/cron.ts";
import { parseMetadata } from "./event_table.ts";
import {
  type Advance,
  advanceSchedule,
  cancelSchedule,
  type NewEvent,
  SCHEDULE_AUTHOR,
  SCHEDULE_KEY,
} from "./ledger.ts";

/** Time between two polls, in milliseconds. Other processes add schedules, and a timer does not follow the clock. */
const POLL_INTERVAL_MS = 1000;

/** Number of due events that are in memory at once, and the bytes after which no further one is read. */
const DUE_BATCH = { events: 256, bytes: 1024 * 1024 } as const;

type ScheduleRow =
  & { readonly version: number; readonly id: string; readonly due: string; readonly topic: string }
  & (
    | { readonly cron: null; readonly since: null }
    | { readonly cron: string; readonly zone: string; readonly last: number; readonly since: number }
  );

const SELECT_SCHEDULES = "SELECT version, id, due, topic, cron, zone, last, since FROM schedules";

/** A schedule in a listing. */
type ListedRow = [
  version: number,
  id: string,
  time: string,
  topic: string,
  size: number,
  author: string | null,
  key: string | null,
  ...[cron: string, timeZone: string] | [cron: null, timeZone: null],
];

const SELECT_LISTED =
  `SELECT version, id, due, topic, length(payload), ${SCHEDULE_AUTHOR}, ${SCHEDULE_KEY}, cron, zone FROM schedules`;

/** Number of schedules that a listing reads in one step. */
const LISTING_PAGE_SIZE = 256;

/** Selects each kind of schedule by an index, so that an offset skips the delayed ones without reading their rows. */
const KIND_CLAUSES = {
  all: "",
  delayed: "WHERE version NOT IN (SELECT version FROM schedules INDEXED BY recurring WHERE since NOT NULL)",
  recurring: "INDEXED BY recurring WHERE since NOT NULL",
} as const;

/** A store that has a ledger. */
export interface ScheduleHost {
  /** Names the bus in messages. */
  readonly name: string;
  readonly clock: Clock;
  /**
   * Whether the schedules exist only in this process. The scheduler then keeps the process alive while there is one,
   * and needs no timer while there is none.
   */
  readonly isPrivate?: boolean;
  /** Returns the database; `undefined` if there is none yet. */
  open(): Promise<Sqlite | undefined>;
  /** Returns the database, ready for publishing; `undefined` if another process has to do that. */
  openForScheduler(): Promise<Sqlite | undefined>;
  /** Ends the mark of a restored backup, so that subscribers publish its due events. Returns whether there was one. */
  activateBackup?(): Promise<boolean>;
  /** Returns the topic of each event that has left its schedule, but is not among the stored events yet. */
  listStagedTopics?(sql: Sqlite): string[];
  /** Throws if an event has left its schedule, but is not among the stored events yet. */
  checkPublished?(): void;
  /** Runs a change that needs no further space, in a transaction. */
  change<Result>(change: (sql: Sqlite) => Result): Promise<Result>;
  publish(event: NewEvent): Promise<Published>;
  /** Returns the error for a caller. `action` completes "cannot". */
  toBusError(action: string, error: unknown): BusError;
}

/** The schedules of one bus. */
export class Schedules implements DelayedEvents {
  readonly #host: ScheduleHost;
  #scheduler: { readonly stop: AbortController; readonly wakeup: Wakeup } | undefined;
  #polls = true;
  /** Resolves when all schedulers so far have ended. */
  #running: Promise<unknown> | undefined;
  /** The scheduler's last failure. It outlasts short subscriptions, which would each report it again. */
  #lastWarning: string | undefined;
  /** The schedules that the scheduler's last pass could not read. No drain waits for them. */
  #unreadableIds: readonly string[] = [];
  /** Settles when the last events that wait for `croner`, or behind one that does, have been passed to the store. */
  #lastWaiting: Promise<unknown> | undefined;

  constructor(host: ScheduleHost) {
    this.#host = host;
  }

  /** Passes checked events to the store in the order of the calls, so that none overtakes a recurring one. */
  storeInOrder<Events, Result>(checked: Events | Promise<Events>, store: (events: Events) => Promise<Result>) {
    if (this.#lastWaiting === undefined && !(checked instanceof Promise)) return store(checked);
    const started = Promise.allSettled([checked, this.#lastWaiting]).then(([check]) => {
      if (this.#lastWaiting === started) this.#lastWaiting = undefined;
      if (check.status === "rejected") throw check.reason;
      // The next call waits only for this one to begin.
      return { storing: store(check.value) };
    });
    this.#lastWaiting = started;
    return started.then(({ storing }) => storing);
  }

  async list(query: DelayedQuery = {}): Promise<readonly DelayedEvent[]> {
    const events = new Map<string, DelayedEvent>();
    await this.scan(query, (page) => page.forEach((event) => events.set(event.id, event)));
    return [...events.values()].sort(compareDueTimes);
  }

  async scan({ author, topic }: DelayedQuery, onPage: OnPage<DelayedEvent>): Promise<void> {
    const byAuthor = author === undefined ? "true" : `${SCHEDULE_AUTHOR} = ?`;
    // The plus makes SQLite search by the author, who must not be able to make it read the schedules of others.
    const condition = topic === undefined ? byAuthor : `${byAuthor} AND ${author === undefined ? "" : "+"}topic = ?`;
    const values = [author, topic].filter((value) => value !== undefined);
    // In the order of `due`, the pages would miss a schedule that is moved to an earlier time meanwhile.
    const select = `${SELECT_LISTED} WHERE ${condition} AND version > ? ORDER BY version LIMIT ${LISTING_PAGE_SIZE}`;
    await this.#use("list", async (sql) => {
      for (let after = 0;;) {
        const rows = sql.allArrays<ListedRow>(select, ...values, after);
        onPage(rows.map(toDelayedEvent));
        if (rows.length < LISTING_PAGE_SIZE) return;
        [after] = rows[LISTING_PAGE_SIZE - 1];
        if (isTurnOver()) await waitForTurn();
      }
    });
  }

  async listRange({ kind, offset, limit }: { kind: keyof typeof KIND_CLAUSES; offset: number; limit: number }) {
    const select = `${SELECT_LISTED} ${KIND_CLAUSES[kind]} ORDER BY due, version LIMIT ? OFFSET ?`;
    const range = await this.#use("list", (sql) =>
      sql.withSnapshot(() => {
        const all = sql.getNumber("SELECT count(*) AS number FROM schedules") ?? 0;
        const recurring = sql.getNumber(`SELECT count(*) AS number FROM schedules ${KIND_CLAUSES.recurring}`) ?? 0;
        const events = sql.allArrays<ListedRow>(select, limit, offset).map(toDelayedEvent);
        return { delayed: all - recurring, recurring, events };
      }));
    return range ?? { delayed: 0, recurring: 0, events: [] };
  }

  async read(id: string): Promise<EventParts | undefined> {
    // A server may read thousands in a row, and each read is synchronous.
    if (isTurnOver()) await waitForTurn();
    return await this.#use("read", (sql) => readEvent(sql, id));
  }

  async cancel(id: string): Promise<boolean> {
    return await this.#use("cancel one of", () => this.#host.change((sql) => cancelSchedule(sql, id))) ?? false;
  }

  cancelKey(topic: string, key: string): Promise<boolean> {
    return this.cancel(hashScheduleKey(topic, key));
  }

  async publishDue(): Promise<readonly string[]> {
    const ids: string[] = [];
    const unreadable = new Map<string, BusError>();
    // Schedules go on falling due while it publishes. To follow the clock, it might never end.
    const dueBy = this.#host.clock();
    await this.activateBackup();
    await this.#use("publish", async (sql) => {
      await this.#host.openForScheduler();
      while (await this.#publishBatch(sql, unreadable, dueBy, ids));
      this.#host.checkPublished?.();
    });
    for (const error of unreadable.values()) throw error;
    return ids;
  }

  /** Returns the topic of each event that is due, but not among the stored events yet. */
  async listOverdueTopics(): Promise<readonly string[]> {
    return await this.#use("list", (sql) => {
      const select = "SELECT topic FROM schedules WHERE due <= ? AND id NOT IN (SELECT value FROM json_each(?))";
      const rows = sql.allArrays<[string]>(select, formatTime(this.#host.clock()), JSON.stringify(this.#unreadableIds));
      return [...rows.flat(), ...this.#host.listStagedTopics?.(sql) ?? []];
    }) ?? [];
  }

  /** Puts a restored backup to use, as a server, retention and `ollie tick` do. Its first write would, too. */
  async activateBackup(): Promise<void> {
    // The use of the bus reports a failure.
    if (await this.#host.activateBackup?.().catch(() => false)) this.wake();
  }

  async #use<Result>(verb: string, use: (sql: Sqlite) => Result | Promise<Result>): Promise<Result | undefined> {
    try {
      const sql = await this.#host.open();
      return sql && await use(sql);
    } catch (error) {
      throw this.#host.toBusError(`${verb} the delayed events of ${this.#host.name}`, error);
    }
  }

  /** Publishes the events when they are due, until {@linkcode stop}. Without `polls`, only those that are due now. */
  start({ polls } = { polls: true }): void {
    if (!this.#polls) this.wake();
    this.#polls = polls;
    if (this.#scheduler !== undefined) return;
    const { stop, wakeup } = this.#scheduler = { stop: new AbortController(), wakeup: new Wakeup() };
    this.#running = Promise.all([this.#running, this.#runScheduler(stop.signal, wakeup)]).then(() => {});
  }

  /** Wakes the scheduler, after this process has added a schedule. */
  wake(): void {
    this.#scheduler?.wakeup.notify();
  }

  /** Stops the scheduler, and resolves after its last event. Events that are due stay for other processes. */
  async stop(): Promise<void> {
    this.#scheduler?.stop.abort();
    this.wake();
    this.#scheduler = undefined;
    await this.#running;
  }

  async #runScheduler(signal: AbortSignal, wakeup: Wakeup): Promise<void> {
    const host = this.#host;
    while (!signal.aborted) {
      let waitMs = computePollDelayMs(POLL_INTERVAL_MS);
      try {
        const sql = await host.openForScheduler();
        const unreadable = new Map<string, BusError>();
        // A short read may have ended by now, and still publishes one batch.
        while (sql !== undefined && await this.#publishBatch(sql, unreadable) && !signal.aborted);
        this.#unreadableIds = [...unreadable.keys()];
        const next = sql && selectReadable(sql, unreadable, "ORDER BY due LIMIT 1").at(0);
        if (next !== undefined) {
          waitMs = Math.min(waitMs, programTime.toRealDelay(parseEpochMs(next.due) + 1 - toEpochMs(host.clock())));
        } else if (host.isPrivate) waitMs = Infinity;
        for (const error of unreadable.values()) throw error;
        host.checkPublished?.();
        this.#lastWarning = undefined;
      } catch (error) {
        const message = errorMessage(host.toBusError(`publish the delayed events of ${host.name}`, error));
        if (message !== this.#lastWarning) warn({ message: `delayed events wait: ${message}` });
        this.#lastWarning = message;
      }
      if (!this.#polls) waitMs = Infinity;
      // Another user may have written a due time that is not a time.
      await wakeup.wait(Number.isNaN(waitMs) ? POLL_INTERVAL_MS : Math.max(1, waitMs), {
        ref: host.isPrivate === true,
      });
    }
  }

  /**
   * Publishes some of the events that are due. Returns whether there were any.
   *
   * @param unreadable collects the schedules that this process cannot read, by id. They stay, and delay no other event
   * @param dueBy leaves out the events that are due after this time of the host's clock
   * @param ids collects the ids of the published events
   */
  async #publishBatch(sql: Sqlite, unreadable: Map<string, BusError>, dueBy?: bigint, ids?: string[]) {
    const host = this.#host;
    if (isTimeSliceOver()) await yieldToEventLoop();
    const now = host.clock();
    const nowMs = toEpochMs(now);
    // The clock may have been set back since `dueBy`.
    const latestDue = formatTime(dueBy !== undefined && dueBy < now ? dueBy : now);
    const misdated = selectReadable(sql, unreadable, `AND since > ? LIMIT ${DUE_BATCH.events}`, nowMs + MAX_SKEW_MS);
    const rows = misdated.length > 0
      ? misdated
      : selectReadable(sql, unreadable, `AND due <= ? ORDER BY due LIMIT ${DUE_BATCH.events}`, latestDue);
    const plans = new Map<string, Plan>();
    const timesCache: TimesCache = new Map();
    for (const row of rows) {
      // The first plan for an expression takes milliseconds.
      if (isTimeSliceOver()) await yieldToEventLoop();
      try {
        plans.set(row.id, await planOccurrence(row, nowMs, timesCache));
      } catch (error) {
        unreadable.set(row.id, createUnreadableScheduleError(row.id, host.name, error));
      }
    }
    const changes: Promise<unknown>[] = [];
    let bytes = 0;
    for (const [id, { advance, dueAt }] of plans) {
      if (dueAt === undefined) {
        changes.push(host.change((sql) => advanceSchedule(sql, advance)));
        continue;
      }
      const event = readEvent(sql, id);
      if (event === undefined) continue;
      const { topic, payload, via } = event;
      const headers = deductLateness(event.headers, toEpochMs(host.clock()) - dueAt);
      const key = advance.next === undefined ? readDueKey(sql, event) : undefined;
      changes.push(host.publish({ topic, payload, headers, via, advance, ...key }).then(({ id }) => ids?.push(id)));
      if ((bytes += payload.length) > DUE_BATCH.bytes) break;
    }
    for (const result of await Promise.allSettled(changes)) {
      // In a conflict, another process has published, replaced or cancelled the schedule.
      if (result.status === "rejected" && toErrorCode(result.reason) !== "conflict") throw result.reason;
    }
    return rows.length > 0;
  }
}

function toDelayedEvent([, id, time, topic, size, author, key, cron, timeZone]: ListedRow): DelayedEvent {
  return {
    id,
    time,
    topic,
    size,
    ...author !== null && { author },
    ...key !== null && { key: unscopeKey(author ?? undefined, key) },
    ...cron !== null && { cron, timeZone },
  };
}

function selectReadable(sql: Sqlite, unreadable: Map<string, unknown>, rest: string, ...values: (string | number)[]) {
  const select = `${SELECT_SCHEDULES} WHERE id NOT IN (SELECT value FROM json_each(?)) ${rest}`;
  return sql.all<ScheduleRow>(select, JSON.stringify([...unreadable.keys()]), ...values);
}

/** Reads the event of a schedule. Its time is when it is due. */
function readEvent(sql: Sqlite, id: string): EventParts | undefined {
  const select = "SELECT due, topic, metadata, payload FROM schedules WHERE id = ?";
  const row = sql.get<{ due: string; topic: string; metadata: string | null; payload: Uint8Array }>(select, id);
  return row && { id, time: row.due, topic: row.topic, payload: row.payload, ...parseMetadata(row.metadata) };
}

/** Returns the key with which a delayed event is published, if it has one. */
function readDueKey(sql: Sqlite, { id, time }: EventParts): Pick<NewEvent, "key" | "keyForMs" | "keyQuota"> {
  if (!isKeyedScheduleId(id)) return {};
  const select = "SELECT metadata ->> 'keyForMs' AS keyForMs, CAST(metadata ->> 'keyUser' AS TEXT) AS user " +
    "FROM schedules WHERE id = ? AND json_valid(metadata)";
  const { keyForMs, user } = sql.get<{ keyForMs: unknown; user: string | null }>(select, id) ?? {};
  return {
    key: formatDueKey(id, time),
    keyForMs: isKeyForMs(keyForMs) ? keyForMs : undefined,
    // The quota had room when the schedule was added.
    keyQuota: user ? { user, limit: Infinity } : undefined,
  };
}

/** The next step of a schedule. */
interface Plan {
  readonly advance: Advance;
  /** When the schedule's event was due, in milliseconds since 1970; `undefined` if its times are only corrected. */
  readonly dueAt?: number;
}

/** The occurrences of an expression in a zone. */
type Times = Pick<CronSchedule, "next">;

/** The times of one batch, by zone and expression. */
type TimesCache = Map<string, Times>;

/** Returns times that compute each occurrence once. After a downtime, all schedules search for the same ones. */
function memoizeTimes(times: Times): Times {
  const occurrences = new Map<number, number>();
  return {
    next(after) {
      return occurrences.getOrInsertComputed(after, () => times.next(after));
    },
  };
}

/** Plans the next step of a schedule that is due or misdated. One event stands for all missed occurrences. */
async function planOccurrence(row: ScheduleRow, now: number, cache: TimesCache): Promise<Plan> {
  const { version, topic, since } = row;
  // Another program may have written the row.
  checkTopic(topic);
  const due = parseEpochMs(row.due);
  if (row.cron === null) return { advance: { version, since }, dueAt: due };
  const key = `${row.zone} ${row.cron}`;
  const times = cache.get(key) ?? memoizeTimes(await loadCronSchedule(topic, { cron: row.cron, timeZone: row.zone }));
  cache.set(key, times);
  const moveTo = (last: number, from: number) => ({
    version,
    since,
    next: { last, since: from, due: formatEpochMs(times.next(from)) },
  });
  // The clock was set back, a while before this process noticed it. `last` stays, in case this clock is the wrong one.
  if (row.since > now + MAX_SKEW_MS) return { advance: moveTo(row.last, now - MAX_SKEW_MS) };
  // The earlier clock reading was wrong, and the clock has been corrected.
  if (since !== row.last && row.last <= now + MAX_SKEW_MS) return { advance: moveTo(row.last, row.last) };
  const occurredAt = Math.max(now, due);
  return { advance: moveTo(occurredAt, occurredAt), dueAt: findLastOccurrence(times, due, now) };
}

/** Returns the last occurrence up to a time, by bisection from a known one. */
export function findLastOccurrence(times: Times, known: number, now: number): number {
  let [last, end] = [known, now];
  while (times.next(last) <= now) {
    const middle = Math.floor((last + end) / 2);
    const next = times.next(middle);
    if (next <= now) last = next;
    else end = middle;
  }
  return last;
}

/** Returns the error for a stored recurring event that this process cannot read. */
function createUnreadableScheduleError(id: string, busName: string, cause: unknown): BusError {
  const code = toErrorCode(cause);
  // If the program lacks `croner`, the event is sound.
  const remedy = code === "unsupported" ? "" : "; to remove it, run ollie later cancel";
  const message = `cannot read the recurring event ${id} in ${busName}: ${errorReason(cause, busName)}${remedy}`;
  return new BusError(code, message, { cause });
}

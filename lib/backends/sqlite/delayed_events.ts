/**
 * The delayed and the recurring events of a database. One transaction publishes such an event and removes or advances
 * its row. So any process may do that, and a kill neither loses nor repeats the event.
 *
 * @module
 */
import { Wakeup } from "../../async/timers.ts";
import type { Published, PublishOptions } from "../../bus/bus.ts";
import { type DelayedEvent, type DelayedEvents, generateDelayedId } from "../../bus/delayed.ts";
import { deriveRecurringId, loadCronSchedule, type Recurrence } from "../../bus/publish/recurrence.ts";
import type { EventParts } from "../../event/event.ts";
import type { Sqlite } from "../../files/sqlite.ts";
import { errorMessage, warn } from "../../runtime/errors.ts";
import { formatMetadata, parseMetadata } from "../../store/event_table.ts";
import { formatEpochMs, formatTime, MAX_SKEW_MS, parseEpochMs, systemClock } from "../../time/clock.ts";
import type { Connection } from "./connection.ts";
import { toBusError } from "./files.ts";
import type { Batch, NewEvent, Writer } from "./writer.ts";

/** Time between two polls for the events that other processes have added, in milliseconds. */
const POLL_INTERVAL_MS = 1000;

/** Number of due events that are read at once. */
const DUE_BATCH_SIZE = 256;

type DelayedRow =
  & { readonly id: string; readonly due: string; readonly topic: string; readonly bytes: number }
  & ({ readonly cron: null } | {
    readonly cron: string;
    readonly zone: string;
    readonly last: number;
    readonly since: number;
  });

const SELECT_DELAYED = "SELECT id, due, topic, cron, zone, last, since, length(payload) AS bytes FROM delayed";

/** The delayed events of one bus. */
export class DatabaseDelayedEvents implements DelayedEvents {
  readonly #name: string;
  readonly #connect: () => Promise<Connection>;
  readonly #writer: Writer;
  /** Wakes the loop of {@linkcode runScheduler}. */
  #wakeup: Wakeup | undefined;

  constructor(name: string, connect: () => Promise<Connection>, writer: Writer) {
    this.#name = name;
    this.#connect = connect;
    this.#writer = writer;
  }

  /** Adds an event in a transaction. */
  add({ sql }: Batch, event: NewEvent, due: string): Published {
    const id = generateDelayedId(due);
    const insert = "INSERT INTO delayed (id, due, topic, metadata, payload) VALUES (?, ?, ?, ?, ?)";
    sql.run(insert, id, due, event.topic, formatMetadata(event), event.payload);
    this.#wakeup?.notify();
    return { id, time: due };
  }

  /** Adds a recurring event, or replaces the one with the same id. */
  async addRecurring(event: NewEvent, options: PublishOptions & Recurrence): Promise<Published> {
    const { topic, payload } = event;
    const { cron, timeZone } = options;
    const schedule = await loadCronSchedule(topic, options);
    const id = await deriveRecurringId(topic, payload, options);
    const add = ({ sql }: Batch) => {
      const now = Date.now();
      const existing = sql.get<DelayedRow>(`${SELECT_DELAYED} WHERE id = ?`, id);
      // A deployment that runs during a downtime must not drop the occurrence that was missed.
      const hasSameSchedule = existing?.cron === cron && existing.zone === timeZone &&
        existing.since <= now + MAX_SKEW_MS;
      const { last, since } = hasSameSchedule ? existing : { last: now, since: now };
      const due = formatEpochMs(schedule.next(since));
      const insert = "INSERT OR REPLACE INTO delayed VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)";
      sql.run(insert, id, due, topic, cron, timeZone, last, since, formatMetadata(event), payload);
      this.#wakeup?.notify();
      return { id, time: due };
    };
    return await this.#writer.write(add, payload.length, true);
  }

  list(): Promise<readonly DelayedEvent[]> {
    return this.#withConnection(
      "list",
      ({ sql }) =>
        sql.all<DelayedRow>(`${SELECT_DELAYED} ORDER BY due, id`).map((row) => {
          const head = { id: row.id, time: row.due, topic: row.topic };
          return row.cron === null ? head : { ...head, cron: row.cron, timeZone: row.zone };
        }),
    );
  }

  read(id: string): Promise<EventParts | undefined> {
    return this.#withConnection("read", ({ sql }) => readEvent(sql, id));
  }

  cancel(id: string): Promise<boolean> {
    return this.#withConnection("cancel one of", async (connection) => {
      const { sql } = connection;
      const existed = await connection.transact("work", () => {
        if (sql.get("DELETE FROM delayed WHERE id = ? RETURNING 1", id) === undefined) return false;
        sql.run("DELETE FROM keys WHERE id = ?", id);
        return true;
      });
      await connection.sync();
      return existed;
    });
  }

  /** @param signal ends the call early */
  publishDue(signal?: AbortSignal): Promise<readonly string[]> {
    return this.#withConnection("publish", async ({ sql }) => {
      const ids: (string | undefined)[] = [];
      const now = formatTime(systemClock());
      while (!signal?.aborted) {
        const rows = [
          ...sql.all<DelayedRow>(`${SELECT_DELAYED} WHERE since > ? LIMIT ${DUE_BATCH_SIZE}`, Date.now() + MAX_SKEW_MS),
          ...sql.all<DelayedRow>(`${SELECT_DELAYED} WHERE due <= ? ORDER BY due, id LIMIT ${DUE_BATCH_SIZE}`, now),
        ];
        if (rows.length === 0) break;
        const changes = await Promise.all(rows.map(prepareOccurrence));
        ids.push(...await Promise.all(changes.map((change, at) => this.#writer.write(change, rows[at].bytes, true))));
      }
      return ids.filter((id) => id !== undefined);
    });
  }

  /** Publishes the events when they are due, until the signal is aborted. */
  async runScheduler(signal: AbortSignal): Promise<void> {
    const wakeup = this.#wakeup = new Wakeup();
    signal.addEventListener("abort", () => wakeup.notify());
    // The subscriber or the server reports a database that cannot be opened.
    const connection = await this.#connect().catch(() => undefined);
    let lastWarning: string | undefined;
    while (!signal.aborted && connection !== undefined && connection.writeError === undefined) {
      let waitMs = POLL_INTERVAL_MS;
      try {
        await this.publishDue(signal);
        const next = connection.sql.get<{ due: string }>("SELECT due FROM delayed ORDER BY due LIMIT 1");
        if (next !== undefined) waitMs = Math.min(waitMs, parseEpochMs(next.due) + 1 - Date.now());
        lastWarning = undefined;
      } catch (error) {
        if (errorMessage(error) !== lastWarning) warn({ message: `delayed events wait: ${errorMessage(error)}` });
        lastWarning = errorMessage(error);
      }
      await wakeup.wait(Math.max(1, waitMs));
    }
  }

  async #withConnection<Result>(
    verb: string,
    operation: (connection: Connection) => Result | Promise<Result>,
  ): Promise<Result> {
    try {
      return await operation(await this.#connect());
    } catch (error) {
      throw toBusError(`${verb} the delayed events of ${this.#name}`, error);
    }
  }
}

/** Returns the change for a row that is due or misdated. That returns the id of the event, if it publishes one. */
async function prepareOccurrence(row: DelayedRow): Promise<(batch: Batch) => string | undefined> {
  if (row.cron === null) {
    return (batch) => {
      const event = readEvent(batch.sql, row.id);
      batch.sql.run("DELETE FROM delayed WHERE id = ?", row.id);
      return event && batch.append(event).id;
    };
  }
  const { id, topic, cron, zone, last, since } = row;
  const schedule = await loadCronSchedule(topic, { cron, timeZone: zone });
  return (batch) => {
    const now = Date.now();
    /** Moves the row, unless another process has done so, or has replaced it. Returns whether it did. */
    const advance = (newLast: number, newSince: number) => {
      const sql = "UPDATE delayed SET due = ?, last = ?, since = ? WHERE id = ? AND since = ? RETURNING 1";
      return batch.sql.get(sql, formatEpochMs(schedule.next(newSince)), newLast, newSince, id, since) !== undefined;
    };
    // The clock was set back, a while before this process noticed it. `last` stays, in case this clock is the wrong
    // one.
    if (since > now + MAX_SKEW_MS) return void advance(last, now - MAX_SKEW_MS);
    // The earlier clock reading was wrong, and the clock has been corrected.
    if (since !== last && last <= now + MAX_SKEW_MS) return void advance(last, last);
    const occurredAt = Math.max(now, parseEpochMs(row.due));
    const event = advance(occurredAt, occurredAt) ? readEvent(batch.sql, id) : undefined;
    return event && batch.append(event).id;
  };
}

function readEvent(sql: Sqlite, id: string): EventParts | undefined {
  const select = "SELECT due, topic, metadata, payload FROM delayed WHERE id = ?";
  const row = sql.get<{ due: string; topic: string; metadata: string | null; payload: Uint8Array }>(select, id);
  return row && { id, time: row.due, topic: row.topic, payload: row.payload, ...parseMetadata(row.metadata) };
}

/**
 * The delayed and the recurring events of a database. One transaction publishes such an event and removes or advances
 * its row. So any process may do that, and a kill neither loses nor repeats the event.
 *
 * @module
 */
import type { Published, PublishOptions } from "../../core/bus/bus.ts";
import type { DelayedEvent, DelayedEvents } from "../../core/bus/delayed.ts";
import { createUnreadableScheduleError, loadCronSchedule } from "../../core/bus/publish/cron_schedule.ts";
import { deriveScheduleId, type Recurrence } from "../../core/bus/publish/recurrence.ts";
import type { EventParts } from "../../core/event/event.ts";
import { Wakeup } from "../../platform/async/timers.ts";
import type { BusError } from "../../platform/errors/bus_error.ts";
import { errorMessage, warn } from "../../platform/runtime/errors.ts";
import { ROW_OVERHEAD_BYTES } from "../../platform/sqlite/group_commit.ts";
import { formatEpochMs, formatTime, MAX_SKEW_MS, parseEpochMs, systemClock } from "../../platform/time/clock.ts";
import "../../platform/time/register_croner.ts";
import { type NewEvent, type Occurrence, readDelayedEvent } from "./appender.ts";
import type { Connection } from "./connection.ts";
import { toBusError } from "./files.ts";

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

/** The result of publishing the events that are due. */
interface DueResult {
  readonly ids: readonly string[];
  readonly nextDue: string | undefined;
  /** The error of the first unreadable schedule. */
  readonly failure: BusError | undefined;
}

const SELECT_DELAYED = "SELECT id, due, topic, cron, zone, last, since, length(payload) AS bytes FROM delayed";

/** The delayed events of one bus. */
export class DatabaseDelayedEvents implements DelayedEvents {
  readonly #name: string;
  readonly #connect: () => Promise<Connection>;
  /** Wakes the loop of {@linkcode runScheduler}. */
  #wakeup: Wakeup | undefined;

  constructor(name: string, connect: () => Promise<Connection>) {
    this.#name = name;
    this.#connect = connect;
  }

  /** Wakes the scheduler, after this process has added an event. */
  wake(): void {
    this.#wakeup?.notify();
  }

  /** Adds a recurring event, or replaces the one with the same id. */
  async addRecurring(event: NewEvent, options: PublishOptions & Recurrence): Promise<Published> {
    const { topic, payload } = event;
    const { cron, timeZone } = options;
    const schedule = await loadCronSchedule(topic, options);
    const id = await deriveScheduleId(topic, payload, options);
    const now = Date.now();
    const times = { last: now, since: now, due: formatEpochMs(schedule.next(now)) };
    const published = await this.#withConnection(
      "add to",
      (connection) =>
        connection.append((appender) => appender.addRecurring(id, event, { cron, timeZone }, times), {
          bytes: payload.length + ROW_OVERHEAD_BYTES,
        }),
    );
    this.wake();
    return published;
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
    return this.#withConnection("read", ({ sql }) => readDelayedEvent(sql, id));
  }

  cancel(id: string): Promise<boolean> {
    return this.#withConnection("cancel one of", (connection) =>
      connection.remove(({ database }) => {
        if (database.run("DELETE FROM delayed WHERE id = ?", id) === 0) return false;
        database.run("DELETE FROM keys WHERE id = ?", id);
        return true;
      }));
  }

  async publishDue(): Promise<readonly string[]> {
    const { ids, failure } = await this.#publishReadable();
    if (failure !== undefined) throw failure;
    return ids;
  }

  /** Publishes the events that are due. A schedule that this process cannot read stays, and delays no other event. */
  #publishReadable(signal?: AbortSignal): Promise<DueResult> {
    return this.#withConnection("publish", async (connection) => {
      const { sql } = connection;
      const ids: (string | undefined)[] = [];
      const unreadable = new Map<string, BusError>();
      const selectRows = (condition: string, ...values: (string | number)[]) =>
        sql.all<DelayedRow>(
          `${SELECT_DELAYED} WHERE id NOT IN (SELECT value FROM json_each(?)) ${condition}`,
          JSON.stringify([...unreadable.keys()]),
          ...values,
        );
      const now = formatTime(systemClock());
      while (!signal?.aborted) {
        const rows = [
          ...selectRows(`AND since > ? LIMIT ${DUE_BATCH_SIZE}`, Date.now() + MAX_SKEW_MS),
          ...selectRows(`AND due <= ? ORDER BY due, id LIMIT ${DUE_BATCH_SIZE}`, now),
        ];
        if (rows.length === 0) break;
        const plans = new Map<DelayedRow, Occurrence>();
        for (const row of rows) {
          try {
            if (row.cron !== null) plans.set(row, await planOccurrence(row));
          } catch (error) {
            unreadable.set(row.id, createUnreadableScheduleError(row.id, this.#name, error));
          }
        }
        const published = rows.map((row) => {
          const options = { bytes: row.bytes + ROW_OVERHEAD_BYTES };
          if (row.cron === null) return connection.append((appender) => appender.publishDelayed(row.id), options);
          const plan = plans.get(row);
          return plan && connection.append((appender) => appender.advanceRecurring(row.id, row.since, plan), options);
        });
        ids.push(...await Promise.all(published));
      }
      const [failure] = unreadable.values();
      return {
        ids: ids.filter((id) => id !== undefined),
        nextDue: selectRows("ORDER BY due LIMIT 1").at(0)?.due,
        failure,
      };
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
        const { nextDue, failure } = await this.#publishReadable(signal);
        if (nextDue !== undefined) waitMs = Math.min(waitMs, parseEpochMs(nextDue) + 1 - Date.now());
        if (failure !== undefined) throw failure;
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

/** Returns the next state of a recurring event that is due or misdated. */
async function planOccurrence(row: DelayedRow & { readonly cron: string }): Promise<Occurrence> {
  const { topic, cron, zone, last, since } = row;
  const schedule = await loadCronSchedule(topic, { cron, timeZone: zone });
  const now = Date.now();
  const moveTo = (last: number, since: number) => ({ last, since, due: formatEpochMs(schedule.next(since)) });
  // The clock was set back, a while before this process noticed it. `last` stays, in case this clock is the wrong one.
  if (since > now + MAX_SKEW_MS) return { ...moveTo(last, now - MAX_SKEW_MS), occurs: false };
  // The earlier clock reading was wrong, and the clock has been corrected.
  if (since !== last && last <= now + MAX_SKEW_MS) return { ...moveTo(last, last), occurs: false };
  const occurredAt = Math.max(now, parseEpochMs(row.due));
  return { ...moveTo(occurredAt, occurredAt), occurs: true };
}

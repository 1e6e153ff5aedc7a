/**
 * The delayed and the recurring events of a database. One transaction publishes such an event and removes or advances
 * its row. So any process may do that, and a kill neither loses nor repeats the event.
 *
 * @module
 */
import type { Published, PublishOptions } from "../../core/bus/bus.ts";
import type { DelayedEvent, DelayedEvents } from "../../core/bus/delayed.ts";
import { loadCronSchedule } from "../../core/bus/publish/cron_schedule.ts";
import { deriveRecurringId, type Recurrence } from "../../core/bus/publish/recurrence.ts";
import type { EventParts } from "../../core/event/event.ts";
import { Wakeup } from "../../platform/async/timers.ts";
import { errorMessage, warn } from "../../platform/runtime/errors.ts";
import type { CommitQueue } from "../../platform/sqlite/group_commit.ts";
import { formatEpochMs, formatTime, MAX_SKEW_MS, parseEpochMs, systemClock } from "../../platform/time/clock.ts";
import "../../platform/time/register_croner.ts";
import { type Batch, type NewEvent, type Occurrence, readDelayedEvent } from "./batch.ts";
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

const SELECT_DELAYED = "SELECT id, due, topic, cron, zone, last, since, length(payload) AS bytes FROM delayed";

/** The delayed events of one bus. */
export class DatabaseDelayedEvents implements DelayedEvents {
  readonly #name: string;
  readonly #connect: () => Promise<Connection>;
  readonly #commits: CommitQueue<Batch>;
  /** Wakes the loop of {@linkcode runScheduler}. */
  #wakeup: Wakeup | undefined;

  constructor(name: string, connect: () => Promise<Connection>, commits: CommitQueue<Batch>) {
    this.#name = name;
    this.#connect = connect;
    this.#commits = commits;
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
    const id = await deriveRecurringId(topic, payload, options);
    const now = Date.now();
    const times = { last: now, since: now, due: formatEpochMs(schedule.next(now)) };
    const published = await this.#commits.run("addRecurring", [id, event, { cron, timeZone }, times], {
      bytes: payload.length,
    });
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
    return this.#withConnection("cancel one of", ({ removals }) => removals.run("removeDelayed", [id]));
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
        const plans = await Promise.all(rows.map((row) => row.cron === null ? undefined : planOccurrence(row)));
        const published = rows.map((row, at) =>
          row.cron === null || plans[at] === undefined
            ? this.#commits.run("publishDelayed", [row.id], { bytes: row.bytes })
            : this.#commits.run("advanceRecurring", [row.id, row.since, plans[at]], { bytes: row.bytes })
        );
        ids.push(...await Promise.all(published));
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

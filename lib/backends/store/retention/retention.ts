/**
 * Prunes a bus periodically while it is open.
 *
 * The time until the next run depends on the rate of new events, so that few are over the limits. It also depends on
 * the duration of a run, so that all runs together take a small share of the time. When that time has come, a run still
 * waits for a batch of new events, for up to a minute.
 *
 * @module
 */
import { formatBlockingGroups, type Pruned, type PrunePolicy } from "../../../core/bus/upkeep.ts";
import { sleep } from "../../../platform/async/timers.ts";
import type { Log } from "../../../platform/runtime/callbacks.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import { throttleLog } from "../../../platform/runtime/throttle_log.ts";
import { realTime } from "../../../platform/time/clock.ts";
import type { EventTable } from "../event_table.ts";
import { ArrivalCounter } from "./arrivals.ts";
import { compileFullQuotas, formatRefusal, formatWarning, type FullQuota } from "./full_rules.ts";
import type { PruneRun, RunOptions } from "./pruning.ts";
import { listRules, type Rule } from "./rules.ts";

/** By how much a bus may exceed a limit while the rate of events does not change, as a share of the limit. */
const OVERSHOOT_TOLERANCE = 1 / 20;

/** The share of a limit that makes a batch. The rest of the tolerance is for the events between two checks. */
const BATCH_SHARE = OVERSHOOT_TOLERANCE / 2;

/** The overshoot tolerance during a sudden burst, and the rate of that burst in events a second. */
const BURST_TOLERANCE = 1 / 2;
const BURST_EVENTS_PER_SECOND = 20_000;

/**
 * Time between two runs, as a multiple of the time that a run searches for events. The time for removing them does not
 * count: it is only a part of the time that publishing them took.
 */
const INTERVAL_FACTOR = 20;

/** The interval factor if the bus would otherwise exceed a limit by more than in a burst. */
const URGENT_INTERVAL_FACTOR = 4;

/** Minimum and maximum time between two runs, in milliseconds. */
const MIN_INTERVAL_MS = 100;
const MAX_INTERVAL_MS = 600_000;

/** Number of removed events from which a run is worth its fixed cost, so that the minimum time does not apply. */
const FULL_RUN_EVENTS = 256;

/** Retention is behind if new events take a bus to this multiple of a limit, and this many events above it. */
const BEHIND_FACTOR = 3;
const BEHIND_EVENTS = 1000;

/** Time after the deadline of a run from which retention counts as behind, in milliseconds. */
const BEHIND_RUN_MS = 30_000;

/**
 * Time for which retention stays marked as behind, so that a scrape sees it, and between two warnings, in milliseconds.
 */
const BEHIND_REPORT_MS = 60_000;

/** Time for which expired events and an incomplete batch wait for a run, in milliseconds. */
const SWEEP_INTERVAL_MS = 60_000;

/** Time between two runs while jobs hold events, as a share of how long they have. A dead job may do so for ever. */
const HOLD_BACKOFF_SHARE = 1 / 4;

/** Planned time between two runs while a rule is full, at most, in milliseconds. Publishers wait for the next one. */
const FULL_CHECK_INTERVAL_MS = 500;

/** Time between two removals of orphans, in milliseconds. */
const ORPHAN_SWEEP_INTERVAL_MS = 3_600_000;

/** Time until the next try in milliseconds: if the bus is missing, and after an error. */
const MISSING_BUS_RETRY_MS = 1000;
const FAILURE_RETRY_MS = 5000;

const BEHIND_WARNING =
  "retention is behind, since events arrive faster than it removes them; publish fewer, or use a faster disk or store";

/** Options of a {@linkcode RetentionLoop}. */
export interface RetentionOptions {
  readonly policy: PrunePolicy;
  /** Receives messages for the operator. It must not throw. */
  readonly log: Log;
  /** Returns the positions of the readers whose events must stay. */
  readonly listReaders?: RunOptions["listReaders"];
}

/** The store of a bus, as a {@linkcode RetentionLoop} uses it. */
export interface RetentionTarget {
  /** Names the bus in the log. */
  readonly name: string;
  exists(): boolean;
  /** Returns a number that changes when events arrive; `undefined` if it might not. */
  readVersion(): number | undefined;
  /** Returns the table that lists the new events. Without one, each new version starts a run. */
  updateTable?(signal: AbortSignal): Promise<EventTable | undefined>;
  prune(rules: readonly Rule[], options: RunOptions): Promise<PruneRun>;
  close(): void | Promise<void>;
}

/** Prunes one bus until it is closed. Between its runs, it does not keep the process alive. */
export class RetentionLoop {
  readonly #target: RetentionTarget;
  readonly #rules: readonly Rule[];
  readonly #arrivals: ArrivalCounter;
  readonly #log: Log;
  readonly #logThrottled: (kind: string, message: string) => void;
  readonly #listReaders: RunOptions["listReaders"];
  readonly #stop = new AbortController();
  /** Resolves after the last run; it does not reject. */
  readonly #running: Promise<void>;
  /** When each task may run next, on the clock of `realTime.now()`. */
  readonly #nextRunAt = { sweep: 0, orphans: 0, behindWarning: 0 };
  #lastRun: PruneRun & { readonly startedAt: number } | undefined;
  /** Time from the end of the last run to the next one, in milliseconds. */
  #delayMs = 0;
  /** Time over which the next run may spread its removals, in milliseconds. */
  #spreadMs = 0;
  /** The version of the bus before the last run or check. */
  #checkedVersion: number | undefined;
  /** Since when unfinished jobs have kept events beyond the limits, on the clock of `realTime.now()`. */
  #heldSince: number | undefined;
  /** When retention was last behind, on the clock of `realTime.now()`. */
  #behindAt = -Infinity;
  /** The last message in the log, which is not repeated. */
  #warning: string | undefined;
  /** Finds the full quota of a topic; `undefined` while there is none. */
  #findFullQuota: ((topic: string) => FullQuota | undefined) | undefined;

  constructor(target: RetentionTarget, { policy, log, listReaders }: RetentionOptions) {
    this.#target = target;
    this.#rules = listRules(policy);
    this.#arrivals = new ArrivalCounter(this.#rules, BATCH_SHARE);
    this.#log = log;
    this.#listReaders = listReaders;
    this.#logThrottled = throttleLog(log);
    this.#running = this.#run();
  }

  get isBehind(): boolean {
    return this.#findFullQuota !== undefined || realTime.now() < this.#behindAt + BEHIND_REPORT_MS;
  }

  findFullRule(topic: string): string | undefined {
    const quota = this.#findFullQuota?.(topic);
    return quota && formatRefusal(quota);
  }

  async close(): Promise<void> {
    this.#stop.abort();
    await this.#running;
    await this.#target.close();
  }

  async #run(): Promise<void> {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      let delayMs = MISSING_BUS_RETRY_MS;
      try {
        if (this.#target.exists()) delayMs = await this.#runDueTasks();
        else {
          this.#setWarning(undefined);
          this.#setFullQuotas([]);
        }
      } catch (error) {
        this.#setWarning(errorMessage(error));
        this.#behindAt = realTime.now();
        delayMs = FAILURE_RETRY_MS;
        this.#nextRunAt.sweep = 0;
      }
      await sleep(delayMs, signal, { ref: false });
    }
    this.#setFullQuotas([]);
  }

  /** Removes events if some may be over a limit, and orphans now and then. Returns the next delay in milliseconds. */
  async #runDueTasks(): Promise<number> {
    const removesOrphans = realTime.now() >= this.#nextRunAt.orphans;
    const isDue = removesOrphans || realTime.now() >= this.#nextRunAt.sweep || await this.#detectBatch();
    const removedEvents = isDue ? await this.#prune(removesOrphans) : 0;
    if (removesOrphans) this.#nextRunAt.orphans = realTime.now() + ORPHAN_SWEEP_INTERVAL_MS;
    return Math.max(Math.min(MAX_INTERVAL_MS, this.#delayMs), removedEvents < FULL_RUN_EVENTS ? MIN_INTERVAL_MS : 0);
  }

  /** Returns whether enough events for a run may have arrived. */
  async #detectBatch(): Promise<boolean> {
    const version = this.#target.readVersion();
    if (version !== undefined && version === this.#checkedVersion) return false;
    this.#checkedVersion = version;
    try {
      const table = await this.#target.updateTable?.(this.#stop.signal);
      return table === undefined || this.#arrivals.detectBatch(table);
    } catch {
      // A run copes with a full disk and a damaged index, and reports any other error.
      return !this.#stop.signal.aborted;
    }
  }

  /** Prunes the events, and plans the next run. Returns the number of removed events. */
  async #prune(removesOrphans: boolean): Promise<number> {
    this.#checkedVersion = this.#target.readVersion();
    this.#arrivals.reset();
    const [last, startedAt] = [this.#lastRun, realTime.now()];
    const deadline = startedAt + this.#spreadMs;
    const { removed, rules, scanMs, hasUnread, fullQuotas, expiryCheck } = await this.#target.prune(this.#rules, {
      isQuick: !removesOrphans,
      expiryCheck: removesOrphans ? undefined : last?.expiryCheck,
      deadline,
      signal: this.#stop.signal,
      listReaders: this.#listReaders,
      onProgress: ({ phase }) => {
        if (phase === "removing" && !removesOrphans && realTime.now() > deadline + BEHIND_RUN_MS) {
          this.#reportBehind();
        }
      },
    });
    this.#lastRun = { removed, rules, scanMs, hasUnread, fullQuotas, expiryCheck, startedAt };
    const isFull = fullQuotas.length > 0;
    // Readers and workers make room without new events.
    this.#heldSince = removed.unfinished > 0 ? this.#heldSince ?? startedAt : undefined;
    const holdCheckMs = this.#heldSince === undefined ? Infinity : (startedAt - this.#heldSince) * HOLD_BACKOFF_SHARE;
    this.#nextRunAt.sweep = hasUnread || isFull ? 0 : startedAt + Math.min(this.#ageCheckIntervalMs, holdCheckMs);
    this.#setFullQuotas(fullQuotas);
    if (!isFull) this.#setWarning(removed.unfinished > 0 ? formatHoldWarning(this.#target.name, removed) : undefined);
    // The rate of new events is not known yet.
    if (last === undefined) return removed.events;

    // The times from the start of this run until a rule exceeds the overshoot tolerance, and that of a burst: at the
    // current rate, and in a sudden burst.
    let [plannedMs, latestMs, suddenMs] = [Infinity, Infinity, this.#ageCheckIntervalMs];
    for (const [index, { rule: { keep, maxBytes, isPerTopic }, total, remaining }] of rules.entries()) {
      if (keep === undefined && maxBytes === undefined) continue;
      // With limits per topic, the last run may have reported another topic.
      const arrived = Math.max(0, total - (isPerTopic ? remaining : last.rules[index].remaining));
      const excess = Math.min(arrived, total - remaining);
      if (excess > Math.max(BEHIND_EVENTS, (BEHIND_FACTOR - 1) * remaining)) this.#reportBehind();
      const eventsPerMs = arrived / (startedAt - last.startedAt);
      // The number of events that fit in a number of bytes is not known.
      const headroom = keep === undefined || maxBytes !== undefined ? 1 : Math.max(1, keep - remaining);
      const allowance = headroom + remaining * OVERSHOOT_TOLERANCE;
      const burstAllowance = headroom + remaining * BURST_TOLERANCE;
      plannedMs = Math.min(plannedMs, allowance / eventsPerMs);
      latestMs = Math.min(latestMs, burstAllowance / eventsPerMs);
      suddenMs = Math.min(suddenMs, burstAllowance * 1000 / BURST_EVENTS_PER_SECOND);
    }
    plannedMs = Math.min(plannedMs, suddenMs, isFull ? FULL_CHECK_INTERVAL_MS : Infinity);
    // Other programs can make one run slow, which must not delay the next one.
    const [costMs, elapsedMs] = [Math.min(scanMs, last.scanMs), realTime.now() - startedAt];
    const restMs = Math.min(costMs * INTERVAL_FACTOR, latestMs - elapsedMs);
    this.#delayMs = Math.max(plannedMs - elapsedMs, restMs, costMs * URGENT_INTERVAL_FACTOR);
    // While a run removes the events of one rule, those of the others pile up. Publishers wait for a full rule.
    const slackMs = latestMs - elapsedMs - this.#delayMs;
    this.#spreadMs = isFull ? 0 : Math.max(0, Math.min(slackMs, Math.max(suddenMs, restMs)));
    return removed.events;
  }

  /** Time between two checks for old and expired events, in milliseconds. */
  get #ageCheckIntervalMs(): number {
    const maxAgeMs = Math.min(...this.#rules.map(({ olderThanMs = Infinity }) => olderThanMs));
    return Math.min(SWEEP_INTERVAL_MS, maxAgeMs * OVERSHOOT_TOLERANCE);
  }

  /** Records the full quotas, and warns of each rule at most once a minute. */
  #setFullQuotas(quotas: readonly FullQuota[]): void {
    this.#findFullQuota = quotas.length === 0 ? undefined : compileFullQuotas(this.#rules, quotas);
    for (const rule of this.#rules) {
      const quota = quotas.find((quota) => quota.rule === rule);
      if (quota !== undefined) this.#logThrottled(rule.filters.join(" "), formatWarning(quota, this.#target.name));
    }
  }

  #reportBehind(): void {
    this.#behindAt = realTime.now();
    if (realTime.now() < this.#nextRunAt.behindWarning) return;
    this.#nextRunAt.behindWarning = realTime.now() + BEHIND_REPORT_MS;
    this.#log(`${this.#target.name}: ${BEHIND_WARNING}`);
  }

  #setWarning(message: string | undefined): void {
    if (message !== undefined && message !== this.#warning) this.#log(message);
    this.#warning = message;
  }
}

function formatHoldWarning(busName: string, removed: Pruned): string {
  const reason = `they are unfinished jobs of ${formatBlockingGroups(removed)}`;
  return `${busName}: some events beyond the limits stay, since ${reason}; "ollie doctor" says what to do`;
}

/**
 * Prunes a bus periodically while a server runs.
 *
 * The time until the next run depends on the rate of new events, so that few are over the limits. It also depends on
 * the duration of a run, so that all runs together take a small share of the time.
 *
 * @module
 */
import { sleep } from "../../../platform/async/timers.ts";
import { errorMessage } from "../../../platform/runtime/errors.ts";
import type { PruneRun, RuleRun, RunOptions } from "./pruning.ts";
import { listRules, type PrunePolicy, type Rule } from "./rules.ts";

/** By how much a bus may exceed a limit while the rate of events does not change, as a share of the limit. */
const OVERSHOOT_TOLERANCE = 1 / 20;

/** The overshoot tolerance during a sudden burst, and the rate of that burst in events a second. */
const BURST_TOLERANCE = 1 / 2;
const BURST_EVENTS_PER_SECOND = 2000;

/**
 * Time between two runs, as a multiple of the time that a run searches for events. The time for removing them does not
 * count: it is only a part of the time that publishing them took.
 */
const INTERVAL_FACTOR = 20;

/** The interval factor if the bus would otherwise exceed a limit by more than in a burst. */
const URGENT_INTERVAL_FACTOR = 4;

/**
 * A run takes some time for each event in the bus. Other programs can make one run slow, so the estimate of that
 * time grows by this factor at most from one run to the next.
 */
const MAX_COST_GROWTH = 1.1;

/**
 * The first estimate of the scan time per event in milliseconds, several times the usual one. Other programs may
 * interrupt the first run for a second, which must not delay the next one by half a minute.
 */
const INITIAL_COST_PER_EVENT_MS = 0.05;

/** Minimum and maximum time between two runs, in milliseconds. */
const MIN_INTERVAL_MS = 100;
const MAX_INTERVAL_MS = 600_000;

/** Time between two removals of orphans, in milliseconds. */
const ORPHAN_SWEEP_INTERVAL_MS = 3_600_000;

/** Time until the next try in milliseconds: if the bus is missing, and after an error. */
const MISSING_BUS_RETRY_MS = 1000;
const FAILURE_RETRY_MS = 5000;

const UNFINISHED_WARNING =
  'some events beyond the limits stay, since work groups have not finished them; "ollie jobs" shows the groups';

/** Limits and options of `startRetention`. */
export interface RetentionOptions extends PrunePolicy {
  /** Receives messages for the operator, such as that events cannot be removed. The next attempt follows. */
  readonly log?: (message: string) => void;
}

/** A bus that `startRetention` keeps within limits. */
export interface Retention extends AsyncDisposable {
  /** Stops removing events. */
  close(): Promise<void>;
}

/** The store of a bus, as a {@linkcode RetentionLoop} uses it. */
export interface RetentionTarget {
  /** Names the bus in the log. */
  readonly name: string;
  exists(): boolean;
  /** Returns a number that changes when events arrive; `undefined` if it might not. */
  readVersion(): number | undefined;
  prune(rules: readonly Rule[], options: RunOptions): Promise<PruneRun>;
  /** Removes idempotency keys, if `prune` does not. Returns when to call it again, as `performance.now()` counts. */
  pruneKeys?(signal: AbortSignal): Promise<number>;
  close(): void | Promise<void>;
}

/** Prunes one bus until it is closed. */
export class RetentionLoop implements Retention {
  readonly #target: RetentionTarget;
  readonly #rules: readonly Rule[];
  readonly #log: (message: string) => void;
  readonly #stop = new AbortController();
  /** Resolves after the last run; it does not reject. */
  readonly #running: Promise<void>;
  /** When each task may run next, on the clock of `performance.now()`. */
  readonly #nextRunAt = { events: 0, orphans: 0 };
  /** The counts of the last run, when it began, and the time from its end to the next one. */
  #lastRun: { readonly rules: readonly RuleRun[]; readonly startedAt: number; readonly delayMs: number } | undefined;
  /** The version of the bus before that run. */
  #versionAtLastRun: number | undefined;
  /** Estimated scan time per event, in milliseconds. */
  #costPerEventMs = INITIAL_COST_PER_EVENT_MS;
  /** Whether the last run left events that work groups have not finished. */
  #hasUnfinished = false;
  /** The last message in the log, which is not repeated. */
  #lastWarning: string | undefined;

  constructor(target: RetentionTarget, { log = () => {}, ...policy }: RetentionOptions) {
    this.#target = target;
    this.#rules = listRules(policy);
    this.#log = log;
    this.#running = this.#run();
  }

  async close(): Promise<void> {
    this.#stop.abort();
    await this.#running;
    await this.#target.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #run(): Promise<void> {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      let delayMs = MISSING_BUS_RETRY_MS;
      try {
        if (this.#target.exists()) delayMs = await this.#runDueTasks();
        else this.#hasUnfinished = false;
        if (this.#hasUnfinished) this.#warnOnce(`${this.#target.name}: ${UNFINISHED_WARNING}`);
        else this.#lastWarning = undefined;
      } catch (error) {
        this.#warnOnce(errorMessage(error));
        delayMs = FAILURE_RETRY_MS;
        this.#versionAtLastRun = undefined;
      }
      await sleep(Math.max(MIN_INTERVAL_MS, delayMs), signal);
    }
  }

  /** Removes events, orphans and keys, each at its own pace. Returns the time until the next task, in milliseconds. */
  async #runDueTasks(): Promise<number> {
    const nextRunAt = this.#nextRunAt;
    const { signal } = this.#stop;
    if (performance.now() >= nextRunAt.events) {
      const removesOrphans = performance.now() >= nextRunAt.orphans;
      if (removesOrphans || this.#mayExceedLimits()) await this.#prune(removesOrphans);
      if (removesOrphans) nextRunAt.orphans = performance.now() + ORPHAN_SWEEP_INTERVAL_MS;
      nextRunAt.events = performance.now() + Math.min(MAX_INTERVAL_MS, this.#lastRun?.delayMs ?? 0);
    }
    return Math.min(nextRunAt.events, await this.#target.pruneKeys?.(signal) ?? Infinity) - performance.now();
  }

  /** Whether events may be over a limit: new ones, or some that are too old by now. */
  #mayExceedLimits(): boolean {
    if (this.#versionAtLastRun === undefined || this.#versionAtLastRun !== this.#target.readVersion()) return true;
    return performance.now() >= (this.#lastRun?.startedAt ?? 0) + this.#ageCheckIntervalMs;
  }

  /** Prunes the events, and plans the next run. */
  async #prune(removesOrphans: boolean): Promise<void> {
    this.#versionAtLastRun = this.#target.readVersion();
    const startedAt = performance.now();
    const options = { isQuick: !removesOrphans, signal: this.#stop.signal };
    const { removed, rules, scanMs } = await this.#target.prune(this.#rules, options);
    this.#hasUnfinished = removed.unfinished > 0;
    const eventCount = rules.reduce((sum, { total }) => sum + total, 1);
    this.#costPerEventMs = Math.min(this.#costPerEventMs * MAX_COST_GROWTH, scanMs / eventCount);
    const times = rules.map((run, index) => this.#estimateTimeToOvershoot(run, this.#lastRun?.rules[index], startedAt));
    const plannedMs = Math.min(...times.map(({ plannedMs }) => plannedMs));
    const latestMs = Math.min(...times.map(({ latestMs }) => latestMs));
    // The first run may have had a backlog, so its time says nothing about the next one.
    const estimatedScanMs = this.#lastRun === undefined ? 0 : this.#costPerEventMs * eventCount;
    const minPauseMs = Math.max(
      estimatedScanMs * URGENT_INTERVAL_FACTOR,
      Math.min(estimatedScanMs * INTERVAL_FACTOR, latestMs),
    );
    this.#lastRun = { rules, startedAt, delayMs: Math.max(minPauseMs, Math.min(this.#ageCheckIntervalMs, plannedMs)) };
  }

  /**
   * Returns the time until too many events are over a limit of a rule, in milliseconds, if their rate does not change.
   * `latestMs` is the time until there are as many as in a burst.
   */
  #estimateTimeToOvershoot(
    run: RuleRun,
    last: RuleRun | undefined,
    startedAt: number,
  ): { plannedMs: number; latestMs: number } {
    const { rule: { keep, maxBytes }, total, remaining } = run;
    if (keep === undefined && maxBytes === undefined) return { plannedMs: Infinity, latestMs: Infinity };
    if (this.#lastRun === undefined || last === undefined) return { plannedMs: 0, latestMs: Infinity };
    const eventsPerMs = Math.max(0, total - last.remaining) / (startedAt - this.#lastRun.startedAt);
    // The number of events that fit in a number of bytes is not known.
    const headroom = keep === undefined || maxBytes !== undefined ? 1 : Math.max(1, keep - remaining);
    const burstAllowance = headroom + remaining * BURST_TOLERANCE;
    return {
      plannedMs: Math.min(
        (headroom + remaining * OVERSHOOT_TOLERANCE) / eventsPerMs,
        burstAllowance * 1000 / BURST_EVENTS_PER_SECOND,
      ),
      latestMs: burstAllowance / eventsPerMs - (performance.now() - startedAt),
    };
  }

  /** Time between two checks for expired events, in milliseconds. */
  get #ageCheckIntervalMs(): number {
    return Math.min(...this.#rules.map(({ olderThanMs = Infinity }) => olderThanMs)) * OVERSHOOT_TOLERANCE;
  }

  #warnOnce(message: string): void {
    if (message !== this.#lastWarning) this.#log(message);
    this.#lastWarning = message;
  }
}

/**
 * Prunes a bus periodically while a server runs.
 *
 * The time until the next run depends on the rate of new events, so that few are over the limits. It also depends on
 * the duration of a run, so that all runs together take a small share of the time.
 *
 * @module
 */
import { sleep } from "../../async/timers.ts";
import { messageOf } from "../../runtime/errors.ts";
import type { PruneRun, RuleRun, RunOptions } from "./pruning.ts";
import { listRules, type PrunePolicy, type Rule } from "./rules.ts";

/** By how much a bus may exceed a limit while the rate of events does not change, as a share of the limit. */
const TOLERANCE = 1 / 20;

/** The same for a sudden burst, and the rate of that burst in events a second. */
const BURST_TOLERANCE = 1 / 2;
const BURST_RATE = 2000;

/**
 * Time between two runs, as a multiple of the time that a run searches for events. The time for removing them does not
 * count: it is only a part of the time that publishing them took.
 */
const SHARE = 20;

/** The same if the bus would otherwise exceed a limit by more than in a burst. */
const URGENT_SHARE = 4;

/**
 * A run takes some time for each event in the bus. Other programs can make one run slow, so the estimate of that
 * time grows by this factor at most from one run to the next.
 */
const DEARER = 1.1;

/**
 * The first estimate of that cost in milliseconds, several times the usual one. Other programs may interrupt the first
 * run for a second, which must not delay the next one by half a minute.
 */
const FIRST_COST_MS = 0.05;

/** Minimum and maximum time between two runs, in milliseconds. */
const MIN_WAIT_MS = 100;
const MAX_WAIT_MS = 600_000;

/** Time between two removals of orphans, in milliseconds. */
const ORPHANS_WAIT_MS = 3_600_000;

/** Time until the next try in milliseconds: if the bus is missing, and after an error. */
const MISSING_WAIT_MS = 1000;
const FAILURE_WAIT_MS = 5000;

const UNFINISHED_STAY =
  'some events beyond the limits stay, since work groups have not finished them; "ollie jobs" shows the groups';

/** Limits and options of `retain`. */
export interface RetainOptions extends PrunePolicy {
  /** Receives messages for the operator, such as that events cannot be removed. The next attempt follows. */
  readonly log?: (message: string) => void;
}

/** A bus that `retain` keeps within limits. */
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
  readonly #due = { events: 0, orphans: 0 };
  /** The counts of the last run, when it began, and the time from its end to the next one. */
  #last: { readonly rules: readonly RuleRun[]; readonly began: number; readonly wait: number } | undefined;
  /** The version of the bus before that run. */
  #version: number | undefined;
  /** Estimated scan time per event, in milliseconds. */
  #cost = FIRST_COST_MS;
  /** Whether the last run left events that work groups have not finished. */
  #hasUnfinished = false;
  /** The last message in the log, which is not repeated. */
  #complaint: string | undefined;

  constructor(target: RetentionTarget, { log = () => {}, ...policy }: RetainOptions) {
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
      let wait = MISSING_WAIT_MS;
      try {
        if (this.#target.exists()) wait = await this.#runDueTasks();
        else this.#hasUnfinished = false;
        if (this.#hasUnfinished) this.#logLine(`${this.#target.name}: ${UNFINISHED_STAY}`);
        else this.#complaint = undefined;
      } catch (error) {
        this.#logLine(messageOf(error));
        wait = FAILURE_WAIT_MS;
        this.#version = undefined;
      }
      await sleep(Math.max(MIN_WAIT_MS, wait), signal);
    }
  }

  /** Removes events, orphans and keys, each at its own pace. Returns the time until the next task, in milliseconds. */
  async #runDueTasks(): Promise<number> {
    const due = this.#due;
    const { signal } = this.#stop;
    if (performance.now() >= due.events) {
      const removesOrphans = performance.now() >= due.orphans;
      if (removesOrphans || this.#mayBeDue()) await this.#prune(removesOrphans);
      if (removesOrphans) due.orphans = performance.now() + ORPHANS_WAIT_MS;
      due.events = performance.now() + Math.min(MAX_WAIT_MS, this.#last?.wait ?? 0);
    }
    return Math.min(due.events, await this.#target.pruneKeys?.(signal) ?? Infinity) - performance.now();
  }

  /** Whether events may be over a limit: new ones, or some that are too old by now. */
  #mayBeDue(): boolean {
    if (this.#version === undefined || this.#version !== this.#target.readVersion()) return true;
    return performance.now() >= (this.#last?.began ?? 0) + this.#agePeriod;
  }

  /** Prunes the events, and plans the next run. */
  async #prune(removesOrphans: boolean): Promise<void> {
    this.#version = this.#target.readVersion();
    const began = performance.now();
    const options = { isQuick: !removesOrphans, signal: this.#stop.signal };
    const { removed, rules, looked } = await this.#target.prune(this.#rules, options);
    this.#hasUnfinished = removed.unfinished > 0;
    const size = rules.reduce((sum, { total }) => sum + total, 1);
    this.#cost = Math.min(this.#cost * DEARER, looked / size);
    const times = rules.map((run, at) => this.#untilTooMany(run, this.#last?.rules[at], began));
    const planned = Math.min(...times.map(({ planned }) => planned));
    const latest = Math.min(...times.map(({ latest }) => latest));
    // The first run may have had a backlog, so its time says nothing about the next one.
    const took = this.#last === undefined ? 0 : this.#cost * size;
    const rest = Math.max(took * URGENT_SHARE, Math.min(took * SHARE, latest));
    this.#last = { rules, began, wait: Math.max(rest, Math.min(this.#agePeriod, planned)) };
  }

  /**
   * Returns the time until too many events are over a limit of a rule, in milliseconds, if their rate does not change.
   * `latestMs` is the time until there are as many as in a burst.
   */
  #untilTooMany(run: RuleRun, last: RuleRun | undefined, began: number): { planned: number; latest: number } {
    const { rule: { keep, maxBytes }, total, left } = run;
    if (keep === undefined && maxBytes === undefined) return { planned: Infinity, latest: Infinity };
    if (this.#last === undefined || last === undefined) return { planned: 0, latest: Infinity };
    const rate = Math.max(0, total - last.left) / (began - this.#last.began);
    // The number of events that fit in a number of bytes is not known.
    const room = keep === undefined || maxBytes !== undefined ? 1 : Math.max(1, keep - left);
    const burst = room + left * BURST_TOLERANCE;
    return {
      planned: Math.min((room + left * TOLERANCE) / rate, burst * 1000 / BURST_RATE),
      latest: burst / rate - (performance.now() - began),
    };
  }

  /** Time between two checks for expired events, in milliseconds. */
  get #agePeriod(): number {
    return Math.min(...this.#rules.map(({ olderThanMs = Infinity }) => olderThanMs)) * TOLERANCE;
  }

  #logLine(message: string): void {
    if (message !== this.#complaint) this.#log(message);
    this.#complaint = message;
  }
}

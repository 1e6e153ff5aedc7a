/**
 * Prunes a directory again and again while a server runs.
 *
 * The time until the next run depends on the rate of new events, so that few are over the limits. It also depends on
 * the duration of a run, so that all runs together take a small share of the time.
 *
 * @module
 */
import { unlessMissing } from "../../../internal/files/paths.ts";
import { messageOf } from "../../../internal/errors.ts";
import type { Timer } from "../../../bus/event/time.ts";
import { SETTLED_MS } from "../layout.ts";
import { isBus } from "../presence.ts";
import { type KeptIndex, type PruneLimits, pruneOnce, type PruneRun } from "./prune.ts";

/** By how much a directory may exceed a limit while the rate of events does not change, as a share of the limit. */
const TOLERANCE = 1 / 20;

/** The same for a sudden burst, and the rate of that burst in events a second. */
const BURST_TOLERANCE = 1 / 2;
const BURST_RATE = 2000;

/**
 * Time between two runs, as a multiple of the time that a run looks at files. The time for removing files does not
 * count: it is only a part of the time that publishing them took.
 */
const SHARE = 20;

/** The same if the directory would otherwise exceed a limit by more than in a burst. */
const URGENT_SHARE = 4;

/**
 * A run takes some time for each event in the directory. Other programs can make one run slow, so the estimate of that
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

/** Time until the next try in milliseconds: if the bus is missing, and after an error. */
const MISSING_WAIT_MS = 1000;
const FAILURE_WAIT_MS = 5000;

/** Limits and options of {@linkcode retain}. */
export interface RetainOptions extends PruneLimits {
  /** Receives messages for the operator, such as that events cannot be removed. The next attempt follows. */
  readonly log?: (message: string) => void;
}

/** A directory that {@linkcode retain} keeps within limits. */
export interface Retention extends AsyncDisposable {
  /** Stops removing events. */
  close(): Promise<void>;
}

/**
 * Keeps a directory within limits until it is closed, as `--retain` of `ollie hub` does. It removes events when
 * somewhat more are there than the limits allow, and waits for a directory that does not exist yet.
 *
 * @param directory the path of the bus
 * @param options the limits; without any, all events stay
 *
 * @example
 * ```ts
 * import { DirectoryBus, retain } from "@ollie/ollie/directory";
 *
 * const path = Deno.makeTempDirSync();
 * await using bus = new DirectoryBus(path);
 * await using _retention = retain(path, { keep: 100_000, olderThanMs: 7 * 24 * 3_600_000 });
 * await bus.publish("color", "red");
 * ```
 */
export function retain(directory: string, options: RetainOptions): Retention {
  return new DirectoryRetention(directory, options);
}

class DirectoryRetention implements Retention {
  readonly #bus: string;
  readonly #limits: PruneLimits;
  readonly #log: (message: string) => void;
  readonly #stop = new AbortController();
  readonly #kept: KeptIndex = {};
  /** The current run; it does not reject. */
  #running: Promise<void>;
  #timer: Timer | undefined;
  /** Number of events that the last run left, and when it began, on the clock of `performance.now()`. */
  #last: { readonly left: number; readonly began: number } | undefined;
  /**
   * Modification time of the directory before that run, in milliseconds since 1970; `undefined` if a later change may
   * have the same time.
   */
  #settled: number | undefined;
  /** Cost of a look at an event, in milliseconds. */
  #cost = FIRST_COST_MS;
  /** The last message in the log, which is not repeated. */
  #complaint: string | undefined;

  constructor(bus: string, { log = () => {}, ...limits }: RetainOptions) {
    this.#bus = bus;
    this.#limits = limits;
    this.#log = log;
    this.#running = this.#run();
  }

  async close(): Promise<void> {
    this.#stop.abort();
    clearTimeout(this.#timer);
    await this.#running;
    this.#kept.index?.database.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #run(): Promise<void> {
    let wait = MISSING_WAIT_MS;
    try {
      if (isBus(this.#bus)) wait = await this.#prune();
      else this.#complaint = undefined;
    } catch (error) {
      this.#logLine(messageOf(error));
      wait = FAILURE_WAIT_MS;
      this.#settled = undefined;
    }
    if (!this.#stop.signal.aborted) this.#later(wait);
  }

  #later(wait: number): void {
    this.#timer = setTimeout(() => {
      if (this.#mayBeDue()) this.#running = this.#run();
      else this.#later(wait);
    }, Math.max(MIN_WAIT_MS, Math.min(MAX_WAIT_MS, wait)));
  }

  /** Whether events may be over a limit: new ones, or some that are too old by now. */
  #mayBeDue(): boolean {
    if (this.#settled === undefined || this.#settled !== this.#changed()) return true;
    return performance.now() >= (this.#last?.began ?? 0) + this.#agePeriod;
  }

  /** Returns the modification time of the directory, in milliseconds since 1970. */
  #changed(): number | undefined {
    return unlessMissing(() => Deno.statSync(`${this.#bus}/events`))?.mtime?.getTime();
  }

  /** Prunes the directory. Returns the time until the next run, in milliseconds. */
  async #prune(): Promise<number> {
    const changed = this.#changed();
    this.#settled = changed !== undefined && Date.now() - changed > SETTLED_MS ? changed : undefined;
    const began = performance.now();
    const run = await pruneOnce(this.#bus, { ...this.#limits, signal: this.#stop.signal }, this.#kept);
    if (run.unfinished === 0) this.#complaint = undefined;
    else {
      this.#logLine(
        `${this.#bus}: some events beyond the limits stay, since work groups have not finished them; "ollie jobs" shows the groups`,
      );
    }
    const size = run.left + run.events + 1;
    this.#cost = Math.min(this.#cost * DEARER, run.looked / size);
    const { planned, latest } = this.#untilTooMany(run, began);
    const took = this.#cost * size;
    const rest = Math.max(took * URGENT_SHARE, Math.min(took * SHARE, latest));
    const wait = Math.max(rest, Math.min(this.#agePeriod, planned));
    this.#last = { left: run.left, began };
    return wait;
  }

  /**
   * Returns the time until too many events are over a limit, in milliseconds, if their rate does not change. `latest`
   * is the time until there are as many as in a burst.
   */
  #untilTooMany({ events, left }: PruneRun, began: number): { planned: number; latest: number } {
    const { keep, maxBytes } = this.#limits;
    if (keep === undefined && maxBytes === undefined) return { planned: Infinity, latest: Infinity };
    if (this.#last === undefined) return { planned: 0, latest: Infinity };
    const rate = Math.max(0, left + events - this.#last.left) / (began - this.#last.began);
    // The number of events that fit in a number of bytes is not known.
    const room = keep === undefined || maxBytes !== undefined ? 1 : Math.max(1, keep - left);
    const burst = room + left * BURST_TOLERANCE;
    return {
      planned: Math.min((room + left * TOLERANCE) / rate, burst * 1000 / BURST_RATE),
      latest: burst / rate - (performance.now() - began),
    };
  }

  /** Time between two looks for events that are too old, in milliseconds. */
  get #agePeriod(): number {
    return (this.#limits.olderThanMs ?? Infinity) * TOLERANCE;
  }

  #logLine(message: string): void {
    if (message !== this.#complaint) this.#log(message);
    this.#complaint = message;
  }
}

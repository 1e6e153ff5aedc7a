/**
 * Makes the turns of the event loop the same on every machine, for tests of long work that must let other tasks run.
 *
 * With the real clock, a fast machine does the work in one turn. Timers cannot count turns either, since a fast machine
 * has more turns between two of them.
 */
import { setImmediate } from "node:timers/promises";
import { Account } from "../../lib/platform/async/fair_share.ts";
import { realTime } from "../../lib/platform/time/clock.ts";
// It captures its clock before this module replaces that, so skipped time counts towards no deadline.
import "./deadline.ts";

/** Modules of lib remember readings of the monotonic clocks. So no test sets these back, not even at its end. */
let skippedMs = 0;
/** Lets `realTime.now()` go on from the last reading of a stepped clock. */
let steppedMs = 0;
let readRealTime = realTime.now;
const readPerformance = performance.now.bind(performance);
realTime.now = () => readRealTime() + steppedMs + skippedMs;
performance.now = () => readPerformance() + skippedMs;

/** Advances both monotonic clocks, also for the tests that follow. */
export function skipTime(milliseconds: number): void {
  skippedMs += milliseconds;
}

/**
 * Makes `realTime.now()` advance only when it is read, or by {@linkcode skipTime}. Disposing lets real time pass again.
 *
 * @param stepMs time that each reading takes, in milliseconds. A turn has 2 ms, and 0 stops the clock
 */
export function steppedClock(stepMs: number): Disposable {
  const before = readRealTime;
  let now = Math.ceil(before());
  readRealTime = () => now += stepMs;
  return {
    [Symbol.dispose]() {
      readRealTime = before;
      steppedMs += Math.ceil(now - before());
    },
  };
}

/** Counts the turns in which something happens. */
export class TurnCounter {
  /** Number of calls of {@linkcode count} in each turn that had any. */
  readonly turns: number[] = [];
  /** Resolves when the last counted turn is over; `undefined` if it is. */
  ending: Promise<void> | undefined;

  /** Counts one step in the present turn. */
  count(): void {
    if (this.ending === undefined) this.turns.push(0);
    this.turns[this.turns.length - 1]++;
    this.ending ??= setImmediate().then(() => this.ending = undefined);
  }
}

/** Counts the turns in which some work reads the clock. So a wait for a file or a timer adds no turns. */
export async function turnsDuring(work: Promise<unknown>): Promise<number> {
  const { now } = realTime;
  const counter = new TurnCounter();
  realTime.now = () => {
    counter.count();
    return now();
  };
  await work.finally(() => realTime.now = now);
  await counter.ending;
  return counter.turns.length;
}

/** A limited account that gets no turn while it is paused, as if it had used far more than its share. */
export class PausedAccount extends Account implements Disposable {
  #pause: PromiseWithResolvers<void> | undefined = Promise.withResolvers();

  constructor() {
    super(0.5);
  }

  override get debtMs(): number {
    return this.#pause === undefined ? 0 : Infinity;
  }

  override async sitOut(): Promise<void> {
    await this.#pause?.promise;
  }

  /** Lets the account take turns until a function has finished. */
  async runUnpaused<Result>(run: () => Promise<Result>): Promise<Result> {
    this[Symbol.dispose]();
    const result = await run();
    this.#pause = Promise.withResolvers();
    return result;
  }

  /** Ends the pause. */
  [Symbol.dispose](): void {
    this.#pause?.resolve();
    this.#pause = undefined;
  }
}

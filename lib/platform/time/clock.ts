/**
 * Clocks and times, in whole nanoseconds since 1970-01-01T00:00:00Z. Events are ordered by time, so two events of one
 * process must not share one. The platform's clock counts milliseconds and can step back.
 *
 * A program's tests may replace the global clocks and timers. So Ollie has two kinds of time, and only this module uses
 * the global timers. Due times, backoff, times to live and the timeouts that a caller sets follow the test: they use
 * `Date` and {@linkcode programTime}. Ollie's own scheduling goes on while the test's clock stands still: it uses
 * {@linkcode realTime}.
 *
 * @module
 */
import { captureGlobal, isDateFaked } from "./fake_timers.ts";

/** Returns the time, in nanoseconds since 1970-01-01T00:00:00Z. Tests replace {@linkcode systemClock} by their own. */
export type Clock = () => bigint;

/** The result of `setTimeout`: a number or an object, depending on the platform. */
export type Timer = ReturnType<typeof setTimeout>;

/** Maximum delay of a timer of the platform, in milliseconds. */
export const MAX_TIMER_MS = 2 ** 31 - 1;

const realPerformance = captureGlobal<typeof performance>("performance")();
const getSetTimeout = captureGlobal<(callback: () => void, delayMs?: number) => Timer>("setTimeout");
const getSetInterval = captureGlobal<(callback: () => void, intervalMs: number) => Timer>("setInterval");
const getClearTimeout = captureGlobal<(timer: Timer | undefined) => void>("clearTimeout");
const getSetImmediate = captureGlobal<((callback: () => void) => void) | undefined>("setImmediate");
const getQueueMicrotask = captureGlobal<(callback: () => void) => void>("queueMicrotask");

/** Clears a timer, if there is one. Even a call without one would make Deno load Node's timers. */
function clearTimer(timer: Timer | undefined): void {
  if (timer !== undefined) getClearTimeout()(timer);
}

/** The platform's own clocks and timers, for yields, polls, pings, retries and the timeouts of connections. */
export const realTime = {
  /** The real `performance.now()`. A test may have hidden the method of the prototype. */
  now: (Object.getPrototypeOf(realPerformance).now ?? realPerformance.now).bind(realPerformance) as () => number,
  /** The real `Date.now()`, to compare with the times of files. */
  dateNow: isDateFaked() ? (): number => Math.floor(realPerformance.timeOrigin + realTime.now()) : Date.now,
  setTimeout: (callback: () => void, delayMs?: number): Timer => getSetTimeout()(callback, delayMs),
  setInterval: (callback: () => void, intervalMs: number): Timer => getSetInterval()(callback, intervalMs),
  clearTimeout: clearTimer,
  clearInterval: clearTimer,
  /** Does nothing in a browser. */
  setImmediate: (callback: () => void): void => getSetImmediate()?.(callback),
  queueMicrotask: (callback: () => void): void => getQueueMicrotask()(callback),
};

/** Time between two readings of a test's clock while something waits for it, in milliseconds. */
const FAKE_CLOCK_POLL_MS = 10;

/** The clocks and timers that the program sees, which are fake in some of its tests. */
export const programTime = {
  /** The program's `performance.now()`. */
  now: (): number => performance.now(),

  /**
   * Returns how long to wait in real time before checking again whether a time has come. A test can move its clock at
   * any moment. A fake timer would miss `setSystemTime`, and fire as often in one jump as the machine's speed allows.
   *
   * @param remainingMs the time that remains on the program's clock
   */
  toRealDelay: (remainingMs: number): number =>
    Math.min(remainingMs, isDateFaked() ? FAKE_CLOCK_POLL_MS : MAX_TIMER_MS),

  /**
   * Calls a function after a timeout that the program has set.
   *
   * @param timeoutMs at most {@linkcode MAX_TIMER_MS}
   * @returns a function that cancels the call
   */
  startTimeout(callback: () => void, timeoutMs: number): () => void {
    const { setTimeout, clearTimeout } = globalThis;
    const finish = () => {
      cancel();
      callback();
    };
    const timer = setTimeout(finish, timeoutMs);
    // A test drops its fake timers when it restores the real ones.
    const isFake = setTimeout !== getSetTimeout();
    const isDropped = () => isFake && globalThis.setTimeout !== setTimeout;
    const backup = isFake ? realTime.setInterval(() => isDropped() && finish(), timeoutMs) : undefined;
    const cancel = () => {
      // To clear a dropped timer would corrupt the queue of `node:test`.
      if (!isDropped()) clearTimeout(timer);
      realTime.clearInterval(backup);
    };
    return cancel;
  },
};

/**
 * Maximum difference between clocks that is tolerated, in milliseconds. A recorded time that is further in the future
 * comes from a wrong clock, or this clock is wrong. Either way, Ollie does not wait for that time.
 */
export const MAX_SKEW_MS = 60_000;

/** Maximum difference between the fine and the coarse clock of {@linkcode systemClock}, in milliseconds. */
const MAX_DRIFT_MS = 2;

let origin = performance.timeOrigin;

/**
 * Returns the current time.
 *
 * `Date.now()` follows the system's clock but counts whole milliseconds. `performance.now()` is finer, but stops while
 * the machine sleeps and ignores changes of the system's clock. So the fine clock provides the digits, and is set by
 * the coarse one when they differ.
 *
 * @returns nanoseconds since 1970-01-01T00:00:00Z, with a resolution of about a microsecond
 *
 * @example
 * ```ts
 * import { formatTime, systemClock } from "@ollie/ollie/unstable/backend";
 * import assert from "node:assert/strict";
 *
 * assert(formatTime(systemClock()) > "2026-05-08T12:34:56.123456789Z");
 * ```
 */
export function systemClock(): bigint {
  const coarse = Date.now();
  let fine = origin + performance.now();
  if (Math.abs(fine - coarse) > MAX_DRIFT_MS) {
    origin += coarse - fine;
    fine = coarse;
  }
  const wholeMs = Math.floor(fine);
  return BigInt(wholeMs) * 1_000_000n + BigInt(Math.floor((fine - wholeMs) * 1_000_000));
}

/**
 * Makes a clock that returns the next nanosecond where the given one repeats a time or goes back. It follows only a
 * step back by more than `MAX_SKEW_MS`, which corrects a wrong clock.
 *
 * @example
 * ```ts
 * import { createIncreasingClock } from "@ollie/ollie/unstable/backend";
 * import assert from "node:assert/strict";
 *
 * const clock = createIncreasingClock(() => 5n);
 * assert.deepEqual([clock(), clock()], [5n, 6n]);
 * ```
 */
export function createIncreasingClock(clock: Clock): Clock {
  const maxSkew = BigInt(MAX_SKEW_MS) * 1_000_000n;
  let last = -1n;
  return () => {
    const now = clock();
    last = now > last || last - now > maxSkew ? now : last + 1n;
    return last;
  };
}

/** The second that was formatted last. Most timestamps are in the same one. */
let lastSecond = -1;
let lastSecondText = "";

/**
 * Formats a timestamp as in RFC 3339, which `new Date()`, `jq`, Go and Python all parse.
 *
 * @param epochNs nanoseconds since 1970-01-01T00:00:00Z, not before it
 * @returns a time such as `2026-05-08T12:34:56.123456789Z`
 *
 * @example
 * ```ts
 * import { formatTime } from "@ollie/ollie/unstable/backend";
 * import assert from "node:assert/strict";
 *
 * assert.equal(formatTime(1_778_243_696_123_456_789n), "2026-05-08T12:34:56.123456789Z");
 * ```
 */
export function formatTime(epochNs: bigint): string {
  const seconds = Number(epochNs / 1_000_000_000n);
  if (seconds !== lastSecond) {
    // `Date` writes the year 10000 as `+010000`, and the keys of events begin with a digit.
    lastSecondText = new Date(seconds * 1000).toISOString().replace(/^\+0?/, "").slice(0, -".000Z".length);
    lastSecond = seconds;
  }
  return `${lastSecondText}.${String(epochNs % 1_000_000_000n).padStart(9, "0")}Z`;
}

/**
 * Parses a timestamp as milliseconds since 1970-01-01T00:00:00Z.
 *
 * @param time a time in the form of {@linkcode formatTime}; a leap second, written as 60, counts as the 59th
 * @returns whole milliseconds, or `NaN` if it is not a time
 */
export function parseEpochMs(time: string): number {
  return Date.parse(time.replace(/:60(?=\.|Z|$)/, ":59"));
}

/**
 * Formats a timestamp in milliseconds as {@linkcode formatTime} does.
 *
 * @param milliseconds milliseconds since 1970-01-01T00:00:00Z, not negative; a fraction is dropped
 */
export function formatEpochMs(milliseconds: number): string {
  return formatTime(BigInt(Math.floor(milliseconds)) * 1_000_000n);
}

/** Converts the time of a {@linkcode Clock} to whole milliseconds since 1970-01-01T00:00:00Z. */
export function toEpochMs(epochNs: bigint): number {
  return Number(epochNs / 1_000_000n);
}

/** Whether a time is more than {@linkcode MAX_SKEW_MS} ahead of the system's clock. */
export function isInFuture(time: string): boolean {
  return parseEpochMs(time) > Date.now() + MAX_SKEW_MS;
}

/** Returns the earliest of some times of events, without those that are empty or `undefined`. */
export function findEarliestTime(times: Iterable<string | undefined>): string | undefined {
  let earliest: string | undefined;
  for (const time of times) if (time && (earliest === undefined || time < earliest)) earliest = time;
  return earliest;
}

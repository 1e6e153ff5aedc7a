/**
 * Timeouts, abortable sleep, wakeups and exponential backoff. They use real time, also under the fake timers of a test.
 *
 * @module
 */
import { realTime } from "../time/clock.ts";

/** Options of a wait. */
export interface WaitOptions {
  /** Whether the wait keeps the process alive. `@default {true}` */
  readonly ref?: boolean;
}

/** Lets the process exit before a timer fires. */
export function unrefTimer(timer: number | { unref(): unknown }): void {
  // In a browser, a timer is a number.
  if (typeof timer === "object") timer.unref();
}

/**
 * Waits for a promise, up to a maximum time. Does not return its value, so the caller cannot tell which of the two came
 * first.
 *
 * @throws what the promise rejects with, if it does so in time
 */
export async function waitAtMost(
  milliseconds: number,
  promise: Promise<unknown>,
  options?: WaitOptions,
): Promise<void> {
  const { promise: timeout, resolve } = Promise.withResolvers<void>();
  const timer = realTime.setTimeout(resolve, milliseconds);
  if (options?.ref === false) unrefTimer(timer);
  try {
    await Promise.race([promise, timeout]);
  } finally {
    realTime.clearTimeout(timer);
  }
}

/**
 * Waits until a queue has drained, or has not shrunk during one timeout. A limit on the total time would drop the events
 * of a server that is only slow.
 *
 * @param drained resolves when the queue is empty
 */
export async function waitForDrain(timeoutMs: number, drained: Promise<unknown>, getSize: () => number): Promise<void> {
  let sizeBefore: number;
  do {
    sizeBefore = getSize();
    await waitAtMost(timeoutMs, drained);
  } while (getSize() < sizeBefore);
}

/** Waits for some milliseconds, or until the signal is aborted. */
export function sleep(milliseconds: number, signal?: AbortSignal, options?: WaitOptions): Promise<void> {
  if (signal?.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const finish = () => {
      realTime.clearTimeout(timer);
      signal?.removeEventListener("abort", finish);
      resolve();
    };
    const timer = realTime.setTimeout(finish, milliseconds);
    if (options?.ref === false) unrefTimer(timer);
    signal?.addEventListener("abort", finish);
  });
}

/** Time by which a timer may fire early, in milliseconds. */
const TIMER_SLACK_MS = 5;

/** Returns the milliseconds until the next multiple of an interval. All polls that wait so share one wake-up. */
export function computePollDelayMs(intervalMs: number): number {
  const now = Math.floor(realTime.now());
  return Math.ceil((now + TIMER_SLACK_MS) / intervalMs) * intervalMs - now;
}

/** Calls a function at each multiple of an interval in milliseconds. Returns a function that stops the calls. */
export function startPoll(poll: () => void, intervalMs: number): () => void {
  const repeat = () => {
    timer = realTime.setTimeout(repeat, computePollDelayMs(intervalMs));
    poll();
  };
  let timer = realTime.setTimeout(repeat, computePollDelayMs(intervalMs));
  return () => realTime.clearTimeout(timer);
}

/** Resolves once a signal is aborted. */
export function waitForAbort(signal: AbortSignal): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => signal.addEventListener("abort", () => resolve(), { once: true }));
}

/** Lets one loop wait for a notification. A notification while the loop is busy ends its next wait at once. */
export class Wakeup {
  #notified = Promise.withResolvers<void>();

  /** Ends the current wait, or the next one. */
  notify(): void {
    this.#notified.resolve();
  }

  /** Waits for a notification, or until some milliseconds have passed. */
  async wait(milliseconds = Infinity, options?: WaitOptions): Promise<void> {
    const { promise } = this.#notified;
    await (milliseconds === Infinity ? promise : waitAtMost(milliseconds, promise, options));
    this.#notified = Promise.withResolvers();
  }
}

/** Default first and longest wait in milliseconds. */
export const INITIAL_RETRY_DELAY_MS = 100;
export const MAX_RETRY_DELAY_MS = 5000;

/**
 * Returns the wait before the next attempt. It doubles with each failure. Jitter keeps the clients of one server
 * from reconnecting at the same moment.
 *
 * @param failures number of failures since the last success, before this one
 * @param initialMs the first wait, in milliseconds
 * @param maxMs the longest wait, in milliseconds
 * @returns the wait in milliseconds, of which up to half is random
 *
 * @example
 * ```ts
 * import { computeBackoffMs } from "./timers.ts";
 * import assert from "node:assert/strict";
 *
 * const delay = computeBackoffMs(3);
 * assert(delay >= 400 && delay <= 800);
 * ```
 */
export function computeBackoffMs(
  failures: number,
  initialMs = INITIAL_RETRY_DELAY_MS,
  maxMs = MAX_RETRY_DELAY_MS,
): number {
  return Math.min(maxMs, initialMs * 2 ** failures) * (0.5 + Math.random() / 2);
}

/**
 * Limits how many tasks run at once, and how much of a bus's queue one account can fill.
 *
 * @module
 */
import { type Account, FairQueue, getClient, LARGE_MESSAGE_BYTES, waitForLongTurn } from "./fair_share.ts";

/** Runs a limited number of tasks at once. The others wait, and their accounts take turns. */
export class Semaphore {
  readonly #maxConcurrency: number;
  readonly #waiters = new FairQueue();
  #running = 0;
  #size = 0;

  constructor(maxConcurrency: number) {
    this.#maxConcurrency = maxConcurrency;
  }

  /** Number of tasks that run or wait. */
  get size(): number {
    return this.#size;
  }

  /**
   * Runs a task when fewer than the maximum number of others are running. The tasks of an account begin in order.
   *
   * @param weight the number of tasks that this one counts as; it may exceed the maximum
   */
  async run<Result>(task: () => Promise<Result>, weight = 1): Promise<Result> {
    this.#size++;
    await new Promise<void>((resolve) => {
      this.#waiters.push(() => {
        this.#running += weight;
        resolve();
      });
      this.#admitWaiters();
    });
    try {
      return await task();
    } finally {
      this.#size--;
      this.#running -= weight;
      this.#admitWaiters();
    }
  }

  #admitWaiters(): void {
    while (this.#waiters.size > 0 && this.#running < this.#maxConcurrency) this.#waiters.resumeNext();
  }
}

/** Number of events that a limited account may have in flight at a bus, to publish or to read. */
export const WINDOW_EVENTS = 32;

const windows = /* @__PURE__ */ new WeakMap<Account, Semaphore>();

/**
 * Sends a request to a bus. That of a limited account first waits until its earlier ones are nearly done. A disk and a
 * connection to a server work in the order of arrival, outside any turn, so all other clients would wait behind them.
 *
 * @param events the number of events that the request publishes or reads
 */
export function runInWindow<Result>(events: number, request: () => Promise<Result>): Promise<Result> {
  const account = getClient()?.account;
  if (!account?.isLimited) return request();
  const window = windows.get(account) ?? new Semaphore(WINDOW_EVENTS);
  windows.set(account, window);
  return window.run(request, events);
}

/** Returns the number of events that a request of the running task may have: `max`, or one window. */
export function fitToWindow(max: number): number {
  return getClient()?.account.isLimited ? WINDOW_EVENTS : max;
}

/** Maximum number of large reads of a bus that are in flight, or wait for their turn. */
const MAX_LARGE_READS = 8;

/**
 * Runs reads that may return more than their caller has reserved. A server reads a megabyte faster than it encodes one,
 * so the results would pile up. Each read therefore keeps its slot until there is time to encode its result.
 */
export class LargeReads {
  readonly #slots = new Semaphore(MAX_LARGE_READS);

  /**
   * @param measure returns the bytes of the largest event in the result
   * @param signal skips the read if its client has left while it waited
   */
  run<Result>(read: () => Promise<Result>, measure: (result: Result) => number, signal?: AbortSignal): Promise<Result> {
    return this.#slots.run(async () => {
      signal?.throwIfAborted();
      const result = await read();
      if (getClient() !== undefined && measure(result) > LARGE_MESSAGE_BYTES) await waitForLongTurn();
      return result;
    });
  }
}

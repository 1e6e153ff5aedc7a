/**
 * Limits how many tasks run at once.
 *
 * @module
 */
import { FairQueue } from "./fair_share.ts";

/** Runs a limited number of tasks at once. The others wait, and their accounts take turns. */
export class Semaphore {
  readonly #maxConcurrency: number;
  readonly #waiters = new FairQueue();
  #running = 0;

  /** @param maxConcurrency maximum number of tasks that run at once */
  constructor(maxConcurrency: number) {
    this.#maxConcurrency = maxConcurrency;
  }

  /** Runs a task when fewer than the maximum number of others are running. */
  async run<Result>(task: () => Promise<Result>): Promise<Result> {
    if (this.#running < this.#maxConcurrency) this.#running++;
    else await this.#waiters.wait();
    try {
      return await task();
    } finally {
      if (this.#waiters.resumeNext() === undefined) this.#running--;
    }
  }
}

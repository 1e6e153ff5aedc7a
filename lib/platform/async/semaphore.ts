/**
 * Limits how many tasks run at once.
 *
 * @module
 */
import { Queue } from "./queue.ts";

/** Runs a limited number of tasks at once. The others wait in FIFO order. */
export class Semaphore {
  readonly #maxConcurrency: number;
  readonly #waiters = new Queue<() => void>();
  #running = 0;

  /** @param maxConcurrency maximum number of tasks that run at once */
  constructor(maxConcurrency: number) {
    this.#maxConcurrency = maxConcurrency;
  }

  /** Runs a task when fewer than the maximum number of others are running. */
  async run<Result>(task: () => Promise<Result>): Promise<Result> {
    if (this.#running < this.#maxConcurrency) this.#running++;
    else await new Promise<void>((resolve) => this.#waiters.push(resolve));
    try {
      return await task();
    } finally {
      const next = this.#waiters.shift();
      if (next === undefined) this.#running--;
      else next();
    }
  }
}

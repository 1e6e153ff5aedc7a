/**
 * Limits how many tasks run at once.
 *
 * @module
 */
import { Queue } from "./queue.ts";

/** Runs a limited number of tasks at once. The others wait in FIFO order. */
export class Semaphore {
  readonly #max: number;
  readonly #waiting = new Queue<() => void>();
  #running = 0;

  /** @param max maximum number of tasks that run at once */
  constructor(max: number) {
    this.#max = max;
  }

  /** Runs a task when fewer than the maximum number of others are running. */
  async run<Result>(task: () => Promise<Result>): Promise<Result> {
    if (this.#running < this.#max) this.#running++;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await task();
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#running--;
      else next();
    }
  }
}

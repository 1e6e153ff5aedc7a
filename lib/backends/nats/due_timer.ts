/**
 * Publishes the delayed events for as long as a process is connected.
 *
 * @module
 */
import type { Timer } from "../../bus/event/time.ts";

/** Time between two checks, in milliseconds. */
const POLL_INTERVAL_MS = 1000;

/** Waits until the next event is due. Other processes may add earlier events, so it also checks once a second. */
export class DueTimer {
  readonly #publish: () => Promise<number | undefined>;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #hasNews = false;
  #isClosed = false;

  /**
   * Creates a timer that has not started.
   *
   * @param publish publishes the events that are due. It returns the time until the next one is due, in milliseconds.
   * It returns `undefined` if this process may not publish them, and the timer stops
   */
  constructor(publish: () => Promise<number | undefined>) {
    this.#publish = publish;
  }

  /** Starts the timer. A process that ends within a second leaves the events to others. */
  begin(): void {
    if (!this.#isClosed) this.#timer ??= setTimeout(() => this.poll(), POLL_INTERVAL_MS);
  }

  /** Checks now. Call it when this process has added an event. */
  poll(): void {
    this.#hasNews = true;
    if (this.#isClosed || this.#running !== undefined) return;
    clearTimeout(this.#timer);
    this.#running = this.#run();
  }

  /** Stops the timer. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    await this.#running;
  }

  async #run(): Promise<void> {
    let wait = POLL_INTERVAL_MS;
    try {
      while (this.#hasNews && !this.#isClosed) {
        this.#hasNews = false;
        const next = await this.#publish();
        if (next === undefined) this.#isClosed = true;
        else wait = Math.min(POLL_INTERVAL_MS, next);
      }
    } catch {
      // The events stay stored, and the next check tries again.
    }
    this.#running = undefined;
    if (!this.#isClosed) this.#timer = setTimeout(() => this.poll(), wait);
  }
}

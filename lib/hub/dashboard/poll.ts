/// <reference lib="dom" />
/**
 * Asks the hub for its groups, jobs or clients again and again, as long as the page needs them and is in sight.
 *
 * @module
 */

/** Minimum time between two requests, as a multiple of the time that the hub took to count its jobs or clients. */
const REST = 20;

/** Time between two looks at a page that is not in sight, in milliseconds. */
const HIDDEN_MS = 2000;

/** A repeated request. */
export class Poll {
  readonly #ask: () => Promise<number>;
  #timer: ReturnType<typeof setTimeout> | undefined;
  #isActive = false;

  /** @param ask asks the hub, and returns the minimum time until the next request, in milliseconds */
  constructor(ask: () => Promise<number>) {
    this.#ask = ask;
  }

  /** Asks now and from now on, unless it does so already. */
  begin(): void {
    if (this.#isActive) return;
    this.#isActive = true;
    this.now();
  }

  /** Stops asking. */
  end(): void {
    this.#isActive = false;
    clearTimeout(this.#timer);
  }

  /** Asks now, and again after a while. */
  async now(): Promise<void> {
    clearTimeout(this.#timer);
    const began = performance.now();
    const rest = document.hidden ? HIDDEN_MS : await this.#ask();
    clearTimeout(this.#timer);
    if (!this.#isActive) return;
    this.#timer = setTimeout(() => this.now(), Math.max(rest, REST * (performance.now() - began)));
  }
}

/**
 * The current position of a bus, for all readers of a server that ask for it.
 *
 * To find it, a directory bus lists its events, which takes 0.2 s of a core with 200,000 events. So readers that ask
 * within a second share an answer.
 *
 * @module
 */
import type { Bus, Subscription } from "../../bus/bus.ts";
import type { Position } from "../../bus/position/position.ts";

/**
 * Maximum age of an answer in milliseconds. A subscription that resumes without having received an event may begin that
 * much earlier.
 */
const MAX_AGE_MS = 1000;

/** Asks a bus for its current position. */
export class CurrentPosition {
  readonly #bus: Bus;
  #asked: Promise<Position | undefined> | undefined;
  /**
   * When the bus was asked, on the clock of `performance.now()`. Its answer may take longer than
   * {@linkcode MAX_AGE_MS}.
   */
  #askedAt = 0;
  #isAnswered = false;

  /** @param bus the bus to ask */
  constructor(bus: Bus) {
    this.#bus = bus;
  }

  /**
   * Returns the position after the newest event. The answer may be a second old.
   *
   * @returns the position; `undefined` if the bus keeps no events
   * @throws {BusError} If the bus fails.
   */
  get(): Promise<Position | undefined> {
    const now = performance.now();
    if (this.#asked !== undefined && (!this.#isAnswered || now - this.#askedAt < MAX_AGE_MS)) return this.#asked;
    this.#askedAt = now;
    this.#isAnswered = false;
    return this.#asked = this.#ask();
  }

  async #ask(): Promise<Position | undefined> {
    // Node 22, in which this may be loaded, does not read `await using`.
    let subscription: Subscription | undefined;
    try {
      subscription = this.#bus.subscribe(">", { windowMs: 0 });
      return await subscription.ready;
    } catch (error) {
      this.#asked = undefined;
      throw error;
    } finally {
      this.#isAnswered = true;
      await subscription?.return();
    }
  }
}

/**
 * Reads a subscription in batches. Each has all events that are available, up to a limit.
 *
 * @module
 */
import type { Subscription } from "../bus/bus.ts";
import type { BusEvent } from "../bus/event/event.ts";
import type { Timer } from "../bus/event/time.ts";

/** Time between two checks whether the subscription has caught up without another event, in milliseconds. */
const LOOK_MS = 5;

/** The events of one subscription, which no other code reads. */
export class EventBatches {
  readonly #subscription: Subscription;
  /** The call of `next()` whose event belongs to the next batch. */
  #next: Promise<IteratorResult<BusEvent, undefined>> | undefined;
  /**
   * Ends the current wait. Each wait has a new promise. A single one for all of them would keep their results in
   * memory.
   */
  #stopping = Promise.withResolvers<undefined>();

  /** @param subscription a subscription of this process, which reports whether it has caught up */
  constructor(subscription: Subscription) {
    this.#subscription = subscription;
  }

  /**
   * Waits for events.
   *
   * @param max maximum number of events
   * @param onEvent is called for each event, before the subscription returns another one
   * @throws what the subscription throws; the events before it have been passed to `onEvent`
   * @returns the number of events; `0` once the subscription has ended, or after {@linkcode stop}
   */
  async next(max: number, onEvent: (event: BusEvent) => void): Promise<number> {
    let looks: Timer | undefined;
    try {
      for (let count = 0;; count++) {
        if (count === max) return count;
        this.#next ??= this.#subscription.next();
        // A failure reaches the call that waits for it.
        this.#next.catch(() => {});
        if (count > 0) {
          if (this.#subscription.caughtUp) return count;
          looks ??= setInterval(() => this.#subscription.caughtUp && this.stop(), LOOK_MS);
        }
        const result = await this.#raced(this.#next);
        if (result?.value === undefined) return count;
        onEvent(result.value);
      }
    } finally {
      clearInterval(looks);
    }
  }

  /** Waits for the next event. Returns `undefined` after {@linkcode stop}. */
  async #raced(
    next: Promise<IteratorResult<BusEvent, undefined>>,
  ): Promise<IteratorResult<BusEvent, undefined> | undefined> {
    this.#stopping = Promise.withResolvers();
    try {
      const result = await Promise.race([next, this.#stopping.promise]);
      if (result !== undefined) this.#next = undefined;
      return result;
    } catch (error) {
      this.#next = undefined;
      throw error;
    }
  }

  /** Ends the current wait. The event that it waited for belongs to the next batch. */
  stop(): void {
    this.#stopping.resolve(undefined);
  }
}

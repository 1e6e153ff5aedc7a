/**
 * The subscription with `from: "retained"`, for backends that keep the retained events apart from the others.
 *
 * @module
 */
import type { BusEvent } from "../event/event.ts";
import { type Arrival, PulledSubscription, type ReaderOptions } from "./subscription.ts";

/** Returns some events, and ends. It has no position. */
export class RetainedSubscription extends PulledSubscription {
  readonly #onEnd: () => void;
  #next: Arrival | undefined;
  #taken = Promise.withResolvers<void>();
  #isWhole = false;

  /**
   * @param options of the subscription
   * @param onEnd is called once when the subscription has ended
   */
  constructor(options: ReaderOptions, onEnd: () => void) {
    super(options);
    this.#onEnd = onEnd;
  }

  /** Whether the subscriber still wants events. */
  readonly isWanted = (): boolean => !this.#isWhole;

  /**
   * Delivers the events, as fast as the subscriber takes them.
   *
   * @throws {BusError} If they cannot be read. The caller passes that to {@linkcode fail}.
   */
  async deliver(events: Iterable<Arrival> | AsyncIterable<Arrival>): Promise<void> {
    this.begun();
    for await (const event of events) {
      if (this.#isWhole) return;
      const taken = this.#taken = Promise.withResolvers();
      this.#next = event;
      this.wake();
      await taken.promise;
    }
    this.#isWhole = true;
    this.wake();
  }

  protected override get isDrained(): boolean {
    return this.#isWhole;
  }

  protected take(): BusEvent | undefined {
    const next = this.#next;
    this.#next = undefined;
    this.#taken.resolve();
    if (next instanceof Error) throw next;
    return next;
  }

  protected release(): void {
    this.#isWhole = true;
    this.#taken.resolve();
    this.#onEnd();
  }
}

/**
 * A subscription that was made before the bus knew whether it has a stream. It begins as a live subscription. If the
 * bus finds a stream, a subscription to the stream replaces it before the first event.
 *
 * @module
 */
import type { Subscription } from "../../bus/bus.ts";
import type { BusEvent, EventKey } from "../../bus/event/event.ts";
import type { Position } from "../../bus/position/position.ts";

/** Passes all calls on to a live subscription, or to its replacement. */
export class ProvisionalSubscription implements Subscription {
  readonly ready: Promise<void>;
  #current: Subscription;
  #isDecided = false;

  /** @param live a subscription that has not begun */
  constructor(live: Subscription) {
    this.#current = live;
    this.ready = live.ready.then(() => this.#current.ready);
    // A failure reaches next(), too.
    this.ready.catch(() => {});
  }

  /** Keeps the live subscription, or cancels it for a replacement. */
  decide(replacement?: Subscription): void {
    this.#isDecided = true;
    if (replacement === undefined) return;
    const live = this.#current;
    this.#current = replacement;
    live.return();
  }

  get position(): Position | undefined {
    return this.#current.position;
  }

  get caughtUp(): boolean | undefined {
    return this.#current.caughtUp;
  }

  next(): Promise<IteratorResult<BusEvent, undefined>> {
    const asked = this.#current;
    if (this.#isDecided) return asked.next();
    return asked.next().then((result) => asked === this.#current ? result : this.#current.next());
  }

  ack(event: EventKey): Promise<void> {
    return this.#current.ack(event);
  }

  return(): Promise<IteratorResult<BusEvent, undefined>> {
    return this.#current.return();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}

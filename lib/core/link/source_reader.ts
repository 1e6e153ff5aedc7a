/**
 * Reads the events of a link's source as fast as its target takes them, and its backlog when the link stops.
 *
 * @module
 */
import { isTimeSliceOver, queueMacrotask, yieldToEventLoop } from "../../platform/async/event_loop.ts";
import { formatTime, systemClock } from "../../platform/time/clock.ts";
import type { RawBus, RawSubscribeOptions, RawSubscription } from "../bus/bus.ts";
import type { Transfers } from "./transfers.ts";

/** Adds the events of a subscription to the transfers, until it is stopped. */
export class SourceReader {
  /** Resolves when the reader has stopped. Rejects if the subscription fails. */
  readonly finished: Promise<void>;
  readonly #subscription: RawSubscription;
  readonly #transfers: Transfers;
  readonly #stop = new AbortController();
  /** The call of `next()` that waits. */
  #pendingRead: Promise<unknown> | undefined;
  /** The time of the last event that was read. */
  #lastTime = "";

  /** @param subscription a resumable subscription */
  constructor(subscription: RawSubscription, transfers: Transfers) {
    this.#subscription = subscription;
    this.#transfers = transfers;
    this.finished = this.#transferAll(subscription);
  }

  async #transferAll(subscription: RawSubscription): Promise<void> {
    const { signal } = this.#stop;
    while (await this.#transfers.waitForCapacity() && !signal.aborted) {
      const { value, done } = await (this.#pendingRead = subscription.next());
      this.#pendingRead = undefined;
      if (done || signal.aborted) return;
      this.#transfers.add(value);
      this.#lastTime = value.time;
      // While the link copies stored events to a directory, each `await` above continues in the same macrotask.
      if (isTimeSliceOver()) await yieldToEventLoop();
    }
  }

  /**
   * Reads the events that were published before this call.
   *
   * @param subscribe subscribes to the source as the link does, with further options
   */
  async readBacklog(source: RawBus, subscribe: (options: RawSubscribeOptions) => RawSubscription): Promise<void> {
    const { position } = this.#subscription;
    if (position === undefined) return await Promise.race([this.finished, this.#waitUntilDrained(source)]);
    await this.#subscription.return();
    await this.finished;
    await this.#transferAll(subscribe({ from: { after: position }, until: "now", signal: this.#stop.signal }));
  }

  /** Waits for the events that are on their way from a bus that keeps none. A ping returns after them. */
  async #waitUntilDrained(source: RawBus): Promise<void> {
    const endTime = formatTime(systemClock());
    while (await this.#transfers.waitForCapacity() && !this.#stop.signal.aborted) {
      const read = this.#pendingRead;
      await source.ping();
      await new Promise<void>(queueMacrotask);
      if (this.#pendingRead === undefined || this.#subscription.caughtUp === false) continue;
      // A 9P server sends only what a client asks for, so events that keep coming may still be old ones.
      if (this.#pendingRead === read || this.#lastTime > endTime) return;
    }
  }

  /** Adds no further event. */
  stop(): void {
    this.#stop.abort();
  }
}

/**
 * Reads the events of a link's source, as fast as its target takes them.
 *
 * @module
 */
import { isTimeSliceOver, yieldToEventLoop } from "../../platform/async/event_loop.ts";
import { waitAtMost } from "../../platform/async/timers.ts";
import { formatTime, systemClock } from "../../platform/time/clock.ts";
import type { Subscription } from "../bus/bus.ts";
import type { Transfers } from "./transfers.ts";

/**
 * Time without an event after which the backlog counts as empty, in milliseconds. A server does not report that its
 * subscriber is caught up, and the watch of a directory reports a file a moment late.
 */
const QUIET_MS = 100;

/** Adds the events of a subscription to the transfers, until it is disposed of. */
export class SourceReader implements Disposable {
  /** Resolves when the reader has stopped. Rejects if the subscription fails. */
  readonly finished: Promise<void>;
  readonly #subscription: Subscription;
  /** The call of `next()` that waits. */
  #pendingRead: Promise<unknown> | undefined;
  /** The reader stops after the first event that is dated later than this. */
  #endTime: string | undefined;
  #isStopped = false;

  constructor(subscription: Subscription, transfers: Transfers) {
    this.#subscription = subscription;
    this.finished = this.#transferAll(transfers).finally(() => this.#isStopped = true);
  }

  async #transferAll(transfers: Transfers): Promise<void> {
    while (await transfers.waitForCapacity() && !this.#isStopped) {
      const { value, done } = await (this.#pendingRead = this.#subscription.next());
      this.#pendingRead = undefined;
      if (done || this.#isStopped) return;
      transfers.add(value);
      if (this.#endTime !== undefined && value.time > this.#endTime) return;
      // While the link copies stored events to a directory, each `await` above continues in the same macrotask.
      if (isTimeSliceOver()) await yieldToEventLoop();
    }
  }

  /**
   * Waits until the reader has read the events that were published before this call.
   *
   * @returns false if the time did not suffice
   */
  async finishBacklog(timeoutMs: number): Promise<boolean> {
    this.#endTime = formatTime(systemClock());
    for (const deadline = performance.now() + timeoutMs; performance.now() < deadline;) {
      const read = this.#pendingRead;
      await waitAtMost(QUIET_MS, this.finished);
      const isQuiet = read !== undefined && read === this.#pendingRead && this.#subscription.caughtUp !== false;
      if (this.#isStopped || isQuiet) return true;
    }
    return false;
  }

  [Symbol.dispose](): void {
    this.#isStopped = true;
  }
}

/**
 * Holds back the events of a client that exceeds its rate, and releases them in order as the rate allows.
 *
 * @module
 */
import type { BatchEvent } from "../../../core/bus/bus.ts";
import { Queue } from "../../../platform/async/queue.ts";
import { sleep } from "../../../platform/async/timers.ts";
import type { Visitor } from "../../auth/visitor.ts";

/** The throttle of one client. */
export class Throttle<Event extends BatchEvent> {
  /** Whether the latest event that was counted is beyond the client's rate. */
  exceedsRate = false;
  /** Resolves when no event is held any more; `undefined` if none is. */
  released: Promise<void> | undefined;
  readonly #visitor: Visitor;
  readonly #onRelease: (events: readonly Event[]) => void;
  readonly #held = new Queue<Event>();
  /** Created at the first wait, since most clients never exceed their rate, and each abort builds an exception. */
  #stopController: AbortController | undefined;
  #isStopped = false;

  /** @param onRelease receives held events, once the rate allows them */
  constructor(visitor: Visitor, onRelease: (events: readonly Event[]) => void) {
    this.#visitor = visitor;
    this.#onRelease = onRelease;
  }

  /** Holds an event, unless the rate allows it now. Returns whether it does so. */
  hold(event: Event): boolean {
    // Only the first held event is counted, so that the connections of a user take turns.
    const delayMs = this.released === undefined ? this.#reserveRate(event) : Infinity;
    if (delayMs === 0) return false;
    this.#held.push(event);
    this.released ??= this.#releaseAll(delayMs);
    return true;
  }

  /** Releases the held events, and all later ones, without a delay. */
  stop(): void {
    this.#isStopped = true;
    this.#stopController?.abort();
  }

  /** Removes and returns the held events, once the connection has closed. */
  drop(): Event[] {
    const dropped: Event[] = [];
    for (let event; (event = this.#held.shift()) !== undefined;) dropped.push(event);
    this.#stopController?.abort();
    return dropped;
  }

  async #releaseAll(delayMs: number): Promise<void> {
    const { signal } = this.#stopController ??= new AbortController();
    if (this.#isStopped) this.#stopController.abort();
    while (this.#held.size > 0) {
      await sleep(delayMs, signal);
      const allowed: Event[] = [];
      for (let event; (event = this.#held.shift()) !== undefined;) {
        allowed.push(event);
        const next = this.#held.first;
        if (next !== undefined && (delayMs = this.#reserveRate(next)) > 0) break;
      }
      this.#onRelease(allowed);
    }
    this.released = undefined;
  }

  #reserveRate(event: Event): number {
    const delayMs = this.#visitor.reserveRate(event);
    this.exceedsRate = delayMs > 0;
    return delayMs;
  }
}

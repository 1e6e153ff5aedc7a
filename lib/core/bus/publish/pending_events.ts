/**
 * The published events that a server has yet to acknowledge. Their size is limited: a program that goes on publishing
 * while the server is unreachable must not fill its memory.
 *
 * @module
 */
import { BusError } from "../../../platform/errors/bus_error.ts";

/** The unacknowledged events of one publisher, in the order of their publication. A `token` identifies each. */
export class PendingEvents<Event extends { readonly token: number; readonly bytes: number }> {
  readonly #events = new Map<number, Event>();
  readonly #maxBytes: number;
  #bytes = 0;
  #drained: PromiseWithResolvers<void> | undefined;

  /** @param maxBytes maximum bytes of all events together; a single event may exceed it */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Number of events. */
  get size(): number {
    return this.#events.size;
  }

  /** Returns the events, oldest first. */
  values(): MapIterator<Event> {
    return this.#events.values();
  }

  /** Returns an event, if its caller still waits for it. */
  get(token: number): Event | undefined {
    return this.#events.get(token);
  }

  /**
   * Adds an event.
   *
   * @param describeTarget returns the words between "cannot publish" and the reason
   * @throws {BusError} If the queue is full.
   */
  add(event: Event, describeTarget: () => string): void {
    if (this.size > 0 && this.#bytes + event.bytes > this.#maxBytes) {
      const reason = `the queue is full (${this.size} events, ${this.#bytes} bytes unacknowledged)`;
      const remedy = "publish more slowly or raise maxQueueBytes";
      throw new BusError("overloaded", `cannot publish ${describeTarget()}: ${reason}; ${remedy}`);
    }
    this.#events.set(event.token, event);
    this.#bytes += event.bytes;
  }

  /** Removes an event. Returns whether it was pending. */
  delete(event: Event): boolean {
    if (!this.#events.delete(event.token)) return false;
    this.#bytes -= event.bytes;
    if (this.size > 0) return true;
    this.#drained?.resolve();
    this.#drained = undefined;
    return true;
  }

  /** Resolves when no event is pending; `undefined` if none is. */
  drain(): Promise<void> | undefined {
    return this.size === 0 ? undefined : (this.#drained ??= Promise.withResolvers()).promise;
  }
}

/**
 * A ring of the events that the hub has received last. While events keep coming, a replay is always a little behind the
 * hub. The ring has the events in between, so that the replay can hand over to the live events all the same.
 *
 * It compares positions only for equality, so it works on any bus.
 *
 * @module
 */
import type { Position } from "../../../core/bus/position/position.ts";
import { estimateQueuedBytes } from "../../../core/bus/subscription/subscription.ts";
import type { BusEvent } from "../../../core/event/event.ts";
import { isExpired } from "../../../core/event/expiry.ts";

/** An event in the ring. */
export interface RecentEvent {
  readonly event: BusEvent;
  /** The position after it. */
  readonly position: Position;
  /** Number of events that the ring had received before it. */
  readonly index: number;
}

/** The last events of a subscription, without a gap between them. */
export class RecentEvents {
  /** The position after the last event; `undefined` if the bus keeps no events. */
  head: Position | undefined;
  /** Number of events that have been added. */
  count = 0;
  readonly #maxBytes: number;
  /** Each event by the position before it, so that the events form a chain from `#tail` to `head`. */
  readonly #events = new Map<Position | undefined, RecentEvent>();
  #tail: Position | undefined;
  #bytes = 0;

  /** @param maxBytes maximum memory of the events */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** Drops all events, and continues at a position. */
  reset(position: Position | undefined): void {
    if (this.#events.size > 0) this.#events.clear();
    this.#bytes = 0;
    this.head = this.#tail = position;
  }

  /** Adds an event with the position after it, and drops the oldest events beyond the limit. */
  add(event: BusEvent, position: Position | undefined): void {
    // A log can move backwards, as after a failover. The chain must not become a cycle.
    if (position === undefined || position === this.head || this.#events.has(position)) return this.reset(position);
    this.#events.set(this.head, { event, position, index: this.count++ });
    this.head = position;
    this.#bytes += estimateQueuedBytes(event);
    for (let oldest; this.#bytes > this.#maxBytes && (oldest = this.#events.get(this.#tail)) !== undefined;) {
      this.#events.delete(this.#tail);
      this.#tail = oldest.position;
      this.#bytes -= estimateQueuedBytes(oldest.event);
    }
  }

  /**
   * Lists the events after a position, without the expired ones.
   *
   * @param position It may come from any subscription to the same bus.
   * @param firstIndex index of the oldest event that may be among them
   * @returns `undefined` if the position is before these events, or ahead of them
   */
  listAfter(position: Position | undefined, firstIndex: number): RecentEvent[] | undefined {
    if (position === undefined || firstIndex > this.count) return undefined;
    const events = [];
    while (position !== this.head) {
      const next = this.#events.get(position);
      if (next === undefined || next.index < firstIndex) return undefined;
      if (!isExpired(next.event)) events.push(next);
      position = next.position;
    }
    return events;
  }
}

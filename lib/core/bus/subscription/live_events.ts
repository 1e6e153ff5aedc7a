/**
 * Live events in memory: the budget that their queues share, and the tap that passes them on.
 *
 * @module
 */
import { type BudgetedQueue, QueueBudget, type SharedItem } from "../../../platform/runtime/memory_budget.ts";
import { getCeiling, scaleByMemory } from "../../../platform/runtime/memory_ceilings.ts";
import { realTime } from "../../../platform/time/clock.ts";
import type { RawEvent } from "../../event/event.ts";
import { estimateQueuedBytes, type EventOrError } from "./subscription.ts";

/** Default maximum of the bytes queued for one subscriber. */
const MAX_QUEUE_BYTES = 16 * 1024 * 1024;

/** All queues together may have this many times the maximum bytes of one queue, up to their ceiling. */
const TOTAL_BUDGET_FACTOR = 16;

/** Approximate memory of a queue slot, in bytes. Thousands of queues can have the same event. */
const QUEUE_SLOT_BYTES = 32;

/**
 * An event as it is queued. Several queues can have it.
 *
 * @typeParam Content an event, or the error that is reported in its place
 */
export class QueuedEvent<Content extends EventOrError = EventOrError> {
  /** The event or the error. */
  readonly content: Content;
  /** Estimated memory: the payload and a fixed overhead. */
  readonly bytes: number;
  /** Number of queues that hold the event, as counted by the budget. */
  queues = 0;

  constructor(content: Content) {
    this.content = content;
    this.bytes = estimateQueuedBytes(content);
  }
}

/**
 * The live events that a bus keeps in memory until its subscribers and work groups have handled them. They share one
 * limit, since a server can have thousands of clients that read too slowly.
 */
export class LiveBudget extends QueueBudget {
  /** Maximum bytes queued for one subscriber. */
  readonly maxQueueBytes: number;
  readonly #queues = new Set<BudgetedQueue>();

  /** @param maxQueueBytes maximum bytes queued for one subscriber */
  constructor(maxQueueBytes = MAX_QUEUE_BYTES) {
    super({ slotBytes: QUEUE_SLOT_BYTES });
    this.maxQueueBytes = maxQueueBytes;
  }

  /** Whether so many events wait that one of the queues may soon be full. */
  get isCongested(): boolean {
    return this.bytes > this.maxQueueBytes / 4;
  }

  /** Adds a queue. */
  join(queue: BudgetedQueue): void {
    this.#queues.add(queue);
  }

  /** Removes a queue, which has no events any more. */
  leave(queue: BudgetedQueue): void {
    this.#queues.delete(queue);
  }

  /** Counts an event that a queue has just added. */
  override add(event: SharedItem): void {
    const before = this.bytes;
    super.add(event);
    if (this.bytes <= this.maxQueueBytes) return;
    // A server sizes the ceilings after its bus is open.
    const max = Math.min(
      scaleByMemory(TOTAL_BUDGET_FACTOR * this.maxQueueBytes),
      getCeiling("liveEvents", this.maxQueueBytes),
    );
    // Defer the eviction: the bus may be delivering the event to other queues at this moment.
    if (before <= max && this.bytes > max) realTime.queueMicrotask(() => this.shrink(this.#queues, max));
  }
}

/**
 * Passes on each live event of a bus at once, to listeners with queues of their own. A subscription for all those
 * queues would overflow in a burst that only one of them wants.
 */
export class Tap {
  /** The budget of the bus, which the queues must count against. It slows down the publishers. */
  readonly budget: LiveBudget;
  readonly #listeners = new Set<(event: QueuedEvent<RawEvent>) => void>();

  constructor(budget: LiveBudget) {
    this.budget = budget;
  }

  /**
   * Returns the tap of a bus. Only a bus that is in this process and stores no events has one. It is not in `RawBus`,
   * whose types a browser's project must be able to check.
   */
  static find(bus: object): Tap | undefined {
    return "tap" in bus && bus.tap instanceof Tap ? bus.tap : undefined;
  }

  /** Calls a function with each event until the signal is aborted. The function must not throw or publish. */
  listen(listener: (event: QueuedEvent<RawEvent>) => void, signal: AbortSignal): void {
    this.#listeners.add(listener);
    signal.addEventListener("abort", () => this.#listeners.delete(listener));
  }

  /** Calls the listeners. */
  deliver(event: QueuedEvent<RawEvent>): void {
    for (const listener of this.#listeners) listener(event);
  }
}

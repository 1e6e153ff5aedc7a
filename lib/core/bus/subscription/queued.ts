/**
 * A subscription to a bus that keeps no events. Each subscriber has a queue. If it overflows, the subscription fails,
 * so that no event is lost silently.
 *
 * @module
 */
import { Queue } from "../../../platform/async/queue.ts";
import { pluralize } from "../../../platform/encoding/plural.ts";
import { markPublic, SlowConsumerError } from "../../../platform/errors/bus_error.ts";
import { type BudgetedQueue, QueueBudget, type SharedItem } from "../../../platform/runtime/memory_budget.ts";
import { getCeiling, scaleByMemory } from "../../../platform/runtime/memory_ceilings.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { RawEvent } from "../../event/event.ts";
import {
  estimateQueuedBytes,
  EVENT_OVERHEAD_BYTES,
  type EventOrError,
  findEventTime,
  PullSubscription,
  type ReaderOptions,
} from "./subscription.ts";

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

/**
 * Number of queued events that a subscriber will soon read. Later ones stay longer, so their payloads are copied if
 * they would keep a larger buffer in memory.
 */
const COPY_PAYLOAD_THRESHOLD = 1024;

/** A subscription with a queue in memory. */
export class QueuedSubscription extends PullSubscription implements BudgetedQueue {
  readonly #queue = new Queue<QueuedEvent>();
  readonly #budget: LiveBudget;
  readonly #detach: () => void;
  #bytes = 0;
  #lastId = "";
  #snapshot: Iterator<RawEvent, undefined> | undefined;

  /** @param detach stops the delivery of events; it may be called more than once */
  constructor(budget: LiveBudget, options: ReaderOptions, detach: () => void) {
    super(options);
    this.#budget = budget;
    this.#detach = detach;
    budget.join(this);
  }

  get bufferedBytes(): number {
    return this.#bytes;
  }

  get unreadTime(): string | undefined {
    return findEventTime(this.#queue.first?.content);
  }

  /**
   * Records that the subscription has begun: no event can be missed from here on.
   *
   * @param snapshot stored events, which come before the live ones
   */
  begin(snapshot?: readonly RawEvent[]): void {
    this.#snapshot = snapshot?.values();
    this.markReady();
  }

  /**
   * Queues an event, or the error that is reported in its place.
   *
   * @param timeSlice resolves when the subscription may return it; `undefined` means at once
   */
  deliver(event: QueuedEvent, timeSlice?: Promise<void>): void {
    const { content, bytes } = event;
    // An event that exceeds the limit by itself is delivered when no other is queued.
    if (this.#queue.size > 0 && this.#bytes + bytes > this.#budget.maxQueueBytes) {
      return this.#overflow(
        `its queue is full (${this.#queue.size} events, ${this.#bytes} bytes), and it has missed the events after ${this.#lastId}`,
      );
    }
    if (!(content instanceof Error)) this.#lastId = content.id;
    const queued = this.#queue.size < COPY_PAYLOAD_THRESHOLD ? event : detachPayload(event);
    this.#bytes += bytes;
    this.#queue.push(queued);
    this.#budget.add(queued);
    this.scheduleWake(timeSlice);
  }

  evict(): void {
    const { size } = this.#queue;
    if (size === 0) return;
    this.#clear();
    const missed = pluralize(size, "event");
    this.#overflow(`the memory for all subscribers' queues is full (see --memory), so this one has missed ${missed}`);
  }

  #overflow(reason: string): void {
    this.#detach();
    this.fail(
      new SlowConsumerError(
        markPublic(`this subscriber read too slowly: ${reason}; read faster, or use a bus that stores events`),
      ),
    );
  }

  /** Drops all events, once no others will come. */
  #clear(): void {
    for (let next; (next = this.#queue.shift()) !== undefined;) this.#budget.delete(next);
    this.#bytes = 0;
    this.#budget.leave(this);
  }

  protected take(): RawEvent | undefined {
    const stored = this.#snapshot?.next().value;
    if (stored !== undefined || this.isStoredOnly) return stored;
    const next = this.#queue.shift();
    if (next === undefined) return undefined;
    this.#bytes -= next.bytes;
    this.#budget.delete(next);
    if (next.content instanceof Error) throw next.content;
    return next.content;
  }

  protected release(): void {
    this.#clear();
    this.#detach();
  }
}

/** Copies the payload if it is a small part of a larger buffer, which it would keep in memory. */
export function detachPayload<Content extends EventOrError>(
  event: QueuedEvent<Content>,
): QueuedEvent<Content | RawEvent> {
  const content: EventOrError = event.content;
  if (content instanceof Error || content.payload.buffer.byteLength <= content.payload.length + EVENT_OVERHEAD_BYTES) {
    return event;
  }
  return new QueuedEvent(new RawEvent({ ...content, payload: new Uint8Array(content.payload) }));
}

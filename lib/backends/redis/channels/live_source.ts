/**
 * The events that a server sends to a bus without a stream. Several subscriptions share them, and each has a queue of
 * its own.
 *
 * @module
 */
import type { RawSubscribeOptions, RawSubscription, Selection } from "../../../core/bus/bus.ts";
import { type LiveBudget, QueuedEvent, QueuedSubscription } from "../../../core/bus/subscription/queued.ts";
import { GapError, type UnreadableEventError } from "../../../core/event/errors.ts";
import { createFallbackId, type RawEvent } from "../../../core/event/event.ts";
import { enforcePayloadLimit } from "../../../core/event/payload.ts";
import { SharedReaders } from "../../../core/filter/subscription_index.ts";
import { notifyInBatches } from "../../../platform/async/event_loop.ts";
import { formatTime, systemClock } from "../../../platform/time/clock.ts";

/** A source of live events. A backend subscribes at its server to the filters of the readers. */
export abstract class LiveSource {
  readonly #address: string;
  readonly #onEnd: () => void;
  readonly #readers = new SharedReaders<QueuedSubscription>();
  #hasEnded = false;

  /**
   * @param address the address of the bus, for messages
   * @param onEnd called once when the source has ended
   */
  constructor(address: string, onEnd: () => void) {
    this.#address = address;
    this.#onEnd = onEnd;
  }

  /**
   * Adds a reader, and registers interest in its filters.
   *
   * @returns a promise that resolves when no later event can be missed without a reported gap
   * @throws {BusError} If the server refuses one of the filters.
   */
  async join(reader: QueuedSubscription, filters: readonly string[]): Promise<void> {
    this.add(reader, filters);
    try {
      await Promise.all(filters.map((filter) => this.addInterest(filter)));
    } catch (error) {
      // The caller may never read the subscription, which would keep the events of its other filters.
      this.leave(reader, filters);
      throw error;
    }
  }

  /** Adds a reader without registering interest at the server. */
  add(reader: QueuedSubscription, filters: readonly string[]): void {
    this.#readers.add(reader, filters);
  }

  /** Removes a reader. Without readers, the source ends. */
  leave(reader: QueuedSubscription, filters: readonly string[]): void {
    if (!this.#readers.delete(reader, filters) || this.#hasEnded) return;
    if (this.#readers.isEmpty) return this.#end();
    for (const filter of filters) this.removeInterest(filter);
  }

  /**
   * Asks the server for the events of one more filter. Each reader receives those that match its own filters.
   *
   * @returns a promise that resolves when no later event can be missed without a reported gap; `undefined` if that
   *   already holds
   * @throws {BusError} If the server refuses the filter.
   */
  abstract addInterest(filter: string): Promise<void> | undefined;

  /**
   * Undoes one call of {@linkcode addInterest}. Events still come for some seconds, in case the filter is added again.
   */
  abstract removeInterest(filter: string): void;

  /**
   * Resolves if the server permits every filter that a selection may add. Otherwise, each client of a hub would fail
   * later.
   */
  abstract checkAccess(): Promise<unknown>;

  /** Releases the source's resources. Called once, when it ends. */
  protected abstract release(): void;

  /** Ends the source and its readers with an error. */
  protected fail(error: unknown): void {
    for (const reader of this.#readers) reader.fail(error);
    this.#end();
  }

  /** Delivers an event to the readers whose filters match. */
  protected deliver(event: RawEvent): void {
    const queued = new QueuedEvent(enforcePayloadLimit(this.#address, event));
    notifyInBatches(this.#readers.match(event.topic), (reader, timeSlice) => reader.deliver(queued, timeSlice));
  }

  /** Reports an event that cannot be delivered to the readers whose filters match its topic. */
  protected reportUnreadable(topic: string, error: UnreadableEventError): void {
    const queued = new QueuedEvent(error);
    notifyInBatches(this.#readers.match(topic), (reader, timeSlice) => reader.deliver(queued, timeSlice));
  }

  /** Reports to all readers that events may be lost. */
  protected reportGap(): void {
    const gap = new QueuedEvent(createOutageGap(this.#address));
    notifyInBatches(this.#readers, (reader, timeSlice) => reader.deliver(gap, timeSlice));
  }

  #end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.release();
    this.#onEnd();
  }
}

/** Returns the error for events that may have been published while a server did not send them. */
function createOutageGap(address: string): GapError {
  const time = formatTime(systemClock());
  const reason = "the server was unreachable, and events that were published meanwhile are lost; " +
    "to keep events during an outage, use a Redis stream";
  return new GapError(address, { after: undefined, until: { id: createFallbackId(time), time }, reason });
}

/** A subscription whose filters change. It has a source of its own, and receives all that comes from there. */
export class LiveSelection extends QueuedSubscription implements Selection {
  #source: LiveSource | undefined;

  /** Receives the events of a source, which ends with this subscription. */
  join(source: LiveSource): void {
    this.#source = source;
    source.add(this, [">"]);
  }

  /** Stops the delivery of events. */
  leave(): void {
    this.#source?.leave(this, [">"]);
    this.#source = undefined;
  }

  add(filter: string): Promise<void> | undefined {
    return this.#source?.addInterest(filter);
  }

  delete(filter: string): void {
    this.#source?.removeInterest(filter);
  }
}

/** How a bus without a stream reaches its server. */
export interface LiveBackend {
  /** Connects to the server. */
  connect(): Promise<void>;
  /** @param onEnd called once when the source has ended */
  openSource(onEnd: () => void): LiveSource;
}

/** The subscriptions of a bus without a stream. They share one source, and each selection has its own. */
export class LiveSubscriptions {
  readonly #backend: LiveBackend;
  readonly #budget: LiveBudget;
  readonly #subscriptions = new Set<QueuedSubscription>();
  #sharedSource: LiveSource | undefined;

  constructor(budget: LiveBudget, backend: LiveBackend) {
    this.#budget = budget;
    this.#backend = backend;
  }

  subscribe(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    let source: LiveSource | undefined;
    const subscription = new QueuedSubscription(this.#budget, options, () => {
      this.#subscriptions.delete(subscription);
      source?.leave(subscription, filters);
    });
    this.#begin(subscription, () => {
      source = this.#sharedSource ??= this.#backend.openSource(() => this.#sharedSource = undefined);
      return source.join(subscription, filters);
    });
    if (options.signal?.aborted) subscription.end();
    return subscription;
  }

  readonly select = (options: RawSubscribeOptions = {}): Selection => {
    const selection = new LiveSelection(this.#budget, options, () => {
      this.#subscriptions.delete(selection);
      selection.leave();
    });
    this.#begin(selection, () => {
      const source = this.#backend.openSource(() => {});
      selection.join(source);
      return source.checkAccess();
    });
    return selection;
  };

  /** Ends all subscriptions and selections. */
  close(): void {
    for (const subscription of this.#subscriptions) subscription.end();
  }

  /** Begins a subscription when the bus is connected, unless it has ended by then. */
  async #begin(subscription: QueuedSubscription, join: () => Promise<unknown>): Promise<void> {
    this.#subscriptions.add(subscription);
    try {
      await this.#backend.connect();
      if (!this.#subscriptions.has(subscription)) return;
      await join();
      subscription.begin();
    } catch (error) {
      subscription.fail(error);
    }
  }
}

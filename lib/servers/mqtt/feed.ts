/**
 * Reads the events of one topic filter from the bus, only as fast as its clients receive them. A shared subscription
 * has several clients, and any other has one. While no client is connected, only the position is left. On a
 * bus without positions, the subscription stays, and the bus queues its events.
 *
 * @module
 */
import type { RawBus, RawSubscription } from "../../core/bus/bus.ts";
import type { Position } from "../../core/bus/position/position.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { isTurnOver, runForAll, waitForTurn } from "../../platform/async/fair_share.ts";
import { type BusError, SlowConsumerError } from "../../platform/errors/bus_error.ts";
import type { MemoryOwner, SendBufferBudget } from "../../platform/runtime/memory_budget.ts";
import type { BusFilters } from "../../protocols/mqtt/topic.ts";

/** Maximum bytes of a waiting payload that is exempt from the memory budget. The ceilings on filters limit those. */
const MAX_UNBUDGETED_BYTES = 1024;

/** The answer to an offered event. After `"busy"`, the receiver calls {@linkcode Feed.offer} once it can send. */
export type OfferResult = "taken" | "declined" | "busy";

/** A connected client of a feed. */
export interface FeedReceiver {
  /** Sends an event now, or not at all. `before` is the position before it, if the feed keeps its position. */
  tryDeliver(event: RawEvent, before: Position | undefined): OfferResult;
  /** Receives the error that has ended the subscription to the bus. */
  fail(error: unknown): void;
}

/** Options of a {@linkcode Feed}. */
export interface FeedOptions {
  /** The bus that has the events. */
  readonly bus: RawBus;
  /** The memory budget for the event that no client can take yet. */
  readonly waiting: SendBufferBudget;
  /** The filter of the clients. */
  readonly filters: BusFilters;
  /** The state that the feed keeps while no client is connected. */
  readonly offlineState: "nothing" | "position" | "subscription";
  /** Receives gaps and unreadable events. MQTT cannot report them to a client. */
  readonly onMissed: (error: BusError) => void;
}

/** Counts a long event that waits for a client against the budget. */
export function reserveEvent(budget: SendBufferBudget, event: RawEvent, owner: MemoryOwner): void {
  if (event.payload.length > MAX_UNBUDGETED_BYTES) budget.reserve(event, event.payload.length, owner);
}

/** Returns the error for a client whose waiting event the budget has evicted. */
export function createEvictionError(): SlowConsumerError {
  return new SlowConsumerError("this subscriber read too slowly: too many long events wait for clients; read faster");
}

/** The events of a topic filter. */
export class Feed implements MemoryOwner {
  /** The bus and the filter. */
  readonly options: FeedOptions;
  /** The receivers, starting with the one that has waited longest for an event. */
  readonly #receivers = new Set<FeedReceiver>();
  #subscription: RawSubscription | undefined;
  /** The position after the events that a receiver has taken, or all have declined. */
  #position: Position | undefined;
  /** The next event, and a function that lets the feed read on. */
  #pending: { readonly event: RawEvent; readonly release: () => void } | undefined;
  /** Whether the feed has dropped its next event, and reads it again once a receiver can send. */
  #isSuspended = false;

  constructor(options: FeedOptions) {
    this.options = options;
  }

  /**
   * Adds a receiver. Resolves once the feed misses no event.
   *
   * @throws {BusError} If the bus cannot be subscribed to.
   */
  async join(receiver: FeedReceiver): Promise<void> {
    this.#receivers.add(receiver);
    await this.#ensureSubscribed();
  }

  async #ensureSubscribed(): Promise<void> {
    this.#isSuspended = false;
    const isShared = this.options.filters.shareName !== undefined;
    await (this.#subscription ?? (isShared ? runForAll(() => this.#subscribe()) : this.#subscribe())).ready;
  }

  #subscribe(): RawSubscription {
    const { bus, filters: { filters }, offlineState, onMissed } = this.options;
    const resumable = offlineState === "position";
    const from = this.#position === undefined ? "now" : { after: this.#position };
    const subscription = this.#subscription = bus.subscribe(filters, {
      from,
      resumable,
      onGap: onMissed,
      onUnreadable: onMissed,
    });
    this.#read(subscription).catch((error) => {
      if (this.#subscription !== subscription) return;
      this.cancel();
      this.#fail(error);
    });
    return subscription;
  }

  #fail(error: unknown): void {
    if (error instanceof SlowConsumerError) this.options.onMissed(error);
    for (const receiver of this.#receivers) receiver.fail(error);
  }

  /** Frees the event that waits. Without a position, the receivers miss it. */
  drop(): void {
    if (this.#pending === undefined) return;
    this.cancel();
    if (this.#position === undefined) this.#fail(createEvictionError());
    else this.#isSuspended = true;
  }

  /** Removes a receiver. After the last one, cancels the subscription to the bus, unless the feed keeps it. */
  async leave(receiver: FeedReceiver): Promise<void> {
    this.#receivers.delete(receiver);
    if (this.#receivers.size > 0) return this.offer();
    if (this.options.offlineState !== "subscription") await this.cancel();
  }

  /** Cancels the subscription to the bus. */
  async cancel(): Promise<void> {
    const subscription = this.#subscription;
    this.#subscription = undefined;
    this.#releasePending();
    await subscription?.return();
  }

  /** Offers the next event to one receiver after another, until one takes it. */
  offer(): void {
    if (this.#isSuspended && this.#receivers.size > 0) this.#ensureSubscribed().catch((error) => this.#fail(error));
    if (this.#pending === undefined) return;
    let mustRetry = this.#receivers.size === 0;
    for (const receiver of this.#receivers) {
      const result = receiver.tryDeliver(this.#pending.event, this.#position);
      mustRetry = result !== "taken" && (mustRetry || result === "busy");
      if (result !== "taken") continue;
      this.#receivers.delete(receiver);
      this.#receivers.add(receiver);
      break;
    }
    if (mustRetry) return reserveEvent(this.options.waiting, this.#pending.event, this);
    this.#advancePosition();
    this.#releasePending();
  }

  async #read(subscription: RawSubscription): Promise<void> {
    await subscription.ready;
    if (this.#subscription === subscription) this.#advancePosition();
    while (await this.#offerNext(subscription));
  }

  /** Returns whether more events may follow. A `for await` would keep the last one in memory while the topic is idle. */
  async #offerNext(subscription: RawSubscription): Promise<boolean> {
    const { value: event } = await subscription.next();
    if (isTurnOver()) await waitForTurn();
    if (event === undefined || this.#subscription !== subscription) return false;
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    this.#pending = { event, release };
    this.offer();
    await released;
    return true;
  }

  #advancePosition(): void {
    if (this.options.offlineState === "position") this.#position = this.#subscription?.position;
  }

  #releasePending(): void {
    if (this.#pending === undefined) return;
    this.options.waiting.release(this.#pending.event, this);
    this.#pending.release();
    this.#pending = undefined;
  }
}

/** The feeds of shared subscriptions. Each lasts as long as a session has its subscription. */
export class SharedFeeds {
  readonly #feeds = new Map<string, { readonly feed: Feed; sessionCount: number }>();

  /**
   * Returns the feed of a shared subscription, and a function that a session calls once when it leaves.
   *
   * @param filter the whole topic filter, such as `$share/workers/jobs/#`
   * @param options used only if the feed does not exist yet
   */
  acquire(filter: string, options: FeedOptions): { readonly feed: Feed; readonly release: () => void } {
    // The permissions of a client can narrow its filters.
    const key = `${options.filters.filters.length} ${filter}`;
    const shared = this.#feeds.get(key) ?? { feed: new Feed(options), sessionCount: 0 };
    this.#feeds.set(key, shared);
    shared.sessionCount++;
    const release = () => {
      if (--shared.sessionCount > 0) return;
      this.#feeds.delete(key);
      shared.feed.cancel();
    };
    return { feed: shared.feed, release };
  }
}

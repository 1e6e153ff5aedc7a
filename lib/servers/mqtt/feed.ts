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
import type { BusFilters } from "../../protocols/mqtt/topic.ts";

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
  /** The filter of the clients. */
  readonly filters: BusFilters;
  /** The state that the feed keeps while no client is connected. */
  readonly offlineState: "nothing" | "position" | "subscription";
  /** Receives gaps and unreadable events. MQTT cannot report them to a client. */
  readonly onMissed: (error: BusError) => void;
}

/** The events of a topic filter. */
export class Feed {
  /** The bus and the filter. */
  readonly options: FeedOptions;
  /** The receivers, starting with the one that has waited longest for an event. */
  readonly #receivers = new Set<FeedReceiver>();
  #subscription: RawSubscription | undefined;
  /** The position after the events that a receiver has taken, or all have declined. */
  #position: Position | undefined;
  /** The next event, and a function that lets the feed read on. */
  #pending: { readonly event: RawEvent; readonly release: () => void } | undefined;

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
      this.#subscription = undefined;
      if (error instanceof SlowConsumerError) onMissed(error);
      for (const receiver of this.#receivers) receiver.fail(error);
    });
    return subscription;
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
    if (this.#pending === undefined || this.#receivers.size === 0) return;
    let mustRetry = false;
    for (const receiver of this.#receivers) {
      const result = receiver.tryDeliver(this.#pending.event, this.#position);
      mustRetry = result !== "taken" && (mustRetry || result === "busy");
      if (result !== "taken") continue;
      this.#receivers.delete(receiver);
      this.#receivers.add(receiver);
      break;
    }
    if (mustRetry) return;
    this.#advancePosition();
    this.#releasePending();
  }

  async #read(subscription: RawSubscription): Promise<void> {
    await subscription.ready;
    if (this.#subscription === subscription) this.#advancePosition();
    for await (const event of subscription) {
      if (isTurnOver()) await waitForTurn();
      if (this.#subscription !== subscription) return;
      const { promise: released, resolve: release } = Promise.withResolvers<void>();
      this.#pending = { event, release };
      this.offer();
      await released;
    }
  }

  #advancePosition(): void {
    if (this.options.offlineState === "position") this.#position = this.#subscription?.position;
  }

  #releasePending(): void {
    this.#pending?.release();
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

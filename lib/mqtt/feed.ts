/**
 * Reads the events of one topic filter from the bus, only as fast as its clients receive them. A shared subscription
 * has several clients, and any other has one. While no client is connected, only the position is left. On a
 * bus without positions, the subscription stays, and the bus queues its events.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../async/event_loop.ts";
import type { Bus, Subscription } from "../bus/bus.ts";
import type { Position } from "../bus/position/position.ts";
import { type BusError, SlowConsumerError } from "../errors/bus_error.ts";
import type { BusEvent } from "../event/event.ts";
import type { BusFilters } from "./protocol/topic.ts";

/** The answer to an offered event. After `"busy"`, the receiver calls {@linkcode Feed.offer} once it can send. */
export type Answer = "taken" | "declined" | "busy";

/** A connected client of a feed. */
export interface Receiver {
  /** Sends an event now, or not at all. `before` is the position before it, if the feed keeps its position. */
  take(event: BusEvent, before: Position | undefined): Answer;
  /** Receives the error that has ended the subscription to the bus. */
  fail(error: unknown): void;
}

/** Options of a {@linkcode Feed}. */
export interface FeedOptions {
  /** The bus that has the events. */
  readonly bus: Bus;
  /** The filter of the clients. */
  readonly filters: BusFilters;
  /** The state that the feed keeps while no client is connected. */
  readonly keeps: "nothing" | "position" | "subscription";
  /** Receives gaps and unreadable events. MQTT cannot report them to a client. */
  readonly onMissed: (error: BusError) => void;
}

/** The events of a topic filter. */
export class Feed {
  /** The bus and the filter. */
  readonly options: FeedOptions;
  /** The receiver that has waited longest for an event comes first. */
  readonly #receivers = new Set<Receiver>();
  #live: Subscription | undefined;
  /** The position after the events that a receiver has taken, or all have declined. */
  #position: Position | undefined;
  /** The next event, and a function that lets the feed read on. */
  #held: { readonly event: BusEvent; readonly release: () => void } | undefined;

  /** @param options the bus and the filter */
  constructor(options: FeedOptions) {
    this.options = options;
  }

  /**
   * Adds a receiver. Resolves once the feed misses no event.
   *
   * @throws {BusError} If the bus cannot be subscribed to.
   */
  async join(receiver: Receiver): Promise<void> {
    this.#receivers.add(receiver);
    if (this.#live !== undefined) return await this.#live.ready;
    const { bus, filters: { filters }, keeps, onMissed } = this.options;
    const resumable = keeps === "position";
    const from = this.#position === undefined ? "now" : { after: this.#position };
    const live = this.#live = bus.subscribe(filters, { from, resumable, onGap: onMissed, onUnreadable: onMissed });
    this.#read(live).catch((error) => {
      if (this.#live !== live) return;
      this.#live = undefined;
      if (error instanceof SlowConsumerError) onMissed(error);
      for (const receiver of this.#receivers) receiver.fail(error);
    });
    await live.ready;
  }

  /** Removes a receiver. After the last one, cancels the subscription to the bus, unless the feed keeps it. */
  async leave(receiver: Receiver): Promise<void> {
    this.#receivers.delete(receiver);
    if (this.#receivers.size > 0) return this.offer();
    if (this.options.keeps !== "subscription") await this.cancel();
  }

  /** Cancels the subscription to the bus. */
  async cancel(): Promise<void> {
    const live = this.#live;
    this.#live = undefined;
    this.#release();
    await live?.return();
  }

  /** Offers the next event to one receiver after another, until one takes it. */
  offer(): void {
    if (this.#held === undefined || this.#receivers.size === 0) return;
    let isWanted = false;
    for (const receiver of this.#receivers) {
      const answer = receiver.take(this.#held.event, this.#position);
      isWanted = answer !== "taken" && (isWanted || answer === "busy");
      if (answer !== "taken") continue;
      this.#receivers.delete(receiver);
      this.#receivers.add(receiver);
      break;
    }
    if (isWanted) return;
    this.#advance();
    this.#release();
  }

  async #read(live: Subscription): Promise<void> {
    await live.ready;
    if (this.#live === live) this.#advance();
    for await (const event of live) {
      if (isTurnOver()) await yieldToEventLoop();
      if (this.#live !== live) return;
      const { promise: released, resolve: release } = Promise.withResolvers<void>();
      this.#held = { event, release };
      this.offer();
      await released;
    }
  }

  #advance(): void {
    if (this.options.keeps === "position") this.#position = this.#live?.position;
  }

  #release(): void {
    this.#held?.release();
    this.#held = undefined;
  }
}

/** The feeds of shared subscriptions. Each lasts as long as a session has its subscription. */
export class SharedFeeds {
  readonly #feeds = new Map<string, { readonly feed: Feed; sessions: number }>();

  /**
   * Returns the feed of a shared subscription, and a function that a session calls once when it leaves.
   *
   * @param filter the whole topic filter, such as `$share/workers/jobs/#`
   * @param options of the feed, if it is new
   */
  use(filter: string, options: FeedOptions): { readonly feed: Feed; readonly release: () => void } {
    // The permissions of a client can narrow its filters.
    const key = `${options.filters.filters.length} ${filter}`;
    const shared = this.#feeds.get(key) ?? { feed: new Feed(options), sessions: 0 };
    this.#feeds.set(key, shared);
    shared.sessions++;
    const release = () => {
      if (--shared.sessions > 0) return;
      this.#feeds.delete(key);
      shared.feed.cancel();
    };
    return { feed: shared.feed, release };
  }
}

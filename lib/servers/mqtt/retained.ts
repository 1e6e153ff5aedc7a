/**
 * Sends the retained messages of a connection's new subscriptions. One search runs at a time, for many of them.
 *
 * Meanwhile the routes of those subscriptions are held, so their live events follow. An event of any other route ends
 * that wait, since the feed keeps its order. A live event that is retained then supersedes what the search finds.
 *
 * @module
 */
import type { RawSubscription } from "../../core/bus/bus.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { isRetained } from "../../core/event/headers.ts";
import { isTurnOver, waitForTurn } from "../../platform/async/fair_share.ts";
import { SlowConsumerError } from "../../platform/errors/bus_error.ts";
import { parseEpochMs } from "../../platform/time/clock.ts";
import type { ConnectedClient } from "./connected_client.ts";
import type { Outbox, Sender } from "./outbox.ts";
import { planQuery, type Route, type RouteIndex } from "./route.ts";
import type { SessionSubscription } from "./sessions.ts";
import { reserveEvent } from "./stored_range.ts";

/** Assumed maximum difference between the clocks of a publisher and this server, in milliseconds. */
const CLOCK_TOLERANCE_MS = 2000;

/** Maximum number of subscriptions in a search. Each has up to two filters, and beyond 16, NATS reads all topics. */
const MAX_SEARCHED_SUBSCRIPTIONS = 8;

/** Maximum number of sent events that a connection remembers. Beyond it, a recent event may come twice. */
const MAX_SENT_EVENTS = 1000;

/** The searches for retained events of one connection. */
export class RetainedSender implements Sender {
  readonly #client: ConnectedClient;
  readonly #outbox: Outbox;
  /** The subscriptions that wait for a search, each with the time of its SUBSCRIBE in milliseconds since 1970. */
  readonly #waiting = new Map<SessionSubscription, number>();
  /** The subscriptions of the running search, each with the time of its SUBSCRIBE in milliseconds since 1970. */
  #searching = new Map<SessionSubscription, number>();
  /** The topics that have had a live retained event during the running search. */
  readonly #supersededTopics = new Set<string>();
  #searchCount = 0;
  /** The number of the last search of each subscription. */
  readonly #lastSearches = new WeakMap<SessionSubscription, number>();
  /** The recent events that a search has sent, by their topics. The feed may offer them again. */
  readonly #sentEvents = new Map<string, { readonly id: string; readonly search: number }>();
  #query: RawSubscription | undefined;
  /** Retries the event that backpressure has blocked. */
  #retry: (() => void) | undefined;

  constructor(client: ConnectedClient, outbox: Outbox) {
    this.#client = client;
    this.#outbox = outbox;
  }

  /**
   * Sends the retained messages of those subscriptions that want them, and then resumes the route of each.
   *
   * @param subscribedAt when the packet of the client has arrived, in milliseconds since 1970
   */
  send(subscriptions: readonly SessionSubscription[], subscribedAt: number): void {
    for (const subscription of subscriptions) {
      if (subscription.retained === "none") subscription.feed.resumeRoute(subscription.route);
      else if (subscription.retained === "wanted") this.#waiting.set(subscription, subscribedAt);
    }
    if (this.#query === undefined) this.#searchAll().catch(this.#client.fail);
  }

  /** Returns those subscriptions that have not just received a live event as a retained message. */
  filterUnsent({ id, topic }: RawEvent, subscriptions: readonly SessionSubscription[]): readonly SessionSubscription[] {
    const sent = this.#sentEvents.get(topic);
    return sent?.id === id ? subscriptions.filter((key) => this.#lastSearches.get(key) !== sent.search) : subscriptions;
  }

  /** Records that a feed has passed a live event for some subscriptions. */
  recordLiveEvent({ topic, headers }: RawEvent, subscriptions: readonly SessionSubscription[]): void {
    // After an older event of the topic, the client needs the retained one again. It would keep the old value.
    this.#sentEvents.delete(topic);
    if (isRetained(headers) && subscriptions.some((key) => this.#searching.has(key))) this.#supersededTopics.add(topic);
  }

  /** Sends no more for a subscription. */
  cancel(subscription: SessionSubscription): void {
    this.#waiting.delete(subscription);
    if (this.#searching.delete(subscription) && this.#searching.size === 0) this.#stopSearch();
  }

  /** Stops. The next connection of the session repeats an unfinished search. */
  end(): void {
    for (const subscription of this.#searching.keys()) subscription.retained = "wanted";
    this.#waiting.clear();
    this.#searching.clear();
    this.#stopSearch();
  }

  retry(): void {
    this.#retry?.();
  }

  #stopSearch(): void {
    this.#query?.return();
    this.#retry?.();
  }

  async #searchAll(): Promise<void> {
    while (this.#waiting.size > 0) {
      this.#searching = new Map(this.#waiting.entries().take(MAX_SEARCHED_SUBSCRIPTIONS));
      this.#searchCount++;
      const subscriptions = [...this.#searching.keys()];
      for (const subscription of subscriptions) {
        this.#waiting.delete(subscription);
        this.#lastSearches.set(subscription, this.#searchCount);
        subscription.retained = "searching";
      }
      const { filters, index } = planQuery(subscriptions.map(({ route }) => route));
      const { bus, onMissed } = subscriptions[0].feed.options;
      const options = { from: "retained", until: "now", onGap: onMissed, onUnreadable: onMissed } as const;
      const query = this.#query = bus.subscribe(filters, options);
      while (await this.#sendNext(query, index)) if (isTurnOver()) await waitForTurn();
      for (const subscription of this.#searching.keys()) {
        // The client may have repeated the subscription meanwhile.
        if (subscription.retained === "wanted") continue;
        subscription.retained = "none";
        subscription.feed.resumeRoute(subscription.route);
      }
      this.#searching.clear();
      this.#supersededTopics.clear();
      if (isTurnOver()) await waitForTurn();
    }
    this.#query = undefined;
  }

  /** Returns whether more may follow. A `for await` would hold each event, uncounted, until the next one is read. */
  async #sendNext(query: RawSubscription, index: RouteIndex): Promise<boolean> {
    const { value: event } = await query.next();
    if (event !== undefined) await this.#sendWithBackpressure(event, index.match(event.topic));
    return event !== undefined;
  }

  #sendWithBackpressure(event: RawEvent, routes: readonly Route[]): Promise<void> {
    const { host: { waiting }, fail } = this.#client;
    const reason = "this subscriber read too slowly: too many long events wait for clients; read faster";
    const owner = { drop: () => fail(new SlowConsumerError(reason)) };
    return new Promise((resolve) => {
      this.#retry = () => {
        if (!this.#trySend(event, routes)) return reserveEvent(waiting, event, owner);
        waiting.release(event, owner);
        this.#retry = undefined;
        resolve();
      };
      this.#retry();
    });
  }

  /** Returns `false` if the event has to wait. */
  #trySend(event: RawEvent, routes: readonly Route[]): boolean {
    const { id, topic, time } = event;
    if (this.#supersededTopics.has(topic)) return true;
    const subscriptions = this.#client.session.findSubscriptions(routes).filter((key) => this.#searching.has(key));
    const result = this.#outbox.offer(event, subscriptions, "retained", this);
    if (result !== "taken") return result === "declined";
    // The first subscription is the oldest.
    const [subscribedAt] = this.#searching.values();
    if (parseEpochMs(time) >= subscribedAt - CLOCK_TOLERANCE_MS) {
      const [oldest] = this.#sentEvents.set(topic, { id, search: this.#searchCount }).keys();
      if (this.#sentEvents.size > MAX_SENT_EVENTS) this.#sentEvents.delete(oldest);
    }
    return true;
  }
}

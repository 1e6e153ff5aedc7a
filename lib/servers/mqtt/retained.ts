/**
 * Sends the retained messages of a connection's new subscriptions. One search runs at a time, for many of them.
 *
 * Retained messages take the place of the SUBSCRIBE in the feed's order. So a search waits until the feed has passed on
 * the earlier events. The routes of its subscriptions are held, so the later events follow. An event of any other route
 * ends that hold, since the feed keeps its order. A later event then supersedes the retained one of its topic.
 *
 * @module
 */
import type { RawSubscription } from "../../core/bus/bus.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { isTurnOver, waitForTurn } from "../../platform/async/fair_share.ts";
import { SlowConsumerError } from "../../platform/errors/bus_error.ts";
import { parseEpochMs } from "../../platform/time/clock.ts";
import type { ConnectedClient } from "./connected_client.ts";
import type { Outbox, Sender } from "./outbox.ts";
import { type FeedEntry, type Mark, planQuery, type Route, type RouteIndex } from "./route.ts";
import type { SessionSubscription } from "./sessions.ts";
import { reserveEvent } from "./stored_range.ts";

/** Assumed maximum difference between the clocks of a publisher and this server, in milliseconds. */
const CLOCK_TOLERANCE_MS = 2000;

/** Maximum number of subscriptions in a search. Each has up to two filters, and beyond 16, NATS reads all topics. */
const MAX_SEARCHED_SUBSCRIPTIONS = 8;

/** Maximum number of sent events that a connection remembers. Beyond it, a recent event may come twice. */
const MAX_SENT_EVENTS = 1000;

/** When a SUBSCRIBE has arrived: by the clock, and among the events. */
interface Arrival {
  readonly epochMs: number;
  readonly mark: Mark;
}

/** The searches for retained events of one connection. */
export class RetainedSender implements Sender {
  readonly #client: ConnectedClient;
  readonly #outbox: Outbox;
  /** The SUBSCRIBE that has no SUBACK yet. */
  #unanswered: Arrival | undefined;
  /** The subscriptions that wait for a search, the oldest first. */
  readonly #waiting = new Map<SessionSubscription, Arrival>();
  /** The subscriptions of the running search, the oldest first. */
  #searching = new Map<SessionSubscription, Arrival>();
  /** The topics of the live events that those subscriptions have received, each with the count after its last one. */
  readonly #liveCounts = new Map<string, number>();
  #isRunning = false;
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
   * Returns a function to call after the SUBACK. It sends the retained messages of those subscriptions that want them,
   * and then resumes the route of each.
   */
  prepare(subscriptions: readonly SessionSubscription[]): () => void {
    const arrival = this.#unanswered = { epochMs: Date.now(), mark: this.#client.host.router.mark };
    return () => {
      this.#unanswered = undefined;
      for (const subscription of subscriptions) {
        this.#waiting.delete(subscription);
        if (subscription.retained === "none") subscription.feed.resumeRoute(subscription.route);
        else if (subscription.retained === "wanted") this.#waiting.set(subscription, arrival);
      }
      if (!this.#isRunning) this.#searchAll().catch(this.#client.fail);
    };
  }

  /** Returns those subscriptions that have not just received a live event as a retained message. */
  filterUnsent({ id, topic }: RawEvent, subscriptions: readonly SessionSubscription[]): readonly SessionSubscription[] {
    const sent = this.#sentEvents.get(topic);
    return sent?.id === id ? subscriptions.filter((key) => this.#lastSearches.get(key) !== sent.search) : subscriptions;
  }

  /** Records that a feed has passed a live event, which some subscriptions have received. */
  recordLiveEvent(
    { queued: { content: { topic } }, after }: FeedEntry,
    received: readonly SessionSubscription[],
  ): void {
    // After an older event of the topic, the client needs the retained one again. It would keep the old value.
    this.#sentEvents.delete(topic);
    if (received.some((key) => key.retained !== "none" && this.#isAfterSubscribe(after.count, key))) {
      this.#liveCounts.set(topic, after.count);
    }
  }

  #isAfterSubscribe(count: number, subscription: SessionSubscription): boolean {
    const arrival = this.#searching.get(subscription) ?? this.#waiting.get(subscription) ?? this.#unanswered;
    return arrival !== undefined && count > arrival.mark.count;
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
    this.#isRunning = true;
    while (this.#waiting.size > 0) {
      const [[{ feed }, { mark }]] = this.#waiting;
      const oldest = [...this.#waiting.entries().take(MAX_SEARCHED_SUBSCRIPTIONS)];
      this.#searching = new Map(oldest.filter(([, { mark }]) => feed.hasPassed(mark)));
      await (this.#searching.size > 0 ? this.#search() : feed.flush(mark));
      if (isTurnOver()) await waitForTurn();
    }
    if (this.#unanswered === undefined) this.#liveCounts.clear();
    this.#query = undefined;
    this.#isRunning = false;
  }

  async #search(): Promise<void> {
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
    const { session } = this.#client;
    const [oldest] = this.#searching.values();
    const isRecent = oldest !== undefined && parseEpochMs(time) >= oldest.epochMs - CLOCK_TOLERANCE_MS;
    // The feed will deliver it after the older values, which it must not overtake.
    const queuedRoutes = isRecent ? session.feed?.findRoutesBehindOlder(event) : undefined;
    const subscriptions = session.findSubscriptions(routes).filter((key) =>
      this.#searching.has(key) && !queuedRoutes?.includes(key.route) &&
      !this.#isAfterSubscribe(this.#liveCounts.get(topic) ?? 0, key)
    );
    const result = this.#outbox.offer(event, subscriptions, "retained", this);
    if (result !== "taken") return result === "declined";
    if (isRecent) {
      const [oldestTopic] = this.#sentEvents.set(topic, { id, search: this.#searchCount }).keys();
      if (this.#sentEvents.size > MAX_SENT_EVENTS) this.#sentEvents.delete(oldestTopic);
    }
    return true;
  }
}

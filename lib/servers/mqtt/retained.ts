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
import { markPublic, SlowConsumerError } from "../../platform/errors/bus_error.ts";
import { BoundedMap } from "../../platform/runtime/bounded_map.ts";
import { parseEpochMs } from "../../platform/time/clock.ts";
import { getDeliveryQos } from "../../protocols/mqtt/message.ts";
import type { ConnectedClient } from "./connected_client.ts";
import type { FeedOptions } from "./feed.ts";
import type { Outbox, Sender } from "./outbox.ts";
import { type Mark, MAX_QUERY_CHARACTERS, planQuery, type Route, type RouteIndex } from "./route.ts";
import { CLOCK_TOLERANCE_MS } from "./router.ts";
import type { LiveEvent, RetainedRequest, SessionSubscription } from "./session.ts";
import { reserveEvent } from "./stored_range.ts";

/** Maximum number of subscriptions in a search. To begin a search takes as long as to send dozens of messages. */
const MAX_SEARCHED_SUBSCRIPTIONS = 512;

/**
 * Maximum number of subscriptions in a search on a stream of NATS or Redis. Each has up to two filters, and beyond 16
 * filters, NATS reads all topics.
 */
const MAX_SEARCHED_ON_STREAM = 8;

/** Maximum number of sent events that a connection remembers. Beyond it, a recent event may come twice. */
const MAX_SENT_EVENTS = 1000;

interface SentEvent {
  readonly id: string;
  readonly receivers: WeakSet<SessionSubscription>;
}

/** The searches for retained events of one connection. */
export class RetainedSender implements Sender {
  readonly #client: ConnectedClient;
  readonly #outbox: Outbox;
  /** The subscriptions that wait for a search. */
  readonly #waiting = new Map<SessionSubscription, RetainedRequest>();
  /** The subscriptions of the running search. */
  #searching = new Map<SessionSubscription, RetainedRequest>();
  /** The time from which an event may be from after a SUBSCRIBE of that search, in milliseconds since 1970. */
  #recentSinceMs = 0;
  #earlyEvents = new Map<string, LiveEvent>();
  /** The recent events that a search has sent, by their topics. The feed may offer them again. */
  readonly #sentEvents = new BoundedMap<string, SentEvent>(MAX_SENT_EVENTS);
  #isRunning = false;
  #query: RawSubscription | undefined;
  /** Retries the event that backpressure has blocked. */
  #retry: (() => void) | undefined;

  constructor(client: ConnectedClient, outbox: Outbox) {
    this.#client = client;
    this.#outbox = outbox;
  }

  createRequest(): RetainedRequest {
    return { epochMs: Date.now(), mark: this.#client.host.router.mark, earlyEvents: this.#earlyEvents };
  }

  /** Sends the retained messages of those subscriptions that want them, and then resumes the route of each. */
  send(subscriptions: readonly SessionSubscription[]): void {
    for (const subscription of subscriptions) {
      const { retained, feed, route } = subscription;
      if (retained === undefined) feed.resumeRoute(route);
      else if (retained !== this.#searching.get(subscription)) this.#waiting.set(subscription, retained);
    }
    if (!this.#isRunning && this.#isSearchDue()) this.#searchAll().catch(this.#client.fail);
  }

  /** Returns those subscriptions that have not just received a live event as a retained message. */
  filterUnsent({ id, topic }: RawEvent, subscriptions: readonly SessionSubscription[]): readonly SessionSubscription[] {
    const sent = this.#sentEvents.get(topic);
    return sent?.id === id ? subscriptions.filter((key) => !sent.receivers.has(key)) : subscriptions;
  }

  /** Records that a feed has passed a live event, which some subscriptions have received. */
  recordLiveEvent({ topic, time }: RawEvent, { count }: Mark, receivers: readonly SessionSubscription[]): void {
    // After an older event of the topic, the client needs the retained one again. It would keep the old value.
    this.#sentEvents.delete(topic);
    for (const { retained } of receivers) {
      if (retained && isAfter({ time, count }, retained.mark)) retained.earlyEvents.set(topic, { time, count });
    }
  }

  /** Sends no more for a subscription. */
  cancel(subscription: SessionSubscription): void {
    this.#waiting.delete(subscription);
    if (this.#searching.delete(subscription) && this.#searching.size === 0) this.#stopSearch();
  }

  /** Stops. The next connection of the session repeats an unfinished search. */
  end(): void {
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

  get #maxSearched(): number {
    const { replay, tombstones } = this.#client.host.bus.capabilities;
    return replay && !tombstones ? MAX_SEARCHED_ON_STREAM : MAX_SEARCHED_SUBSCRIPTIONS;
  }

  /** Whether to search now. A SUBSCRIBE that has arrived already joins the search, and calls {@linkcode send}. */
  #isSearchDue(): boolean {
    const { size } = this.#waiting;
    return size > 0 && (size >= this.#maxSearched || !this.#client.packets.hasNextSubscribe);
  }

  /** Takes the first waiting subscriptions whose earlier events have been passed on, as many as fit in a query. */
  #takeWaiting(): Map<SessionSubscription, RetainedRequest> {
    const taken = new Map<SessionSubscription, RetainedRequest>();
    let characters = 0;
    for (const [subscription, request] of this.#waiting.entries().take(this.#maxSearched)) {
      if (!subscription.feed.hasPassed(request.mark.count)) continue;
      for (const filter of subscription.route.filters.filters) characters += filter.length + 1;
      if (characters > MAX_QUERY_CHARACTERS) break;
      taken.set(subscription, request);
      this.#waiting.delete(subscription);
    }
    return taken;
  }

  async #searchAll(): Promise<void> {
    this.#isRunning = true;
    while (this.#isSearchDue()) {
      const [[{ feed }, oldest]] = this.#waiting;
      this.#searching = this.#takeWaiting();
      await (this.#searching.size > 0 ? this.#search(feed.options) : feed.flush(oldest.mark));
      if (isTurnOver()) await waitForTurn();
    }
    this.#earlyEvents = new Map();
    this.#query = undefined;
    this.#isRunning = false;
  }

  async #search({ bus, onMissed }: FeedOptions): Promise<void> {
    const { filters, index } = planQuery(Array.from(this.#searching.keys(), ({ route }) => route));
    this.#recentSinceMs = Math.min(...this.#searching.values().map(({ epochMs }) => epochMs)) - CLOCK_TOLERANCE_MS;
    const options = { from: "retained", until: "now", onGap: onMissed, onUnreadable: onMissed } as const;
    const query = this.#query = bus.subscribe(filters, options);
    while (await this.#sendNext(query, index)) if (isTurnOver()) await waitForTurn();
    for (const [subscription, request] of this.#searching) {
      // The client may have repeated the subscription meanwhile.
      if (subscription.retained !== request) continue;
      subscription.retained = undefined;
      subscription.feed.resumeRoute(subscription.route);
    }
    // After a kill, the search must not run again.
    if (this.#searching.size > 0) this.#client.session.storage?.save().catch(this.#client.fail);
    this.#searching.clear();
  }

  /** Returns whether more may follow. A `for await` would hold each event, uncounted, until the next one is read. */
  async #sendNext(query: RawSubscription, index: RouteIndex): Promise<boolean> {
    const { value: event } = await query.next();
    if (event === undefined) return false;
    // An event from after a SUBSCRIBE is in the feed, too.
    const isRecent = parseEpochMs(event.time) >= this.#recentSinceMs;
    // Older values of its topic may be among the stored events.
    if (isRecent) await this.#client.session.feed?.flushStored();
    const routes = index.match(event.topic);
    if (!this.#trySend(event, routes, isRecent)) await this.#waitToSend(event, routes, isRecent);
    return true;
  }

  /** Keeps an event that backpressure has blocked, and resolves once it is sent. */
  #waitToSend(event: RawEvent, routes: readonly Route[], isRecent: boolean): Promise<void> {
    const { host: { waiting }, fail } = this.#client;
    const reason =
      "this subscriber read too slowly: the server has no memory left for unsent large events; read faster";
    const owner = { drop: () => fail(new SlowConsumerError(markPublic(reason))) };
    return new Promise((resolve) => {
      this.#retry = () => {
        if (!this.#trySend(event, routes, isRecent)) return reserveEvent(waiting, event, owner);
        waiting.release(event, owner);
        this.#retry = undefined;
        resolve();
      };
      reserveEvent(waiting, event, owner);
    });
  }

  /** Returns `false` if the event has to wait. */
  #trySend(event: RawEvent, routes: readonly Route[], isRecent: boolean): boolean {
    const { id, time, topic } = event;
    const { packets, session } = this.#client;
    const isExact = ({ options }: SessionSubscription) => getDeliveryQos(event, options.qos) === 2;
    // The feed will deliver it after the older values, which it must not overtake.
    const queuedRoutes = isRecent ? session.feed?.findRoutesBehindOlder(event) : undefined;
    const subscriptions = session.findSubscriptions(routes).filter((key) => {
      const request = key.retained;
      if (request === undefined || request !== this.#searching.get(key)) return false;
      const { lastExact } = request;
      // An earlier connection has begun this search.
      if (lastExact !== undefined && isExact(key) && (time < lastExact.time || id === lastExact.id)) return false;
      return !isAfter(request.earlyEvents.get(topic), request.mark) && !queuedRoutes?.includes(key.route);
    });
    packets.gatherWrites();
    const result = this.#outbox.offer(event, subscriptions, "retained", this);
    if (result !== "taken") return result === "declined";
    for (const { retained } of session.storage ? subscriptions.filter(isExact) : []) {
      if (retained !== undefined) retained.lastExact = { id, time };
    }
    if (isRecent) this.#sentEvents.set(topic, { id, receivers: new WeakSet(subscriptions) });
    return true;
  }
}

/** Whether there is an event, and it is after a mark. The count of a stored one may be too low, so its time helps. */
function isAfter(event: LiveEvent | undefined, { count, maxTime }: Mark): boolean {
  return event !== undefined && (event.count >= count || (event.count >= 0 && event.time > maxTime));
}

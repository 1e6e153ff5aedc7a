/**
 * Adds, resumes and removes the subscriptions of a connected client, as far as its permissions allow.
 *
 * @module
 */
import { isTurnOver, waitForTurn } from "../../platform/async/fair_share.ts";
import type { Mqtt } from "../../protocols/mqtt/codec.ts";
import { MqttError, Reason, toMqttError } from "../../protocols/mqtt/reason.ts";
import { type BusFilters, toBusFilters } from "../../protocols/mqtt/topic.ts";
import { MqttSubscription } from "./subscription.ts";
import type { ClientHost, ConnectedClient } from "./connected_client.ts";
import { Feed, type FeedOptions } from "./feed.ts";
import type { Outbox } from "./outbox.ts";
import type { SessionSubscription, SubscriptionOptions } from "./sessions.ts";

/** Maximum number of subscriptions of a client for which the server searches the bus at the same time. */
const MAX_RETAINED_QUERIES = 8;

/** The values of the option Retain Handling that ask for retained messages. */
const RetainHandling = { always: 0, ifNew: 1 } as const;

/** Subscribes for one client. */
export class ClientSubscriber {
  readonly #client: ConnectedClient;
  readonly #outbox: Outbox;
  /** The subscriptions of the session that this connection has begun, by topic filter. */
  readonly #active = new Map<string, MqttSubscription>();
  /** The subscriptions that are queued to search for retained messages. */
  readonly #retainedQueue = new Set<MqttSubscription>();
  #runningQueries = 0;
  /** Whether the connection has closed. Then another one may use the session, so this object must not change it. */
  #hasEnded = false;
  /** Whether the quota has counted the subscriptions that the session came with. */
  #isAdmitted = false;

  constructor(client: ConnectedClient, outbox: Outbox) {
    this.#client = client;
    this.#outbox = outbox;
  }

  /** Number of subscriptions that count against the quota. */
  get filterCount(): number {
    return this.#isAdmitted ? this.#client.session.subscriptions.size : 0;
  }

  /**
   * Resumes the subscriptions of the session. Returns a function that begins to send events. Call it after the CONNACK.
   *
   * @throws {MqttError} If the server has no room for them. The session keeps them for a later connection.
   */
  async resume(): Promise<() => void> {
    const { session } = this.#client;
    // An earlier connection may have had a token with the same name and more permissions.
    for (const [filter, { feed }] of session.subscriptions) {
      if (isTurnOver()) await waitForTurn();
      if (this.#hasEnded) return () => {};
      if (!this.#mayRead(feed.options.filters)) session.unsubscribe(filter);
    }
    this.#admit(session.subscriptions.size);
    this.#isAdmitted = true;
    return await this.#activateAll(new Map(session.subscriptions));
  }

  #admit(count: number): void {
    const { host, visitor: { user } } = this.#client;
    const refusal = host.filters.admit({ filters: this.filterCount, user }, count);
    if (refusal !== undefined) throw new MqttError(Reason.quotaExceeded, refusal.message);
  }

  /**
   * Adds subscriptions, or changes their options. Answers once each of them receives every new event.
   *
   * @throws {MqttError} If the packet breaks a rule of the protocol.
   */
  async subscribe({ messageId, subscriptions, properties }: Mqtt.ISubscribePacket): Promise<void> {
    const { packets, host, id } = this.#client;
    const identifier = properties?.subscriptionIdentifier;
    if (identifier === 0) throw new MqttError(Reason.protocolError, "a subscription has the identifier 0");
    const accepted = new Map<string, SessionSubscription>();
    const granted: number[] = [];
    for (const requested of subscriptions) {
      // The first filter does not wait, so that a later PUBLISH of another client does not overtake it.
      if (granted.length > 0 && isTurnOver()) await waitForTurn();
      if (this.#hasEnded) return;
      try {
        accepted.set(requested.topic, this.#accept(requested, identifier));
        granted.push(requested.qos);
      } catch (error) {
        const refusal = toMqttError(error);
        if (refusal === undefined || refusal.reason === Reason.protocolError) throw error;
        host.report(`refuses a subscription of ${JSON.stringify(id)}: ${refusal.message}`);
        granted.push(packets.dialect.protocolVersion === 5 ? refusal.reason : Reason.unspecifiedError);
      }
    }
    const startDelivery = await this.#activateAll(accepted);
    await packets.send({ cmd: "suback", messageId, granted });
    startDelivery();
  }

  /** Removes subscriptions, and answers. */
  async unsubscribe({ messageId, unsubscriptions }: Mqtt.IUnsubscribePacket): Promise<void> {
    const { packets, session } = this.#client;
    const granted = await mapInTurns(unsubscriptions, async (filter) => {
      const subscription = this.#hasEnded ? undefined : this.#active.get(filter);
      if (subscription === undefined) return Reason.noSubscriptionExisted;
      this.#active.delete(filter);
      this.#retainedQueue.delete(subscription);
      session.unsubscribe(filter);
      await subscription.end();
      return Reason.success;
    });
    await packets.send({ cmd: "unsuback", messageId, granted });
  }

  /** Returns whether the present permissions of the client allow all its subscriptions. */
  async isPermitted(): Promise<boolean> {
    for (const { feed } of this.#client.session.subscriptions.values()) {
      if (isTurnOver()) await waitForTurn();
      if (!this.#mayRead(feed.options.filters)) return false;
    }
    return true;
  }

  /** Stops reading the bus. Resolves once another connection can resume the session. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    this.#retainedQueue.clear();
    await mapInTurns(this.#active.values(), (subscription) => subscription.end());
  }

  /** Records a subscription in the session. */
  #accept(requested: Mqtt.ISubscription, subscriptionIdentifier: number | undefined): SessionSubscription {
    const { session, host: { capabilities } } = this.#client;
    const { topic: filter, qos, nl: noLocal = false, rap: retainAsPublished = false, rh = 0 } = requested;
    const existing = session.subscriptions.get(filter);
    const filters = existing?.feed.options.filters ?? this.#authorizeFilter(filter);
    const isShared = filters.shareName !== undefined;
    if (noLocal && isShared) throw new MqttError(Reason.protocolError, "a shared subscription has the option No Local");
    if (noLocal && !capabilities.hasHeaders) {
      throw new MqttError(
        Reason.implementationSpecificError,
        "cannot leave out a client's own messages: this bus carries no headers; serve a directory or a stream",
      );
    }
    const options = { qos, noLocal, retainAsPublished, subscriptionIdentifier };
    const subscription = existing ?? this.#add(filter, filters, options);
    subscription.options = options;
    session.hasUsedNoLocal ||= noLocal;
    const wantsRetained = rh === RetainHandling.always || (rh === RetainHandling.ifNew && existing === undefined);
    subscription.needsRetained ||= wantsRetained && capabilities.hasRetained && !isShared;
    return subscription;
  }

  #add(filter: string, filters: BusFilters, options: SubscriptionOptions): SessionSubscription {
    const { id, session, host: { bus, capabilities, sharedFeeds, waiting, warn } } = this.#client;
    this.#admit(1);
    const offlineState = capabilities.canResume ? "position" : "subscription";
    const source = filters.shareName === undefined
      ? createExclusiveFeed({
        bus,
        waiting,
        filters,
        offlineState: session.lifetimeMs > 0 ? offlineState : "nothing",
        onMissed: createMissedEventLogger(warn, id),
      })
      : sharedFeeds.acquire(filter, {
        bus,
        waiting,
        filters,
        offlineState,
        onMissed: createMissedEventLogger(warn, filter),
      });
    const subscription = { ...source, options, needsRetained: false };
    session.subscriptions.set(filter, subscription);
    return subscription;
  }

  /** Converts a filter. `a/#` also matches `a`, which is left out if the client may only read the topics below it. */
  #authorizeFilter(filter: string): BusFilters {
    const all = toBusFilters(filter);
    const permitted = [all, { ...all, filters: all.filters.slice(-1) }].find((filters) => this.#mayRead(filters));
    if (permitted !== undefined) return permitted;
    throw new MqttError(Reason.notAuthorized, `the client may not subscribe to ${JSON.stringify(filter)}`);
  }

  /** A client of a shared subscription takes messages from the others, as a worker does in its group. */
  #mayRead({ filters, shareName }: BusFilters): boolean {
    const { visitor } = this.#client;
    return filters.every((filter) => visitor.maySubscribe(filter)) &&
      (shareName === undefined || visitor.mayWork(shareName));
  }

  /** Subscribes to the bus for the new ones among some subscriptions. Returns a function that begins to send events. */
  async #activateAll(states: ReadonlyMap<string, SessionSubscription>): Promise<() => void> {
    const subscribedAt = Date.now();
    const added = [...states].filter(([filter]) => !this.#active.has(filter));
    await mapInTurns(added, async ([filter, state]) => {
      // Start no subscription after `end`: nothing would cancel it.
      if (this.#hasEnded) return;
      const subscription = new MqttSubscription(state, this.#client, this.#outbox);
      this.#active.set(filter, subscription);
      await state.feed.join(subscription);
    });
    return () => {
      for (const filter of states.keys()) {
        const subscription = this.#active.get(filter);
        if (subscription === undefined || this.#hasEnded) return;
        subscription.start(subscribedAt);
        if (subscription.state.needsRetained) this.#retainedQueue.add(subscription);
        if (this.#runningQueries < MAX_RETAINED_QUERIES) this.#drainRetainedQueue().catch(this.#client.fail);
      }
    };
  }

  /** Sends the retained messages of one subscription after another. */
  async #drainRetainedQueue(): Promise<void> {
    this.#runningQueries++;
    for (const subscription of this.#retainedQueue) {
      this.#retainedQueue.delete(subscription);
      if (isTurnOver()) await waitForTurn();
      await subscription.sendRetained();
    }
    this.#runningQueries--;
  }
}

/** Returns a feed for one session, and a function that the session calls when it leaves. */
function createExclusiveFeed(options: FeedOptions): Pick<SessionSubscription, "feed" | "release"> {
  const feed = new Feed(options);
  return { feed, release: () => feed.cancel() };
}

/** Returns a function that logs missed events. A session keeps it, so it must not refer to a connection. */
function createMissedEventLogger(warn: ClientHost["warn"], subscriber: string): FeedOptions["onMissed"] {
  return ({ name, message }) => warn(name, `${JSON.stringify(subscriber)} has missed events: ${message}`);
}

/** Calls a function for each item, and waits for all results. Yields whenever the client's turn ends. */
async function mapInTurns<Item, Result>(
  items: Iterable<Item>,
  call: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Promise<Result>[] = [];
  for (const item of items) {
    if (results.length > 0 && isTurnOver()) await waitForTurn();
    const result = call(item);
    // The last line throws its error. Until then, the unhandled rejection would end the process.
    result.catch(() => {});
    results.push(result);
  }
  return await Promise.all(results);
}

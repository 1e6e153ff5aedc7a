/**
 * The subscriptions of a client, and the events that it receives.
 *
 * @module
 */
import type { BusEvent } from "../bus/event/event.ts";
import { isTurnOver, yieldToEventLoop } from "../internal/async/event_loop.ts";
import { Queue } from "../internal/async/queue.ts";
import { ClientSubscription, type Delivery, type InTurn } from "./client_subscription.ts";
import type { ConnectedClient } from "./connected_client.ts";
import { messageOfEvent } from "./protocol/message.ts";
import { encodePublish, encodeReasons, PacketType, type SubscribeFilter } from "./protocol/packet.ts";
import type { Properties } from "./protocol/properties.ts";
import { MqttError, Reason, toMqttError } from "./protocol/reason.ts";
import { type BusFilters, busFiltersOf } from "./protocol/topic.ts";

/** Maximum number of messages that a client has yet to acknowledge. */
const MAX_IN_FLIGHT = 100;

/** Maximum number of subscriptions of a client for which the server searches the bus at the same time. */
const MAX_SEARCHES = 8;

const DELIVERED: Delivery = { acknowledged: Promise.resolve() };

/** Subscribes for one client. */
export class ClientSubscriber {
  readonly #client: ConnectedClient;
  readonly #inFlight: InFlight;
  readonly #maxPacketBytes: number;
  /** Each promise resolves when some earlier subscriptions have the last events of their topics. */
  readonly #searches = Array.from({ length: MAX_SEARCHES }, () => Promise.resolve());
  #lastSearch = 0;
  /** Whether the connection has closed. Then another one may use the session, so this object must not change it. */
  #hasEnded = false;

  /**
   * @param client the client
   * @param properties of its CONNECT, which have its limits
   */
  constructor(client: ConnectedClient, { receiveMaximum = Infinity, maximumPacketSize = Infinity }: Properties) {
    this.#client = client;
    this.#inFlight = new InFlight(Math.min(receiveMaximum, MAX_IN_FLIGHT));
    this.#maxPacketBytes = maximumPacketSize;
  }

  /**
   * Resumes the subscriptions of the session. Returns a function that begins to send events. Call it after the CONNACK.
   */
  async resume(): Promise<() => void> {
    const { subscriptions } = this.#client.session;
    // An earlier connection may have had a token with the same name and more permissions.
    for (const [filter, subscription] of subscriptions) {
      if (isTurnOver()) await yieldToEventLoop();
      if (this.#hasEnded) return () => {};
      if (!this.#mayRead(subscription)) subscriptions.delete(filter);
    }
    return await this.#beginAll(new Set(subscriptions.values()));
  }

  /** Adds subscriptions. Answers once each of them receives every new event. */
  async subscribe(id: number, filters: readonly SubscribeFilter[]): Promise<void> {
    const { packets, session, host } = this.#client;
    const added = new Set<ClientSubscription>();
    const known = new Set<ClientSubscription>();
    const reasons: number[] = [];
    for (const asked of filters) {
      if (isTurnOver()) await yieldToEventLoop();
      if (this.#hasEnded) return;
      try {
        const old = session.subscriptions.get(asked.filter);
        const subscription = old ?? this.#add(asked);
        subscription.qos = Math.min(asked.qos, 1);
        if (asked.retainHandling === 0 || (asked.retainHandling === 1 && old === undefined)) subscription.oweLatest();
        if (old === undefined) added.add(subscription);
        else if (!added.has(old)) known.add(old);
        reasons.push(subscription.qos);
      } catch (error) {
        const refusal = toMqttError(error);
        if (refusal === undefined) throw error;
        host.report(`refuses a subscription of ${JSON.stringify(this.#client.id)}: ${refusal.message}`);
        reasons.push(refusal.reason);
      }
    }
    const begin = await this.#beginAll(added);
    await packets.write(encodeReasons(packets.version, PacketType.suback, id, reasons));
    begin();
    for (const subscription of known) this.#run(subscription.sendLatest(this.#deliver, this.#inTurn));
  }

  /** Removes subscriptions, and answers. */
  async unsubscribe(id: number, filters: readonly string[]): Promise<void> {
    const { packets, session: { subscriptions } } = this.#client;
    const reasons = await inTurns(filters, async (filter) => {
      const subscription = this.#hasEnded ? undefined : subscriptions.get(filter);
      if (subscription === undefined) return Reason.noSubscriptionExisted;
      subscriptions.delete(filter);
      await subscription.end();
      return Reason.success;
    });
    await packets.write(encodeReasons(packets.version, PacketType.unsuback, id, reasons));
  }

  /** Returns whether the present permissions of the client allow all its subscriptions. */
  async isPermitted(): Promise<boolean> {
    for (const subscription of this.#client.session.subscriptions.values()) {
      if (isTurnOver()) await yieldToEventLoop();
      if (!this.#mayRead(subscription)) return false;
    }
    return true;
  }

  #mayRead({ filters }: ClientSubscription): boolean {
    return filters.filters.every((filter) => this.#maySubscribe(filter));
  }

  /** Records that the client has acknowledged a message. */
  acknowledge(id: number): void {
    this.#inFlight.acknowledge(id);
  }

  /** Stops reading the bus. Resolves once another connection can resume the session. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    await inTurns(this.#client.session.subscriptions.values(), (subscription) => subscription.end());
  }

  #add({ filter, noLocal }: SubscribeFilter): ClientSubscription {
    const { id, session, host: { bus, capabilities, maxSubscriptions, warn } } = this.#client;
    if (session.subscriptions.size >= maxSubscriptions) {
      throw new MqttError(Reason.quotaExceeded, `a client may have ${maxSubscriptions} subscriptions`);
    }
    if (noLocal) {
      throw new MqttError(Reason.implementationSpecificError, "this server cannot leave out a client's own messages");
    }
    const subscription = new ClientSubscription({
      bus,
      capabilities,
      filters: this.#permitted(filter),
      qos: 0,
      isDurable: session.lifetimeMs > 0,
      onMissed: ({ name, message }) => warn(name, `${JSON.stringify(id)} has missed events: ${message}`),
    });
    session.subscriptions.set(filter, subscription);
    return subscription;
  }

  /** Converts a filter. `a/#` also matches `a`, which is left out if the client may only read the topics below it. */
  #permitted(filter: string): BusFilters {
    const { filters, isOneLevel } = busFiltersOf(filter);
    const permitted = filters.filter((filter) => this.#maySubscribe(filter));
    if (permitted.at(-1) === filters.at(-1)) return { filters: permitted, isOneLevel };
    throw new MqttError(Reason.notAuthorized, `the client may not subscribe to ${JSON.stringify(filter)}`);
  }

  #maySubscribe(filter: string): boolean {
    return this.#client.access?.maySubscribe(filter) ?? true;
  }

  /** Subscribes to the bus. Returns a function that begins to send events. */
  async #beginAll(subscriptions: ReadonlySet<ClientSubscription>): Promise<() => void> {
    this.#client.host.filters.add(subscriptions.size);
    const all = await inTurns(subscriptions, async (subscription) => {
      // After `end`, nothing would cancel it.
      if (this.#hasEnded) return () => {};
      const live = await subscription.begin();
      return () => this.#run(subscription.run(live, this.#deliver, this.#inTurn));
    });
    return () => all.forEach((run) => run());
  }

  /** Closes the connection if a subscription breaks. The client then connects again and resumes. */
  #run(running: Promise<void>): void {
    running.catch(this.#client.fail);
  }

  /** Searches the bus for a few subscriptions at a time. A client may have a thousand. */
  readonly #inTurn: InTurn = (send) => {
    const at = this.#lastSearch = (this.#lastSearch + 1) % MAX_SEARCHES;
    return this.#searches[at] = this.#searches[at].then(() => this.#hasEnded ? undefined : send());
  };

  /** Sends an event. Skips it if the client may not have it or cannot read it. */
  readonly #deliver = async (event: BusEvent, qos: number, retain: boolean): Promise<Delivery> => {
    const { packets, access } = this.#client;
    const message = messageOfEvent(event, qos, retain);
    if (message === undefined || access?.mayReceive(event.topic) === false) return DELIVERED;
    const sent = qos === 0 ? undefined : await this.#inFlight.add();
    while (packets.full !== undefined) await packets.full;
    const packet = encodePublish(packets.version, message, sent?.id ?? 0);
    if (packet.length > this.#maxPacketBytes) {
      if (sent !== undefined) this.#inFlight.acknowledge(sent.id);
      return DELIVERED;
    }
    await packets.write(packet);
    return sent ?? DELIVERED;
  };
}

/** Calls a function for each item, and waits for all results. Other clients have their turn between the calls. */
async function inTurns<Item, Result>(items: Iterable<Item>, call: (item: Item) => Promise<Result>): Promise<Result[]> {
  const results: Promise<Result>[] = [];
  for (const item of items) {
    if (isTurnOver()) await yieldToEventLoop();
    const result = call(item);
    // The last line throws its error. Until then, the unhandled rejection would end the process.
    result.catch(() => {});
    results.push(result);
  }
  return await Promise.all(results);
}

/** Maximum identifier of a packet. */
const MAX_ID = 65_535;

/** A message that is being sent. */
export interface SentMessage {
  /** Identifier of its packet. */
  readonly id: number;
  /** Resolves when the client has acknowledged it. */
  readonly acknowledged: Promise<void>;
}

/**
 * The messages that a client has yet to acknowledge. Their number is limited, so a client that does not acknowledge
 * gets no more.
 */
class InFlight {
  readonly #max: number;
  readonly #sent = new Map<number, () => void>();
  readonly #waiting = new Queue<() => void>();
  #last = 0;

  /** @param max maximum number of messages in flight, at most 65,534 */
  constructor(max: number) {
    this.#max = max;
  }

  /** Waits until another message may be sent, and returns its identifier. */
  async add(): Promise<SentMessage> {
    while (this.#sent.size >= this.#max) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    do this.#last = this.#last % MAX_ID + 1; while (this.#sent.has(this.#last));
    const { promise: acknowledged, resolve } = Promise.withResolvers<void>();
    this.#sent.set(this.#last, resolve);
    return { id: this.#last, acknowledged };
  }

  /** Records that the client has acknowledged a message. Does nothing if there is no such message. */
  acknowledge(id: number): void {
    this.#sent.get(id)?.();
    if (this.#sent.delete(id)) this.#waiting.shift()?.();
  }
}

/**
 * The sessions of a server: its state for each client. A session can outlast its connection, so that the client
 * resumes. The will of the client can wait for that.
 *
 * @module
 */
import type { StartPosition } from "../../core/bus/position/position.ts";
import { estimateQueuedBytes } from "../../core/bus/subscription/subscription.ts";
import type { RawEvent } from "../../core/event/event.ts";
import type { MemoryOwner, SendBufferBudget } from "../../platform/runtime/memory_budget.ts";
import type { Mqtt } from "../../protocols/mqtt/codec.ts";
import type { Feed, FeedOptions, RouteLease } from "./feed.ts";
import type { Mark, Route } from "./route.ts";

/** The connection of a session, as {@linkcode Sessions} uses it. */
export interface SessionOwner {
  /** Closes the connection, since the client has opened another one. Resolves once the session is free. */
  takeOver(): Promise<void>;
}

/** Options of a subscription, by their names in the standard. */
export interface SubscriptionOptions {
  /** Maximum quality of service. */
  readonly qos: Mqtt.QoS;
  /** Whether the client does not want its own messages. */
  readonly noLocal: boolean;
  /** Whether live messages keep the retain flag of their publisher. */
  readonly retainAsPublished: boolean;
  /** A number of the client, which each message carries. */
  readonly subscriptionIdentifier: number | undefined;
}

/** A topic filter that a client has subscribed to. */
export interface SessionSubscription extends RouteLease {
  /** The options of the last SUBSCRIBE. */
  options: SubscriptionOptions;
  /** The request for the retained messages, until the client has received them. */
  retained?: RetainedRequest | undefined;
}

/** The time of a live event, and the count of the mark before it. */
export type LiveEvent = { readonly time: string; readonly count: number };

/** The request of a SUBSCRIBE for retained messages. It outlasts a connection that closes before the search ends. */
export interface RetainedRequest {
  /** When it has arrived, in milliseconds since 1970. */
  readonly epochMs: number;
  /** Where it has arrived among the events. */
  readonly mark: Mark;
  /** The last live event of each topic that has overtaken the search. Requests that wait together share the map. */
  readonly earlyEvents: Map<string, LiveEvent>;
}

/** The flags of a message, and where the bus has its event. */
export interface Delivery {
  readonly qos: Mqtt.QoS;
  readonly retain: boolean;
  /** The identifiers of all subscriptions that match, if they have any. */
  readonly subscriptionIdentifier: number[] | undefined;
  readonly event: Pick<RawEvent, "id" | "time" | "topic">;
  /** A position before the event. */
  readonly from: StartPosition;
  /** Receives the gap if the event has been removed. */
  readonly onMissed: FeedOptions["onMissed"];
  /** The event itself, if the bus cannot return it again. */
  readonly cached?: CachedEvent;
}

/** An event that the server keeps until a client has acknowledged it, or the memory is needed. */
export class CachedEvent implements MemoryOwner {
  /** The event, until it is dropped. */
  event: RawEvent | undefined;
  readonly #memory: SendBufferBudget;

  /** @param memory the budget that the event's bytes are charged to, once for all sessions and connections */
  constructor(event: RawEvent, memory: SendBufferBudget) {
    this.event = event;
    this.#memory = memory;
    memory.reserve(event.payload, estimateQueuedBytes(event), this);
  }

  drop(): void {
    if (this.event !== undefined) this.#memory.release(this.event.payload, this);
    this.event = undefined;
  }
}

/** The state of a client, which can outlast its connection. */
export class MqttSession {
  /** The events of all subscriptions that are not shared, once there has been one. */
  feed: Feed | undefined;
  /** The subscriptions by topic filter. */
  readonly subscriptions = new Map<string, SessionSubscription>();
  /**
   * The received messages with quality of service 2, by their identifiers, with the answer of the bus. The client may
   * send them again until it releases them.
   */
  readonly awaitingPubrel = new Map<number, Promise<unknown>>();
  /**
   * The messages that the client has yet to acknowledge, by their identifiers, the oldest first. One of quality 2 is
   * `"released"` from its PUBREC to its PUBCOMP.
   */
  readonly inFlight = new Map<number, Delivery | "released">();
  /** The identifier of the last message to the client. */
  lastPacketId = 0;
  /** Whether the events of the client must name it, so that its subscriptions can leave them out. */
  hasUsedNoLocal = false;
  /** How long the session outlasts its connection, in milliseconds. */
  lifetimeMs = 0;

  /** Returns the subscriptions that the session still has for some routes. */
  findSubscriptions(routes: readonly Route[]): SessionSubscription[] {
    const found = [];
    for (const route of routes) {
      const subscription = this.subscriptions.get(route.text);
      if (subscription?.route === route) found.push(subscription);
    }
    return found;
  }

  /** Removes a subscription. */
  unsubscribe(filter: string): void {
    this.subscriptions.get(filter)?.release();
    this.subscriptions.delete(filter);
  }

  /** Records that a message in flight is not sent again. With `"released"`, its identifier stays in use. */
  settle(id: number, state?: "released"): void {
    const delivery = this.inFlight.get(id);
    if (typeof delivery === "object") delivery.cached?.drop();
    if (state === undefined) this.inFlight.delete(id);
    else this.inFlight.set(id, state);
  }

  /** Removes all subscriptions and messages in flight. */
  end(): void {
    for (const id of this.inFlight.keys()) this.settle(id);
    for (const filter of this.subscriptions.keys()) this.unsubscribe(filter);
  }
}

/** The message that the server publishes for a client whose connection has broken. */
export interface Will {
  /** How long the server waits for the client to return, in milliseconds. */
  readonly delayMs: number;
  /** Approximate memory of the will, in bytes. */
  readonly bytes: number;
  /** Publishes the will. Never rejects. */
  readonly publish: () => Promise<void>;
}

/** The session of an offline client. */
interface OfflineSession {
  readonly session: MqttSession;
  /** When the connection has closed, in milliseconds since 1970. */
  readonly disconnectedAt: number;
  /** The will, until it is published. */
  will: Will | undefined;
  /**
   * The session's share of the limit: 1, and its subscriptions, messages and kilobytes of will at that moment. The
   * session may shrink later, when the bus refuses a message.
   */
  readonly size: number;
}

/** Returns the name of the token in the name of a session. */
function parseUser(name: string): string {
  return name.split(" ", 1)[0];
}

/** The sessions by name: that of the client's token, a space, and its client identifier. */
export class Sessions {
  readonly #owners = new Map<string, SessionOwner>();
  /** The sessions of offline clients, the oldest first. */
  readonly #offline = new Map<string, OfflineSession>();
  #offlineSize = 0;
  /** The offline sessions of each token's name, the oldest first, and their size. */
  readonly #offlineByUser = new Map<string, { readonly names: Set<string>; size: number }>();
  readonly #maxOfflineSize: number;
  readonly #onEvict: () => void;

  /**
   * @param maxOfflineSize maximum number of sessions of offline clients, with their subscriptions and messages. Beyond
   *   it, the user with the most loses the oldest
   * @param onEvict called for each session that is lost in that way
   */
  constructor(maxOfflineSize: number, onEvict = () => {}) {
    this.#maxOfflineSize = maxOfflineSize;
    this.#onEvict = onEvict;
  }

  /** Closes the connection that has a session, if one has. */
  async disconnect(name: string): Promise<void> {
    await this.#owners.get(name)?.takeOver();
  }

  /**
   * Opens the session of a client, and closes any other connection that has a session of that name. Another connection
   * with that name closes.
   *
   * @returns the session, and whether it already existed
   */
  async open(
    name: string,
    owner: SessionOwner,
    { isClean, lifetimeMs }: { readonly isClean: boolean; readonly lifetimeMs: number },
  ): Promise<{ readonly session: MqttSession; readonly isPresent: boolean }> {
    // Check again after each wait, since another connection may have taken the session first.
    for (let other; (other = this.#owners.get(name)) !== undefined;) await other.takeOver();
    this.#owners.set(name, owner);
    await this.#expire(name, isClean ? Infinity : Date.now());
    const offline = this.#takeOfflineSession(name);
    const session = offline?.session ?? new MqttSession();
    session.lifetimeMs = lifetimeMs;
    return { session, isPresent: offline !== undefined };
  }

  /**
   * Records that the connection of a session has closed.
   *
   * @param will the will to publish after its delay, or when the session ends, unless the client has resumed the
   *   session
   */
  async release(name: string, session: MqttSession, will?: Will): Promise<void> {
    const { subscriptions, awaitingPubrel, inFlight } = session;
    const earlyEvents = new Set(subscriptions.values().map(({ retained }) => retained?.earlyEvents));
    let size = 1 + subscriptions.size + awaitingPubrel.size + inFlight.size + Math.floor((will?.bytes ?? 0) / 1024);
    for (const events of earlyEvents) size += events?.size ?? 0;
    this.#offline.set(name, { session, disconnectedAt: Date.now(), will, size });
    this.#offlineSize += size;
    const user = this.#offlineByUser.get(parseUser(name)) ?? { names: new Set(), size: 0 };
    this.#offlineByUser.set(parseUser(name), { names: user.names.add(name), size: user.size + size });
    // The will comes before the messages of the next connection.
    await this.#expire(name, Date.now());
    this.#owners.delete(name);
    while (this.#offlineSize > this.#maxOfflineSize) {
      const { names: [oldest] } = this.#offlineByUser.values().reduce((a, b) => b.size > a.size ? b : a);
      this.#expire(oldest, Infinity);
      this.#onEvict();
    }
  }

  /**
   * Publishes the wills that are due, and removes the sessions that have expired.
   *
   * @param now milliseconds since 1970; `Infinity` ends all sessions of offline clients
   */
  async expire(now: number): Promise<void> {
    const wills = this.#offline.keys().map((name) => this.#expire(name, now));
    await Promise.all(wills.filter((publishing) => publishing !== undefined));
  }

  #expire(name: string, now: number): Promise<void> | undefined {
    const offline = this.#offline.get(name);
    if (offline === undefined) return undefined;
    const { session, disconnectedAt, will } = offline;
    const offlineMs = Math.max(now - disconnectedAt, 0);
    if (offlineMs >= session.lifetimeMs) this.#takeOfflineSession(name)?.session.end();
    if (will === undefined || offlineMs < Math.min(will.delayMs, session.lifetimeMs)) return undefined;
    offline.will = undefined;
    return will.publish();
  }

  #takeOfflineSession(name: string): OfflineSession | undefined {
    const offline = this.#offline.get(name);
    const user = this.#offlineByUser.get(parseUser(name));
    if (offline === undefined || user === undefined) return undefined;
    this.#offline.delete(name);
    this.#offlineSize -= offline.size;
    user.names.delete(name);
    user.size -= offline.size;
    if (user.names.size === 0) this.#offlineByUser.delete(parseUser(name));
    return offline;
  }
}

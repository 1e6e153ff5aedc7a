/**
 * The state of a server for one client. It can outlast the connection, so that the client resumes.
 *
 * @module
 */
import type { SessionName } from "../../core/bus/session_store.ts";
import type { RawEvent } from "../../core/event/event.ts";
import type { Mqtt } from "../../protocols/mqtt/codec.ts";
import type { Delivery } from "./delivery.ts";
import type { Feed, RouteHandle } from "./feed.ts";
import { ReceivedMessages } from "./received_messages.ts";
import type { Mark, Route } from "./route.ts";
import type { SavedSession } from "./saved_session.ts";
import type { SessionProducer } from "./session_producer.ts";
import type { Share } from "./share.ts";

/** Returns the name of a session. Clients with other tokens cannot take it over. The name in a token has no space. */
export function formatSessionName({ user, client }: SessionName): string {
  return `${user} ${client}`;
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
export interface SessionSubscription extends RouteHandle {
  /** Set for a shared subscription. */
  readonly share?: Share;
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
  /** The last event that a stored session has got with quality of service 2. Its bus returns them by date. */
  lastExact?: Pick<RawEvent, "id" | "time"> | undefined;
}

/** A message that a client has yet to acknowledge. */
export interface SentMessage extends Delivery {
  /** The shared subscription that it has come from. */
  readonly share?: Share | undefined;
}

/** The copy of a session that its bus stores. */
export interface SessionStorage extends SavedSession {
  /** The numbers of the client's messages with quality of service 2. */
  readonly producer: SessionProducer;
  /** Lets the next periodic save include the session, and the subscription with a filter. */
  markChanged(filter?: string): void;
  /** Resolves once the session is on the disk, with the changes of the current task. */
  save(): Promise<void>;
}

/** The state of a client, which can outlast its connection. */
export class MqttSession {
  /** The events of all subscriptions that are not shared, once there has been one. */
  feed: Feed | undefined;
  /** The subscriptions by topic filter. */
  readonly subscriptions = new Map<string, SessionSubscription>();
  readonly awaitingPubrel = new ReceivedMessages();
  /**
   * The messages that the client has yet to acknowledge, by their identifiers, the oldest first. One of quality 2 is
   * `"released"` from its PUBREC to its PUBCOMP.
   */
  readonly inFlight = new Map<number, SentMessage | "released">();
  /** The identifier of the last message to the client. */
  lastPacketId = 0;
  /** Whether the events of the client must name it, so that its subscriptions can leave them out. */
  hasUsedNoLocal = false;
  /** How long the session outlasts its connection, in milliseconds. */
  lifetimeMs = 0;
  /** Set if the bus stores the session. */
  storage: SessionStorage | undefined;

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
    this.storage?.markChanged(filter);
  }

  /** Records that a message in flight is not sent again. With `"released"`, its identifier stays in use. */
  settle(id: number, state?: "released"): void {
    const delivery = this.inFlight.get(id);
    if (typeof delivery === "object") {
      delivery.cached?.drop();
      delivery.share?.inFlight.delete(delivery);
    }
    if (state === undefined) this.inFlight.delete(id);
    else this.inFlight.set(id, state);
    this.storage?.markChanged();
  }

  /** Becomes the holder of its shares, and returns them. */
  holdShares(): Share[] {
    const shares = this.subscriptions.values().map(({ share }) => share).filter((it) => it !== undefined).toArray();
    for (const share of shares) share.holder = this.storage;
    return shares;
  }

  /** Leaves the shared messages with quality of service 1 to the other clients. Call it when the connection ends. */
  passOnSharedMessages(): void {
    for (const [id, sent] of this.inFlight) {
      if (sent !== "released" && sent.share?.takeBack(sent)) this.inFlight.delete(id);
    }
  }

  /** Removes all subscriptions and messages in flight. */
  end(): void {
    for (const id of this.inFlight.keys()) this.settle(id);
    for (const filter of this.subscriptions.keys()) this.unsubscribe(filter);
  }
}

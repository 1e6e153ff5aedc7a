/// <reference lib="dom" />
/**
 * The page's connection to the hub that serves it.
 *
 * @module
 */
import { type HubAddress, parseHubAddress } from "../backends/hub/address.ts";
import { formatHttpRefusal, resolveHubPath, sendHubRequest } from "../backends/hub/http_request.ts";
import { HubDelayedEvents, HubGroups } from "../backends/hub/hub_api.ts";
import { HubClient } from "../backends/hub/hub_client.ts";
import type { ClientSubscription } from "../backends/hub/subscriptions.ts";
import { createUrlTransport } from "../backends/hub/transport.ts";
import type { Published, RawSubscribeOptions } from "../core/bus/bus.ts";
import type { StorageUsage } from "../core/bus/catalog.ts";
import { GapError } from "../core/event/errors.ts";
import { checkTopic } from "../core/event/topic.ts";
import { filterCovers, isLiteral } from "../core/filter/filter.ts";
import { BusError, classifyHttpStatus } from "../platform/errors/bus_error.ts";
import { errorMessage } from "../platform/runtime/errors.ts";
import { formatJsonEnvelope } from "../protocols/hub/envelope.ts";
import { CLOSE_TRY_AGAIN_LATER, CLOSE_UNAUTHORIZED } from "../protocols/hub/close_codes.ts";
import type { PageEvent } from "./events/ring.ts";
import { type ReadStored, readStored } from "./events/stored.ts";

/** Number of stored events that a new page begins with. */
const INITIAL_REPLAY_EVENTS = 50;
/** Minimum number of ids kept to detect duplicates. The list is trimmed at twice this length. */
const DEDUPLICATION_WINDOW_EVENTS = 10_000;

const MATCH_ALL: readonly string[] = [">"];

/**
 * The hub that serves this page, perhaps under a path. The address ends with a slash only if that of the page does,
 * since a WebSocket follows no redirect. The browser sends the token in a cookie.
 */
export const HUB_ADDRESS: HubAddress = parseHubAddress(location.origin + location.pathname);

/** State of the connection. */
export type ConnectionState =
  | { readonly is: "connecting" }
  /** Connected; the hub is replaying events. */
  | { readonly is: "joining" }
  | { readonly is: "connected" }
  /** Not connected until the next attempt, at a time in milliseconds since 1970. */
  | { readonly is: "waiting"; readonly until: number; readonly outage?: string }
  /** The hub requires a token, or has refused the one that the page sent. */
  | { readonly is: "refused"; readonly hadToken: boolean };

/** Callbacks of the connection. */
export interface ConnectionListener {
  /** The state has changed. */
  onStateChange(state: ConnectionState): void;
  /** The first subscription, or another one for a new token, has begun. */
  onSubscribed(): void;
  /** An event has been received, or the notice that it has expired. A live one was published just now. */
  onEvent(event: PageEvent, isLive: boolean): void;
  /** The hub could not resume, so events may have been missed. */
  onResumeFailure(): void;
  /** Events had been removed before the page could receive them. `until` is the time of the last one. */
  onGap(until: string): void;
  /** The bus keeps no events, so the page shows only those published from now on. */
  onNoStorage(): void;
  /** The user may not read any event. */
  onForbidden(reason: string): void;
  /** The hub reported another error. */
  onError(reason: string): void;
}

/** A connection that reconnects, and then resumes. */
export class Connection {
  /** The delayed and the recurring events that the user may see. */
  readonly later: HubDelayedEvents = new HubDelayedEvents(createUrlTransport(HUB_ADDRESS));
  /** The work groups that the user may see. */
  readonly groups: HubGroups = new HubGroups(createUrlTransport(HUB_ADDRESS));
  readonly #listener: ConnectionListener;
  /** Filters for every event that the user may read. */
  #filters: readonly string[] = MATCH_ALL;
  #client: HubClient;
  /** Whether the last attempt to connect failed, or the connection has closed. */
  #isDisconnected = false;
  /** Settles when the hub has confirmed or refused the page's subscription. */
  #subscribing: Promise<void> = Promise.resolve();
  /** Ids of the latest events: a new client may replay events that an earlier one has delivered. */
  #recentIds: string[] = [];

  /** @param listener callbacks, never called before the constructor has returned */
  constructor(listener: ConnectionListener) {
    this.#listener = listener;
    this.#client = this.#connect();
  }

  /** Connects without waiting for the next attempt. */
  connectNow(): void {
    if (this.#client.connection !== undefined || this.#client.failure !== undefined) return;
    this.#listener.onStateChange({ is: "connecting" });
    this.#client.reconnectNow();
  }

  /**
   * Connects with a token, which the browser keeps in a cookie until it is closed.
   *
   * @throws {BusError} If the token cannot be sent or checked, or does not fit in a cookie.
   * @throws {TypeError} If the hub does not answer.
   */
  async logIn(token: string): Promise<void> {
    const response = await sendHubRequest(parseHubAddress(HUB_ADDRESS.url, token), "POST", "login", undefined);
    const { status } = response;
    if (status === 400 || status === 431 || status >= 500) {
      throw new BusError(classifyHttpStatus(status), formatHttpRefusal(response));
    }
    if (status === 401) return this.#listener.onStateChange({ is: "refused", hadToken: true });
    this.#listener.onStateChange({ is: "connecting" });
    this.#filters = MATCH_ALL;
    this.#client.close();
    this.#client = this.#connect();
  }

  /**
   * Reads events that the bus keeps. If the filters match more than the user may read, this returns every event that
   * the user may read. So the caller has to filter them.
   */
  readonly read: ReadStored = (request, onEvent, signal) => {
    const mayRead = (filter: string) => this.#filters.some((allowed) => filterCovers(allowed, filter));
    const wanted = request.filters.filter((filter) => !isLiteral(filter) || mayRead(filter));
    const filters = wanted.every(mayRead) ? wanted : this.#filters;
    return readStored(HUB_ADDRESS, { ...request, filters }, onEvent, signal);
  };

  /**
   * Publishes an event.
   *
   * @param json the payload as JSON, on one line
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {BusError} If there is no connection, or the hub refuses the event.
   */
  async publish(topic: string, json: string): Promise<Published> {
    checkTopic(topic);
    if (this.#isDisconnected) throw new BusError("unavailable", "There is no connection to the hub now.");
    // An event that is published before the page has subscribed would not appear in it.
    await this.#subscribing;
    return await this.#client.events.publish(topic, formatJsonEnvelope(topic, json));
  }

  #connect(): HubClient {
    const listener = this.#listener;
    const client = new HubClient({ ...createUrlTransport(HUB_ADDRESS), name: "the hub" });
    let hadToken = false;
    client.observers.add({
      onOpen: async (connection) => {
        this.#isDisconnected = false;
        listener.onStateChange({ is: "joining" });
        await Promise.allSettled([this.#subscribing, ...Array.from(client.subscriptions, ({ ready }) => ready)]);
        if (connection.isOpen) listener.onStateChange({ is: "connected" });
      },
      onDisconnect: ({ code, reason }, retryMs) => {
        this.#isDisconnected = true;
        hadToken = code === CLOSE_UNAUTHORIZED;
        const outage = code === CLOSE_TRY_AGAIN_LATER ? reason : undefined;
        if (retryMs !== undefined) listener.onStateChange({ is: "waiting", until: Date.now() + retryMs, outage });
      },
      onEnd({ code }) {
        if (code === "forbidden") listener.onStateChange({ is: "refused", hadToken });
      },
    });
    this.#subscribing = this.#subscribe(client, { last: INITIAL_REPLAY_EVENTS });
    return client;
  }

  /** Subscribes to all topics that the user may read, with a replay if the bus stores events. */
  async #subscribe(client: HubClient, from: RawSubscribeOptions["from"]): Promise<void> {
    try {
      await this.#follow(client, from).ready;
      this.#listener.onSubscribed();
    } catch (error) {
      if (client.failure !== undefined) return;
      const filters = await fetchAccessInfo().then(({ subscribe }) => subscribe, () => MATCH_ALL);
      if (client.failure !== undefined) return;
      const isRestricted = !filters.includes(">") && this.#filters === MATCH_ALL;
      if (isRestricted) this.#filters = filters;
      if (filters.length === 0 || (from === "now" && !isRestricted)) {
        this.#listener.onSubscribed();
        return this.#listener.onForbidden(errorMessage(error));
      }
      // If the user may read every event, the hub has refused because its bus keeps none to replay.
      if (!isRestricted) this.#listener.onNoStorage();
      await this.#subscribe(client, isRestricted ? from : "now");
    }
  }

  #follow(client: HubClient, from: RawSubscribeOptions["from"]): ClientSubscription {
    const listener = this.#listener;
    const delivered = new Set(this.#recentIds);
    const reportResumeFailure = () => {
      // A bus that stores no events counts its ids from the start when the hub is restarted.
      this.#recentIds = [];
      delivered.clear();
      listener.onResumeFailure();
    };
    let wasConfirmed = false;
    const subscription: ClientSubscription = client.subscriptions.add({
      filters: this.#filters,
      from,
      includeExpired: true,
      onEvent: ({ topic, envelope: { at = "", time = "", deadline }, text }) => {
        if (delivered.has(at)) return;
        // Trims many ids at once, since each trim copies the list.
        if (this.#recentIds.push(at) === 2 * DEDUPLICATION_WINDOW_EVENTS) {
          this.#recentIds = this.#recentIds.slice(DEDUPLICATION_WINDOW_EVENTS);
        }
        listener.onEvent({ id: at, topic, time, line: text, deadline }, subscription.isConfirmed);
      },
      onLoss(error, position) {
        if (!(error instanceof GapError)) listener.onError(error.message);
        else if (position === undefined) reportResumeFailure();
        else listener.onGap(error.until.time);
      },
      onFailure: ({ code }) => {
        if (!wasConfirmed || client.failure !== undefined) return;
        // The hub has come back with another bus, or with other permissions.
        if (code !== "forbidden") reportResumeFailure();
        this.#filters = MATCH_ALL;
        this.#subscribing = this.#subscribe(client, code === "forbidden" ? from : "now");
      },
    });
    subscription.ready.then(() => wasConfirmed = true, () => {});
    return subscription;
  }
}

/** The permissions of the user. */
export interface AccessInfo {
  /** Filters that match every event that the user may read. */
  readonly subscribe: readonly string[];
  /** Number of connected clients; `undefined` if the user may not see them. */
  readonly clients?: number;
  /** The size of the bus, if it is on the disk of the hub, and the user may read all topics. */
  readonly storage?: StorageUsage;
  /** Why the hub cannot use its bus; `undefined` if it can. */
  readonly outage?: string;
}

/** Returns whether the user may read too many topics to load them all; `false` if the hub does not answer. */
export function fetchHasManyTopics(): Promise<boolean> {
  return fetch(`${resolveHubPath(HUB_ADDRESS, "access")}?include=topics`)
    .then((response) => response.json()).then(({ hasManyTopics }) => hasManyTopics === true, () => false);
}

/**
 * Returns what the user may read.
 *
 * @throws {Error} If the hub does not answer, or does not know the token.
 */
export async function fetchAccessInfo(): Promise<AccessInfo> {
  return await (await fetch(resolveHubPath(HUB_ADDRESS, "access"))).json();
}

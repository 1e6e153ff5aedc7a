/// <reference lib="dom" />
/**
 * The page's connection to the hub that serves it.
 *
 * @module
 */
import { type HubAddress, parseHubAddress } from "../backends/hub/address.ts";
import { fetchAccessStatus } from "../backends/hub/connect_error.ts";
import { sendHubRequest } from "../backends/hub/http_request.ts";
import { HubClient } from "../backends/hub/hub_client.ts";
import { HubDelayedEvents } from "../backends/hub/hub_delayed_events.ts";
import { HubGroups } from "../backends/hub/hub_groups.ts";
import { createUrlTransport } from "../backends/hub/transport.ts";
import type { Published, SubscribeOptions } from "../core/bus/bus.ts";
import { checkTopic } from "../core/event/topic.ts";
import { filterCovers } from "../core/filter/filter.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { formatEnvelope } from "../protocols/hub/envelope.ts";
import { CLOSE_UNAUTHORIZED } from "../protocols/hub/subprotocols.ts";
import type { PageEvent } from "./events/ring.ts";
import { type ReadStored, readStored } from "./events/stored.ts";

/** Number of stored events that a new page begins with. */
const INITIAL_REPLAY_EVENTS = 50;
/** Minimum number of ids kept to detect duplicates. The list is trimmed at twice this length. */
const DEDUPLICATION_WINDOW_EVENTS = 10_000;

const MATCH_ALL: readonly string[] = [">"];

const utf8 = new TextEncoder();

/** The browser adds the cookie with the token. */
const HUB_ADDRESS = resolveHubAddress();

/** State of the connection. */
export type ConnectionState =
  | { readonly is: "connecting" }
  /** Connected; the hub is replaying events. */
  | { readonly is: "joining" }
  | { readonly is: "connected" }
  /** Not connected until the next attempt, at a time in milliseconds since 1970. */
  | { readonly is: "waiting"; readonly until: number; readonly outage?: string }
  /** The hub wants a token, or another one. */
  | { readonly is: "refused"; readonly hadToken: boolean };

/** Callbacks of the connection. */
export interface ConnectionListener {
  /** The state has changed. */
  onStateChange(state: ConnectionState): void;
  /** The first subscription, or another one for a new token, has begun. */
  onSubscribed(): void;
  /** An event has been received. A live one was published just now. */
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

/** Close code of a hub that cannot serve the page now, for example because it has lost its bus. */
const CLOSE_TRY_AGAIN_LATER = 1013;

/** A connection that reconnects, and then resumes. */
export class Connection {
  readonly #listener: ConnectionListener;
  /** Filters for every event that the user may read. */
  #filters: readonly string[] = MATCH_ALL;
  #client: HubClient;
  /** Whether the last attempt to connect failed, or the connection has closed. */
  #isDisconnected = false;
  /** Whether the hub waits for another token. */
  #isRefused = false;
  /** Ids of the latest events: a new client may replay events that an earlier one has delivered. */
  #recentIds: string[] = [];

  /** @param listener callbacks, never called before the constructor has returned */
  constructor(listener: ConnectionListener) {
    this.#listener = listener;
    this.#client = this.#connect({ last: INITIAL_REPLAY_EVENTS });
    addEventListener("online", () => this.connectNow());
  }

  /** Connects without waiting for the next attempt. */
  connectNow(): void {
    if (this.#client.isOpen || this.#isRefused) return;
    this.#listener.onStateChange({ is: "connecting" });
    this.#client.pause();
    this.#client.resume();
  }

  /**
   * Connects with a token, which the browser keeps in a cookie until it is closed.
   *
   * @throws {BusError} If the token cannot be sent.
   * @throws {TypeError} If the hub does not answer.
   */
  async logIn(token: string): Promise<void> {
    const { status } = await sendHubRequest(resolveHubAddress(token), "POST", "login", undefined);
    if (status === 401) return this.#listener.onStateChange({ is: "refused", hadToken: true });
    this.#listener.onStateChange({ is: "connecting" });
    this.#filters = MATCH_ALL;
    this.#reconnect({ last: INITIAL_REPLAY_EVENTS });
  }

  /**
   * Reads events that the bus keeps. If the filters match more than the user may read, this returns every event that
   * the user may read. So the caller has to filter them.
   */
  readonly read: ReadStored = (request, onEvent, signal) => {
    const mayRead = (filter: string) => this.#filters.some((allowed) => filterCovers(allowed, filter));
    const filters = request.filters.every(mayRead) ? request.filters : this.#filters;
    return readStored(HUB_ADDRESS, { ...request, filters }, onEvent, signal);
  };

  /** The delayed and the recurring events that the user may see. */
  get later(): HubDelayedEvents {
    return new HubDelayedEvents(createUrlTransport(HUB_ADDRESS));
  }

  /** The work groups that the user may see. */
  get groups(): HubGroups {
    return new HubGroups(createUrlTransport(HUB_ADDRESS));
  }

  /**
   * Publishes an event.
   *
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {BusError} If there is no connection, or the hub refuses the event.
   */
  async publish(topic: string, payload: string): Promise<Published> {
    checkTopic(topic);
    if (this.#isDisconnected) throw new BusError("unavailable", "There is no connection to the hub now.");
    // An event that is published before the page has subscribed would not appear in it.
    let client;
    do {
      client = this.#client;
      await client.waitUntilSubscribed().catch(() => {});
    } while (client !== this.#client);
    return await client.publish(topic, formatEnvelope({ topic, payload: utf8.encode(payload) }));
  }

  #reconnect(from: SubscribeOptions["from"]): void {
    this.#client.close();
    this.#client = this.#connect(from);
  }

  #connect(from: SubscribeOptions["from"]): HubClient {
    const listener = this.#listener;
    this.#isRefused = false;
    let hasSubscribed = false;
    const delivered = new Set(this.#recentIds);
    const handleSubscribed = () => {
      listener.onStateChange({ is: "connected" });
      if (!hasSubscribed) listener.onSubscribed();
      hasSubscribed = true;
    };
    const client: HubClient = new HubClient({ ...createUrlTransport(HUB_ADDRESS), name: "the hub" }, {
      onOpen: () => {
        this.#isDisconnected = false;
        listener.onStateChange({ is: "joining" });
        client.waitUntilSubscribed().then(handleSubscribed, () => {});
      },
      onEvent: (topic, { at, time }, line) => {
        if (at !== undefined) {
          if (delivered.has(at)) return;
          this.#recentIds.push(at);
          // Removes many at once, since the others have to be copied.
          if (this.#recentIds.length === 2 * DEDUPLICATION_WINDOW_EVENTS) {
            this.#recentIds = this.#recentIds.slice(DEDUPLICATION_WINDOW_EVENTS);
          }
        }
        listener.onEvent({ id: at, topic, time: time ?? new Date().toISOString(), line }, client.isLive);
      },
      onClose: async ({ opened, code, reason }, retryMs = 0) => {
        const until = Date.now() + retryMs;
        // A browser does not report that the hub refused a WebSocket for its token.
        const isRefused = code === CLOSE_UNAUTHORIZED ||
          (!opened && await fetchAccessStatus(HUB_ADDRESS).catch(() => undefined) === 401);
        if (client !== this.#client || client.isOpen) return;
        this.#isDisconnected = true;
        this.#isRefused = isRefused;
        if (isRefused) client.pause();
        const outage = code === CLOSE_TRY_AGAIN_LATER ? reason : undefined;
        listener.onStateChange(
          isRefused ? { is: "refused", hadToken: code === CLOSE_UNAUTHORIZED } : { is: "waiting", until, outage },
        );
      },
      onRefused: async (_filters, reason) => {
        const filters = await fetchAccessInfo().then(({ subscribe }) => subscribe, () => MATCH_ALL);
        if (client !== this.#client) return;
        const isRestricted = !filters.includes(">") && this.#filters === MATCH_ALL;
        if (isRestricted) this.#filters = filters;
        if (filters.length === 0 || (from === "now" && !isRestricted)) {
          handleSubscribed();
          return listener.onForbidden(reason);
        }
        // If the user may read every event, the hub has refused because its bus keeps none to replay.
        if (!isRestricted) listener.onNoStorage();
        this.#reconnect(isRestricted ? from : "now");
      },
      onResumeFailure: () => {
        // A bus that stores no events counts its ids from the start when the hub is restarted.
        this.#recentIds = [];
        delivered.clear();
        listener.onResumeFailure();
      },
      onGap: ({ until }) => listener.onGap(until.time),
      error: (reason) => listener.onError(reason),
    }, { from });
    for (const filter of this.#filters) client.subscribe(filter);
    return client;
  }
}

/** The permissions of the user. */
export interface AccessInfo {
  /** Filters that match every event that the user may read. */
  readonly subscribe: readonly string[];
  /** Number of connected clients; `undefined` if the user may not see them. */
  readonly clients?: number;
  /** Why the hub cannot use its bus; `undefined` if it can. */
  readonly outage?: string;
}

/**
 * Returns what the user may read.
 *
 * @throws {Error} If the hub does not answer, or does not know the token.
 */
export async function fetchAccessInfo(): Promise<AccessInfo> {
  return await (await fetch("access")).json();
}

/** Returns the address of the hub that serves this page, which a proxy may serve under a path of its own. */
function resolveHubAddress(token?: string): HubAddress {
  return parseHubAddress("./", token);
}

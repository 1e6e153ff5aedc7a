/// <reference lib="dom" />
/**
 * The page's connection to the hub that serves it.
 *
 * @module
 */
import { type HubAddress, parseHubAddress } from "../../backends/hub/address.ts";
import { statusOf } from "../../backends/hub/connect_error.ts";
import { requestTo } from "../../backends/hub/http_request.ts";
import { HubClient } from "../../backends/hub/hub_client.ts";
import { HubGroups } from "../../backends/hub/hub_groups.ts";
import { transportTo } from "../../backends/hub/transport.ts";
import type { Published, SubscribeOptions } from "../../bus/bus.ts";
import { BusError } from "../../errors/bus_error.ts";
import { checkTopic } from "../../event/topic.ts";
import { filterCovers } from "../../filter/filter.ts";
import { envelopeOf } from "../protocol/envelope.ts";
import { UNAUTHORIZED } from "../protocol/subprotocols.ts";
import type { PageEvent } from "./events/ring.ts";
import { type ReadStored, readStored } from "./events/stored.ts";

/** Number of stored events that a new page begins with. */
const REPLAY = 50;
/** Minimum number of ids kept to detect duplicates. The list is trimmed at twice this length. */
const IDS = 10_000;

const EVERY: readonly string[] = [">"];

const utf8 = new TextEncoder();

/** The browser adds the cookie with the token. */
const ADDRESS = addressWith();

/** State of the connection. */
export type State =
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
  state(state: State): void;
  /** The first subscription, or another one for a new token, has begun. */
  began(): void;
  /** An event has been received. A live one was published just now. */
  event(event: PageEvent, isLive: boolean): void;
  /** The hub could not resume, so events may have been missed. */
  missed(): void;
  /** Events had been removed before the page could receive them. `until` is the time of the last one. */
  gap(until: string): void;
  /** The bus keeps no events, so the page shows only those published from now on. */
  keepsNone(): void;
  /** The user may not read any event. */
  forbidden(reason: string): void;
  /** The hub reported another error. */
  trouble(reason: string): void;
}

/** Close code of a hub that cannot serve the page now, for example because it has lost its bus. */
const TRY_AGAIN_LATER = 1013;

/** A connection that reconnects, and then resumes. */
export class Connection {
  readonly #listener: ConnectionListener;
  /** Filters for every event that the user may read. */
  #filters: readonly string[] = EVERY;
  #client: HubClient;
  /** Whether the last attempt to connect failed, or the connection has closed. */
  #isAway = false;
  /** Whether the hub waits for another token. */
  #isRefused = false;
  /** Ids of the latest events: a new client may replay events that an earlier one has delivered. */
  #ids: string[] = [];

  /** @param listener callbacks, never called before the constructor has returned */
  constructor(listener: ConnectionListener) {
    this.#listener = listener;
    this.#client = this.#connect({ last: REPLAY });
    addEventListener("online", () => this.connectNow());
  }

  /** Connects without waiting for the next attempt. */
  connectNow(): void {
    if (this.#client.isOpen || this.#isRefused) return;
    this.#listener.state({ is: "connecting" });
    this.#client.pause();
    this.#client.resume();
  }

  /**
   * Connects with a token, which the browser keeps in a cookie until it is closed.
   *
   * @throws {BusError} If the token cannot be sent.
   * @throws {TypeError} If the hub does not answer.
   */
  async useToken(token: string): Promise<void> {
    const { status } = await requestTo(addressWith(token), "POST", "login", undefined);
    if (status === 401) return this.#listener.state({ is: "refused", hadToken: true });
    this.#listener.state({ is: "connecting" });
    this.#filters = EVERY;
    this.#reconnect({ last: REPLAY });
  }

  /**
   * Reads events that the bus keeps. If the filters match more than the user may read, this returns every event that
   * the user may read. So the caller has to filter them.
   */
  readonly read: ReadStored = (request, onEvent, signal) => {
    const mayRead = (filter: string) => this.#filters.some((allowed) => filterCovers(allowed, filter));
    const filters = request.filters.every(mayRead) ? request.filters : this.#filters;
    return readStored(ADDRESS, { ...request, filters }, onEvent, signal);
  };

  /** The work groups that the user may see. */
  get groups(): HubGroups {
    return new HubGroups(transportTo(ADDRESS));
  }

  /**
   * Publishes an event.
   *
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {BusError} If there is no connection, or the hub refuses the event.
   */
  async publish(topic: string, payload: string): Promise<Published> {
    checkTopic(topic);
    if (this.#isAway) throw new BusError("unavailable", "There is no connection to the hub now.");
    // An event that is published before the page has subscribed would not appear in it.
    let client;
    do {
      client = this.#client;
      await client.settled().catch(() => {});
    } while (client !== this.#client);
    return await client.publish(topic, envelopeOf({ topic, payload: utf8.encode(payload) }));
  }

  #reconnect(from: SubscribeOptions["from"]): void {
    this.#client.close();
    this.#client = this.#connect(from);
  }

  #connect(from: SubscribeOptions["from"]): HubClient {
    const listener = this.#listener;
    this.#isRefused = false;
    let hasBegun = false;
    const delivered = new Set(this.#ids);
    const begin = () => {
      listener.state({ is: "connected" });
      if (!hasBegun) listener.began();
      hasBegun = true;
    };
    const client: HubClient = new HubClient({ ...transportTo(ADDRESS), name: "the hub" }, {
      opened: () => {
        this.#isAway = false;
        listener.state({ is: "joining" });
        client.settled().then(begin, () => {});
      },
      event: (topic, { at, time }, line) => {
        if (at !== undefined) {
          if (delivered.has(at)) return;
          this.#ids.push(at);
          // Removes many at once, since the others have to be copied.
          if (this.#ids.length === 2 * IDS) this.#ids = this.#ids.slice(IDS);
        }
        listener.event({ id: at, topic, time: time ?? new Date().toISOString(), line }, client.isLive);
      },
      ended: async ({ opened, code, reason }, retryMs = 0) => {
        const until = Date.now() + retryMs;
        // A browser does not report that the hub refused a WebSocket for its token.
        const isRefused = code === UNAUTHORIZED || (!opened && await statusOf(ADDRESS).catch(() => undefined) === 401);
        if (client !== this.#client || client.isOpen) return;
        this.#isAway = true;
        this.#isRefused = isRefused;
        if (isRefused) client.pause();
        const outage = code === TRY_AGAIN_LATER ? reason : undefined;
        listener.state(
          isRefused ? { is: "refused", hadToken: code === UNAUTHORIZED } : { is: "waiting", until, outage },
        );
      },
      refused: async (_filters, reason) => {
        const filters = await ownAccess().then(({ subscribe }) => subscribe, () => EVERY);
        if (client !== this.#client) return;
        const isRestricted = !filters.includes(">") && this.#filters === EVERY;
        if (isRestricted) this.#filters = filters;
        if (filters.length === 0 || (from === "now" && !isRestricted)) {
          begin();
          return listener.forbidden(reason);
        }
        // If the user may read every event, the hub has refused because its bus keeps none to replay.
        if (!isRestricted) listener.keepsNone();
        this.#reconnect(isRestricted ? from : "now");
      },
      missed: () => {
        // A bus that stores no events counts its ids from the start when the hub is restarted.
        this.#ids = [];
        delivered.clear();
        listener.missed();
      },
      gap: ({ until }) => listener.gap(until.time),
      error: (reason) => listener.trouble(reason),
    }, { from });
    for (const filter of this.#filters) client.add(filter);
    return client;
  }
}

/** The permissions of the user. */
export interface OwnAccess {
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
export async function ownAccess(): Promise<OwnAccess> {
  return await (await fetch("access")).json();
}

/** Returns the address of the hub that serves this page, which a proxy may serve under a path of its own. */
function addressWith(token?: string): HubAddress {
  return parseHubAddress("./", token);
}

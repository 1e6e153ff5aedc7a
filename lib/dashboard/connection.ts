/// <reference lib="dom" />
/**
 * The page's connection to the hub that serves it. It belongs to one user with one set of permissions. If either
 * changes, or the hub's bus does, the page loads again, so that it holds nothing of the earlier one.
 *
 * @module
 */
import { signal } from "@preact/signals";
import { type HubAddress, parseHubAddress } from "../backends/hub/address.ts";
import { checkStatus, type HubResponse, sendHubRequest } from "../backends/hub/http_request.ts";
import { HubDelayedEvents, HubGroups } from "../backends/hub/hub_api.ts";
import { HubClient } from "../backends/hub/hub_client.ts";
import type { ClientSubscription } from "../backends/hub/subscriptions.ts";
import { createUrlTransport, type Transport } from "../backends/hub/transport.ts";
import type { Published, RawSubscribeOptions } from "../core/bus/bus.ts";
import type { StorageUsage } from "../core/bus/catalog.ts";
import { GapError } from "../core/event/errors.ts";
import { checkTopic } from "../core/event/topic.ts";
import { filterCovers, isLiteral } from "../core/filter/filter.ts";
import { sleep } from "../platform/async/timers.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { errorMessage, hasCode } from "../platform/runtime/errors.ts";
import { ANONYMOUS } from "../protocols/credentials.ts";
import { CLOSE_TRY_AGAIN_LATER } from "../protocols/hub/close_codes.ts";
import { formatJsonEnvelope } from "../protocols/hub/envelope.ts";
import type { PageEvent } from "./events/ring.ts";
import { type ReadStored, readStored } from "./events/stored.ts";

/** Number of stored events that a new page begins with. */
const INITIAL_REPLAY_EVENTS = 50;

/** Time until the next attempt after an error, in milliseconds. */
export const RETRY_DELAY_MS = 2000;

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
  /** The hub requires a token, or has refused the one that the page sent. This state is final. */
  | { readonly is: "refused" };

/** The permissions of the user, and the state of the hub. */
interface AccessInfo {
  /** Name of the user; `undefined` on a hub without tokens. */
  readonly name?: string;
  /** Filters that match every event that the user may read. */
  readonly subscribe: readonly string[];
  /** Number of connected clients; `undefined` if the user may not see them. */
  readonly clients?: number;
  /** Whether the user may read too many topics to load them all. Only the first response has it. */
  readonly hasManyTopics?: boolean;
  /** The limit for which the hub refuses a WebSocket, if the request has asked for that. */
  readonly connectionRefusal?: string;
  /** The size of the bus, if it is on the disk of the hub, and the user may read all topics. */
  readonly storage?: StorageUsage;
  /** Why the hub cannot use its bus; `undefined` if it can. */
  readonly outage?: string;
  /** The hub's clock: ISO 8601, UTC. */
  readonly time: string;
}

/** Callbacks for missed events. */
export interface LossListener {
  /** The hub could not resume, so events may have been missed. */
  onResumeFailure(): void;
  /** Events had been removed before the page could receive them. `until` is the time of the last one. */
  onGap(until: string): void;
  /** The hub could not read an event. */
  onUnreadable(reason: string): void;
  /** The hub serves another bus than before. */
  onOtherBus(): void;
}

/** The failure of a request that got no response. Each browser has other words for it, and none names the cause. */
class UnansweredError extends BusError {}

/** Whether an error means that the hub has not answered. */
export function isUnanswered(error: unknown): boolean {
  return error instanceof UnansweredError || (error instanceof Error && error.cause instanceof UnansweredError);
}

/**
 * Sends a request to the hub.
 *
 * @throws {BusError} If the hub does not answer.
 */
export function requestHub(...request: Parameters<typeof sendHubRequest>): Promise<HubResponse> {
  return sendHubRequest(...request).catch((cause) => {
    throw new UnansweredError("unavailable", "it does not answer", { cause });
  });
}

/** A connection that reconnects, and then resumes. */
export class Connection {
  readonly state = signal<ConnectionState>({ is: "connecting" });
  /** The last response to {@linkcode fetchAccess}. */
  readonly access = signal<AccessInfo>();
  /** Why the last {@linkcode fetchAccess} has failed, if it has. */
  readonly accessFailure = signal<string>();
  /** Why the hub sends no events, while the page retries. */
  readonly readFailure = signal<string>();
  /** Whether the hub has confirmed the page's first subscription. */
  readonly hasSubscribed = signal(false);
  /** Whether the bus keeps events; `true` until the hub has refused to replay them. */
  readonly storesEvents = signal(true);
  /** Receivers of each event, and of the notice that one has expired. A live event was published just now. */
  readonly eventListeners = new Set<(event: PageEvent, isLive: boolean) => void>();
  /** The delayed and the recurring events that the user may see. */
  readonly later: HubDelayedEvents = new HubDelayedEvents(this.#createTransport());
  /** The work groups that the user may see. */
  readonly groups: HubGroups = new HubGroups(this.#createTransport());
  /** Whether {@linkcode reload} has been called. The page runs on until the new one has arrived. */
  isReloading = false;
  readonly #listener: LossListener;
  readonly #client = new HubClient({ ...createUrlTransport(HUB_ADDRESS), name: "the hub" });
  /** Settles when the hub has confirmed the page's subscription, or the client has ended. */
  #subscribing: Promise<void>;
  #busIdentity: string | undefined;

  /** @param listener callbacks, never called before the constructor has returned */
  constructor(listener: LossListener) {
    this.#listener = listener;
    this.#client.observers.add({
      onOpen: async (connection) => {
        this.#setState({ is: "joining" });
        // A request that met the start of the outage says nothing about the hub now.
        this.accessFailure.value = undefined;
        const confirmations = Array.from(this.#client.subscriptions, ({ ready }) => ready);
        await Promise.allSettled([...confirmations, this.#checkBus()]);
        await this.#subscribing;
        if (connection.isOpen) this.#setState({ is: "connected" });
      },
      onDisconnect: async ({ opened, code, reason }, retryMs = 0) => {
        const until = Date.now() + retryMs;
        const outage = code === CLOSE_TRY_AGAIN_LATER ? reason : opened ? undefined : await this.#fetchRefusal();
        if (this.#client.connection !== undefined || this.#client.failure !== undefined) return;
        // A browser reports a missing token as a failed connection, until the client has asked for the reason.
        this.#setState(this.hasSubscribed.peek() || outage ? { is: "waiting", until, outage } : { is: "connecting" });
      },
      onEnd: ({ code, message }) => {
        if (code !== "forbidden") return this.#setState({ is: "waiting", until: 0, outage: message });
        this.#setState({ is: "refused" });
        // The hub also closes the connection of a token that has only lost a filter.
        if (this.access.peek() !== undefined) this.fetchAccess().catch(() => {});
      },
    });
    this.#subscribing = this.#subscribe({ last: INITIAL_REPLAY_EVENTS });
  }

  /** Filters for every event that the user may read. */
  get readableFilters(): readonly string[] {
    const filters = this.access.peek()?.subscribe ?? [">"];
    return filters.includes(">") ? [">"] : filters;
  }

  /** Whether the user may read all events of a filter. */
  mayRead(filter: string): boolean {
    return this.readableFilters.some((allowed) => filterCovers(allowed, filter));
  }

  /** Returns a time that the hub's clock has passed. The browser's clock may be ahead of it. */
  readonly getHubTime = (): string => this.access.peek()?.time ?? new Date().toISOString();

  /** Connects without waiting for the next attempt. */
  connectNow(): void {
    this.#setState({ is: "waiting", until: 0 });
    this.#client.reconnectNow();
  }

  /** Loads the page again. */
  readonly reload = (): void => {
    this.isReloading = true;
    location.reload();
  };

  /** Returns {@linkcode groups} with requests that end when a signal is aborted. The hub then stops its search. */
  bindGroups(signal: AbortSignal): HubGroups {
    return new HubGroups(this.#createTransport(signal));
  }

  /** Returns {@linkcode later} in the same way. */
  bindLater(signal: AbortSignal): HubDelayedEvents {
    return new HubDelayedEvents(this.#createTransport(signal));
  }

  /**
   * Requests a path of the hub, and parses the response.
   *
   * @throws {Error} If the hub refuses or does not answer.
   */
  async fetchJson<Value>(path: string): Promise<Value> {
    return JSON.parse(checkStatus(await this.#request("GET", path)).text);
  }

  /**
   * Updates {@linkcode access} and {@linkcode accessFailure}.
   *
   * @throws {Error} If the hub refuses or does not answer.
   */
  async fetchAccess(): Promise<void> {
    try {
      const earlier = this.access.peek();
      const access = await this.fetchJson<AccessInfo>(this.hasSubscribed.peek() ? "access" : "access?include=topics");
      if (earlier !== undefined && formatLogin(earlier) !== formatLogin(access)) {
        // A hub with anonymous users takes an invalid cookie for none. The user has to learn of that.
        return access.name === ANONYMOUS && earlier.name !== ANONYMOUS ? this.#refuse() : this.reload();
      }
      this.access.value = access;
      this.accessFailure.value = undefined;
    } catch (error) {
      this.accessFailure.value = `cannot ask the hub for its state: ${errorMessage(error)}`;
      throw error;
    }
  }

  /**
   * Reads events that the bus keeps, and retries while the bus is unavailable. If the filters match more than the user
   * may read, this returns every event that the user may read. So the caller has to filter them.
   */
  readonly read: ReadStored = async (request, onEvent, signal) => {
    const wanted = request.filters.filter((filter) => !isLiteral(filter) || this.mayRead(filter));
    const filters = wanted.every((filter) => this.mayRead(filter)) ? wanted : this.readableFilters;
    let hasBegun = false;
    const receive = (event: PageEvent) => {
      hasBegun = true;
      return onEvent(event);
    };
    let isWaiting = false;
    const endWait = () => {
      if (isWaiting) this.readFailure.value = undefined;
      isWaiting = false;
    };
    const onDisconnect = async () => {
      isWaiting = true;
      const refusal = await this.#fetchRefusal();
      if (isWaiting && refusal !== undefined) this.readFailure.value = `cannot read stored events: ${refusal}`;
    };
    const observer = { onOpen: endWait, onEnd: endWait, onDisconnect };
    for (;;) {
      try {
        return await readStored(HUB_ADDRESS, { ...request, filters }, receive, signal, observer);
      } catch (error) {
        if (hasBegun || hasCode(error, "invalid", "unsupported", "forbidden", "gap")) throw error;
        await this.#waitToRetry(error, signal);
      }
    }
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
    if (this.state.peek().is === "waiting") throw new BusError("unavailable", "there is no connection to the hub now");
    // An event that is published before the page has subscribed would not appear in it.
    await this.#subscribing;
    return await this.#client.events.publish(topic, formatJsonEnvelope(topic, json));
  }

  #setState(state: ConnectionState): void {
    if (this.state.peek().is !== "refused") this.state.value = state;
  }

  #createTransport(signal?: AbortSignal): Transport {
    return {
      ...createUrlTransport(HUB_ADDRESS),
      name: "the hub",
      request: (method, path, body) => this.#request(method, path, body, signal),
    };
  }

  async #request(method: string, path: string, body?: string, signal?: AbortSignal): Promise<HubResponse> {
    const response = await requestHub(HUB_ADDRESS, method, path, body, signal);
    // The WebSocket stays open when the cookie is removed.
    if (response.status === 401 && response.code !== undefined) this.#refuse();
    return response;
  }

  #refuse(): void {
    this.#setState({ is: "refused" });
    this.#client.close();
  }

  /** Returns the limit for which the hub refuses a WebSocket, if it answers and has one. */
  async #fetchRefusal(): Promise<string | undefined> {
    const access = await this.fetchJson<AccessInfo>("access?include=connectionRefusal").catch(() => undefined);
    return access?.connectionRefusal;
  }

  /** Reports if the hub has another bus. Without an answer, the next connection asks again. */
  async #checkBus(): Promise<void> {
    const { identity } = await this.#client.request("__identify", null).catch(() => undefined) ?? {};
    this.#busIdentity ??= identity;
    if (identity !== undefined && identity !== this.#busIdentity && this.storesEvents.peek()) {
      this.#listener.onOtherBus();
    }
  }

  async #waitToRetry(error: unknown, signal?: AbortSignal): Promise<void> {
    this.readFailure.value = `cannot read events: ${errorMessage(error)}`;
    await sleep(RETRY_DELAY_MS, signal);
    this.readFailure.value = undefined;
  }

  /** Subscribes to all topics that the user may read, with a replay if the bus stores events. */
  async #subscribe(from: RawSubscribeOptions["from"]): Promise<void> {
    while (this.#client.failure === undefined) {
      try {
        await this.#client.waitUntilOpen();
        await this.fetchAccess();
        await this.#follow(this.storesEvents.peek() ? from : "now").ready;
        this.hasSubscribed.value = true;
        return;
      } catch (error) {
        if (hasCode(error, "unsupported") && this.storesEvents.peek()) this.storesEvents.value = false;
        else await this.#waitToRetry(error);
      }
    }
  }

  async #reloadUnlessRefused(): Promise<void> {
    await this.fetchAccess().catch(() => {});
    if (this.state.peek().is !== "refused") this.reload();
  }

  #follow(from: RawSubscribeOptions["from"]): ClientSubscription {
    const listener = this.#listener;
    let wasConfirmed = false;
    const subscription: ClientSubscription = this.#client.subscriptions.add({
      filters: this.readableFilters,
      from,
      includeExpired: true,
      onEvent: ({ topic, envelope: { at = "", time = "", deadline }, text }) => {
        const event = { id: at, topic, time, line: text, deadline };
        for (const receive of this.eventListeners) receive(event, subscription.isConfirmed);
      },
      onLoss(error, position) {
        if (!(error instanceof GapError)) listener.onUnreadable(error.message);
        else if (position === undefined) listener.onResumeFailure();
        else listener.onGap(error.until.time);
      },
      onFailure: ({ code }) => {
        if (!wasConfirmed || this.#client.failure !== undefined) return;
        // The hub has other permissions, or has come back with another bus.
        if (code === "forbidden") return void this.#reloadUnlessRefused();
        this.#checkBus();
        listener.onResumeFailure();
        this.#subscribing = this.#subscribe("now");
      },
    });
    subscription.ready.then(() => wasConfirmed = true, () => {});
    return subscription;
  }
}

function formatLogin({ name, subscribe }: AccessInfo): string {
  return JSON.stringify([name, subscribe]);
}

/**
 * The client of a hub as an `EventTarget`, for browsers and for code that takes one, such as GraphQL Yoga's
 * `createPubSub`.
 *
 * This module uses only what browsers have, so Deno, Node and Bun run it unchanged.
 *
 * @module
 */
import { BufferedSubscription } from "../backends/hub/buffered_subscription.ts";
import { HubClient } from "../backends/hub/hub_client.ts";
import type { ClientSubscription } from "../backends/hub/subscriptions.ts";
import type { TokenProvider } from "../backends/hub/token_source.ts";
import { createSocketTransport, toTransport, type Transport } from "../backends/hub/transport.ts";
import type { Published, RawPublishOptions, RequestOptions } from "../core/bus/bus.ts";
import { request } from "../core/bus/request.ts";
import { addPriorityHeader, normalizeHeaders } from "../core/event/headers.ts";
import { RESERVED_PREFIX, type TypeAndId } from "../core/event/topic.ts";
import {
  type AnyEvents,
  type DeclaredName,
  type EventMap,
  eventNameToFilter,
  type ExtractPayload,
  parsePublishArguments,
  type PayloadByName,
  type UndeclaredFilter,
  type UndeclaredName,
} from "../core/event/typed_events.ts";
import type { BusError } from "../platform/errors/bus_error.ts";
import type { Port } from "../platform/network/port.ts";
import { formatJsonEnvelope } from "../protocols/hub/envelope.ts";
import { type ListenerOptions, type SpokeEvent, type SpokeListener, type SpokeStatus, toSpokeEvent } from "./event.ts";
import { fetchHistoryPage, type SpokeHistoryOptions, type SpokeHistoryPage } from "./history.ts";
import { ClientPresence, type SpokePresence, type SpokePresenceOptions, TopicPresence } from "./presence.ts";
import { SpokeState } from "./state.ts";
import type { SpokeSubscribeOptions, SpokeSubscription } from "./subscription.ts";

/**
 * The channel between a {@linkcode Spoke} and its hub.
 *
 * | transport | what has to be at its other end | when it closes |
 * | --- | --- | --- |
 * | a URL, or in a page a path | `ollie hub`, or another server with a `Hub` | the `Spoke` reconnects |
 * | a {@linkcode Transport}, such as that of `irohTransport` | the same | the `Spoke` reconnects, if the transport can |
 * | a `WebSocket` | the same | the `Spoke` is closed |
 * | a `MessagePort`, a `Worker` or its `self` | another `Spoke`, or a `Hub` | the `Spoke` is closed |
 * | a `SharedWorker`, or any object with a `port` | the same | the `Spoke` is closed |
 */
export type SpokeTransport = string | URL | Transport | WebSocket | Port | { readonly port: Port };

/** Options of a {@linkcode Spoke}. */
export interface SpokeOptions {
  /**
   * Token for the hub, if the URL has none. With a function, the `Spoke` renews the token before it expires. The
   * function returns `null` once the user has logged out, which closes the `Spoke`.
   */
  readonly token?: string | TokenProvider;
  /** Additional certificates to trust, in PEM format: the hub's own, or its issuer's. Only Deno has this option. */
  readonly ca?: string;
  /**
   * Maximum bytes of published events that the hub has not acknowledged.
   *
   * @default {16_777_216}
   */
  readonly maxQueueBytes?: number;
}

/** Options of {@linkcode Spoke.publish}. */
export type SpokePublishOptions = Pick<
  RawPublishOptions,
  "headers" | "priority" | "key" | "due" | "cron" | "timeZone" | "ttlMs"
>;

/**
 * The arguments of {@linkcode Spoke.request} for declared events. They are a union, since TypeScript would infer no
 * name once the caller gives the type of the answer.
 */
export type RequestArguments<Events, Type extends keyof Events = keyof Events> = Type extends unknown
  ? [name: DeclaredName<Events, Type>, ...rest: PayloadArguments<ExtractPayload<Events[Type]>, RequestOptions>]
  : never;

/** The arguments after a name. A payload that may be `null` is optional. */
export type PayloadArguments<Payload, Options> = null extends Payload ? [payload?: Payload, options?: Options]
  : [payload: Payload, options?: Options];

/**
 * Types of a {@linkcode Spoke}'s status events. No topic can have these names, and listening to them subscribes to
 * nothing.
 */
export type SpokeStatusType = "__connected" | "__disconnected" | "__missed" | "__error";

/** A listener for events with any `detail`. */
type AnyListener = SpokeListener<CustomEvent>;

/** A listener that has been added. */
interface Registration {
  readonly listener: AnyListener;
  readonly capture: boolean;
  /** The listener on the underlying `EventTarget`: a wrapper, if it was added with `once`. */
  readonly installedListener: AnyListener;
  /** Aborting this signal calls `onAbort`, which removes the listener. */
  readonly signal: AbortSignal | undefined;
  readonly onAbort: () => void;
}

/** Returns the client of a `Spoke`, for its subclass. A protected member would be a part of the public types. */
export let getClient: <Events extends EventMap<Events>>(spoke: BaseSpoke<Events>) => HubClient;

/**
 * The members of a `Spoke` that need no code of jobs. A hub's `/spoke.js` has only these, to keep pages small.
 *
 * @example
 * ```ts
 * import type { BaseSpoke } from "@ollie/ollie/spoke";
 *
 * async function greet(spoke: BaseSpoke): Promise<void> {
 *   await spoke.publish("said:lobby", { text: "hello" });
 * }
 * ```
 */
export class BaseSpoke<Events extends EventMap<Events> = AnyEvents> extends EventTarget {
  readonly #client: HubClient;
  readonly #presence: ClientPresence;
  readonly #listeners = new Map<string, Registration[]>();
  /** The subscription for the listeners of each name. */
  readonly #subscriptions = new Map<string, ClientSubscription>();
  /** The names that the hub has refused. The next connection may have other permissions. */
  readonly #refusedNames = new Set<string>();
  /** Cancels the presences of this `Spoke`. */
  readonly #closeController = new AbortController();

  static {
    getClient = (spoke) => spoke.#client;
  }

  /**
   * Starts to connect.
   *
   * @param transport URL of the hub, `ws://HOST:PORT/` or `wss://HOST/`, with a token as in `ws://:TOKEN@HOST/`; or an
   * open channel
   * @throws {BusError} If the URL is not a hub's, the token cannot be sent, or the platform has no `WebSocket`.
   */
  constructor(transport: SpokeTransport, options: SpokeOptions = {}) {
    super();
    const client = new HubClient(resolveTransport(transport, options), { maxQueueBytes: options.maxQueueBytes });
    this.#client = client;
    this.#presence = new ClientPresence(client);
    client.observers.add({
      onOpen: () => {
        for (const name of [...this.#refusedNames]) this.#subscribeListeners(name);
        this.#dispatchStatus("__connected", { reason: `connected to ${client.name}` });
      },
      onDisconnect: ({ opened, reason, code }) => {
        if (opened) this.#dispatchStatus("__disconnected", { reason, code });
        else this.#dispatchStatus("__error", { reason: `cannot connect to ${client.name}: ${reason}` });
      },
      onMessage: (message) => {
        if (message.type === "__error") this.#dispatchStatus("__error", { reason: message.payload.reason });
      },
      onGap: (reason) => this.#dispatchStatus("__missed", { reason }),
      onTokenError: (error) => this.#reportError(error),
      onEnd: (error) => {
        if (error.code !== "closed") this.#reportError(error);
      },
    });
    // A port does not report that the page at its other end has closed. So the page unsubscribes, unless the user may
    // come back to it.
    if (!client.transport.canReconnect && "onpagehide" in globalThis) {
      addEventListener("pagehide", (event) => {
        if (!("persisted" in event && event.persisted)) this.close();
      });
    }
  }

  /**
   * URL of the hub, without its token and query, or the name of the transport. Empty if the `Spoke` was given an open
   * socket, a port or a worker.
   */
  get url(): string {
    return this.#client.transport.canReconnect ? this.#client.name : "";
  }

  /** Whether the `Spoke` is connected to its hub. */
  get connected(): boolean {
    return this.#client.connection !== undefined;
  }

  /**
   * Resolves when the `Spoke` is connected and subscribed for all of its present listeners: they receive every event
   * that is published from then on. Rejects with a {@linkcode BusError} if the hub refuses the token or one of the
   * filters, or the `Spoke` is closed.
   */
  get ready(): Promise<void> {
    return this.#waitUntilReady();
  }

  async #waitUntilReady(): Promise<void> {
    if (!this.connected || this.#client.failure !== undefined) await this.#client.waitUntilOpen();
    const live = [...this.#client.subscriptions].filter(({ subscriber: { from = "now" } }) => from === "now");
    await Promise.all([...this.#subscriptions.values(), ...live].map(({ ready }) => ready));
  }

  /** Adds a listener for status events. */
  override addEventListener(
    type: SpokeStatusType,
    listener: SpokeListener<CustomEvent<SpokeStatus>> | null,
    options?: ListenerOptions,
  ): void;
  /**
   * Adds a listener for declared events, and subscribes to them if it is the first.
   *
   * @param type `type` or `type:id`; `type:*` for every id
   */
  override addEventListener<Name extends DeclaredName<Events> & string>(
    type: Name,
    listener: SpokeListener<SpokeEvent<PayloadByName<Events, Name>>> | null,
    options?: ListenerOptions,
  ): void;
  /**
   * Adds a listener for a name or a filter, and subscribes to it if it is the first.
   *
   * @param type a name or a filter, such as `message.sent:conv-123`, `message.>` or `>`
   * @throws {FilterError} If `type` is neither a valid name nor a valid filter.
   */
  override addEventListener<Detail = unknown>(
    type: UndeclaredFilter<Events> & string,
    listener: SpokeListener<SpokeEvent<Detail>> | null,
    options?: ListenerOptions,
  ): void;
  override addEventListener(
    type: string,
    listener: AnyListener | null,
    options: AddEventListenerOptions | boolean = {},
  ): void {
    if (listener === null || listener === undefined) return;
    const { capture = false, once = false, passive, signal } = typeof options === "boolean"
      ? { capture: options }
      : options ?? {};
    if (signal?.aborted) return;
    if (!isStatusType(type) && !this.#subscriptions.has(type)) this.#subscribeListeners(type);
    if (this.#findRegistration(type, listener, capture) !== undefined) return;

    const remove = () => this.removeEventListener(type, listener, { capture });
    const registration: Registration = {
      listener,
      capture: Boolean(capture),
      // An `EventTarget` does not report that it has removed a listener after one event.
      installedListener: once ? (event) => (remove(), invokeListener(this, listener, event)) : listener,
      signal,
      onAbort: remove,
    };
    signal?.addEventListener("abort", remove, { once: true });
    const others = this.#listeners.get(type);
    if (others === undefined) this.#listeners.set(type, [registration]);
    else others.push(registration);
    super.addEventListener(type, asListener(registration.installedListener), { capture, passive });
  }

  /**
   * Removes a listener, and unsubscribes if it was the last for its name or filter.
   *
   * @param options listener options, of which only `capture` is used
   */
  override removeEventListener<EventType extends Event>(
    type: string,
    listener: SpokeListener<EventType> | null,
    options: EventListenerOptions | boolean = {},
  ): void {
    const { capture = false } = typeof options === "boolean" ? { capture: options } : options ?? {};
    const registration = this.#findRegistration(type, listener, capture);
    if (registration === undefined) return;
    registration.signal?.removeEventListener("abort", registration.onAbort);
    super.removeEventListener(type, asListener(registration.installedListener), { capture });
    const others = this.#listeners.get(type)?.filter((other) => other !== registration) ?? [];
    if (others.length > 0) {
      this.#listeners.set(type, others);
      return;
    }
    this.#listeners.delete(type);
    // A listener that is replaced at once, as one with `once` may replace itself, must miss no event.
    if (this.#refusedNames.has(type)) this.#unsubscribeListeners(type);
    else queueMicrotask(() => this.#unsubscribeListeners(type));
  }

  /**
   * Publishes an event. Its `type` is the name. Its `detail` is the payload, as JSON, with `null` for `undefined`. If
   * the hub refuses it, an `__error` follows.
   *
   * @param event an event such as `new CustomEvent("color", { detail: "red" })`
   * @returns always `true`
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {BusError} If the queue is full, or the `Spoke` is closed.
   * @throws {TypeError} If the detail is not a JSON value, such as bytes or a `Map`. Values inside it are not checked.
   */
  override dispatchEvent(event: Event): boolean {
    this.#publish(event.type, "detail" in event ? event.detail : null, {})
      .catch((error: BusError) => this.#reportError(error, event.type));
    return true;
  }

  /**
   * Publishes an event, and waits until the hub has acknowledged it, however long the hub is unreachable.
   *
   * @param name `type`, or `type:id`
   * @param args the payload, which is a JSON value, and options, in the order of `Bus.publish`
   * @returns the id and the time that the bus gave the event
   * @throws {TopicError} If the type breaks a rule of topics, or the id is too long.
   * @throws {TypeError} If the payload is not a JSON value, such as bytes or a `Map`, or an option is unknown.
   * @throws {BusError} If the hub refuses the event or the token, the queue is full, or the `Spoke` is closed.
   */
  publish<Name extends DeclaredName<Events>>(
    name: Name,
    ...args: PayloadArguments<PayloadByName<Events, Name>, SpokePublishOptions>
  ): Promise<Published>;
  /**
   * Publishes an event that is not declared.
   *
   * @param name `type`, `type:id`, or the `name` of a received event
   * @param payload a JSON value
   */
  publish(name: UndeclaredName<Events>, payload?: unknown, options?: SpokePublishOptions): Promise<Published>;
  async publish(name: string | TypeAndId, payload?: unknown, options: SpokePublishOptions = {}): Promise<Published> {
    const known = ["headers", "priority", "key", "due", "cron", "timeZone", "ttlMs"] as const;
    checkOptions("publish", name, options, known);
    return await this.#publish(name, payload, options);
  }

  /**
   * Publishes a request and waits for its first answer, which `reply` publishes.
   *
   * @typeParam Answer type of the answer's payload, which is not checked when it arrives
   * @param args the name, which is `type` or `type:id`; the payload; and options
   * @throws {RequestError} If no answer comes in time, or the answer is an error.
   * @throws {BusError} If the hub refuses the request, or the subscription to its answer.
   *
   * @example
   * ```ts
   * import { reply, Spoke } from "@ollie/ollie/spoke";
   * import assert from "node:assert/strict";
   *
   * const { port1, port2 } = new MessageChannel();
   * await using client = new Spoke(port1);
   * await using service = new Spoke(port2);
   * service.addEventListener<number>("double", (event) => reply(service, event, 2 * event.detail));
   * assert.equal((await client.request<number>("double", 21)).detail, 42);
   * ```
   */
  request<Answer = unknown>(...args: RequestArguments<Events>): Promise<SpokeEvent<Answer>>;
  /** Publishes a request that is not declared. The payload of its answer is not checked. */
  request<Answer = unknown>(
    name: UndeclaredName<Events>,
    payload?: unknown,
    options?: RequestOptions,
  ): Promise<SpokeEvent<Answer>>;
  async request(...args: unknown[]): Promise<SpokeEvent> {
    // TypeScript cannot relate the generic union of the first overload to a tuple.
    const [name, payload, options = {}] = args as [string | TypeAndId, unknown?, RequestOptions?];
    checkOptions("request", name, options, ["headers", "timeoutMs", "signal"]);
    const requester = {
      publish: this.#publish.bind(this),
      subscribe: this.#subscribe.bind(this),
      inbox: (signal?: AbortSignal) => this.#client.getInbox(signal),
    };
    return await request(requester, name, payload, options);
  }

  /**
   * Subscribes to events, for a `for await` loop. All subscriptions share the connection of the `Spoke`. If the bus
   * keeps its events, a slow loop loses none, has some MiB in memory at most, and delays no other.
   *
   * @param name `type` or `type:id`; `type:*` for every id
   * @param options options such as `{ from: { last: 50 } }`
   * @throws {FilterError} If the filter is invalid.
   */
  subscribe<Name extends DeclaredName<Events>>(
    name: Name,
    options?: SpokeSubscribeOptions,
  ): SpokeSubscription<PayloadByName<Events, Name>>;
  /**
   * Subscribes to a filter.
   *
   * @param filter a filter such as `message.>` or `>`
   */
  subscribe<Detail = unknown>(
    filter: UndeclaredFilter<Events>,
    options?: SpokeSubscribeOptions,
  ): SpokeSubscription<Detail>;
  subscribe(name: string | TypeAndId, options: SpokeSubscribeOptions = {}): SpokeSubscription {
    checkOptions("subscribe", name, options, ["from", "signal", "onGap"]);
    return this.#subscribe(name, options);
  }

  /**
   * Reads a page of stored events, as a chat does when its user scrolls up. The pages before the first event of a
   * subscription join it without a gap or a repeat. The call waits as long as the hub is unreachable.
   *
   * @param name `type` or `type:id`; `type:*` for every id
   * @throws {BusError} If the token may not subscribe to the name, the bus keeps no events, an option is invalid, or the
   * `Spoke` is closed.
   *
   * @example
   * ```ts
   * import type { Spoke } from "@ollie/ollie/spoke";
   *
   * async function findFirstMessage(spoke: Spoke) {
   *   let page = await spoke.history("chat:garden");
   *   while (page.hasMore) page = await spoke.history("chat:garden", { before: page.events[0] });
   *   return page.events.at(0);
   * }
   * ```
   */
  history<Name extends DeclaredName<Events>>(
    name: Name,
    options?: SpokeHistoryOptions,
  ): Promise<SpokeHistoryPage<PayloadByName<Events, Name>>>;
  /**
   * Reads a page of the stored events that match a filter.
   *
   * @param filter a filter such as `message.>` or `>`
   */
  history<Detail = unknown>(
    filter: UndeclaredFilter<Events>,
    options?: SpokeHistoryOptions,
  ): Promise<SpokeHistoryPage<Detail>>;
  async history(name: string | TypeAndId, options: SpokeHistoryOptions = {}): Promise<SpokeHistoryPage> {
    checkOptions("history", name, options, ["before", "limit", "signal"]);
    return await fetchHistoryPage(this.#client, name, options);
  }

  /**
   * Makes this user a member of a topic, and follows its members on this hub. The token must allow subscribing to the
   * topic. After a reconnect, the `Spoke` enters the topic again, and reports the difference as joins and leaves.
   *
   * @param name `type` or `type:id`, without a wildcard
   * @throws {FilterError} If the name is invalid.
   *
   * @example
   * ```ts
   * import type { Spoke } from "@ollie/ollie/spoke";
   *
   * function showMembers(spoke: Spoke, signal: AbortSignal): void {
   *   const room = spoke.presence("chat:garden", { signal });
   *   room.addEventListener("change", () => console.log(room.members.map(({ name }) => name)));
   * }
   * ```
   */
  presence<Name extends DeclaredName<Events> | UndeclaredName<Events>>(
    name: Name,
    options?: SpokePresenceOptions,
  ): SpokePresence;
  presence(name: string | TypeAndId, options: SpokePresenceOptions = {}): SpokePresence {
    checkOptions("presence", name, options, ["signal"]);
    const signals = [this.#closeController.signal, options.signal];
    // An `EventTarget` is typed for listeners that take any `Event`.
    return new TopicPresence(this.#presence, eventNameToFilter(name), signals) as SpokePresence;
  }

  /**
   * Follows the last event of each topic that matches a filter. The state shares the connection of the `Spoke`, and
   * closes with it.
   *
   * @param name `type` or `type:id`; `type:*` for every id
   * @throws {FilterError} If the filter is invalid.
   */
  state<Name extends DeclaredName<Events>>(name: Name): SpokeState<PayloadByName<Events, Name>>;
  /**
   * Follows the last events of several types.
   *
   * @param filter a filter such as `light.>`
   */
  state<Detail = unknown>(filter: UndeclaredFilter<Events>): SpokeState<Detail>;
  state(name: string | TypeAndId): SpokeState {
    return new SpokeState(this.#client, eventNameToFilter(name));
  }

  /**
   * Closes the `Spoke`, and cancels its subscriptions. Published events are still sent, unless the hub acknowledges
   * none for five to ten seconds. An `__error` or a rejection of `publish` reports each event that could not be sent;
   * nothing else is dispatched any more. A `Worker` is not terminated.
   *
   * @returns a promise that resolves when the connection has closed
   */
  close(): Promise<void> {
    this.#closeController.abort();
    return this.#client.close();
  }

  /** Starts {@linkcode Spoke.close}, without waiting for it. */
  [Symbol.dispose](): void {
    this.close();
  }

  /** Closes the `Spoke`, as {@linkcode Spoke.close} does. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #findRegistration(type: string, listener: unknown, capture: boolean): Registration | undefined {
    return this.#listeners.get(type)?.find((other) =>
      other.listener === listener && other.capture === Boolean(capture)
    );
  }

  #publish(name: string | TypeAndId, payload: unknown, options: SpokePublishOptions): Promise<Published> {
    const { topic, json } = parsePublishArguments(name, [payload]);
    const headers = normalizeHeaders(topic, addPriorityHeader(topic, options));
    const envelope = formatJsonEnvelope(topic, json, headers);
    return this.#client.events.publish(topic, envelope, options);
  }

  #subscribe(name: string | TypeAndId, options: SpokeSubscribeOptions): SpokeSubscription {
    return new BufferedSubscription<SpokeEvent>(this.#client, {
      ...options,
      onUnreadable: options.onGap,
      filters: [eventNameToFilter(name)],
      decode: (event) => toSpokeEvent(name, event),
    });
  }

  #subscribeListeners(name: string): void {
    const filter = eventNameToFilter(name);
    const subscription = this.#client.subscriptions.add({
      filters: [filter],
      onEvent: (event) => super.dispatchEvent(toSpokeEvent(name, event)),
      onFailure: (error) => {
        if (error.code === "gap") {
          this.#subscribeListeners(name);
          this.#dispatchStatus("__missed", { reason: error.message, topic: filter });
        } else if (error !== this.#client.failure) {
          this.#refusedNames.add(name);
          this.#reportError(error, filter);
        }
      },
    });
    this.#refusedNames.delete(name);
    this.#subscriptions.set(name, subscription);
  }

  #unsubscribeListeners(name: string): void {
    const subscription = this.#subscriptions.get(name);
    if (subscription === undefined || this.#listeners.has(name)) return;
    this.#client.subscriptions.remove(subscription);
    this.#subscriptions.delete(name);
    this.#refusedNames.delete(name);
  }

  #reportError(error: BusError, topic?: string): void {
    this.#dispatchStatus("__error", { reason: error.message, topic, error });
  }

  #dispatchStatus(type: SpokeStatusType, detail: SpokeStatus): void {
    super.dispatchEvent(new CustomEvent(type, { detail }));
  }
}

function resolveTransport(transport: SpokeTransport, options: SpokeOptions): Transport {
  if (typeof transport === "string" || transport instanceof URL || "canReconnect" in transport) {
    return toTransport(transport, options);
  }
  return createSocketTransport("postMessage" in transport || "send" in transport ? transport : transport.port);
}

/** Refuses unknown options. In JavaScript, they are the only sign of an id in an argument of its own. */
function checkOptions<Options extends object>(
  method: string,
  name: string | TypeAndId,
  options: Options,
  known: readonly (keyof Options)[],
): void {
  if (typeof options === "object" && Object.keys(options).every((key) => known.some((one) => one === key))) return;
  throw new TypeError(
    `cannot call ${method} for ${JSON.stringify(name)}: its options are ${known.join(", ")}; ` +
      'an id belongs in the name, as in "type:id" or { type, id }',
  );
}

/** Whether an event type is that of a status event. */
function isStatusType(type: string): boolean {
  return type.startsWith(RESERVED_PREFIX);
}

/**
 * Casts a listener for `EventTarget`, whose types expect listeners of any `Event`. A `Spoke` dispatches to each
 * listener only the event that it expects.
 */
function asListener(listener: AnyListener): EventListenerOrEventListenerObject {
  return listener as EventListenerOrEventListenerObject;
}

/** Calls a listener as an `EventTarget` does. */
function invokeListener(target: EventTarget, listener: AnyListener, event: CustomEvent): unknown {
  return typeof listener === "function" ? listener.call(target, event) : listener.handleEvent(event);
}

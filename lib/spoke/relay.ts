/**
 * One connection to a hub for several clients, such as the tabs of a page. An event crosses the network once, however
 * many of them subscribed to it.
 *
 * A `Hub` on a `HubBus` cannot do this. It reads every topic, which a user's token does not allow, and has a presence
 * of its own.
 *
 * @module
 */
import { PROBE } from "../backends/hub/connection.ts";
import { HubClient } from "../backends/hub/hub_client.ts";
import type { ReceivedEvent } from "../backends/hub/incoming.ts";
import { ClientPresence, type PresenceWatcher } from "../backends/hub/presence.ts";
import type { ClientSubscription } from "../backends/hub/subscriptions.ts";
import { toTransport } from "../backends/hub/transport.ts";
import type { Position, StartPosition } from "../core/bus/position/position.ts";
import { decodeProducer } from "../core/bus/publish/options.ts";
import { parsePeriod } from "../core/bus/subscription/period.ts";
import { GapError, type UnreadableEventError } from "../core/event/errors.ts";
import { typeAndIdToTopic } from "../core/event/topic.ts";
import { toFilterList } from "../core/filter/filter.ts";
import { BusError, RefusedEventError, toErrorCode } from "../platform/errors/bus_error.ts";
import { closePort, listenToPort, type Port } from "../platform/network/port.ts";
import { errorMessage } from "../platform/runtime/errors.ts";
import { appendMembers, type Envelope, isControl } from "../protocols/hub/envelope.ts";
import { EXTENSIONS_OFFER } from "../protocols/hub/basic.ts";
import {
  type ClientMessage,
  type ClientPayload,
  formatHubMessage,
  type HubMessageType,
  type HubPayload,
} from "../protocols/hub/message.ts";
import type { SpokeOptions } from "./spoke.ts";

/**
 * A connection to a hub that several {@linkcode Spoke}s share, each over a `MessagePort`. In a browser it belongs in a
 * `SharedWorker`, which all tabs of a site can reach.
 *
 * Each `Spoke` has its own subscriptions and receives the events that match them. The relay reconnects, and the
 * subscriptions resume, as those of a `Spoke` with a URL. Subscribers receive an `__error` when the connection to the
 * hub closes, and a `__missed` after a gap.
 *
 * @example
 * ```ts
 * import { MemoryBus } from "@ollie/ollie";
 * import { Hub } from "@ollie/ollie/hub";
 * import { Spoke, SpokeRelay } from "@ollie/ollie/spoke";
 * import assert from "node:assert/strict";
 *
 * // A minimal hub server.
 * await using bus = new MemoryBus();
 * const hub = new Hub(bus);
 * const server = Deno.serve({ port: 0, onListen() {} }, (request) => {
 *   const { socket, response } = Deno.upgradeWebSocket(request);
 *   socket.onopen = () => hub.addConnection(socket);
 *   return response;
 * });
 *
 * // In a SharedWorker: onconnect = ({ ports }) => relay.addConnection(ports[0]);
 * const relay = new SpokeRelay(`ws://localhost:${server.addr.port}`);
 * const { port1, port2 } = new MessageChannel();
 * relay.addConnection(port1);
 *
 * // In a tab: new Spoke(new SharedWorker("worker.js", { type: "module" }))
 * const spoke = new Spoke(port2);
 * const heard = new Promise((resolve) => spoke.addEventListener("color", ({ detail }) => resolve(detail)));
 * spoke.dispatchEvent(new CustomEvent("color", { detail: "red" }));
 * assert.equal(await heard, "red");
 *
 * await spoke.close();
 * port1.close();
 * await relay.close();
 * await hub.close();
 * await server.shutdown();
 * ```
 */
export class SpokeRelay {
  readonly #client: HubClient;
  readonly #presence: ClientPresence;
  /** The tabs that have subscriptions. A browser does not report a closed port, but its tab unsubscribes first. */
  readonly #subscribers = new Set<Tab>();

  /**
   * Starts to connect.
   *
   * @param url URL of the hub, as for a {@linkcode Spoke}
   * @param options token and queue, which all clients share
   * @throws {BusError} If the URL is not a hub's, or the token cannot be sent.
   */
  constructor(url: string | URL, options: SpokeOptions = {}) {
    this.#client = new HubClient(toTransport(url, options), { maxQueueBytes: options.maxQueueBytes });
    this.#presence = new ClientPresence(this.#client);
    const broadcast = (error: BusError) => this.#subscribers.forEach((tab) => tab.sendError(error));
    this.#client.observers.add({
      onDisconnect: ({ reason }) =>
        broadcast(new BusError("unavailable", `the connection to ${this.#client.name} ended: ${reason}`)),
      onTokenError: broadcast,
    });
  }

  /**
   * Adds a client. The caller closes the port once the client has unsubscribed. If the client is a tab that closes, the
   * browser does so.
   *
   * @param port one end of a `MessageChannel`, or the port of a `connect` event
   */
  addConnection(port: Port): void {
    new Tab(port, this.#client, this.#presence, this.#subscribers);
  }

  /**
   * Closes the connection and the ports of subscribers. Published events are still sent, unless the hub stalls.
   *
   * @returns when the connection has closed
   */
  close(): Promise<void> {
    for (const tab of this.#subscribers) tab.close();
    return this.#client.close();
  }
}

/** Serves the `Spoke` at one port. Each of its requests becomes one of the relay's client. */
class Tab {
  readonly #port: Port;
  readonly #client: HubClient;
  readonly #presence: ClientPresence;
  readonly #subscribers: Set<Tab>;
  /** The subscription for each filter, by the `ref` of its request. */
  readonly #streams = new Map<unknown, Map<string, ClientSubscription>>();
  readonly #watchers = new Map<string, PresenceWatcher>();

  constructor(port: Port, client: HubClient, presence: ClientPresence, subscribers: Set<Tab>) {
    this.#port = port;
    this.#client = client;
    this.#presence = presence;
    this.#subscribers = subscribers;
    listenToPort(port, (data) => this.#receive(String(data)), () => this.close());
  }

  close(): void {
    for (const ref of this.#streams.keys()) this.#cancel(ref);
    for (const topic of this.#watchers.keys()) this.#exit(topic);
    this.#send("__closed", { code: 1001, reason: "the relay has closed" });
    closePort(this.#port);
  }

  sendError(error: unknown, ref?: unknown, topic?: string): void {
    const refused = error instanceof RefusedEventError;
    this.#send("__error", { code: toErrorCode(error), reason: errorMessage(error), ref, topic, refused });
  }

  #send<Type extends HubMessageType>(type: Type, payload: HubPayload<Type>): void {
    this.#port.postMessage(formatHubMessage(type, payload));
  }

  async #receive(text: string): Promise<void> {
    if (text === EXTENSIONS_OFFER) return this.#send("__agreed", null);
    let ref;
    try {
      // A tab is trusted, since it runs code of the same site. The hub checks all that is passed on.
      const message: Envelope = JSON.parse(text);
      ref = message.ref;
      await (isControl(message) ? this.#handleControl(message as ClientMessage, ref) : this.#publish(message, text));
    } catch (error) {
      this.sendError(error, ref);
    }
  }

  async #publish(event: Envelope, text: string): Promise<void> {
    // The queue appends its own `ref` and `producer`. Of two members with one name, JSON takes the last.
    const options = { producer: decodeProducer(event.producer, TypeError), ageMs: event.age_ms };
    const { id, time, duplicate } = await this.#client.events.publish(typeAndIdToTopic(event), text, options);
    this.#send("__published", { ref: event.ref, at: id, time, duplicate });
  }

  async #handleControl({ type, payload }: ClientMessage, ref: unknown): Promise<void> {
    switch (type) {
      case "__ping":
        // A SharedWorker gets none of the events that wake a page.
        if (payload === PROBE) this.#client.probe(false);
        return this.#send("__pong", payload);
      case "__subscribe":
        return this.#subscribe(payload, ref);
      case "__unsubscribe":
        if (payload.request !== undefined) return this.#cancel(payload.request);
        return [...this.#streams.keys()].forEach((ref) => this.#cancel(ref, toFilterList(payload.topic)));
      case "__history":
        return this.#send("__page", { ...await this.#client.request(type, payload), ref });
      case "__inbox":
        return this.#send(type, { prefix: await this.#client.getInbox(), ref });
      case "__enter":
        return this.#enter(payload.topic, ref);
      case "__exit":
        return this.#exit(payload.topic);
      default:
        throw new BusError("unsupported", `a relay does not support ${type}; connect to the hub`);
    }
  }

  /** The tab receives a replay that never becomes live. Each filter has a subscription, so that it can end alone. */
  #subscribe(request: ClientPayload<"__subscribe">, ref: unknown): void {
    const filters = toFilterList(request.topic);
    const from = parseStart(request);
    const stream = new Map<string, ClientSubscription>();
    const isFirst = (filter: string) => stream.keys().next().value === filter;
    let hasStarted = false;
    let lastEvent: ReceivedEvent | undefined;
    for (const filter of filters) {
      const subscription = this.#client.subscriptions.add({
        filters: [filter],
        from,
        end: request.end,
        includeExpired: true,
        onPosition: (position, end) => {
          if (hasStarted || [...stream.values()].some((other) => !other.hasStarted)) return;
          hasStarted = true;
          this.#send("__position", { ref, position, end });
        },
        onEvent: (event) => {
          if (event !== lastEvent) this.#port.postMessage(appendMembers(event.text.trim(), JSON.stringify({ ref })));
          lastEvent = event;
        },
        onLoss: (error, position) => {
          if (!(error instanceof GapError) || error.topics || isFirst(filter)) this.#sendLoss(error, position, ref);
        },
        onFailure: (error) => {
          if (hasStarted) return this.#send("__revoked", { code: error.code, reason: error.message, topic: filter });
          this.#cancel(ref);
          this.sendError(error, ref, filter);
        },
      });
      stream.set(filter, subscription);
    }
    this.#streams.set(ref, stream);
    this.#subscribers.add(this);
    Promise.allSettled(Array.from(stream.values(), ({ ready }) => ready))
      .then(() => this.#send("__subscribed", { ref, topic: filters }));
  }

  #sendLoss(error: GapError | UnreadableEventError, position: Position | undefined, ref: unknown): void {
    if (!(error instanceof GapError)) return this.sendError(error, ref);
    const { message, after, until: { id, time }, topics } = error;
    this.#send("__gap", { ref, reason: message, after, at: id, time, topics, position });
  }

  /** Cancels some filters of a request; by default, all. */
  #cancel(ref: unknown, filters?: readonly string[]): void {
    const stream = this.#streams.get(ref) ?? new Map<string, ClientSubscription>();
    for (const [filter, subscription] of stream) {
      if (filters?.includes(filter) === false) continue;
      this.#client.subscriptions.remove(subscription);
      stream.delete(filter);
    }
    if (stream.size === 0) this.#streams.delete(ref);
    if (this.#streams.size === 0) this.#subscribers.delete(this);
  }

  #enter(topic: string, ref: unknown): void {
    this.#exit(topic);
    const watcher: PresenceWatcher = {
      topic,
      onMembers: (members) => this.#send("__presence", { topic, members }),
      onFailure: (error) => this.sendError(error, ref, topic),
    };
    this.#watchers.set(topic, watcher);
    this.#presence.add(watcher);
  }

  #exit(topic: string): void {
    const watcher = this.#watchers.get(topic);
    if (watcher !== undefined) this.#presence.remove(watcher);
    this.#watchers.delete(topic);
  }
}

function parseStart(request: ClientPayload<"__subscribe">): StartPosition | undefined {
  return parsePeriod({ get: (name) => request[name]?.toString(), refuse: (reason) => new BusError("invalid", reason) })
    .from;
}

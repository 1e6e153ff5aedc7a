/**
 * One connection to a hub for several clients, such as the tabs of a page. An event crosses the network once, however
 * many of them subscribed to it.
 *
 * @module
 */
import { isForbidden } from "../backends/hub/connect_error.ts";
import type { HubClient } from "../backends/hub/hub_client.ts";
import type { PresenceWatcher } from "../backends/hub/presence.ts";
import { parseReceivedEnvelope, type ReceivedEnvelope } from "../backends/hub/received_envelope.ts";
import { toTransport } from "../backends/hub/transport.ts";
import { typeAndIdToTopic } from "../core/event/type_and_id.ts";
import { checkFilter, FilterTree } from "../core/filter/filter.ts";
import { RefusedEventError } from "../platform/errors/bus_error.ts";
import { type ErrorCode, toErrorCode } from "../platform/errors/error_code.ts";
import { errorMessage } from "../platform/runtime/errors.ts";
import { appendMembers, EnvelopeError, isControl, toRecord } from "../protocols/hub/envelope.ts";
import { parsePresenceTopic } from "../protocols/hub/presence.ts";
import { connect } from "./connect.ts";
import type { SpokeOptions } from "./spoke.ts";

/**
 * A connection to a hub that several {@linkcode Spoke}s share, each over a `MessagePort`. In a browser it belongs in a
 * `SharedWorker`, which all tabs of a site can reach.
 *
 * Each `Spoke` has its own subscriptions and receives the events that match them. The relay reconnects, and the
 * subscriptions resume, as those of a `Spoke` with a URL. Its clients receive an `__error` when the connection to the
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
  /** The filters of each port that has any. When a tab closes, it unsubscribes, and the relay forgets its port. */
  readonly #filtersByPort = new Map<MessagePort, Set<string>>();
  readonly #subscribers = new FilterTree<MessagePort>();
  /** The topics that each port has entered. */
  readonly #watchersByPort = new WeakMap<MessagePort, Map<string, PresenceWatcher>>();
  /** The filters that the hub has accepted. */
  readonly #acceptedFilters = new Set<string>();

  /**
   * Starts to connect.
   *
   * @param url URL of the hub, as for a {@linkcode Spoke}
   * @param options token and queue, which all clients share
   * @throws {BusError} If the URL is not a hub's, or the token cannot be sent.
   */
  constructor(url: string | URL, options: SpokeOptions = {}) {
    const transport = toTransport(url, options);
    this.#client = connect(transport, {
      onEvent: (topic, { ref }, text) => {
        // To the clients, the events of the relay's own replays are live. JSON takes the last `ref` of two.
        const live = ref === undefined ? text : appendMembers(text, '{"ref":null}');
        for (const port of this.#subscribers.match(topic)) port.postMessage(live);
      },
      onClose: (closeInfo) => {
        const reason = `the connection to ${transport.name} ended: ${closeInfo.reason}`;
        this.#broadcastControl("__error", { code: "unavailable", reason });
        if (isForbidden(closeInfo)) this.#revokeFilters([...this.#acceptedFilters], reason, "forbidden");
      },
      onTokenError: ({ code, message }) => this.#broadcastControl("__error", { code, reason: message }),
      onResumeFailure: (reason) =>
        this.#broadcastControl("__gap", { after: null, at: "", time: new Date().toISOString(), reason }),
      onGap: ({ after, until: { id, time }, topics, reason }) => {
        const ports = topics?.flatMap((topic) => [...this.#subscribers.match(topic)]) ?? this.#filtersByPort.keys();
        for (const port of new Set(ports)) sendControl(port, "__gap", { after, at: id, time, topics, reason });
      },
      error: (reason, _ref, _isRefused, code) => this.#broadcastControl("__error", { code, reason }),
      onRefused: (filters, reason, code) => this.#revokeFilters(filters, reason, code),
    }, { maxQueueBytes: options.maxQueueBytes });
  }

  /**
   * Adds a client. The caller closes the port once the client has unsubscribed. If the client is a tab that closes, the
   * browser does so.
   *
   * @param port one end of a `MessageChannel`, or the port of a `connect` event
   */
  addConnection(port: MessagePort): void {
    port.addEventListener("message", ({ data }) => this.#receive(port, data));
    // Node reports this. Deno and the SharedWorkers of browsers do not.
    port.addEventListener("close", () => {
      this.#unsubscribe(port, [...this.#filtersByPort.get(port) ?? []]);
      for (const topic of this.#watchersByPort.get(port)?.keys() ?? []) this.#exit(port, topic);
    });
    port.start();
  }

  /**
   * Closes the connection and the ports of subscribers. Published events are still sent, for some seconds at most.
   *
   * @returns when the connection has closed
   */
  close(): Promise<void> {
    for (const port of this.#filtersByPort.keys()) port.close();
    return this.#client.close();
  }

  #receive(port: MessagePort, data: unknown): void {
    const received = typeof data === "string" ? parseReceivedEnvelope(data, JSON.parse) : undefined;
    if (typeof data !== "string" || received === undefined) {
      return sendControl(port, "__error", { code: "invalid", reason: "the frame is not an envelope" });
    }
    const { type, payload, ref } = received;
    try {
      if (!isControl(received)) this.#publish(port, received, data);
      else if (type === "__subscribe") this.#subscribe(port, payload, ref);
      else if (type === "__unsubscribe") {
        this.#unsubscribe(port, "request" in toRecord(payload) ? [] : parseFilters(payload));
      } else if (type === "__ping") sendControl(port, "__pong", payload);
      else if (type === "__history") this.#forwardHistory(port, payload, ref);
      else if (type === "__enter") this.#enter(port, parsePresenceTopic(payload), ref);
      else if (type === "__exit") this.#exit(port, parsePresenceTopic(payload));
      else throw new EnvelopeError(`a relay does not support ${type}`);
    } catch (error) {
      const topic = type === "__subscribe" || type === "__enter" ? toRecord(payload).topic : undefined;
      sendError(port, error, { topic, ref });
    }
  }

  async #publish(port: MessagePort, received: ReceivedEnvelope, text: string): Promise<void> {
    const { ref } = received;
    try {
      // `HubClient` appends its own `ref`. Of two members with one name, JSON takes the last.
      const { id, time } = await this.#client.publish(typeAndIdToTopic(received), text.trimEnd());
      if (ref !== undefined) sendControl(port, "__published", { ref, at: id, time });
    } catch (error) {
      sendError(port, error, { ref, refused: error instanceof RefusedEventError });
    }
  }

  #subscribe(port: MessagePort, payload: unknown, ref: unknown): void {
    const { topic, after, replay = 0, since, until } = toRecord(payload);
    if (after !== undefined || replay !== 0 || since !== undefined || until !== undefined) {
      throw new EnvelopeError("a relay cannot replay events or end a subscription: connect to the hub");
    }
    const filters = parseFilters(payload);
    const portFilters = this.#filtersByPort.get(port) ?? new Set();
    this.#filtersByPort.set(port, portFilters);
    for (const filter of filters) {
      portFilters.add(filter);
      this.#subscribers.add(filter, port);
      this.#client.subscribe(filter);
    }
    this.#client.waitUntilSubscribed(filters).then(() => {
      for (const filter of filters) if (portFilters.has(filter)) this.#acceptedFilters.add(filter);
      sendControl(port, "__subscribed", { topic, ref });
    }, (error) => {
      const refused = filters.filter((filter) => this.#client.hasRefused(filter));
      this.#unsubscribe(port, refused);
      // The client asks again for all but the one that is named.
      const [refusedFilter] = refused.length < filters.length ? refused : [];
      sendError(port, error, { topic: refusedFilter ?? topic, ref });
    });
  }

  #unsubscribe(port: MessagePort, filters: readonly string[]): void {
    const portFilters = this.#filtersByPort.get(port);
    for (const filter of filters) {
      portFilters?.delete(filter);
      if (portFilters?.size === 0) this.#filtersByPort.delete(port);
      this.#subscribers.delete(filter, port);
      if (Array.from(this.#filtersByPort.values()).some((others) => others.has(filter))) continue;
      this.#acceptedFilters.delete(filter);
      this.#client.unsubscribe(filter);
    }
  }

  /** Cancels accepted filters. For a new one, the client gets the refusal as the answer to its `__subscribe`. */
  #revokeFilters(filters: readonly string[], reason: string, code: ErrorCode): void {
    for (const filter of filters.filter((filter) => this.#acceptedFilters.has(filter))) {
      for (const [port, portFilters] of this.#filtersByPort) {
        if (!portFilters.has(filter)) continue;
        sendControl(port, "__revoked", { code, reason, topic: filter });
        this.#unsubscribe(port, [filter]);
      }
    }
  }

  async #forwardHistory(port: MessagePort, payload: unknown, ref: unknown): Promise<void> {
    try {
      sendControl(port, "__page", { ...toRecord(await this.#client.history.request(payload)), ref });
    } catch (error) {
      sendError(port, error, { ref });
    }
  }

  #enter(port: MessagePort, topic: string, ref: unknown): void {
    this.#exit(port, topic);
    const watcher: PresenceWatcher = {
      topic,
      onMembers: (members) => sendControl(port, "__presence", { topic, members }),
      onFailure: (error) => sendError(port, error, { topic, ref }),
    };
    this.#watchersByPort.set(port, (this.#watchersByPort.get(port) ?? new Map()).set(topic, watcher));
    this.#client.presence.add(watcher);
  }

  #exit(port: MessagePort, topic: string): void {
    const watchers = this.#watchersByPort.get(port);
    const watcher = watchers?.get(topic);
    if (watcher !== undefined) this.#client.presence.remove(watcher);
    watchers?.delete(topic);
  }

  #broadcastControl(type: string, payload: unknown): void {
    for (const port of this.#filtersByPort.keys()) sendControl(port, type, payload);
  }
}

function sendError(port: MessagePort, error: unknown, members: object): void {
  sendControl(port, "__error", { code: toErrorCode(error), reason: errorMessage(error), ...members });
}

function sendControl(port: MessagePort, type: string, payload: unknown): void {
  port.postMessage(JSON.stringify({ type, id: "", payload }));
}

/**
 * Reads the filters of a `__subscribe` or an `__unsubscribe`.
 *
 * @throws {EnvelopeError} If there are none.
 * @throws {FilterError} If one of them is not a filter.
 */
function parseFilters(payload: unknown): readonly string[] {
  const { topic } = toRecord(payload);
  const filters: readonly unknown[] = Array.isArray(topic) ? topic : [topic];
  return filters.map((filter) => {
    if (typeof filter !== "string") throw new EnvelopeError('"topic" takes a filter or a list of filters');
    checkFilter(filter);
    return filter;
  });
}

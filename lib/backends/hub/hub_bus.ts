/**
 * A hub as a bus: the view of a `HubClient` whose payloads are bytes.
 *
 * @module
 */
import { AbstractBus } from "../../core/bus/abstract_bus.ts";
import type { Published, RawPublishOptions, RawSubscribeOptions, RawSubscription } from "../../core/bus/bus.ts";
import { type Capabilities, FILE_CAPABILITIES, intersectCapabilities } from "../../core/bus/capabilities.ts";
import type { DelayedEvents } from "../../core/bus/delayed.ts";
import { checkCapabilities } from "../../core/bus/publish/options.ts";
import { correctCharset } from "../../core/event/charset.ts";
import { createFallbackId, RawEvent } from "../../core/event/event.ts";
import { addPriorityHeader, normalizeHeaders } from "../../core/event/headers.ts";
import { MAX_PAYLOAD_BYTES } from "../../core/event/limits.ts";
import { enforcePayloadLimit, validatePayload } from "../../core/event/payload.ts";
import { checkTopic } from "../../core/event/topic.ts";
import type { Jobs, RawWorkGroups, RawWorkOptions } from "../../core/work/work.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { createIncreasingClock, formatTime, systemClock } from "../../platform/time/clock.ts";
import { formatEnvelope } from "../../protocols/hub/envelope.ts";
import { BufferedSubscription } from "./buffered_subscription.ts";
import { checkHubReady, HubDelayedEvents, HubGroups } from "./hub_api.ts";
import { createRetryLog, HubClient } from "./hub_client.ts";
import { connectWorker } from "./hub_worker.ts";
import { type ReceivedEvent, toEventParts } from "./incoming.ts";
import { type HubBusOptions, toTransport, type Transport } from "./transport.ts";

/** The features that the protocol carries. A hub replaces `published-by` with the name of the client's token. */
const PROTOCOL_CAPABILITIES: Capabilities = {
  ...FILE_CAPABILITIES,
  sync: false,
  publishedBy: false,
};

/**
 * The load of one connection. A hub limits the filters of a connection, and its subscriptions with an end. A server on
 * this bus has those of all its users, so further subscriptions get further connections.
 */
interface ClientLoad {
  subscriptions: number;
  filters: number;
  bounded: number;
}

/**
 * Maximum load of one connection: half of a hub's limits, since the hub still counts a replay for a moment after its
 * end.
 */
const MAX_LOAD = { filters: 5000, bounded: 50 };

const clock = createIncreasingClock(systemClock);

/**
 * A bus at a hub, such as `ollie hub` serves.
 *
 * Its events and subscriptions share one connection, as far as a hub's limits allow, and each worker has one more.
 * While the hub is unreachable, a new subscription fails. So does `publish` before the first connection; later, it
 * waits. An unacknowledged event is sent again. It is stored once, or `publish` fails with `unknown-outcome`.
 *
 * A subscription resumes after a reconnect, and reports a gap if the hub's bus stores no events (`mem:`). On other
 * buses, a slow subscriber loses no event, has some MiB in memory at most, and delays no other.
 *
 * A server that knows only the basic protocol carries new events of single topics, at most once. After a reconnect,
 * a subscription reports a gap and continues. All that needs an extension fails with a {@linkcode BusError}.
 *
 * @example
 * ```ts
 * import { Hub } from "@ollie/ollie/hub";
 * import { HubBus, MemoryBus } from "@ollie/ollie/unstable/backend";
 * import assert from "node:assert/strict";
 *
 * // A minimal hub server.
 * await using memory = new MemoryBus();
 * const hub = new Hub(memory);
 * const server = Deno.serve({ port: 0, onListen() {} }, (request) => {
 *   const { socket, response } = Deno.upgradeWebSocket(request, { protocol: "ollie.v1" });
 *   socket.onopen = () => hub.addConnection(socket);
 *   return response;
 * });
 *
 * const bus = new HubBus(`ws://localhost:${server.addr.port}`);
 * const colors = bus.subscribe("color");
 * await colors.ready;
 * await bus.publish("color", "red");
 * const { value } = await colors.next();
 * assert.equal(new TextDecoder().decode(value?.payload), "red");
 *
 * await bus[Symbol.asyncDispose]();
 * await hub.close();
 * await server.shutdown();
 * ```
 */
export class HubBus extends AbstractBus {
  readonly #transport: Transport;
  readonly #maxQueueBytes: number | undefined;
  readonly #log: HubBusOptions["log"];
  readonly #warn: (message: string) => void;
  readonly #workers = new Set<Jobs>();
  /** The work groups of the hub's bus. A hub that is not served by `serveHub` or `ollie hub` does not report them. */
  readonly groups: RawWorkGroups;
  /** The delayed and the recurring events of the hub's bus, as far as the token may subscribe to their topics. */
  readonly later: DelayedEvents;
  readonly #clients = new Map<HubClient, ClientLoad>();
  /** The client that publishes. Every other client closes with its last subscription, so that a program can exit. */
  #publisher: HubClient | undefined;
  /** The bus's identity on the current connection. The next connection may lead to another bus. */
  #identity: string | undefined;
  /** The pending request for the identity. Concurrent callers share it, and so continue in the order of their calls. */
  #identityRequest: Promise<string> | undefined;
  #reportedCapabilities: readonly string[] | undefined;
  /** The clients whose last connection the hub has refused with 429. */
  readonly #limitedClients = new WeakSet<HubClient>();
  #isClosed = false;

  /**
   * Creates the bus. It connects when it is first used.
   *
   * @param hub `ws://HOST:PORT/` or `wss://HOST/`, with a token as in `ws://:TOKEN@HOST/`; or a transport that can
   * reconnect, such as that of `irohTransport`
   * @throws {BusError} If `hub` is not such an address, or the token cannot be sent.
   */
  constructor(hub: string | URL | Transport, options: HubBusOptions = {}) {
    super();
    this.#transport = toTransport(hub, options);
    this.#maxQueueBytes = options.maxQueueBytes;
    this.#log = options.log;
    this.#warn = createRetryLog(options.log);
    this.later = new HubDelayedEvents(this.#transport);
    this.groups = new HubGroups(this.#transport);
  }

  /** The features of the hub's bus that the protocol carries, as of the last `ping` or `identity`. */
  override get capabilities(): Capabilities {
    const reported = this.#publisher?.connection?.lacksExtensions ? [] : this.#reportedCapabilities;
    return intersectCapabilities(PROTOCOL_CAPABILITIES, reported);
  }

  /**
   * Publishes one event. Resolves when the hub has acknowledged it, however long the hub is unreachable.
   *
   * @throws {TopicError} If the topic breaks a rule.
   * @throws {TypeError} If the payload is neither a string nor a `Uint8Array`.
   * @throws {RefusedEventError} If the payload is longer than 10 MiB, or the hub refuses the event permanently.
   * @throws {BusError} If the hub's bus fails, the first connection cannot be made, or the queue is full.
   */
  override async publish(
    topic: string,
    payload: Uint8Array | string,
    options: RawPublishOptions = {},
  ): Promise<Published> {
    return await this.enqueue(topic, payload, options);
  }

  /** Publishes an event that fails if an earlier one of its series does. */
  enqueue(
    topic: string,
    payload: Uint8Array | string,
    options: RawPublishOptions = {},
    series?: object,
  ): Promise<Published> {
    checkTopic(topic);
    // The server refuses the options that its own bus cannot honour, but it ignores a producer.
    checkCapabilities(topic, options, PROTOCOL_CAPABILITIES);
    if (options.producer) checkCapabilities(topic, { producer: options.producer }, this.capabilities);
    // A character takes three bytes at most, so a short text need not be encoded to check its length.
    const isValidText = typeof payload === "string" && 3 * payload.length <= MAX_PAYLOAD_BYTES &&
      payload.isWellFormed();
    const content = isValidText ? payload : validatePayload(topic, payload);
    const headers = correctCharset(payload, normalizeHeaders(topic, addPriorityHeader(topic, options)));
    const envelope = formatEnvelope({ topic, payload: content, headers });
    return this.#connectPublisher().events.publish(topic, envelope, { ...options, series });
  }

  /** Returns the prefix of the topics on which the hub lets this client receive answers. */
  inbox(signal?: AbortSignal): Promise<string> {
    const client = this.#connectPublisher();
    client.reconnectNow();
    return client.getInbox(signal);
  }

  /**
   * Returns the identity of the hub's bus.
   *
   * @throws {BusError} If the hub cannot report it, or the first connection cannot be made.
   */
  override async identity(): Promise<string> {
    return await (this.#identity ?? this.#requestIdentity());
  }

  #requestIdentity(): Promise<string> {
    return this.#identityRequest ??= this.#connectPublisher().request("__identify", null)
      .finally(() => this.#identityRequest = undefined)
      .then(({ identity, capabilities }) => {
        this.#reportedCapabilities = capabilities;
        return this.#identity = identity;
      });
  }

  /** Subscribes, on the shared connection. */
  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const bounded = options.until === undefined ? 0 : 1;
    const [client, load] = this.#connect(filters.length, bounded);
    const addLoad = (sign: 1 | -1) => {
      load.subscriptions += sign;
      load.filters += sign * filters.length;
      load.bounded += sign * bounded;
    };
    addLoad(1);
    client.reconnectNow();
    return new BufferedSubscription<RawEvent>(client, {
      ...options,
      filters,
      via: true,
      decode: (event) => enforcePayloadLimit(client.name, new RawEvent(toEventParts(client.name, addIdAndTime(event)))),
      onUnsubscribed: () => {
        addLoad(-1);
        if (load.subscriptions === 0 && client !== this.#publisher) client.close();
      },
    });
  }

  /**
   * Adds a worker to a work group. If its connection closes, the hub gives its jobs to other workers, and the worker
   * joins the group again. The `signal` of each job is then aborted, and an answer to it is rejected.
   */
  protected override workOn(group: string, filters: readonly string[] | undefined, options: RawWorkOptions): Jobs {
    if (this.#isClosed) throw new BusError("closed", `the bus at ${this.#transport.name} was closed`);
    const jobs = connectWorker(
      this.#transport,
      { group, filters, options },
      () => this.#workers.delete(jobs),
      this.#log,
      this.#warn,
    );
    this.#workers.add(jobs);
    return jobs;
  }

  /** Asks for the identity again, which a hub reports only while it is ready. Waits for a hub that is unreachable. */
  override async ping(): Promise<void> {
    try {
      await this.#requestIdentity();
    } catch (error) {
      // An open connection is the only sign of life of a server without extensions.
      if (!this.#publisher?.connection?.lacksExtensions) throw error;
    }
  }

  /** Asks the hub whether it is ready, after a failure. */
  async checkWritable(hasFailed: boolean): Promise<void> {
    if (hasFailed) await checkHubReady(this.#transport);
  }

  /** See {@linkcode RawBus.isAtConnectionLimit}. */
  get isAtConnectionLimit(): boolean {
    return [...this.#clients.keys()].some((client) => !client.connection && this.#limitedClients.has(client));
  }

  /** Closes every subscription and cancels every worker. Published events are still sent, unless the hub stalls. */
  protected override async closeBackend(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([
      ...Array.from(this.#workers, (jobs) => jobs.return()),
      ...Array.from(this.#clients.keys(), (client) => client.close()),
    ]);
  }

  #connectPublisher(): HubClient {
    if (this.#publisher !== undefined && this.#publisher.failure === undefined) return this.#publisher;
    const [client] = this.#connect(0, 0);
    const forgetIdentity = () => this.#identity = undefined;
    client.observers.add({ onDisconnect: forgetIdentity, onEnd: forgetIdentity });
    return this.#publisher = client;
  }

  /**
   * Returns a client with room for a further load. After the bus has closed, that client is closed, and refuses each
   * call.
   */
  #connect(filters: number, bounded: number): [HubClient, ClientLoad] {
    for (const [client, load] of this.#clients) {
      const hasRoom = load.filters + filters <= MAX_LOAD.filters && load.bounded + bounded <= MAX_LOAD.bounded;
      if (hasRoom && client.failure === undefined) return [client, load];
    }
    const transport = this.#isClosed ? { ...this.#transport, connect: () => Promise.reject() } : this.#transport;
    const client = new HubClient(transport, { maxQueueBytes: this.#maxQueueBytes, failsFast: true, warn: this.#warn });
    const load = { subscriptions: 0, filters: 0, bounded: 0 };
    this.#clients.set(client, load);
    client.observers.add({
      onDisconnect: ({ status }) =>
        status === 429 ? this.#limitedClients.add(client) : this.#limitedClients.delete(client),
    });
    client.closed.then(() => this.#clients.delete(client));
    if (this.#isClosed) client.close();
    return [client, load];
  }
}

/** Adds an id and a time to an event from a server without extensions, as other buses without storage do. */
function addIdAndTime(event: ReceivedEvent): ReceivedEvent {
  if (event.envelope.at !== undefined) return event;
  const time = formatTime(clock());
  return { ...event, envelope: { ...event.envelope, at: createFallbackId(time), time } };
}

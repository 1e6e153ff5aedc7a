/**
 * A hub as a bus: the view of a `HubClient` whose payloads are bytes.
 *
 * @module
 */
import { AbstractBus } from "../../core/bus/abstract_bus.ts";
import type { Published, PublishOptions, SubscribeOptions, Subscription } from "../../core/bus/bus.ts";
import { type Capabilities, intersectCapabilities, NO_CAPABILITIES } from "../../core/bus/capabilities.ts";
import type { DelayedEvents } from "../../core/bus/delayed.ts";
import { checkCapabilities } from "../../core/bus/publish/options.ts";
import { BusEvent, createFallbackId } from "../../core/event/event.ts";
import { normalizeHeaders } from "../../core/event/headers.ts";
import { enforcePayloadLimit, validatePayload } from "../../core/event/payload.ts";
import { checkTopic } from "../../core/event/topic.ts";
import type { Jobs, WorkGroups, WorkOptions } from "../../core/work/work.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { createIncreasingClock, formatTime, systemClock } from "../../platform/time/clock.ts";
import { formatEnvelope } from "../../protocols/hub/envelope.ts";
import { BufferedSubscription } from "./buffered_subscription.ts";
import { HubClient } from "./hub_client.ts";
import { HubDelayedEvents } from "./hub_delayed_events.ts";
import { HubGroups } from "./hub_groups.ts";
import { connectWorker } from "./hub_worker.ts";
import { type ReceivedEvent, toEventParts } from "./incoming.ts";
import type { TokenProvider } from "./token_source.ts";
import { toTransport, type Transport } from "./transport.ts";

/** The features that the protocol carries. A hub replaces `published-by` with the name of the client's token. */
const PROTOCOL_CAPABILITIES: Capabilities = {
  ...NO_CAPABILITIES,
  replay: true,
  tombstones: true,
  headers: true,
  backdating: true,
  deduplication: true,
  scheduling: true,
  work: true,
};

const clock = createIncreasingClock(systemClock);

/** Options of a {@linkcode HubBus}. */
export interface HubBusOptions {
  /** Token for the hub, if the address has none. With a function, the bus renews it before it expires. */
  readonly token?: string | TokenProvider;
  /** Further certificates to trust, PEM: that of the hub, or that of its issuer. Only Deno has this option. */
  readonly ca?: string;
  /**
   * Maximum bytes of published events that the hub has not acknowledged.
   *
   * @default {16_777_216}
   */
  readonly maxQueueBytes?: number;
}

/**
 * A bus at a hub, such as `ollie hub` serves.
 *
 * Its events and subscriptions share one connection, and each worker has one more. Calls fail if the first connection
 * does. Later, they wait while the hub is unreachable. An event that the hub had not acknowledged is then sent again,
 * and is stored once if the bus still remembers its idempotency key.
 *
 * A subscription resumes after a reconnect, and reports a gap if the hub's bus stores no events (`mem:`). On other
 * buses, a slow subscriber loses no event, has some MiB in memory at most, and delays no other.
 *
 * A server that knows only the founding protocol carries new events of single topics, at most once. After a reconnect,
 * a subscription reports a gap and continues. All that needs an extension fails with a {@linkcode BusError}.
 *
 * @example
 * ```ts
 * import { MemoryBus } from "@ollie/ollie";
 * import { Hub, HubBus } from "@ollie/ollie/hub";
 * import assert from "node:assert/strict";
 *
 * // A minimal hub server.
 * await using memory = new MemoryBus();
 * const hub = new Hub(memory);
 * const server = Deno.serve({ port: 0, onListen() {} }, (request) => {
 *   const { socket, response } = Deno.upgradeWebSocket(request, { protocol: "ollie.batch.v1" });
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
  readonly #workers = new Set<Jobs>();
  /** The work groups of the hub's bus. A hub that is not served by `serveHub` or `ollie hub` does not report them. */
  readonly groups: WorkGroups;
  /** The delayed and the recurring events of the hub's bus, as far as the token may subscribe to their topics. */
  readonly later: DelayedEvents;
  #client: HubClient | undefined;
  /** Whether only subscriptions have used the client. It then closes with the last one, so that a program can exit. */
  #isSubscriberOnly = true;
  /** The identity on this connection. The next one may lead to another bus. */
  #identity: string | undefined;
  /** Concurrent callers share one request, and so continue in the order of their calls. */
  #identityRequest: Promise<string> | undefined;
  #reportedCapabilities: readonly string[] | undefined;
  #isClosed = false;

  /**
   * Creates the bus. It connects when it is first used.
   *
   * @param hub `ws://HOST:PORT/` or `wss://HOST/`, with a token as in `ws://:TOKEN@HOST/`; or a transport that can
   * reconnect, such as that of `irohTransport`
   * @throws {BusError} If it is not such an address, or the token cannot be sent.
   */
  constructor(hub: string | URL | Transport, options: HubBusOptions = {}) {
    super();
    this.#transport = toTransport(hub, options);
    this.#maxQueueBytes = options.maxQueueBytes;
    this.later = new HubDelayedEvents(this.#transport);
    this.groups = new HubGroups(this.#transport);
  }

  /** The features of the hub's bus that the protocol carries, as of the last `ping` or `identity`. */
  override get capabilities(): Capabilities {
    const reported = this.#client?.connection?.lacksExtensions ? [] : this.#reportedCapabilities;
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
    options: PublishOptions = {},
  ): Promise<Published> {
    return await this.enqueue(topic, payload, options);
  }

  /** Publishes an event that fails if an earlier one of its series does. */
  enqueue(
    topic: string,
    payload: Uint8Array | string,
    options: PublishOptions = {},
    series?: object,
  ): Promise<Published> {
    checkTopic(topic);
    // The server refuses the options that its own bus cannot honour.
    checkCapabilities(topic, options, PROTOCOL_CAPABILITIES);
    const content = validatePayload(topic, payload);
    const envelope = formatEnvelope({ topic, payload: content, headers: normalizeHeaders(topic, options.headers) });
    this.#isSubscriberOnly = false;
    return this.#connect().events.publish(topic, envelope, { ...options, series });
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
    this.#isSubscriberOnly = false;
    return this.#identityRequest ??= this.#connect().request("__identify", null)
      .finally(() => this.#identityRequest = undefined)
      .then(({ identity, capabilities }) => {
        this.#reportedCapabilities = capabilities;
        return this.#identity = identity;
      });
  }

  /** Subscribes. */
  protected override subscribeTo(filters: readonly string[], options: SubscribeOptions): Subscription {
    const client = this.#connect();
    return new BufferedSubscription<BusEvent>(client, {
      ...options,
      filters,
      via: true,
      decode: (event) => enforcePayloadLimit(client.name, new BusEvent(toEventParts(client.name, addIdAndTime(event)))),
      onRelease: () => {
        if (this.#isSubscriberOnly && client.subscriptions.size === 0) client.close();
      },
    });
  }

  /**
   * Adds a worker to a work group. If its connection closes, the hub gives its jobs to other workers, and the worker
   * joins the group again. The `signal` of each job is then aborted, and an answer to it is rejected.
   */
  protected override workOn(group: string, filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    if (this.#isClosed) throw new BusError("closed", `the bus at ${this.#transport.name} was closed`);
    const jobs = connectWorker(this.#transport, { group, filters, options }, () => this.#workers.delete(jobs));
    this.#workers.add(jobs);
    return jobs;
  }

  /** Asks for the identity again, which a hub reports only while it is ready. Waits for a hub that is unreachable. */
  override async ping(): Promise<void> {
    try {
      await this.#requestIdentity();
    } catch (error) {
      // An open connection is the only sign of life of a server without extensions.
      if (!this.#client?.connection?.lacksExtensions) throw error;
    }
  }

  /** Closes every subscription and cancels every worker. Published events are still sent, for some seconds at most. */
  protected override async closeBackend(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...Array.from(this.#workers, (jobs) => jobs.return()), this.#client?.close()]);
  }

  /** Returns the client, or a new one if that has ended. That of a closed bus is closed, and refuses each call. */
  #connect(): HubClient {
    if (this.#client !== undefined && this.#client.failure === undefined) return this.#client;
    const client = new HubClient(this.#transport, { maxQueueBytes: this.#maxQueueBytes, failsFast: true });
    const forgetIdentity = () => this.#identity = undefined;
    client.observers.add({ onDisconnect: forgetIdentity, onEnd: forgetIdentity });
    if (this.#isClosed) client.close();
    return this.#client = client;
  }
}

/** Adds an id and a time to an event from a server without extensions, as other buses without storage do. */
function addIdAndTime(event: ReceivedEvent): ReceivedEvent {
  if (event.envelope.at !== undefined) return event;
  const time = formatTime(clock());
  return { ...event, envelope: { ...event.envelope, at: createFallbackId(time), time } };
}

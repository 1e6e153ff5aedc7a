/**
 * A hub as a bus. Each subscription has a connection of its own, and so its own order, position and pace. Publishing
 * takes one more.
 *
 * @module
 */
import { AbstractBus } from "../../core/bus/abstract_bus.ts";
import type { Published, Publisher, PublishOptions, SubscribeOptions, Subscription } from "../../core/bus/bus.ts";
import { type Capabilities, intersectCapabilities, NO_CAPABILITIES } from "../../core/bus/capabilities.ts";
import type { DelayedEvents } from "../../core/bus/delayed.ts";
import type { Position } from "../../core/bus/position/position.ts";
import { checkCapabilities, normalizePublishOptions } from "../../core/bus/publish/options.ts";
import { resolveRecurrence } from "../../core/bus/publish/recurrence.ts";
import { createOutageGap } from "../../core/bus/subscription/live_source.ts";
import { RemoteSubscription } from "../../core/bus/subscription/remote.ts";
import type { EventOrError } from "../../core/bus/subscription/subscription.ts";
import { GapError, UnreadableEventError } from "../../core/event/errors.ts";
import { BusEvent } from "../../core/event/event.ts";
import { enforcePayloadLimit, validatePayload } from "../../core/event/payload.ts";
import { checkTopic, RESERVED_PREFIX } from "../../core/event/topic.ts";
import type { Jobs, WorkGroups, WorkOptions } from "../../core/work/work.ts";
import { ExactJson } from "../../platform/encoding/json.ts";
import { BusError, SlowConsumerError } from "../../platform/errors/bus_error.ts";
import { createIncreasingClock, formatTime, systemClock } from "../../platform/time/clock.ts";
import { appendPublishOptions, formatEnvelope, generateRetryId } from "../../protocols/hub/envelope.ts";
import { type CloseInfo, diagnoseConnectError, isForbidden } from "./connect_error.ts";
import { HubClient } from "./hub_client.ts";
import { HubDelayedEvents } from "./hub_delayed_events.ts";
import { HubGroups } from "./hub_groups.ts";
import { startHubWorker } from "./hub_worker.ts";
import type { HubGap } from "./options.ts";
import { type ReceivedEnvelope, toEventParts } from "./received_envelope.ts";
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

/** Maximum bytes queued for a subscriber. Beyond it, the subscription disconnects until they have been read. */
const MAX_READ_AHEAD_BYTES = 4 * 1024 * 1024;
/**
 * Default maximum of unacknowledged bytes. It can be large: a caller that waits for the result of `publish` does not
 * get far ahead of the hub.
 */
const DEFAULT_MAX_QUEUE_BYTES = 16 * 1024 * 1024;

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
 * Published events are queued while the hub is unreachable. An event that the hub had not acknowledged is sent again.
 * It may be on the bus twice, but is never lost.
 *
 * A subscription reconnects and resumes without an error. On a hub whose bus stores no events (`mem:`) it cannot
 * resume, and fails with a {@linkcode BusError}. A slow subscriber loses no event and has some MiB in memory at most.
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
  readonly #maxQueueBytes: number;
  readonly #subscriptions = new Set<HubSubscription>();
  readonly #workers = new Set<Jobs>();
  /** The work groups of the hub's bus. A hub that is not served by `serveHub` or `ollie hub` does not report them. */
  readonly groups: WorkGroups;
  /** The delayed and the recurring events of the hub's bus, as far as the token may subscribe to their topics. */
  readonly later: DelayedEvents;
  #publisher: HubClient | undefined;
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
    this.#maxQueueBytes = options.maxQueueBytes ?? DEFAULT_MAX_QUEUE_BYTES;
    this.later = new HubDelayedEvents(this.#transport);
    this.groups = new HubGroups(this.#transport);
  }

  /** The features of the hub's bus that the protocol carries, as of the last `ping` or `identity`. */
  override get capabilities(): Capabilities {
    return intersectCapabilities(PROTOCOL_CAPABILITIES, this.#publisher?.capabilities);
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
    return await this.#submit(topic, payload, options, false);
  }

  /**
   * Publishes an event that fails if an earlier one in flight does. It has a `retry_id`, so that deduplication drops
   * the repeats after a reconnect. `undefined` unless the bus is connected to a server with the extensions.
   */
  get pipeline(): Publisher["pipeline"] {
    if (!this.#publisher?.isOpen || this.#publisher.lacksExtensions) return undefined;
    return (topic, payload, options = {}) => this.#submit(topic, payload, options, true);
  }

  #submit(
    topic: string,
    payload: Uint8Array | string,
    options: PublishOptions,
    isChained: boolean,
  ): Promise<Published> {
    checkTopic(topic);
    // The server refuses the options that its own bus cannot honour.
    checkCapabilities(topic, options, PROTOCOL_CAPABILITIES);
    const content = validatePayload(topic, payload);
    const checked = normalizePublishOptions(topic, options);
    const envelope = formatEnvelope({ topic, payload: content, headers: checked.headers });
    const recurrence = resolveRecurrence(topic, options);
    const retryId = isChained ? generateRetryId() : undefined;
    const frame = appendPublishOptions(envelope, { ...checked, ...recurrence, retryId });
    return this.#ensurePublisher().publish(topic, frame, isChained);
  }

  /**
   * Returns the identity of the hub's bus.
   *
   * @throws {BusError} If the hub cannot report it, or the first connection cannot be made.
   */
  override async identity(): Promise<string> {
    return await this.#ensurePublisher().identity();
  }

  /** Subscribes, on a connection of its own. */
  protected override subscribeTo(filters: readonly string[], options: SubscribeOptions): Subscription {
    const subscription = new HubSubscription(this.#transport, filters, options, () => {
      this.#subscriptions.delete(subscription);
    });
    this.#subscriptions.add(subscription);
    if (this.#isClosed) subscription.fail(this.#closedError());
    if (options.signal?.aborted) subscription.end();
    return subscription;
  }

  /**
   * Adds a worker to a work group. If its connection closes, the hub gives its jobs to other workers, and the worker
   * joins the group again. The `signal` of each job is then aborted, and an answer to it is rejected.
   */
  protected override workOn(group: string, filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    if (this.#isClosed) throw this.#closedError();
    const jobs = startHubWorker(
      { transport: this.#transport, group, filters },
      options,
      () => this.#workers.delete(jobs),
    );
    this.#workers.add(jobs);
    return jobs;
  }

  /** Asks whether the hub is ready, on the connection that publishes. Waits for a hub that is unreachable. */
  override async ping(): Promise<void> {
    await this.#ensurePublisher().ping();
  }

  /** Closes every subscription and cancels every worker. Published events are still sent, for some seconds at most. */
  protected override async closeBackend(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(Array.from([...this.#subscriptions, ...this.#workers], (open) => open.return()));
    await this.#publisher?.close();
  }

  #closedError(): BusError {
    return new BusError("closed", `the bus at ${this.#transport.name} was closed`);
  }

  /** Returns the client that publishes. Connects it first if needed. */
  #ensurePublisher(): HubClient {
    if (this.#isClosed) throw this.#closedError();
    return this.#publisher ??= this.#connectPublisher();
  }

  #connectPublisher(): HubClient {
    let hasConnected = false;
    const client: HubClient = new HubClient(this.#transport, {
      onOpen: () => hasConnected = true,
      onClose: async (closeInfo) => {
        if (hasConnected && !isForbidden(closeInfo)) return;
        const error = await diagnoseConnectError(this.#transport, client, closeInfo);
        if (this.#publisher === client) this.#publisher = undefined;
        client.fail(error);
      },
    }, { maxQueueBytes: this.#maxQueueBytes });
    return client;
  }
}

class HubSubscription extends RemoteSubscription {
  readonly #transport: Transport;
  readonly #client: HubClient;
  readonly #onRelease: () => void;
  #hasStarted = false;
  /**
   * Whether it has disconnected because its queue was full, and has received no event since. It connects again once the
   * queue is empty.
   */
  #isPaused = false;

  constructor(
    transport: Transport,
    filters: readonly string[],
    options: SubscribeOptions,
    release: () => void,
  ) {
    super(options);
    const { from, until } = options;
    this.#transport = transport;
    this.#onRelease = release;
    this.#client = new HubClient(transport, {
      onEvent: (topic, received) => this.#receive(topic, received),
      onOpen: () => {
        if (filters.length === 0) this.#startWithoutFilters(until);
      },
      onSubscribed: () => this.#handleStart(),
      onPosition: (position) => this.enqueuePosition(position),
      onComplete: () => this.#finish(),
      onClose: (closeInfo) => this.#handleDisconnect(closeInfo),
      onRefused: (_filters, reason, code) => this.fail(new BusError(code, `${transport.name}: ${reason}`)),
      onResumeFailure: (reason) => this.#handleResumeFailure(reason),
      onGap: (gap) => this.enqueue(toGapError(transport.name, gap), gap.position),
      error: (reason) => this.enqueue(new UnreadableEventError(`${transport.name}: ${reason}`)),
    }, { from, until, via: true, parse: parsePreservingNumbers });
    for (const filter of filters) this.#client.subscribe(filter);
  }

  #handleStart(): void {
    this.#hasStarted = true;
    this.markReady();
  }

  /** There is nothing to ask the hub for. */
  #startWithoutFilters(until: SubscribeOptions["until"]): void {
    this.#handleStart();
    if (until !== undefined) this.#finish();
  }

  /** The hub has sent the last event. */
  #finish(): void {
    this.#client.close();
    this.enqueueEnd();
  }

  #receive(topic: string, received: ReceivedEnvelope): void {
    let event;
    try {
      event = new BusEvent(
        toEventParts(this.#transport.name, topic, received.at === undefined ? addIdAndTime(received) : received),
      );
    } catch (error) {
      if (!(error instanceof BusError)) throw error;
      return this.fail(error);
    }
    this.#isPaused = false;
    this.enqueue(enforcePayloadLimit(this.#transport.name, event), received.position);
  }

  protected override enqueue(arrival: EventOrError, position?: Position): void {
    super.enqueue(arrival, position);
    if (this.bufferedBytes <= MAX_READ_AHEAD_BYTES) return;
    // A WebSocket has no backpressure, so the client disconnects.
    this.#isPaused = true;
    this.#client.pause();
  }

  protected override onDequeued(): void {
    if (this.#isPaused && this.bufferedBytes === 0) this.#client.resume();
  }

  async #handleDisconnect(closeInfo: CloseInfo): Promise<void> {
    if (this.#hasStarted && !isForbidden(closeInfo)) return;
    this.fail(await diagnoseConnectError(this.#transport, this.#client, closeInfo));
  }

  #handleResumeFailure(reason: string): void {
    if (this.#client.lacksExtensions && !this.#isPaused) return this.enqueue(createOutageGap(this.#transport.name));
    this.fail(
      this.#isPaused
        ? new SlowConsumerError(
          `this subscriber read too slowly: more than ${MAX_READ_AHEAD_BYTES} bytes were queued for it, and ${this.#transport.name} ` +
            `cannot resume after the last of them (${reason})`,
        )
        : new BusError(
          "gap",
          `the connection to ${this.#transport.name} closed and the subscription cannot resume (${reason}): ` +
            "events may have been missed",
        ),
    );
  }

  /** Fails the subscription and closes its connection at once: further events would follow a gap. */
  override fail(error: unknown): void {
    this.#client.close();
    super.fail(error);
  }

  /** Ends the subscription. Resolves when its connection has closed, too. */
  override async return(): Promise<IteratorResult<BusEvent, undefined>> {
    const result = await super.return();
    await this.#client.close();
    return result;
  }

  protected override release(): void {
    this.#client.close();
    super.release();
    this.#onRelease();
  }
}

/** Adds an id and a time to an event from a server without extensions, as other buses without storage do. */
function addIdAndTime(received: ReceivedEnvelope): ReceivedEnvelope {
  const time = formatTime(clock());
  return { ...received, at: `${time}-unmarked`, time };
}

function toGapError(hub: string, gap: HubGap): GapError {
  const error = new GapError(hub, gap);
  // A gap that names no event may have another cause than removed events.
  if (gap.until.id === "") error.message = `${hub}: ${gap.reason}`;
  return error;
}

/**
 * Parses an envelope so that its payload can be written again byte for byte. That takes several times as long as
 * `JSON.parse`, so this does it only if the payload may hold a number.
 */
function parsePreservingNumbers(text: string): unknown {
  const parsed: unknown = JSON.parse(text);
  if (typeof parsed !== "object" || parsed === null || "payload_base64" in parsed || !("payload" in parsed)) {
    return parsed;
  }
  const isPlain = typeof parsed.payload === "string" || parsed.payload === null;
  const isControlMessage = "type" in parsed && String(parsed.type).startsWith(RESERVED_PREFIX);
  return isPlain || isControlMessage
    ? parsed
    : { ...parsed, payload: new ExactJson(text).getExactMember(parsed.payload, "payload") };
}

/**
 * A client of a hub that reconnects whenever its connection closes, and then resumes. It gives up only if its transport
 * cannot reconnect, or it has no further token to try. It holds the subscriptions, and the events that the
 * hub has not acknowledged. `Spoke`, `SpokeRelay`, `HubBus` and the dashboard are built on it.
 *
 * It uses only what Deno, browsers, Node and Bun share.
 *
 * @module
 */
import type { Published } from "../../core/bus/bus.ts";
import { TopicError } from "../../core/event/topic.ts";
import { typeAndIdToTopic } from "../../core/event/type_and_id.ts";
import { computeBackoffMs, waitAtMost } from "../../platform/async/timers.ts";
import { BusError, RefusedEventError } from "../../platform/errors/bus_error.ts";
import type { Timer } from "../../platform/time/clock.ts";
import { isControl } from "../../protocols/hub/envelope.ts";
import { CLOSE_OTHER_NAME, CLOSE_UNAUTHORIZED } from "../../protocols/hub/subprotocols.ts";
import { type CloseInfo, TokenRevokedError } from "./connect_error.ts";
import { ClientConnection } from "./connection.ts";
import { ClientHistory, HISTORY_REF_PREFIX } from "./history.ts";
import { type ClientTiming, DEFAULT_TIMING, type HubClientHandlers, type HubClientOptions } from "./options.ts";
import { ClientPresence, PRESENCE_REF } from "./presence.ts";
import { PublishQueue } from "./publish_queue.ts";
import {
  type ControlPayload,
  parseControlPayload,
  parseReceivedEnvelope,
  type ReceivedEnvelope,
} from "./received_envelope.ts";
import { ClientSubscriptions, type StreamMember, SUBSCRIBE_REF_PREFIX } from "./subscriptions.ts";
import { AUTHENTICATE_REF, TokenRenewal } from "./token_renewal.ts";
import type { Transport } from "./transport.ts";
import { formatMissingExtension, parseFoundingEvent, toFoundingFrame } from "./without_extensions.ts";

const DEFAULT_MAX_QUEUE_BYTES = 1024 * 1024;
/** Close code of a hub that received a frame larger than it accepts. */
const CLOSE_MESSAGE_TOO_BIG = 1009;
/** Close code of a hub that refused a hundred requests within a minute. */
const CLOSE_TOO_MANY_ERRORS = 1008;
/** `ref` of an `__identify`. */
const IDENTIFY_REF = "identify";

/**
 * A client of a hub. It connects at once.
 *
 * {@linkcode subscribe} and {@linkcode unsubscribe} change its filters. After a reconnect its subscriptions resume: no
 * event is missed, and none is received twice. Where the hub's bus stores no events the client cannot resume, and calls
 * {@linkcode HubClientHandlers.onResumeFailure}.
 *
 * At a server without extensions, the client uses only the founding protocol, and refuses all that needs an extension.
 */
export class HubClient {
  /** The topics that the client has entered. */
  readonly presence: ClientPresence = new ClientPresence(this);
  /** Its requests for pages of stored events. */
  readonly history: ClientHistory = new ClientHistory(this);
  readonly #transport: Transport;
  readonly #handlers: HubClientHandlers;
  readonly #parse: (text: string) => unknown;
  readonly #timing: ClientTiming;
  readonly #subscriptions: ClientSubscriptions;
  readonly #queue: PublishQueue;
  readonly #renewal: TokenRenewal | undefined;
  /** Aborted when the present connection ends, or the wait for its token. */
  #connectionController = new AbortController();
  /** The identity that the hub has reported on this connection. The next one may lead to another bus. */
  #identity: string | undefined;
  #capabilities: readonly unknown[] | undefined;
  /** Exists while callers wait for the identity. */
  #pendingIdentity: PromiseWithResolvers<string> | undefined;
  #connection: ClientConnection | undefined;
  #reconnectTimer: Timer | undefined;
  #reconnectAttempts = 0;
  /** Whether the server has answered as a hub does. */
  #isHub = false;
  /** Whether the server has agreed to the extensions, on any connection. */
  #hasNegotiatedExtensions = false;
  #isPaused = false;
  #closing: Promise<void> | undefined;
  #failure: BusError | undefined;

  /**
   * @param transport source of its connections
   * @param handlers callbacks, never called before the constructor has returned
   * @param options queue, start position and timeouts
   */
  constructor(transport: Transport, handlers: HubClientHandlers, options: HubClientOptions = {}) {
    this.#transport = transport;
    this.#handlers = handlers;
    this.#parse = options.parse ?? ((text) => JSON.parse(text));
    this.#timing = { ...DEFAULT_TIMING, idleMs: transport.idleMs ?? DEFAULT_TIMING.idleMs, ...options.timing };
    this.#queue = new PublishQueue(transport.name, options.maxQueueBytes ?? DEFAULT_MAX_QUEUE_BYTES);
    this.#subscriptions = new ClientSubscriptions(this, handlers, options);
    this.#renewal = transport.tokens && new TokenRenewal(transport.tokens, {
      authenticate: (payload) => this.sendControl("__authenticate", payload, AUTHENTICATE_REF),
      onError: (error) => this.#handleTokenError(error),
      onLogout: (error) => this.#endLogin(error, this.isOpen),
    });
    this.#connect();
  }

  /** Name of the hub in errors. */
  get name(): string {
    return this.#transport.name;
  }

  /** Whether it has been closed, or has failed. */
  get isClosed(): boolean {
    return this.#closing !== undefined;
  }

  /** Whether it is connected. */
  get isOpen(): boolean {
    return this.#connection?.isOpen ?? false;
  }

  /** Whether it is connected to a server that has not agreed to the extensions. */
  get lacksExtensions(): boolean {
    return this.#connection?.lacksExtensions ?? false;
  }

  /** Adds a subscriber, or a filter for the client's handlers, unless the client has it. */
  subscribe(member: StreamMember): void {
    if (this.#closing === undefined) this.#subscriptions.add(member);
  }

  /** Removes a subscriber or a filter. */
  unsubscribe(member: StreamMember): void {
    this.#subscriptions.remove(member);
  }

  /**
   * Waits until the client is connected and filters are active.
   *
   * @param members The default is all members without a start position of their own.
   * @throws {BusError} If the hub refuses one of them, or the client is closed.
   */
  async waitUntilSubscribed(members?: readonly StreamMember[]): Promise<void> {
    if (this.#closing !== undefined) throw this.#closedError();
    await this.#subscriptions.waitUntilSubscribed(members);
  }

  /** Whether all filters of the client are active, so that each event is received when it is published. */
  get isLive(): boolean {
    return this.#subscriptions.areActive;
  }

  /** Whether the hub has refused a filter on this connection. */
  hasRefused(filter: string): boolean {
    return this.#subscriptions.hasRefused(filter);
  }

  /**
   * Publishes an event. The client sends events in the order of these calls. It sends an event again if the connection
   * closed before the hub acknowledged it. Such an event may be on the bus twice, but none is lost.
   *
   * A server without extensions acknowledges nothing. There the client sends each event once, and returns an empty id
   * and time when the event has left the socket.
   *
   * @param envelope envelope of the event, without a `ref`
   * @param isChained whether it fails if an earlier chained event does
   * @returns id and time of the event, once the hub has acknowledged it
   * @throws {BusError} At once, if the queue is full or the client is closed.
   */
  publish(topic: string, envelope: string, isChained = false): Promise<Published> {
    if (this.#closing !== undefined) throw this.#closedError();
    const published = this.#queue.add(topic, envelope, isChained);
    this.flush();
    return published;
  }

  /**
   * Sends a control message on the present connection. Drops it if there is none.
   *
   * @param type For example, `__work`.
   * @param payload a JSON value
   * @param ref asks for an answer, which repeats it
   */
  sendControl(type: string, payload: unknown, ref?: unknown): void {
    this.#connection?.send(JSON.stringify({ type, id: "", payload, ref }));
  }

  /**
   * Asks for the identity of the hub's bus, once for each connection. Waits as long as the hub is unreachable.
   *
   * @throws {BusError} If the hub cannot report it, or the client is closed.
   */
  identity(): Promise<string> {
    return this.#identity === undefined || this.isClosed ? this.#requestIdentity() : Promise.resolve(this.#identity);
  }

  /** The names of the features that the hub last reported with its identity. A bare server has none. */
  get capabilities(): readonly unknown[] | undefined {
    return this.lacksExtensions ? [] : this.#capabilities;
  }

  #requestIdentity(): Promise<string> {
    if (this.#closing !== undefined) throw this.#closedError();
    if (this.lacksExtensions) throw this.#noIdentityError();
    if (this.#pendingIdentity === undefined) this.sendControl("__identify", null, IDENTIFY_REF);
    this.#pendingIdentity ??= Promise.withResolvers();
    return this.#pendingIdentity.promise;
  }

  /**
   * Asks for the identity again, which a hub reports only while it is ready. Waits as long as the hub is unreachable.
   *
   * @throws {BusError} If the hub is not ready, or the client is closed.
   */
  async ping(): Promise<void> {
    try {
      await this.#requestIdentity();
    } catch (error) {
      // An open connection is the only sign of life of a server without extensions.
      if (!this.lacksExtensions) throw error;
    }
  }

  #settleIdentity(result: string | BusError): void {
    if (typeof result === "string") this.#pendingIdentity?.resolve(result);
    else this.#pendingIdentity?.reject(result);
    this.#pendingIdentity = undefined;
  }

  // Closing the connection, temporarily or permanently.

  /** Closes the connection. The client reconnects when {@linkcode resume} is called. */
  pause(): void {
    if (this.#isPaused) return;
    this.#isPaused = true;
    this.#disconnect();
  }

  /** Reconnects after {@linkcode pause}. The subscriptions resume. */
  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    if (this.#failure === undefined) this.#connect();
  }

  /**
   * Closes the client. No event is received from then on. Published events are still sent, for some seconds at most.
   *
   * @returns when the connection has closed
   */
  close(): Promise<void> {
    return this.#closing ??= this.#drainAndClose();
  }

  /**
   * Closes the client at once.
   *
   * @param error the error with which everything that waits for the hub is rejected
   */
  fail(error: BusError): void {
    this.#closing ??= Promise.resolve();
    this.#terminate(error);
  }

  async #drainAndClose(): Promise<void> {
    this.#subscriptions.fail(this.#closedError());
    // A relay is not notified when a port has closed, so unsubscribe first.
    this.#subscriptions.sync();
    if (this.#queue.size > 0 && !this.#isPaused) await waitAtMost(this.#timing.drainMs, this.#queue.drained);
    await this.#terminate(this.#closedError());
  }

  #terminate(error: BusError): Promise<void> | undefined {
    this.#failure ??= error;
    this.#subscriptions.fail(this.#failure);
    this.#queue.fail(this.#failure);
    this.presence.fail(this.#failure);
    this.history.fail(this.#failure);
    this.#settleIdentity(this.#failure);
    return this.#disconnect();
  }

  #closedError(): BusError {
    return this.#failure ?? new BusError("closed", `the connection to ${this.#transport.name} was closed`);
  }

  #noIdentityError(): BusError {
    return new BusError(
      "unsupported",
      `cannot identify the bus at ${this.#transport.name}: ${formatMissingExtension("identity")}`,
    );
  }

  // The connection.

  async #connect(): Promise<void> {
    const { signal } = this.#connectionController = new AbortController();
    if (this.#renewal !== undefined) await this.#renewal.refresh(signal);
    if (signal.aborted) return;
    this.#connection = new ClientConnection(
      this.#transport,
      {
        onOpen: () => this.#handleOpen(),
        onLateAgreement: () => {
          this.#hasNegotiatedExtensions = true;
          this.#renewal?.run(signal);
          this.#subscriptions.handleLateAgreement();
          if (this.#pendingIdentity !== undefined) this.sendControl("__identify", null, IDENTIFY_REF);
        },
        onMessage: (text) => this.lacksExtensions ? this.#receiveWithoutExtensions(text) : this.#receive(text),
        onClose: (closeInfo) => this.#handleClose(closeInfo),
      },
      this.#timing,
      this.#hasNegotiatedExtensions,
    );
  }

  #handleOpen(): void {
    if (this.lacksExtensions) {
      // Reset the backoff now, since this server acknowledges nothing.
      this.#reconnectAttempts = 0;
      this.#settleIdentity(this.#noIdentityError());
    } else {
      this.#hasNegotiatedExtensions = true;
      this.#renewal?.run(this.#connectionController.signal);
    }
    this.#subscriptions.sync();
    if (this.#pendingIdentity !== undefined) this.sendControl("__identify", null, IDENTIFY_REF);
    this.presence.handleOpen();
    this.history.handleOpen();
    this.#handlers.onOpen?.();
  }

  /** The last token may still be valid, so only a client without one gives up its attempt to connect. */
  #handleTokenError(error: BusError): void {
    if (this.isOpen || this.#transport.tokens?.current !== undefined) this.#handlers.onTokenError?.(error);
    else this.#handleClose({ opened: false, reason: error.message });
  }

  #endLogin(error: BusError, opened: boolean): void {
    this.fail(error);
    this.#handlers.onClose?.({ opened, reason: error.message, error });
  }

  #handleClose(closeInfo: CloseInfo): void {
    this.#resetConnectionState(closeInfo.code === CLOSE_MESSAGE_TOO_BIG);
    const { name, canReconnect } = this.#transport;
    if (closeInfo.code === CLOSE_OTHER_NAME && this.#renewal !== undefined) {
      const message = `cannot renew the token for ${name}: ${closeInfo.reason}; create a client for each login`;
      return this.#endLogin(new BusError("forbidden", message), true);
    }
    const isUnauthorized = closeInfo.code === CLOSE_UNAUTHORIZED;
    const renewsToken = this.#renewal !== undefined && (isUnauthorized || closeInfo.status === 401);
    // With the same token, the hub would refuse the next connection, too.
    if (!canReconnect || (isUnauthorized && !renewsToken)) {
      this.fail(
        canReconnect ? new TokenRevokedError(name, closeInfo.reason) : new BusError(
          "unavailable",
          `cannot reach the hub over ${name}: ${closeInfo.reason}; open another connection`,
        ),
      );
      this.#handlers.onClose?.(closeInfo);
      return;
    }
    if (closeInfo.code === CLOSE_TOO_MANY_ERRORS) this.#reconnectAttempts = Infinity;
    const { retryMs, maxRetryMs } = this.#timing;
    const delayMs = computeBackoffMs(this.#reconnectAttempts++, retryMs, maxRetryMs);
    this.#reconnectTimer = setTimeout(() => this.#connect(), delayMs);
    this.#handlers.onClose?.(renewsToken ? { ...closeInfo, renewsToken } : closeInfo, delayMs);
  }

  /** Closes the connection, or stops waiting for the next attempt. */
  #disconnect(): Promise<void> | undefined {
    clearTimeout(this.#reconnectTimer);
    const closed = this.#connection?.close();
    this.#resetConnectionState(false);
    return closed;
  }

  #resetConnectionState(wasTooLarge: boolean): void {
    this.#connection = undefined;
    this.#connectionController.abort();
    this.#subscriptions.handleDisconnect();
    this.#identity = undefined;
    if (!this.#hasNegotiatedExtensions) {
      this.#queue.rejectInFlight("the connection closed while it was sent; it may have arrived");
    }
    this.#queue.reset(wasTooLarge);
  }

  /**
   * Sends the published events, once every filter has been asked for: a program that subscribes and then publishes
   * receives its own event.
   */
  flush(): void {
    const connection = this.#connection;
    if (!connection?.isOpen || !this.#subscriptions.areRequested) return;
    if (!connection.lacksExtensions) return this.#queue.flush((frame) => connection.send(frame));
    this.#queue.flush((envelope, topic, ref) => {
      const frame = toFoundingFrame(this.#transport.name, topic, envelope);
      if (typeof frame === "string") connection.send(frame);
      connection.whenDrained(() => {
        this.#queue.settle(ref, typeof frame === "string" ? { id: "", time: "" } : frame);
        this.flush();
      });
    });
  }

  // Received messages.

  #receive(text: string): void {
    const received = parseReceivedEnvelope(text, this.#parse);
    if (received === undefined) {
      // This server has answered as a hub, so it is one. Reconnecting would not help: it may send the same again.
      if (this.#isHub) {
        return this.#handleError(parseControlPayload({ reason: "the hub sent a frame that is not an envelope" }));
      }
      return this.#connection?.fail("it sent a frame that is not an envelope, so it is not a hub");
    }
    if (received.type !== "__error") this.#reconnectAttempts = 0;
    if (isControl(received)) this.#handleControl(received);
    else this.#handleEvent(received, text);
  }

  #receiveWithoutExtensions(text: string): void {
    const event = parseFoundingEvent(text, this.#parse);
    if (event === undefined) {
      return this.#handleError(parseControlPayload({ reason: "the server sent a frame that is not an envelope" }));
    }
    const { topic, received } = event;
    if (this.#closing === undefined && !isControl(received)) this.#subscriptions.deliver(topic, received, text);
  }

  #handleControl({ type, payload }: ReceivedEnvelope): void {
    this.#isHub = true;
    const message = parseControlPayload(payload);
    // The position of a gap holds only once the subscriber has read the gap.
    if (message.position !== undefined && type !== "__gap") this.#handlers.onPosition?.(message.position);
    if (type === "__subscribed") {
      this.#subscriptions.handleSubscribed(message);
    } else if (type === "__position") {
      this.#subscriptions.updatePosition(message);
      this.#handlers.onSubscribed?.();
    } else if (type === "__live") {
      this.#subscriptions.handleLive(message);
    } else if (type === "__published") {
      const { at: id = "", time = "" } = message;
      this.#queue.settle(message.ref, { id, time });
      this.flush();
    } else if (type === "__identity") {
      this.#identity = message.identity;
      this.#capabilities = message.capabilities;
      if (message.identity !== undefined) this.#settleIdentity(message.identity);
    } else if (type === "__presence") {
      this.presence.handleReport(payload);
    } else if (type === "__page") {
      this.history.settle(message.ref, payload);
    } else if (type === "__authenticated") {
      this.#renewal?.handleAnswer(payload);
    } else if (type === "__revoked") {
      this.#subscriptions.handleRevoked(message);
    } else if (type === "__ended") {
      this.#handlers.onComplete?.();
    } else if (type === "__gap") {
      this.#handleGap(message);
    } else if (type === "__error") {
      this.#handleError(message);
    } else {
      this.#handlers.onControl?.(type, payload);
    }
  }

  #handleGap(message: ControlPayload): void {
    const { position, after, at: id, time = "", topics, reason } = message;
    if (id === undefined || this.#closing !== undefined) return;
    this.#subscriptions.updatePosition(message);
    this.#subscriptions.reportGap(message);
    this.#handlers.onGap?.({ after, until: { id, time }, topics, position, reason });
  }

  #handleError(message: ControlPayload): void {
    const { ref, topic, code, reason, refused } = message;
    const failure = refused
      ? new RefusedEventError(`${this.name}: ${reason}`, { code })
      : new BusError(code, `${this.name}: ${reason}`);
    if (this.#queue.settle(ref, failure)) return this.flush();
    if (ref === PRESENCE_REF) return this.presence.failTopic(topic, new BusError(code, failure.message));
    if (String(ref).startsWith(HISTORY_REF_PREFIX)) {
      return this.history.settle(ref, new BusError(code, failure.message));
    }
    if (ref === AUTHENTICATE_REF) return this.#renewal?.handleAnswer(failure);
    if (ref === IDENTIFY_REF) return this.#settleIdentity(failure);
    if (topic !== undefined && String(ref).startsWith(SUBSCRIBE_REF_PREFIX)) {
      // If a replay has failed, reconnecting shows whether the cause has passed.
      if (this.#subscriptions.handleSubscribeError(message)) this.#connection?.fail(reason);
      return;
    }
    // A hub reports an event that it cannot read. A relay also reports each reconnect, after which it resumes.
    if (this.#transport.canReconnect || ref !== undefined) this.#subscriptions.reportGap(message);
    this.#handlers.error?.(reason, ref, refused, code);
  }

  #handleEvent(received: ReceivedEnvelope, text: string): void {
    let topic;
    try {
      topic = typeAndIdToTopic(received);
    } catch (error) {
      if (!(error instanceof TopicError)) throw error;
      return this.#connection?.fail(`it sent an envelope without a topic: ${error.message}`);
    }
    if (this.#closing === undefined) this.#subscriptions.deliver(topic, received, text);
  }
}

/**
 * A client of a hub that reconnects whenever its connection closes, and then resumes. It gives up only if its transport
 * cannot reconnect, or the hub does not accept its token any more. It holds the subscriptions, and the events that the
 * hub has not acknowledged. `Spoke`, `SpokeRelay`, `HubBus` and the dashboard are built on it.
 *
 * It uses only what Deno, browsers, Node and Bun share.
 *
 * @module
 */
import { retryDelay, waitAtMost } from "../../async/timers.ts";
import type { Published } from "../../bus/bus.ts";
import { BusError, RefusedEventError } from "../../errors/bus_error.ts";
import { TopicError } from "../../event/topic.ts";
import { topicOf } from "../../event/type_and_id.ts";
import { isControl } from "../../hub/protocol/envelope.ts";
import { UNAUTHORIZED } from "../../hub/protocol/subprotocols.ts";
import type { Timer } from "../../time/clock.ts";
import { bareFrameOf, lacks, readBareEvent } from "./bare_server.ts";
import { RevokedError } from "./connect_error.ts";
import { ClientConnection, type Ending } from "./connection.ts";
import { type ClientTiming, type HubClientHandlers, type HubClientOptions, TIMING } from "./options.ts";
import { PublishQueue } from "./publish_queue.ts";
import { type Answer, readAnswer, readReceived, type Received } from "./received.ts";
import { ClientSubscriptions, type Member, SUBSCRIBE_REF } from "./subscriptions.ts";
import type { Transport } from "./transport.ts";

const MAX_QUEUE_BYTES = 1024 * 1024;
/** Close code of a hub that received a frame larger than it accepts. */
const TOO_LARGE = 1009;
/** Close code of a hub that refused a hundred requests within a minute. */
const TOO_MANY_ERRORS = 1008;
/** `ref` of an `__identify`. */
const IDENTIFY_REF = "identify";

/**
 * A client of a hub. It connects at once.
 *
 * {@linkcode add} and {@linkcode remove} change its filters. After a reconnect its subscriptions resume: no event is
 * missed, and none is received twice. Where the hub's bus stores no events the client cannot resume, and calls
 * {@linkcode HubClientHandlers.missed}.
 *
 * At a server without extensions, the client uses only the founding protocol, and refuses all that needs an extension.
 */
export class HubClient {
  readonly #transport: Transport;
  readonly #handlers: HubClientHandlers;
  readonly #parse: (text: string) => unknown;
  readonly #timing: ClientTiming;
  readonly #subscriptions: ClientSubscriptions;
  readonly #queue: PublishQueue;
  /** The identity that the hub has reported on this connection. The next one may lead to another bus. */
  #identity: string | undefined;
  #capabilities: readonly unknown[] | undefined;
  /** Exists while callers wait for the identity. */
  #identifying: PromiseWithResolvers<string> | undefined;
  #connection: ClientConnection | undefined;
  #retry: Timer | undefined;
  #attempts = 0;
  /** Whether the server has answered as a hub does. */
  #isHub = false;
  /** Whether the server has agreed to the extensions, on any connection. */
  #hasAgreed = false;
  #paused = false;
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
    this.#timing = { ...TIMING, idleMs: transport.idleMs ?? TIMING.idleMs, ...options.timing };
    this.#queue = new PublishQueue(transport.name, options.maxQueueBytes ?? MAX_QUEUE_BYTES);
    this.#subscriptions = new ClientSubscriptions(this, handlers, options);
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
  get isBare(): boolean {
    return this.#connection?.isBare ?? false;
  }

  /** Adds a subscriber, or a filter for the client's handlers, unless the client has it. */
  add(member: Member): void {
    if (this.#closing === undefined) this.#subscriptions.add(member);
  }

  /** Removes a subscriber or a filter. */
  remove(member: Member): void {
    this.#subscriptions.remove(member);
  }

  /**
   * Waits until the client is connected and filters are active.
   *
   * @param members by default, all that have no start position of their own
   * @throws {BusError} If the hub refuses one of them, or the client is closed.
   */
  async settled(members?: readonly Member[]): Promise<void> {
    if (this.#closing !== undefined) throw this.#closedError();
    await this.#subscriptions.settled(members);
  }

  /** Whether all filters of the client are active, so that each event is received when it is published. */
  get isLive(): boolean {
    return this.#subscriptions.areInForce;
  }

  /** Whether the hub has refused a filter on this connection. */
  hasRefused(filter: string): boolean {
    return this.#subscriptions.hasRefused(filter);
  }

  /**
   * Publishes an event. The client sends events in the order of these calls. It sends an event again if the connection
   * closed before the hub acknowledged it. Such an event may be on the bus twice, but none is lost.
   *
   * A server without extensions acknowledges nothing. There the client sends each event once, and returns an empty id and time when
   * the event has left the socket.
   *
   * @param topic topic of the event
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
   * @param type such as `__work`
   * @param payload a JSON value
   * @param ref asks for an answer, which repeats it
   */
  tell(type: string, payload: unknown, ref?: unknown): void {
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
    return this.isBare ? [] : this.#capabilities;
  }

  #requestIdentity(): Promise<string> {
    if (this.#closing !== undefined) throw this.#closedError();
    if (this.isBare) throw this.#noIdentityError();
    if (this.#identifying === undefined) this.tell("__identify", null, IDENTIFY_REF);
    this.#identifying ??= Promise.withResolvers();
    return this.#identifying.promise;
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
      if (!this.isBare) throw error;
    }
  }

  #settleIdentity(result: string | BusError): void {
    if (typeof result === "string") this.#identifying?.resolve(result);
    else this.#identifying?.reject(result);
    this.#identifying = undefined;
  }

  // Closing the connection, temporarily or permanently.

  /** Closes the connection. The client reconnects when {@linkcode resume} is called. */
  pause(): void {
    if (this.#paused) return;
    this.#paused = true;
    this.#leave();
  }

  /** Reconnects after {@linkcode pause}. The subscriptions resume. */
  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    if (this.#failure === undefined) this.#connect();
  }

  /**
   * Closes the client. No event is received from then on. Published events are still sent, for some seconds at most.
   *
   * @returns when the connection has closed
   */
  close(): Promise<void> {
    return this.#closing ??= this.#drainAndLeave();
  }

  /**
   * Closes the client at once.
   *
   * @param error the error with which everything that waits for the hub is rejected
   */
  fail(error: BusError): void {
    this.#closing ??= Promise.resolve();
    this.#end(error);
  }

  async #drainAndLeave(): Promise<void> {
    this.#subscriptions.fail(this.#closedError());
    // A relay is not notified when a port has closed, so unsubscribe first.
    this.#subscriptions.sync();
    if (this.#queue.size > 0 && !this.#paused) await waitAtMost(this.#timing.drainMs, this.#queue.drained);
    await this.#end(this.#closedError());
  }

  #end(error: BusError): Promise<void> | undefined {
    this.#failure ??= error;
    this.#subscriptions.fail(this.#failure);
    this.#queue.fail(this.#failure);
    this.#settleIdentity(this.#failure);
    return this.#leave();
  }

  #closedError(): BusError {
    return this.#failure ?? new BusError("closed", `the connection to ${this.#transport.name} was closed`);
  }

  #noIdentityError(): BusError {
    return new BusError("unsupported", `cannot identify the bus at ${this.#transport.name}: ${lacks("identity")}`);
  }

  // The connection.

  #connect(): void {
    this.#connection = new ClientConnection(
      this.#transport,
      {
        opened: () => this.#opened(),
        agreedLate: () => {
          this.#hasAgreed = true;
          this.#subscriptions.agreedLate();
          if (this.#identifying !== undefined) this.tell("__identify", null, IDENTIFY_REF);
        },
        received: (text) => this.isBare ? this.#receiveBare(text) : this.#receive(text),
        ended: (ending) => this.#ended(ending),
      },
      this.#timing,
      this.#hasAgreed,
    );
  }

  #opened(): void {
    if (this.isBare) {
      // Reset the backoff now, since this server acknowledges nothing.
      this.#attempts = 0;
      this.#settleIdentity(this.#noIdentityError());
    } else {
      this.#hasAgreed = true;
    }
    this.#subscriptions.sync();
    if (this.#identifying !== undefined) this.tell("__identify", null, IDENTIFY_REF);
    this.#handlers.opened?.();
  }

  #ended(ending: Ending): void {
    this.#forgetConnection(ending.code === TOO_LARGE);
    const { name, canReconnect } = this.#transport;
    // With the same token, the hub would refuse the next connection, too.
    if (!canReconnect || ending.code === UNAUTHORIZED) {
      this.fail(
        canReconnect
          ? new RevokedError(name, ending.reason)
          : new BusError("unavailable", `cannot reach the hub over ${name}: ${ending.reason}; open another connection`),
      );
      this.#handlers.ended?.(ending);
      return;
    }
    if (ending.code === TOO_MANY_ERRORS) this.#attempts = Infinity;
    const { retryMs, maxRetryMs } = this.#timing;
    const delayMs = retryDelay(this.#attempts++, retryMs, maxRetryMs);
    this.#retry = setTimeout(() => this.#connect(), delayMs);
    this.#handlers.ended?.(ending, delayMs);
  }

  /** Closes the connection, or stops waiting for the next attempt. */
  #leave(): Promise<void> | undefined {
    clearTimeout(this.#retry);
    const closed = this.#connection?.close();
    this.#forgetConnection(false);
    return closed;
  }

  #forgetConnection(wasTooLarge: boolean): void {
    this.#connection = undefined;
    this.#subscriptions.disconnected();
    this.#identity = undefined;
    if (!this.#hasAgreed) this.#queue.abandonSent("the connection closed while it was sent; it may have arrived");
    this.#queue.reset(wasTooLarge);
  }

  /**
   * Sends the published events, once every filter has been asked for: a program that subscribes and then publishes
   * receives its own event.
   */
  flush(): void {
    const connection = this.#connection;
    if (!connection?.isOpen || !this.#subscriptions.areRequested) return;
    if (!connection.isBare) return this.#queue.flush((frame) => connection.send(frame));
    this.#queue.flush((envelope, topic, ref) => {
      const frame = bareFrameOf(this.#transport.name, topic, envelope);
      if (typeof frame === "string") connection.send(frame);
      connection.whenSent(() => {
        this.#queue.answered(ref, typeof frame === "string" ? { id: "", time: "" } : frame);
        this.flush();
      });
    });
  }

  // Received messages.

  #receive(text: string): void {
    const received = readReceived(text, this.#parse);
    if (received === undefined) {
      // This server has answered as a hub, so it is one. Reconnecting would not help: it may send the same again.
      if (this.#isHub) return this.#error(readAnswer({ reason: "the hub sent a frame that is not an envelope" }));
      return this.#connection?.fail("it sent a frame that is not an envelope, so it is not a hub");
    }
    if (received.type !== "__error") this.#attempts = 0;
    if (isControl(received)) this.#control(received);
    else this.#event(received, text);
  }

  #receiveBare(text: string): void {
    const event = readBareEvent(text, this.#parse);
    if (event === undefined) {
      return this.#error(readAnswer({ reason: "the server sent a frame that is not an envelope" }));
    }
    const { topic, received } = event;
    if (this.#closing === undefined && !isControl(received)) this.#subscriptions.deliver(topic, received, text);
  }

  #control({ type, payload }: Received): void {
    this.#isHub = true;
    const answer = readAnswer(payload);
    // The position of a gap holds only once the subscriber has read the gap.
    if (answer.position !== undefined && type !== "__gap") this.#handlers.moved?.(answer.position);
    if (type === "__subscribed") {
      this.#subscriptions.accepted(answer);
    } else if (type === "__position") {
      this.#subscriptions.moved(answer);
      this.#handlers.began?.();
    } else if (type === "__live") {
      this.#subscriptions.wentLive(answer);
    } else if (type === "__published") {
      const { at: id = "", time = "" } = answer;
      this.#queue.answered(answer.ref, { id, time });
      this.flush();
    } else if (type === "__identity") {
      this.#identity = answer.identity;
      this.#capabilities = answer.capabilities;
      if (answer.identity !== undefined) this.#settleIdentity(answer.identity);
    } else if (type === "__ended") {
      this.#handlers.finished?.();
    } else if (type === "__gap") {
      this.#gap(answer);
    } else if (type === "__error") {
      this.#error(answer);
    } else {
      this.#handlers.control?.(type, payload);
    }
  }

  #gap(answer: Answer): void {
    const { position, after, at: id, time = "", topics, reason } = answer;
    if (id === undefined || this.#closing !== undefined) return;
    this.#subscriptions.moved(answer);
    this.#subscriptions.reportGap(answer);
    this.#handlers.gap?.({ after, until: { id, time }, topics, position, reason });
  }

  #error(answer: Answer): void {
    const { ref, topic, code, reason, refused } = answer;
    const failure = refused
      ? new RefusedEventError(`${this.name}: ${reason}`, { code })
      : new BusError(code, `${this.name}: ${reason}`);
    if (this.#queue.answered(ref, failure)) return this.flush();
    if (ref === IDENTIFY_REF) return this.#settleIdentity(failure);
    if (topic !== undefined && String(ref).startsWith(SUBSCRIBE_REF)) {
      // If a replay has failed, reconnecting shows whether the cause has passed.
      if (this.#subscriptions.rejected(answer)) this.#connection?.fail(reason);
      return;
    }
    // A hub reports an event that it cannot read. A relay also reports each reconnect, after which it resumes.
    if (this.#transport.canReconnect || ref !== undefined) this.#subscriptions.reportGap(answer);
    this.#handlers.error?.(reason, ref, refused, code);
  }

  #event(received: Received, text: string): void {
    let topic;
    try {
      topic = topicOf(received);
    } catch (error) {
      if (!(error instanceof TopicError)) throw error;
      return this.#connection?.fail(`it sent an envelope without a topic: ${error.message}`);
    }
    if (this.#closing === undefined) this.#subscriptions.deliver(topic, received, text);
  }
}

/**
 * One connection to a hub, from the attempt to connect until it closes. It reports the end once, for any cause: the
 * hub, the network, or silence. A broken network reports nothing, so an idle connection is checked with a `__ping`.
 *
 * A connection opens once it is clear which protocol the server speaks:
 *
 * | the server | is |
 * | --- | --- |
 * | has selected `ollie.batch.v1`, or is behind a port or a worker | a hub |
 * | answers the offer that the client sends to any other | a hub |
 * | does not answer it in time | a server without extensions, until it answers |
 *
 * @module
 */
import { waitAtMost } from "../../platform/async/timers.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import type { Timer } from "../../platform/time/clock.ts";
import { EXTENSIONS_AGREEMENT, EXTENSIONS_OFFER } from "../../protocols/hub/founding.ts";
import { BATCH_PROTOCOL } from "../../protocols/hub/subprotocols.ts";
import type { CloseInfo } from "./connect_error.ts";
import type { ClientSocket, OtherWebSocket, Transport } from "./transport.ts";

/** Timeouts of a connection, in milliseconds. */
export interface ConnectionTimeouts {
  /** Maximum time to connect. */
  readonly connectMs: number;
  /** Time for the server to agree to the extensions, in addition to the time that the handshake has taken. */
  readonly negotiateMs: number;
  /** Time without a frame from the hub before the client sends a `__ping`. */
  readonly idleMs: number;
  /** Maximum time from that `__ping` until any frame arrives. */
  readonly pongMs: number;
}

/** Callbacks of a connection. */
export interface ConnectionHandlers {
  /** The connection has opened. */
  onOpen(): void;
  /** The server has agreed to the extensions after the negotiation timed out. */
  onLateAgreement(): void;
  /** An envelope has been received. */
  onMessage(text: string): void;
  /**
   * The connection has closed or could not be made. Called once, last, and not after
   * {@linkcode ClientConnection.close}.
   */
  onClose(closeInfo: CloseInfo): void;
}

/** Maximum time for the hub to close its end, too, in milliseconds. */
const CLOSE_TIMEOUT_MS = 2000;
/** Polling interval of the socket's `bufferedAmount`, in milliseconds. */
const DRAIN_POLL_INTERVAL_MS = 1;
const NORMAL_CLOSURE = 1000;
const CONNECTING = 0;
const OPEN = 1;

/** One connection of a client. */
export class ClientConnection {
  readonly #handlers: ConnectionHandlers;
  readonly #timeouts: ConnectionTimeouts;
  readonly #closed = Promise.withResolvers<void>();
  readonly #startedAt = performance.now();
  readonly #requiresExtensions: boolean;
  readonly #proxy: string | undefined;
  /** Makes another attempt if the handshake fails. */
  #fallbackConnect: (() => ClientSocket) | undefined;
  #socket: ClientSocket | undefined;
  /** Limits the wait for the handshake, then for the agreement, then for any frame. */
  #timer: Timer;
  #pollTimer: Timer | undefined;
  /** Callbacks of {@linkcode whenDrained}. */
  readonly #drainCallbacks: (() => void)[] = [];
  #hasOpened = false;
  #lacksExtensions = false;
  #hasEnded = false;
  #lastFrameAt = 0;
  /** Number of pings since the last frame. */
  #unansweredPings = 0;

  /**
   * Starts to connect.
   *
   * @param transport where the socket comes from
   * @param handlers the callbacks, never called before the constructor has returned
   * @param requiresExtensions whether the server has been a hub before, so that the client must not fall back to the
   * founding protocol
   */
  constructor(
    transport: Transport,
    handlers: ConnectionHandlers,
    timeouts: ConnectionTimeouts,
    requiresExtensions: boolean,
  ) {
    this.#handlers = handlers;
    this.#timeouts = timeouts;
    this.#requiresExtensions = requiresExtensions;
    this.#proxy = transport.proxy;
    this.#fallbackConnect = transport.connectWithoutSubprotocol?.bind(transport);
    this.#timer = setTimeout(() => this.fail(`it did not answer within ${timeouts.connectMs} ms`), timeouts.connectMs);
    this.#connect(() => transport.connect());
  }

  /** Whether it is open to a server that has not agreed to the extensions. */
  get lacksExtensions(): boolean {
    return this.isOpen && this.#lacksExtensions;
  }

  /** Whether it is open. */
  get isOpen(): boolean {
    return this.#hasOpened && !this.#hasEnded;
  }

  /** Sends a frame. Drops it if the socket is closing: `onClose` is about to be called. */
  send(text: string): void {
    const socket = this.#socket;
    if (!this.isOpen || socket === undefined) return;
    if (!("send" in socket)) socket.postMessage(text);
    else if (socket.readyState === OPEN) socket.send(text);
  }

  /** Calls back once the socket has handed all frames to the network; never, if the connection closes before. */
  whenDrained(callback: () => void): void {
    if (this.#drainCallbacks.push(callback) === 1) this.#pollBufferedAmount();
  }

  /** A WebSocket has no event for an empty buffer. */
  #pollBufferedAmount(): void {
    this.#pollTimer = setTimeout(() => {
      const socket = this.#socket;
      const isSending = socket && "bufferedAmount" in socket &&
        (socket.bufferedAmount > 0 || socket.readyState !== OPEN);
      if (isSending) return this.#pollBufferedAmount();
      for (const callback of this.#drainCallbacks.splice(0)) callback();
    }, DRAIN_POLL_INTERVAL_MS);
  }

  /** Closes it. Resolves when the hub has closed its end, too, after two seconds at most. */
  async close(): Promise<void> {
    const isOpen = this.isOpen;
    this.#closeSocket();
    if (isOpen) await waitAtMost(CLOSE_TIMEOUT_MS, this.#closed.promise);
  }

  #connect(connect: () => ClientSocket): void {
    try {
      this.#socket = connect();
    } catch (error) {
      // Such as a missing permission.
      return queueMicrotask(() => this.fail(errorMessage(error)));
    }
    this.#listen(this.#socket);
  }

  #listen(socket: ClientSocket): void {
    // Each kind of socket has its own overloads, which cannot be called on their union.
    const target: Pick<OtherWebSocket, "addEventListener"> = socket;
    target.addEventListener("open", () => this.#negotiate(socket));
    target.addEventListener("message", (event) => this.#receive("data" in event ? event.data : undefined));
    // On some platforms, no "close" follows an "error".
    target.addEventListener("error", (event) => this.#handleSocketClose(socket, ...parseErrorEvent(event)));
    target.addEventListener("close", (event) => this.#handleSocketClose(socket, ...parseCloseEvent(event)));
    if ("start" in socket) socket.start();
    const state = "send" in socket ? socket.readyState : OPEN;
    if (state === CONNECTING) return;
    queueMicrotask(() => state === OPEN ? this.#negotiate(socket) : this.fail("it is closed"));
  }

  /** Retries a failed handshake once without subprotocols; otherwise fails the connection. */
  #handleSocketClose(socket: ClientSocket, reason: string, details: Pick<CloseInfo, "code" | "status">): void {
    if (socket !== this.#socket) return;
    const fallback = this.#fallbackConnect;
    this.#fallbackConnect = undefined;
    // A browser does not report why a handshake has failed.
    if (fallback !== undefined && !this.#hasEnded && details.status === undefined) return this.#connect(fallback);
    this.#closed.resolve();
    this.fail(reason, details);
  }

  /** Offers the extensions, unless the subprotocol or the kind of socket implies them. */
  #negotiate(socket: ClientSocket): void {
    if (this.#hasEnded) return;
    this.#fallbackConnect = undefined;
    if (!("send" in socket) || socket.protocol === BATCH_PROTOCOL) return this.#enableExtensions();
    socket.send(EXTENSIONS_OFFER);
    if (this.#requiresExtensions) return;
    clearTimeout(this.#timer);
    const halfMs = (this.#timeouts.negotiateMs + performance.now() - this.#startedAt) / 2;
    // After a pause of the process, a timer runs before the answer is read. So one timer is not enough.
    this.#timer = setTimeout(() => this.#timer = setTimeout(() => this.#openWithoutExtensions(), halfMs), halfMs);
  }

  /** A server without extensions answers no `__ping`, so it gets no heartbeat. */
  #openWithoutExtensions(): void {
    this.#hasOpened = this.#lacksExtensions = true;
    this.#handlers.onOpen();
  }

  #enableExtensions(): void {
    const isLate = this.#lacksExtensions;
    if (this.#hasOpened && !isLate) return;
    this.#hasOpened = true;
    this.#lacksExtensions = false;
    clearTimeout(this.#timer);
    this.#lastFrameAt = performance.now();
    this.#scheduleHeartbeat(this.#timeouts.idleMs);
    if (isLate) this.#handlers.onLateAgreement();
    else this.#handlers.onOpen();
  }

  #receive(data: unknown): void {
    if (this.#hasEnded) return;
    if (data === EXTENSIONS_AGREEMENT) return this.#enableExtensions();
    this.#lastFrameAt = performance.now();
    this.#unansweredPings = 0;
    if (typeof data !== "string") return this.fail("it sent a frame that is not text, so it is not a hub");
    const socket = this.#socket;
    const isBatch = socket !== undefined && "protocol" in socket && socket.protocol === BATCH_PROTOCOL;
    if (!isBatch) return this.#handlers.onMessage(data);
    for (const line of data.split("\n")) {
      // A line may have closed the connection. After a reconnect, the hub sends the remaining lines again.
      if (this.#hasEnded) return;
      this.#handlers.onMessage(line);
    }
  }

  /** Pings an idle connection, and fails it after two unanswered pings. */
  #scheduleHeartbeat(ms: number): void {
    this.#timer = setTimeout(() => {
      const { idleMs, pongMs } = this.#timeouts;
      const quietMs = performance.now() - this.#lastFrameAt;
      // After a pause of the process, as in a debugger, this runs before the answer is read. So one ping is not enough.
      if (this.#unansweredPings === 2) return this.fail(`nothing has come from it for ${Math.round(quietMs)} ms`);
      if (quietMs < idleMs) return this.#scheduleHeartbeat(idleMs - quietMs);
      this.#unansweredPings++;
      this.send('{"type":"__ping","id":"","payload":null}');
      this.#scheduleHeartbeat(pongMs / 2);
    }, ms);
  }

  /** Closes it, and reports the reason to `onClose`. */
  fail(reason: string, details: Pick<CloseInfo, "code" | "status"> = {}): void {
    if (this.#hasEnded) return;
    const opened = this.#hasOpened;
    this.#closeSocket();
    const proxySuffix = this.#proxy === undefined ? "" : `, through ${this.#proxy}`;
    this.#handlers.onClose({ opened, reason: `${reason}${proxySuffix}`, ...details });
  }

  /** Closes the socket and ignores what it still reports: with a dead peer, that may come minutes later. */
  #closeSocket(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    clearTimeout(this.#timer);
    clearTimeout(this.#pollTimer);
    const socket = this.#socket;
    if (socket === undefined) return;
    if (!("send" in socket)) {
      // A port reports only that its other end has closed. A worker is the program's to terminate.
      if ("close" in socket) socket.close();
      return this.#closed.resolve();
    }
    try {
      if (socket.readyState === CONNECTING) socket.close();
      else socket.close(NORMAL_CLOSURE);
    } catch {
      // It has closed by itself.
    }
  }
}

/** Reads a `close` event. A port's has no members. */
function parseCloseEvent(event: object): [reason: string, more: Pick<CloseInfo, "code">] {
  const reason = "reason" in event && typeof event.reason === "string" ? event.reason : "";
  const code = "code" in event && typeof event.code === "number" ? { code: event.code } : {};
  return [reason === "" ? "the connection ended" : reason, code];
}

/** Reads an `error` event. Browsers report no reason, others a message, which may name the HTTP status. */
function parseErrorEvent(event: object): [reason: string, more: Pick<CloseInfo, "status">] {
  const message = "message" in event && typeof event.message === "string" ? event.message : "";
  const [, status] = /(?:status code|server response): (\d{3})\b/.exec(message) ?? [];
  // Drop the beginning, which says only that the message is about a WebSocket.
  const reason = message.replace(/^.*(?:failed to connect to WebSocket|' failed): /s, "") || "the connection failed";
  return [reason, status === undefined ? {} : { status: Number(status) }];
}

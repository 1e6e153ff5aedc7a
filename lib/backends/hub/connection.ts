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
import { waitAtMost } from "../../async/timers.ts";
import { AGREEMENT, OFFER } from "../../hub/protocol/founding.ts";
import { BATCH_PROTOCOL } from "../../hub/protocol/subprotocols.ts";
import { messageOf } from "../../runtime/errors.ts";
import type { Timer } from "../../time/clock.ts";
import type { ClientSocket, OtherWebSocket, Transport } from "./transport.ts";

/** Timeouts of a connection, in milliseconds. */
export interface ConnectionTiming {
  /** Maximum time to connect. */
  readonly connectMs: number;
  /** Time for the server to agree to the extensions, in addition to the time that the handshake has taken. */
  readonly agreeMs: number;
  /** Time without a frame from the hub before the client sends a `__ping`. */
  readonly idleMs: number;
  /** Maximum time from that `__ping` until any frame arrives. */
  readonly answerMs: number;
}

/** Callbacks of a connection. */
export interface ConnectionHandlers {
  /** The connection has opened. */
  opened(): void;
  /** The server has agreed to the extensions after the negotiation timed out. */
  agreedLate(): void;
  /** An envelope has been received. */
  received(text: string): void;
  /**
   * The connection has closed or could not be made. Called once, last, and not after
   * {@linkcode ClientConnection.close}.
   */
  ended(ending: Ending): void;
}

/** How and why a connection closed. */
export interface Ending {
  /** Whether it had opened. */
  readonly opened: boolean;
  /** The reason, as a clause for an error message. */
  readonly reason: string;
  /** The close code that the hub sent, if any. */
  readonly code?: number;
  /** The HTTP status with which the hub refused the connection, where the platform reports it. */
  readonly status?: number;
}

/** Maximum time for the hub to close its end, too, in milliseconds. */
const CLOSE_MS = 2000;
/** Polling interval of the socket's `bufferedAmount`, in milliseconds. */
const POLL_MS = 1;
const NORMAL_CLOSURE = 1000;
const CONNECTING = 0;
const OPEN = 1;

/** One connection of a client. */
export class ClientConnection {
  readonly #handlers: ConnectionHandlers;
  readonly #timing: ConnectionTiming;
  readonly #closed = Promise.withResolvers<void>();
  readonly #startedAt = performance.now();
  readonly #mustBeHub: boolean;
  readonly #proxy: string | undefined;
  /** Makes another attempt if the handshake fails. */
  #fallback: (() => ClientSocket) | undefined;
  #socket: ClientSocket | undefined;
  /** Limits the wait for the handshake, then for the agreement, then for any frame. */
  #timer: Timer;
  #pollTimer: Timer | undefined;
  /** Callbacks of {@linkcode whenSent}. */
  readonly #unsent: (() => void)[] = [];
  #opened = false;
  #isBare = false;
  #ended = false;
  #heardAt = 0;
  /** Number of pings since the last frame. */
  #pings = 0;

  /**
   * Starts to connect.
   *
   * @param transport where the socket comes from
   * @param handlers the callbacks, never called before the constructor has returned
   * @param timing the timeouts
   * @param mustBeHub whether the server has been a hub before, so that the client must not fall back to the founding protocol
   */
  constructor(transport: Transport, handlers: ConnectionHandlers, timing: ConnectionTiming, mustBeHub: boolean) {
    this.#handlers = handlers;
    this.#timing = timing;
    this.#mustBeHub = mustBeHub;
    this.#proxy = transport.proxy;
    this.#fallback = transport.connectWithoutSubprotocol?.bind(transport);
    this.#timer = setTimeout(() => this.fail(`it did not answer within ${timing.connectMs} ms`), timing.connectMs);
    this.#connect(() => transport.connect());
  }

  /** Whether it is open to a server that has not agreed to the extensions. */
  get isBare(): boolean {
    return this.isOpen && this.#isBare;
  }

  /** Whether it is open. */
  get isOpen(): boolean {
    return this.#opened && !this.#ended;
  }

  /** Sends a frame. Drops it if the socket is closing: `ended` is about to be called. */
  send(text: string): void {
    const socket = this.#socket;
    if (!this.isOpen || socket === undefined) return;
    if (!("send" in socket)) socket.postMessage(text);
    else if (socket.readyState === OPEN) socket.send(text);
  }

  /** Calls back once the socket has handed all frames to the network; never, if the connection closes before. */
  whenSent(callback: () => void): void {
    if (this.#unsent.push(callback) === 1) this.#poll();
  }

  /** A WebSocket has no event for an empty buffer. */
  #poll(): void {
    this.#pollTimer = setTimeout(() => {
      const socket = this.#socket;
      const isSending = socket && "bufferedAmount" in socket &&
        (socket.bufferedAmount > 0 || socket.readyState !== OPEN);
      if (isSending) return this.#poll();
      for (const callback of this.#unsent.splice(0)) callback();
    }, POLL_MS);
  }

  /** Closes it. Resolves when the hub has closed its end, too, after two seconds at most. */
  async close(): Promise<void> {
    const isOpen = this.isOpen;
    this.#stop();
    if (isOpen) await waitAtMost(CLOSE_MS, this.#closed.promise);
  }

  #connect(connect: () => ClientSocket): void {
    try {
      this.#socket = connect();
    } catch (error) {
      // Such as a missing permission.
      return queueMicrotask(() => this.fail(messageOf(error)));
    }
    this.#listen(this.#socket);
  }

  #listen(socket: ClientSocket): void {
    // Each kind of socket has its own overloads, which cannot be called on their union.
    const target: Pick<OtherWebSocket, "addEventListener"> = socket;
    target.addEventListener("open", () => this.#greet(socket));
    target.addEventListener("message", (event) => this.#receive("data" in event ? event.data : undefined));
    // On some platforms, no "close" follows an "error".
    target.addEventListener("error", (event) => this.#lose(socket, ...failureOf(event)));
    target.addEventListener("close", (event) => this.#lose(socket, ...closureOf(event)));
    if ("start" in socket) socket.start();
    const state = "send" in socket ? socket.readyState : OPEN;
    if (state === CONNECTING) return;
    queueMicrotask(() => state === OPEN ? this.#greet(socket) : this.fail("it is closed"));
  }

  /** Retries a failed handshake once without subprotocols; otherwise fails the connection. */
  #lose(socket: ClientSocket, reason: string, more: Pick<Ending, "code" | "status">): void {
    if (socket !== this.#socket) return;
    const fallback = this.#fallback;
    this.#fallback = undefined;
    // A browser does not report why a handshake has failed.
    if (fallback !== undefined && !this.#ended && more.status === undefined) return this.#connect(fallback);
    this.#closed.resolve();
    this.fail(reason, more);
  }

  /** Offers the extensions, unless the subprotocol or the kind of socket implies them. */
  #greet(socket: ClientSocket): void {
    if (this.#ended) return;
    this.#fallback = undefined;
    if (!("send" in socket) || socket.protocol === BATCH_PROTOCOL) return this.#agree();
    socket.send(OFFER);
    if (this.#mustBeHub) return;
    clearTimeout(this.#timer);
    const halfMs = (this.#timing.agreeMs + performance.now() - this.#startedAt) / 2;
    // After a pause of the process, a timer runs before the answer is read. So one timer is not enough.
    this.#timer = setTimeout(() => this.#timer = setTimeout(() => this.#openBare(), halfMs), halfMs);
  }

  /** A server without extensions answers no `__ping`, so it gets no heartbeat. */
  #openBare(): void {
    this.#opened = this.#isBare = true;
    this.#handlers.opened();
  }

  #agree(): void {
    const isLate = this.#isBare;
    if (this.#opened && !isLate) return;
    this.#opened = true;
    this.#isBare = false;
    clearTimeout(this.#timer);
    this.#heardAt = performance.now();
    this.#watch(this.#timing.idleMs);
    if (isLate) this.#handlers.agreedLate();
    else this.#handlers.opened();
  }

  #receive(data: unknown): void {
    if (this.#ended) return;
    if (data === AGREEMENT) return this.#agree();
    this.#heardAt = performance.now();
    this.#pings = 0;
    if (typeof data !== "string") return this.fail("it sent a frame that is not text, so it is not a hub");
    const socket = this.#socket;
    const isBatch = socket !== undefined && "protocol" in socket && socket.protocol === BATCH_PROTOCOL;
    if (!isBatch) return this.#handlers.received(data);
    for (const line of data.split("\n")) {
      // A line may have closed the connection. After a reconnect, the hub sends the remaining lines again.
      if (this.#ended) return;
      this.#handlers.received(line);
    }
  }

  /** Pings an idle connection, and fails it after two unanswered pings. */
  #watch(ms: number): void {
    this.#timer = setTimeout(() => {
      const { idleMs, answerMs } = this.#timing;
      const quietMs = performance.now() - this.#heardAt;
      // After a pause of the process, as in a debugger, this runs before the answer is read. So one ping is not enough.
      if (this.#pings === 2) return this.fail(`nothing has come from it for ${Math.round(quietMs)} ms`);
      if (quietMs < idleMs) return this.#watch(idleMs - quietMs);
      this.#pings++;
      this.send('{"type":"__ping","id":"","payload":null}');
      this.#watch(answerMs / 2);
    }, ms);
  }

  /** Closes it, and reports the reason to `ended`. */
  fail(reason: string, more: Pick<Ending, "code" | "status"> = {}): void {
    if (this.#ended) return;
    const opened = this.#opened;
    this.#stop();
    const way = this.#proxy === undefined ? "" : `, through ${this.#proxy}`;
    this.#handlers.ended({ opened, reason: `${reason}${way}`, ...more });
  }

  /** Closes the socket and ignores what it still reports: with a dead peer, that may come minutes later. */
  #stop(): void {
    if (this.#ended) return;
    this.#ended = true;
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
function closureOf(event: object): [reason: string, more: Pick<Ending, "code">] {
  const reason = "reason" in event && typeof event.reason === "string" ? event.reason : "";
  const code = "code" in event && typeof event.code === "number" ? { code: event.code } : {};
  return [reason === "" ? "the connection ended" : reason, code];
}

/** Reads an `error` event. Browsers report no reason, others a message, which may name the HTTP status. */
function failureOf(event: object): [reason: string, more: Pick<Ending, "status">] {
  const message = "message" in event && typeof event.message === "string" ? event.message : "";
  const [, status] = /(?:status code|server response): (\d{3})\b/.exec(message) ?? [];
  // Drop the beginning, which says only that the message is about a WebSocket.
  const reason = message.replace(/^.*(?:failed to connect to WebSocket|' failed): /s, "") || "the connection failed";
  return [reason, status === undefined ? {} : { status: Number(status) }];
}

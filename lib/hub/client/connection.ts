/**
 * One connection to a hub, from the attempt to connect until it closes. It reports the end once, for any cause: the
 * hub, the network, or silence. A broken network reports nothing, so an idle connection is checked with a `__ping`.
 *
 * @module
 */
import { waitAtMost } from "../../internal/async/timers.ts";
import type { Timer } from "../../bus/event/time.ts";
import { messageOf } from "../../internal/errors.ts";
import { BATCH_PROTOCOL } from "../protocol/subprotocols.ts";
import type { ClientSocket, OtherWebSocket, Transport } from "./transport.ts";

/** Timeouts of a connection, in milliseconds. */
export interface ConnectionTiming {
  /** Maximum time to connect. */
  readonly connectMs: number;
  /** Time without a frame from the hub before the client sends a `__ping`. */
  readonly idleMs: number;
  /** Maximum time from then until another frame. */
  readonly answerMs: number;
}

/** Callbacks of a connection. */
export interface ConnectionHandlers {
  /** The connection has opened. */
  opened(): void;
  /** An envelope has been received. */
  received(text: string): void;
  /**
   * The connection has closed or could not be made. Called once, last, and not after
   * {@linkcode ClientConnection.close}.
   */
  ended(ending: Ending): void;
}

/** The end of a connection. */
export interface Ending {
  /** Whether it had opened. */
  readonly opened: boolean;
  /** The reason, in words that can follow a colon. */
  readonly reason: string;
  /** The close code that the hub sent, if any. */
  readonly code?: number;
  /** The HTTP status with which the hub refused the connection, where the platform reports it. */
  readonly status?: number;
}

/** Maximum time for the hub to close its end, too, in milliseconds. */
const CLOSE_MS = 2000;
const NORMAL_CLOSURE = 1000;
const CONNECTING = 0;
const OPEN = 1;

/** One connection of a client. */
export class ClientConnection {
  readonly #handlers: ConnectionHandlers;
  readonly #timing: ConnectionTiming;
  readonly #closed = Promise.withResolvers<void>();
  #socket: ClientSocket | undefined;
  #timer: Timer;
  #opened = false;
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
   */
  constructor(transport: Transport, handlers: ConnectionHandlers, timing: ConnectionTiming) {
    this.#handlers = handlers;
    this.#timing = timing;
    this.#timer = setTimeout(() => this.#end(`it did not answer within ${timing.connectMs} ms`), timing.connectMs);
    try {
      this.#socket = transport.connect();
    } catch (error) {
      // Such as a missing permission.
      queueMicrotask(() => this.#end(messageOf(error)));
      return;
    }
    this.#listen(this.#socket);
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

  /** Closes it. Resolves when the hub has closed its end, too, after two seconds at most. */
  async close(): Promise<void> {
    const isOpen = this.isOpen;
    this.#stop();
    if (isOpen) await waitAtMost(CLOSE_MS, this.#closed.promise);
  }

  /** Closes it and reports a reason as if the hub had given it. */
  fail(reason: string): void {
    this.#end(reason);
  }

  #listen(socket: ClientSocket): void {
    // Each kind of socket has its own overloads, which cannot be called on their union.
    const target: Pick<OtherWebSocket, "addEventListener"> = socket;
    target.addEventListener("open", () => this.#open());
    target.addEventListener("message", (event) => this.#receive("data" in event ? event.data : undefined));
    // On some platforms, no "close" follows an "error".
    target.addEventListener("error", (event) => {
      this.#closed.resolve();
      this.#end(...failureOf(event));
    });
    target.addEventListener("close", (event) => {
      this.#closed.resolve();
      this.#end(...closureOf(event));
    });
    if ("start" in socket) socket.start();
    const state = "send" in socket ? socket.readyState : OPEN;
    if (state === CONNECTING) return;
    queueMicrotask(() => state === OPEN ? this.#open() : this.#end("it is closed"));
  }

  #open(): void {
    if (this.#ended) return;
    this.#opened = true;
    clearTimeout(this.#timer);
    this.#heardAt = performance.now();
    this.#watch(this.#timing.idleMs);
    this.#handlers.opened();
  }

  #receive(data: unknown): void {
    if (this.#ended) return;
    this.#heardAt = performance.now();
    this.#pings = 0;
    if (typeof data !== "string") return this.#end("it sent a frame that is not text, so it is not a hub");
    const socket = this.#socket;
    const isBatch = socket !== undefined && "protocol" in socket && socket.protocol === BATCH_PROTOCOL;
    if (!isBatch) return this.#handlers.received(data);
    for (const line of data.split("\n")) {
      // A line may have closed the connection. After a reconnect, the hub sends the remaining lines again.
      if (this.#ended) return;
      this.#handlers.received(line);
    }
  }

  /** Checks after a while whether a frame has come. */
  #watch(ms: number): void {
    this.#timer = setTimeout(() => {
      const { idleMs, answerMs } = this.#timing;
      const quietMs = performance.now() - this.#heardAt;
      // After a pause of the process, as in a debugger, this runs before the answer is read. So one ping is not enough.
      if (this.#pings === 2) return this.#end(`nothing has come from it for ${Math.round(quietMs)} ms`);
      if (quietMs < idleMs) return this.#watch(idleMs - quietMs);
      this.#pings++;
      this.send('{"type":"__ping","id":"","payload":null}');
      this.#watch(answerMs / 2);
    }, ms);
  }

  #end(reason: string, more: Pick<Ending, "code" | "status"> = {}): void {
    if (this.#ended) return;
    const opened = this.#opened;
    this.#stop();
    this.#handlers.ended({ opened, reason, ...more });
  }

  /** Closes the socket and ignores what it still reports: with a dead peer, that may come minutes later. */
  #stop(): void {
    if (this.#ended) return;
    this.#ended = true;
    clearTimeout(this.#timer);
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

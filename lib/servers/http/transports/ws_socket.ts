/**
 * The WebSockets of the transport `ws`. The npm package `ws` reads and encodes the frames, and limits the size of a
 * message. This module adds what the package lacks: timeouts, a memory budget that the incomplete messages of all
 * clients share, and one write for several frames.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import type { IncomingMessage } from "node:http";
import { Writable } from "node:stream";
import type { NodeStream } from "../../../platform/network/node_stream.ts";
import type { Ws, WsPackage } from "../../../platform/network/ws.ts";
import type { MemoryBudget, MemoryOwner } from "../../../platform/runtime/memory_budget.ts";
import type { SocketMessage } from "../../../protocols/hub/framing.ts";
import { IDLE_TIMEOUT_MS, PING_TIMEOUT_REASON } from "./transport.ts";

/** Time for a client to send a short request or message, or to answer a close frame, in milliseconds. */
export const CLIENT_TIMEOUT_MS = 10_000;

/** Bytes by which a message may exceed the limit and still be read, so that the server can answer it with an error. */
const OVERSIZE_TOLERANCE_BYTES = 1024 * 1024;

/** Maximum number of fragments of a message, and of reads for one fragment. */
const MAX_FRAGMENTS = 16 * 1024;

/** Approximate memory of each such part of a message, besides its bytes. */
const PART_OVERHEAD_BYTES = 512;

/** Bytes of the frame header of a client's ping or pong. */
const CONTROL_HEADER_BYTES = 6;

/** Whether a body or a message takes too long to arrive. A client may be as slow as a kilobyte a second. */
export function isTransferTooSlow(elapsedMs: number, bytes: number): boolean {
  return elapsedMs > CLIENT_TIMEOUT_MS + bytes;
}

/** Answers the handshakes of one server. */
export class WsUpgrader {
  readonly #server: Ws.WebSocketServer;
  readonly #memory: MemoryBudget;
  readonly #frames: WebSocketFrameCache;
  #protocol: string | undefined;

  /**
   * @param maxMessageBytes maximum bytes of a message that the server accepts
   * @param memory the memory budget that incomplete messages share
   */
  constructor(ws: WsPackage, maxMessageBytes: number, memory: MemoryBudget) {
    this.#frames = new WebSocketFrameCache(ws.Sender);
    this.#memory = memory;
    this.#server = new ws.WebSocketServer({
      noServer: true,
      clientTracking: false,
      maxPayload: maxMessageBytes + OVERSIZE_TOLERANCE_BYTES,
      autoPong: false,
      handleProtocols: () => this.#protocol ?? false,
      // The types of the package lack these.
      ...{ closeTimeout: CLIENT_TIMEOUT_MS, maxFragments: MAX_FRAGMENTS, maxBufferedChunks: MAX_FRAGMENTS },
    });
  }

  /**
   * Opens a WebSocket. Returns `undefined` if the client has disconnected, or the package has refused its handshake.
   */
  accept(request: IncomingMessage, stream: NodeStream, protocol: string | undefined): WsSocket | undefined {
    let socket: WsSocket | undefined;
    this.#protocol = protocol;
    this.#server.handleUpgrade(request, stream, Buffer.alloc(0), (opened) => {
      socket = new WsSocket(opened, stream, this.#memory, this.#frames);
    });
    return socket;
  }
}

/** The server's end of an open WebSocket. */
export class WsSocket implements MemoryOwner {
  /** The underlying socket of the package `ws`. */
  readonly socket: Ws.WebSocket;
  /** The underlying connection. */
  readonly stream: NodeStream;
  /** Bytes of the incomplete message, without those that came in one read with the message before. */
  incompleteBytes = 0;
  readonly #memory: MemoryBudget;
  readonly #frames: WebSocketFrameCache;
  /** The `waitedMs` of the last check that found new bytes, and how many had arrived by then. */
  #lastActivityAt = 0;
  #bytesReadAtLastCheck = 0;
  #hasPinged = false;
  /** Number of parts of the incomplete message that have memory reserved. */
  #reservedParts = 0;
  /** The `waitedMs` of the check that first found the incomplete message. */
  #incompleteSince: number | undefined;

  constructor(socket: Ws.WebSocket, stream: NodeStream, memory: MemoryBudget, frames: WebSocketFrameCache) {
    this.socket = socket;
    this.stream = stream;
    this.#memory = memory;
    this.#frames = frames;
    stream.ignoresWriteErrors = true;
    ignoreRepeatedEnds(stream);
    // WORKAROUND(ws 8.23.4): The package offers no access to the stream that parses the frames. Tests notice if its
    // members change.
    if ("_receiver" in socket && socket._receiver instanceof Writable) {
      const receiver = socket._receiver;
      ignoreRepeatedEnds(receiver);
      stream.on("data", () => this.#reserveParts(countParts(receiver)));
    }
    stream.prependListener("data", ({ length }: Buffer) => this.#reserveMemory(length));
    socket.on("message", () => this.#finishMessage());
    socket.on("close", () => this.#finishMessage());
    // The package closes the connection of a client that breaks the protocol. Until then, it would read on.
    socket.on("error", (error) => {
      stream.suspendReads(new Promise(() => {}));
      const isViolation = "code" in error && String(error.code).startsWith("WS_ERR_");
      if (isViolation) stream.emit("drop", `the client broke a rule or a limit of WebSocket: ${error.message}`);
    });
    socket.on("pong", (payload) => this.#discountControlFrame(payload));
    socket.on("ping", (payload) => {
      this.#discountControlFrame(payload);
      socket.pong(payload);
      // A client that sends pings must read the answers.
      if (stream.writableNeedDrain && !stream.isReadSuspended) {
        stream.suspendReads(new Promise((resolve) => stream.once("drain", resolve)));
      }
    });
  }

  get readyState(): number {
    return this.socket.readyState;
  }

  get bufferedAmount(): number {
    return this.stream.unsentBytes;
  }

  /** Adds a listener. The `data` of a message is a string or a `Uint8Array`. */
  addEventListener(type: "message" | "close" | "error", listener: (event: { readonly data?: unknown }) => void): void {
    if (type !== "message") this.socket.on(type, () => listener({}));
    else this.socket.on(type, (data, isBinary) => listener({ data: isBinary ? data : data.toString() }));
  }

  send(text: string): void {
    this.sendAll([{ text }]);
  }

  /**
   * Sends texts in one write. Does nothing unless the socket is open.
   *
   * @param messages at least one; the caller must not change the list
   */
  sendAll(messages: readonly SocketMessage[]): void {
    // `send` of the package encodes each frame anew for each socket, and takes three times as long.
    if (this.socket.readyState === this.socket.OPEN) this.stream.write(this.#frames.encode(messages));
  }

  /** Reads no further messages until a promise resolves. */
  hold(until: Promise<unknown>): void {
    this.stream.suspendReads(until);
  }

  /** Counts a complete message that waits for its reader against the memory budget, until the result is disposed. */
  reserveMessage({ length }: Uint8Array): Disposable {
    const owner = { drop: () => this.drop() };
    if (!this.#memory.reserve(owner, length)) this.drop();
    return { [Symbol.dispose]: () => this.#memory.release(owner) };
  }

  close(code?: number, reason?: string): void {
    this.socket.close(code, reason);
  }

  /** Closes the connection at once, since other clients need the memory of its message. */
  drop(): void {
    const reason = "the server has no memory left for partly received messages; retry later";
    this.socket.close(1013, reason);
    this.stream.emit("drop", reason);
    this.socket.terminate();
  }

  /** Pings a silent client, and enforces the time limits. The clock is the time spent waiting for the client. */
  checkTimeouts(waitedMs: number): void {
    const { bytesRead, connection: { idleMs = IDLE_TIMEOUT_MS } } = this.stream;
    if (bytesRead > this.#bytesReadAtLastCheck) [this.#lastActivityAt, this.#hasPinged] = [waitedMs, false];
    this.#bytesReadAtLastCheck = bytesRead;
    this.#incompleteSince = this.incompleteBytes > 0 ? this.#incompleteSince ?? waitedMs : undefined;
    if (waitedMs - this.#lastActivityAt > idleMs) {
      this.stream.dropConnection(PING_TIMEOUT_REASON);
    } else if (isTransferTooSlow(waitedMs - (this.#incompleteSince ?? waitedMs), this.incompleteBytes)) {
      this.stream.dropConnection("the client sent its message too slowly");
    } else if (waitedMs - this.#lastActivityAt > idleMs / 2 && !this.#hasPinged) {
      this.#hasPinged = true;
      this.socket.ping();
    }
  }

  #reserveMemory(bytes: number): void {
    this.incompleteBytes += bytes;
    if (!this.#memory.reserve(this, bytes)) this.drop();
  }

  #reserveParts(count: number): void {
    if (count <= this.#reservedParts) return;
    if (!this.#memory.reserve(this, (count - this.#reservedParts) * PART_OVERHEAD_BYTES)) this.drop();
    this.#reservedParts = count;
  }

  /** Excludes a control frame from the size of the incomplete message, since it may come between two fragments. */
  #discountControlFrame({ length }: Buffer): void {
    this.incompleteBytes -= length + CONTROL_HEADER_BYTES;
    if (this.incompleteBytes <= 0) this.#finishMessage();
  }

  #finishMessage(): void {
    this.incompleteBytes = 0;
    this.#incompleteSince = undefined;
    this.#reservedParts = 0;
    this.#memory.release(this);
  }
}

/** Counts the fragments and the reads that the parser holds. WORKAROUND(ws 8.23.4): These members are private. */
function countParts({ _fragments, _buffers }: Writable & { _fragments?: unknown[]; _buffers?: unknown[] }): number {
  return (_fragments?.length ?? 0) + (_buffers?.length ?? 0);
}

/**
 * Makes `end()` return at once if a stream has ended. WORKAROUND(ws 8.23.4): At each close, the package calls it three
 * times too often. Each call would build an error that has no reader, and Deno formats its stack: two thirds of the
 * time of a server's stop.
 */
function ignoreRepeatedEnds(stream: Writable): void {
  stream.end = endOnce;
}

function endOnce<Stream extends Writable>(this: Stream, ...args: unknown[]): Stream {
  return this.writableEnded && args.length === 0 ? this : Reflect.apply(Writable.prototype.end, this, args);
}

/** Encodes messages as frames. The sockets of a server share the results, so none may change them. */
class WebSocketFrameCache {
  readonly #sender: WsPackage["Sender"];
  readonly #frames = new WeakMap<SocketMessage, Buffer>();
  /** The last list of several messages, and its frames. */
  #lastMessages: readonly SocketMessage[] = [];
  #lastBatch = Buffer.alloc(0);

  constructor(sender: WsPackage["Sender"]) {
    this.#sender = sender;
  }

  encode(messages: readonly SocketMessage[]): Buffer {
    if (messages.length === 1) return this.#encodeFrame(messages[0]);
    const last = this.#lastMessages;
    if (
      last !== messages &&
      (last.length !== messages.length || last.some((message, index) => message !== messages[index]))
    ) {
      this.#lastMessages = messages;
      this.#lastBatch = Buffer.concat(messages.map((message) => this.#encodeFrame(message)));
    }
    return this.#lastBatch;
  }

  #encodeFrame(message: SocketMessage): Buffer {
    let frame = this.#frames.get(message);
    if (frame === undefined) {
      const texts = message.fragments ?? [message.text];
      frame = Buffer.concat(texts.flatMap((text) => this.#sender.frame(Buffer.from(text), { opcode: 1, fin: true })));
      this.#frames.set(message, frame);
    }
    return frame;
  }
}

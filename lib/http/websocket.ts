/**
 * The server's end of a WebSocket.
 *
 * The WebSocket of `Deno.upgradeWebSocket` collects the fragments of a message without a limit, cannot close a
 * connection whose client does not read, and makes a system call for each frame. This one limits the memory of
 * incomplete messages, and writes all frames of one turn of the event loop together.
 *
 * @see https://www.rfc-editor.org/rfc/rfc6455
 * @module
 */
import { isTurnOver, yieldForLongStep, yieldToEventLoop } from "../internal/async/event_loop.ts";
import type { MemoryBudget, MemoryOwner, SendBufferBudget } from "../internal/memory.ts";
import { closeStream, type DuplexStream, type Input } from "../internal/network/input.ts";
import {
  CloseCode,
  type Closing,
  closingPayload,
  decodeText,
  encodeFrame,
  FrameError,
  Opcode,
  parseClosing,
  parseFrameHead,
  TextFrames,
  type TextMessage,
  unmasked,
} from "./frame.ts";
import { MessageBuffer, TOO_MUCH } from "./message.ts";

/** Options of a {@linkcode ServerWebSocket}. */
export interface ServerWebSocketOptions {
  /** Maximum bytes of a message. Of a longer one, the listener gets only the beginning and the last bytes. */
  readonly maxMessageBytes: number;
  /** The memory that the incomplete messages of all sockets share. */
  readonly memory: MemoryBudget;
  /** The memory that the long frames of all sockets share until their clients have read them. */
  readonly unread: SendBufferBudget;
  /**
   * How long the client may send nothing, in milliseconds, before the connection closes. It is pinged after half of
   * that.
   */
  readonly idleMs: number;
}

const CONNECTING = 0;
const OPEN = 1;
const CLOSING = 2;
const CLOSED = 3;

/** Maximum bytes of several frames in one write. A longer frame is a long one. */
const WRITE_BYTES = 64 * 1024;

/**
 * Maximum bytes of a message that need not wait for a long turn. To decode and read a longer one can take a
 * millisecond.
 */
const PROMPT_BYTES = 16 * 1024;

/** Buffers for writes of several frames. They are reused: new ones would become garbage faster than it is collected. */
const buffers: Uint8Array[] = [];

/** Maximum number of unused buffers. */
const MAX_BUFFERS = 32;

/**
 * Maximum bytes of queued answers to pings. Beyond it, the server reads nothing more until the client has read them.
 */
const MAX_PONG_BYTES = 64 * 1024;

/** How long the client of a closing socket may read nothing of the queued frames, in milliseconds. */
const CLOSE_MS = 10_000;

/** How long the client may take to answer the close frame, in milliseconds. */
const ANSWER_MS = 1000;

/**
 * Maximum time for a whole message to arrive, and the time that each of its bytes adds, in milliseconds. So a client
 * may be as slow as a kilobyte a second.
 */
const MESSAGE_MS = 10_000;
const MS_PER_BYTE = 1;

const NONE: Uint8Array = new Uint8Array(0);

/** Sockets that have something to write in this turn. */
const toWrite: (() => void)[] = [];

function writeAll(): void {
  for (const write of toWrite.splice(0)) write();
}

/** All sockets share it. */
const frames = new TextFrames();

/** The events of a {@linkcode ServerWebSocket}. */
export type SocketEventType = "open" | "message" | "close" | "error";

/** Receives an event of a socket. The `data` of a message is a string or an `ArrayBuffer`. */
export type SocketListener = (event: { readonly data?: unknown }) => void;

/** A frame of a message whose payload has not arrived whole. */
interface IncompleteFrame {
  readonly isLast: boolean;
  readonly isDropped: boolean;
  readonly mask: Uint8Array;
  readonly length: number;
  taken: number;
}

/** A WebSocket that a client has opened. */
export class ServerWebSocket {
  /** The type of binary messages, which is always `ArrayBuffer`. */
  binaryType = "arraybuffer";
  /**
   * Returns a promise while the listener is busy with earlier messages. Until it resolves, the socket receives nothing
   * more, and the client's messages stay with the client.
   */
  busy: () => Promise<unknown> | undefined = () => undefined;
  readonly #options: ServerWebSocketOptions;
  readonly #message: MessageBuffer;
  readonly #listeners: Readonly<Record<SocketEventType, SocketListener[]>> = {
    open: [],
    message: [],
    close: [],
    error: [],
  };
  #stream: DuplexStream | undefined;
  #state = CONNECTING;
  /** The frame whose payload has not arrived whole. */
  #frame: IncompleteFrame | undefined;
  /** Whether the socket receives nothing more. */
  #hasEnded = false;
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  /** About how many of the queued bytes answer pings. */
  #pongBytes = 0;
  #isWriting = false;
  /** The frames of the current write. They may lie in a buffer that is reused. */
  #leaving = NONE;
  #buffer: Uint8Array | undefined;
  /** The long frame that is being written. */
  #long: Uint8Array | undefined;
  /** Owns the memory of long frames. */
  readonly #reader: MemoryOwner = { drop: () => this.terminate() };
  #idle: PromiseWithResolvers<void> | undefined;
  /** When the socket last received something, on the clock of `performance.now()`. */
  #heard = 0;
  /**
   * When a check last found that the socket had written something. To read the clock at each write would take 2 % of a
   * delivery.
   */
  #wrote = 0;
  #hasWritten = false;
  #hasPinged = false;
  #isHeld = false;
  #closingSince = Infinity;
  #messageSince = 0;
  #messageBytes = 0;

  /** @param options its limits */
  constructor(options: ServerWebSocketOptions) {
    this.#options = options;
    this.#message = new MessageBuffer(options.maxMessageBytes, options.memory, () => {
      this.#beginClosing({ code: CloseCode.tryLater, reason: TOO_MUCH });
    });
  }

  /** 0 while the socket connects, 1 while it is open, 2 while it closes, 3 once it has closed. */
  get readyState(): number {
    return this.#state;
  }

  /** Number of queued bytes, as any `WebSocket` has it. */
  get bufferedAmount(): number {
    return this.#queuedBytes;
  }

  /**
   * Adds a listener.
   *
   * @param type `open`, `message` or `close`. A `close` comes once, also without an `open`. There is no `error`
   * @param listener is called for each event; what it throws goes to `reportError`
   */
  addEventListener(type: SocketEventType, listener: SocketListener): void {
    this.#listeners[type].push(listener);
  }

  /**
   * Sends a text. Does nothing unless the socket is open.
   *
   * @param text one message
   */
  send(text: string): void {
    this.sendAll([{ text }]);
  }

  /**
   * Sends texts in a row. Does nothing unless the socket is open.
   *
   * @param messages the texts; the caller must not change the list
   */
  sendAll(messages: readonly TextMessage[]): void {
    if (this.#state !== OPEN) return;
    const run = messages.length === 1 ? undefined : frames.run(messages);
    if (run !== undefined) this.#push(run);
    else for (const message of messages) this.#push(frames.frame(message));
  }

  /**
   * Closes the connection, once it has sent the queued frames and the client has answered the close frame. Waits a
   * second for the answer.
   *
   * @param code of RFC 6455
   * @param reason for a person; cut after 123 bytes
   */
  close(code?: number, reason = ""): void {
    if (this.#state === OPEN) this.#beginClosing({ code, reason });
  }

  /** Closes the connection at once. */
  terminate(): void {
    this.#end();
    for (const frame of this.#queue) this.#options.unread.give(frame, this.#reader);
    this.#giveLong();
    this.#queue = [];
    this.#queuedBytes = 0;
    closeStream(this.#stream);
  }

  /**
   * Receives messages until the connection closes, then writes the queued frames.
   *
   * @param stream the connection, whose handshake has been answered; the caller closes it
   * @param input the bytes that the client has sent after the handshake
   */
  async run(stream: DuplexStream, input: Input): Promise<void> {
    if (this.#state !== CONNECTING) return;
    this.#stream = stream;
    this.#state = OPEN;
    this.#heard = this.#wrote = performance.now();
    this.#tell("open", {});
    try {
      await this.#receiveAll(input);
    } catch (error) {
      if (error instanceof FrameError) this.#beginClosing({ code: error.code, reason: error.message });
      else this.terminate();
    }
    this.#end();
    await this.#allWritten();
  }

  /**
   * Closes the connection if it has exceeded a time limit. The server calls it about twice a second.
   *
   * @param now the value of `performance.now()`
   */
  check(now: number): void {
    if (this.#stream === undefined) return;
    const { idleMs = this.#options.idleMs } = this.#stream;
    // A client whose messages are not read is not silent.
    if (this.#isHeld) this.#heard = now;
    const silentMs = now - this.#heard;
    if (this.#hasWritten) this.#wrote = now;
    this.#hasWritten = false;
    if (
      silentMs > idleMs ||
      now - Math.max(this.#closingSince, this.#wrote) > (this.#queuedBytes > 0 ? CLOSE_MS : ANSWER_MS) ||
      (this.#message.isOpen && now - this.#messageSince > MESSAGE_MS + this.#messageBytes * MS_PER_BYTE)
    ) {
      this.terminate();
    } else if (silentMs > idleMs / 2 && !this.#hasPinged && this.#state === OPEN) {
      this.#hasPinged = true;
      this.#push(encodeFrame(Opcode.ping, NONE));
    }
  }

  #tell(type: SocketEventType, event: { readonly data?: unknown }): void {
    for (const listener of this.#listeners[type]) {
      try {
        listener(event);
      } catch (error) {
        reportError(error);
      }
    }
  }

  #beginClosing(closing: Closing): void {
    if (this.#state !== OPEN) return;
    this.#push(encodeFrame(Opcode.close, closingPayload(closing)));
    this.#state = CLOSING;
    this.#closingSince = performance.now();
  }

  /** Closes the socket for its listeners. The queued frames are still written. */
  #end(): void {
    if (this.#state === CLOSED) return;
    this.#state = CLOSED;
    this.#hasEnded = true;
    this.#closingSince = Math.min(this.#closingSince, performance.now());
    this.#message.clear();
    this.#tell("close", {});
  }

  // Receiving.

  async #receiveAll(input: Input): Promise<void> {
    for (;;) {
      do {
        if (isTurnOver()) await yieldToEventLoop();
        const busy = this.busy();
        if (busy !== undefined) await this.#hold(busy);
        if (this.#endsLongMessage(input)) await this.#hold(yieldForLongStep());
      } while (!this.#hasEnded && this.#takeSome(input));
      if (this.#hasEnded) return;
      // A client that sends pings must read the answers.
      if (this.#pongBytes > MAX_PONG_BYTES) await this.#allWritten();
      if (!await input.fill()) return;
      this.#heard = performance.now();
      this.#hasPinged = false;
    }
  }

  async #hold(busy: Promise<unknown>): Promise<void> {
    this.#isHeld = true;
    await busy;
    this.#isHeld = false;
  }

  /** Whether the next step ends a long message, which the listener then reads. */
  #endsLongMessage({ size }: Input): boolean {
    if (this.#frame === undefined) return false;
    const { isLast, length, taken } = this.#frame;
    const left = length - taken;
    return isLast && size >= left && this.#messageBytes + left > PROMPT_BYTES;
  }

  #takeSome(input: Input): boolean {
    return this.#frame === undefined ? this.#takeFrame(input) : this.#takePayload(input, this.#frame);
  }

  /** Takes a frame, or the head of one. Returns whether one had arrived. */
  #takeFrame(input: Input): boolean {
    const { bytes } = input;
    const head = parseFrameHead(bytes);
    if (head === undefined) return false;
    const { opcode, isLast, size, length } = head;
    const isWhole = bytes.length >= size + length;
    const mask = bytes.slice(size - 4, size);
    if (opcode >= Opcode.close) {
      // Control frames are short enough to wait for.
      if (!isWhole) return false;
      input.consume(size + length);
      this.#control(opcode, unmasked(bytes.subarray(size, size + length), mask));
      return true;
    }
    const isDropped = this.#state !== OPEN;
    if (!isDropped) this.#beginFrame(opcode, length);
    const isPrompt = length <= Math.min(PROMPT_BYTES, this.#options.maxMessageBytes);
    if (isDropped || !isWhole || !isLast || opcode === Opcode.continuation || !isPrompt) {
      input.consume(size);
      this.#frame = { isLast, isDropped, mask, length, taken: 0 };
      return true;
    }
    // A message that has arrived whole does not need to be collected in `#message`.
    this.#message.clear();
    input.consume(size + length);
    const payload = unmasked(bytes.subarray(size, size + length), mask);
    this.#tell("message", { data: opcode === Opcode.text ? decodeText(payload) : payload.slice().buffer });
    return true;
  }

  #beginFrame(opcode: number, length: number): void {
    if (!this.#message.isOpen) {
      this.#messageSince = performance.now();
      this.#messageBytes = 0;
    }
    this.#message.begin(opcode, length);
  }

  /** Takes the part of a frame's payload that has arrived. Returns whether the frame is complete. */
  #takePayload(input: Input, frame: IncompleteFrame): boolean {
    const piece = input.bytes.subarray(0, frame.length - frame.taken);
    // The connection may have been closed since the frame began.
    const isDropped = frame.isDropped || this.#state !== OPEN;
    if (!isDropped) this.#message.add(unmasked(piece, frame.mask, frame.taken));
    this.#messageBytes += piece.length;
    input.consume(piece.length);
    frame.taken += piece.length;
    if (frame.taken < frame.length) return false;
    this.#frame = undefined;
    if (frame.isLast && !isDropped) this.#tell("message", { data: this.#message.end() });
    return true;
  }

  #control(opcode: number, payload: Uint8Array): void {
    if (opcode === Opcode.ping) {
      if (this.#state !== OPEN) return;
      const pong = encodeFrame(Opcode.pong, payload);
      this.#pongBytes += pong.length;
      this.#push(pong);
    } else if (opcode === Opcode.close) {
      const { code } = parseClosing(payload);
      this.#beginClosing({ code, reason: "" });
      this.#hasEnded = true;
    }
  }

  // Sending.

  #push(frame: Uint8Array): void {
    this.#queue.push(frame);
    this.#queuedBytes += frame.length;
    if (frame.length > WRITE_BYTES) this.#options.unread.take(frame, frame.length, this.#reader);
    if (this.#isWriting) return;
    this.#isWriting = true;
    // All frames of this turn leave in one write.
    if (toWrite.push(this.#write) === 1) queueMicrotask(writeAll);
  }

  /** Writes the queued frames. Bound once and without `await`, since most of the cost of a delivery is here. */
  readonly #write = () => {
    const bytes = this.#next();
    if (bytes === undefined || this.#stream === undefined) {
      this.#isWriting = false;
      this.#pongBytes = 0;
      this.#idle?.resolve();
      this.#idle = undefined;
    } else {
      this.#stream.write(bytes).then(this.#written, this.#failed);
    }
  };

  readonly #written = (count: number) => {
    this.#queuedBytes = Math.max(0, this.#queuedBytes - count);
    this.#hasWritten = true;
    if (count < this.#leaving.length) {
      this.#leaving = this.#leaving.subarray(count);
      if (this.#long !== undefined) this.#options.unread.renew(this.#long);
    } else {
      this.#leaving = NONE;
      this.#giveLong();
      if (this.#buffer !== undefined && buffers.length < MAX_BUFFERS) buffers.push(this.#buffer);
      this.#buffer = undefined;
    }
    this.#write();
  };

  readonly #failed = () => {
    this.#leaving = NONE;
    this.terminate();
    this.#write();
  };

  /** Returns the bytes of the next write; `undefined` if nothing is queued. */
  #next(): Uint8Array | undefined {
    if (this.#leaving.length === 0 && this.#queue.length > 0) {
      if (this.#queue.length === 1 || this.#queue[0].length + this.#queue[1].length > WRITE_BYTES) {
        this.#leaving = this.#queue[0];
        if (this.#leaving.length > WRITE_BYTES) this.#long = this.#leaving;
        if (this.#queue.length === 1) this.#queue.length = 0;
        else this.#queue.shift();
      } else {
        this.#buffer = buffers.pop() ?? new Uint8Array(WRITE_BYTES);
        this.#leaving = this.#buffer.subarray(0, this.#join(this.#buffer));
      }
    }
    return this.#leaving.length === 0 ? undefined : this.#leaving;
  }

  #giveLong(): void {
    if (this.#long !== undefined) this.#options.unread.give(this.#long, this.#reader);
    this.#long = undefined;
  }

  /** Resolves when nothing is queued, or the connection is terminated. */
  async #allWritten(): Promise<void> {
    if (!this.#isWriting) return;
    this.#idle ??= Promise.withResolvers();
    await this.#idle.promise;
  }

  /** Moves frames into a buffer, as many as fit. Returns their length in bytes. */
  #join(buffer: Uint8Array): number {
    let bytes = 0;
    let count = 0;
    for (; count < this.#queue.length && bytes + this.#queue[count].length <= buffer.length; count++) {
      buffer.set(this.#queue[count], bytes);
      bytes += this.#queue[count].length;
    }
    this.#queue.splice(0, count);
    return bytes;
  }
}

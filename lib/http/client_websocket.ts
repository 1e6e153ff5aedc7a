/**
 * The client's end of a WebSocket, over a connection of any kind. The platform's own `WebSocket` makes its connections
 * itself.
 *
 * @see https://www.rfc-editor.org/rfc/rfc6455
 * @module
 */
import { waitAtMost } from "../internal/async/timers.ts";
import { concatenated } from "../internal/bytes.ts";
import { closeStream, type DuplexStream, Input } from "../internal/network/input.ts";
import { messageOf } from "../internal/errors.ts";
import { request, writeAll } from "./client_request.ts";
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
} from "./frame.ts";

/** Options of a {@linkcode ClientWebSocket}. */
export interface ClientWebSocketOptions {
  /**
   * Opens the connection.
   *
   * @param signal is aborted when the socket closes, even before the connection is open
   */
  readonly open: (signal: AbortSignal) => Promise<DuplexStream>;
  /** The subprotocol to ask for. */
  readonly protocol: string;
  /** Token for the server, if there is one. */
  readonly token: string | undefined;
}

const CONNECTING = 0;
const OPEN = 1;
const CLOSING = 2;
const CLOSED = 3;

/** How long the server may take to answer a close frame, in milliseconds. */
const CLOSE_MS = 1000;

/** Maximum bytes of several frames in one write. */
const WRITE_BYTES = 64 * 1024;

/** A mask hides frames from proxies that take them for HTTP. No proxy is on the way, so zeros will do. */
const MASK = new Uint8Array(4);

const utf8 = new TextEncoder();

/** An event with members of its own. Not every platform has an `ErrorEvent` and a `CloseEvent`. */
class SocketEvent extends Event {
  constructor(type: string, members: Readonly<Record<string, unknown>>) {
    super(type);
    Object.assign(this, members);
  }
}

/**
 * A WebSocket to a server. It dispatches `open`, `message` and `close`, and an `error` before the `close` if the
 * connection fails.
 */
export class ClientWebSocket extends EventTarget {
  readonly #options: ClientWebSocketOptions;
  readonly #opening = new AbortController();
  readonly #ended = Promise.withResolvers<void>();
  #stream: DuplexStream | undefined;
  #state = CONNECTING;
  #queue: Uint8Array[] = [];
  #writing: Promise<void> | undefined;

  /**
   * Starts to connect.
   *
   * @param options the connection, the subprotocol and the token
   */
  constructor(options: ClientWebSocketOptions) {
    super();
    this.#options = options;
    this.#run();
  }

  /** 0 while it connects, 1 while it is open, 2 while it closes, 3 once it has closed. */
  get readyState(): number {
    return this.#state;
  }

  /** The subprotocol. */
  get protocol(): string {
    return this.#options.protocol;
  }

  /** Sends one frame. Does nothing unless the socket is open. */
  send(text: string): void {
    if (this.#state === OPEN) this.#push(Opcode.text, utf8.encode(text));
  }

  /** Closes the connection, once the queued frames have been sent. Waits a second for the server to do the same. */
  close(code?: number, reason = ""): void {
    if (this.#state === CONNECTING) {
      this.#end({ code: undefined, reason: "" });
    } else if (this.#state === OPEN) {
      this.#state = CLOSING;
      this.#push(Opcode.close, closingPayload({ code, reason }));
      this.#writing?.then(() => waitAtMost(CLOSE_MS, this.#ended.promise))
        .then(() => this.#end({ code, reason }));
    }
  }

  async #run(): Promise<void> {
    try {
      const stream = await this.#options.open(this.#opening.signal);
      if (this.#state !== CONNECTING) return closeStream(stream);
      this.#stream = stream;
      const input = new Input(stream);
      await this.#shakeHands(stream, input);
      if (this.#state !== CONNECTING) return;
      this.#state = OPEN;
      this.dispatchEvent(new Event("open"));
      const closing = await this.#receiveAll(input);
      await this.#writing;
      this.#end(closing);
    } catch (error) {
      if (this.#state === CLOSED) return;
      this.#state = CLOSED;
      this.dispatchEvent(new SocketEvent("error", { message: messageOf(error) }));
      this.#finish({ code: undefined, reason: messageOf(error) });
    }
  }

  async #shakeHands(stream: DuplexStream, input: Input): Promise<void> {
    const { protocol, token } = this.#options;
    const { status } = await request(stream, input, {
      method: "GET",
      path: "/",
      fields: [
        "Connection: Upgrade",
        "Upgrade: websocket",
        "Sec-WebSocket-Version: 13",
        `Sec-WebSocket-Key: ${crypto.getRandomValues(new Uint8Array(16)).toBase64()}`,
        `Sec-WebSocket-Protocol: ${protocol}`,
        ...token === undefined ? [] : [`Authorization: Bearer ${token}`],
      ],
    });
    // Deno's own `WebSocket` reports the status in these words, too.
    if (status !== 101) throw new Error(`the server refused the WebSocket (status code: ${status})`);
  }

  /** Receives frames until the server closes the socket. */
  async #receiveAll(input: Input): Promise<Closing> {
    let fragments: Uint8Array[] = [];
    for (;;) {
      const head = parseFrameHead(input.bytes, "server");
      if (head === undefined || input.size < head.size + head.length) {
        if (!await input.fill()) throw new Error("the connection ended");
        continue;
      }
      const { opcode, isLast, size, length } = head;
      const payload = input.bytes.slice(size, size + length);
      input.consume(size + length);
      if (opcode === Opcode.close) {
        if (this.#state === OPEN) this.#push(Opcode.close, payload);
        return parseClosing(payload);
      }
      if (opcode === Opcode.ping) {
        if (this.#state === OPEN) this.#push(Opcode.pong, payload);
      } else if (opcode !== Opcode.pong) {
        if (opcode === Opcode.binary) throw new FrameError(CloseCode.badData, "the server sent a binary message");
        fragments.push(payload);
        if (!isLast) continue;
        const data = decodeText(concatenated(fragments));
        fragments = [];
        if (this.#state === OPEN) this.dispatchEvent(new SocketEvent("message", { data }));
      }
    }
  }

  #push(opcode: number, payload: Uint8Array): void {
    const frame = encodeFrame(opcode, payload);
    const head = frame.subarray(0, frame.length - payload.length);
    head[1] |= 0x80;
    this.#queue.push(concatenated([head, MASK, payload]));
    this.#writing ??= this.#writeQueue();
  }

  async #writeQueue(): Promise<void> {
    // All frames of this turn leave in one write.
    await Promise.resolve();
    while (this.#queue.length > 0 && this.#stream !== undefined) {
      let bytes = 0;
      const count = this.#queue.findIndex((frame) => (bytes += frame.length) > WRITE_BYTES);
      const frames = this.#queue.splice(0, count < 0 ? this.#queue.length : Math.max(1, count));
      try {
        await writeAll(this.#stream, concatenated(frames));
      } catch {
        // Reading fails, too, and reports why.
        this.#queue = [];
      }
    }
    this.#writing = undefined;
  }

  #end(closing: Closing): void {
    if (this.#state === CLOSED) return;
    this.#state = CLOSED;
    this.#finish(closing);
  }

  #finish({ code = 1005, reason }: Closing): void {
    this.#opening.abort();
    closeStream(this.#stream);
    this.#ended.resolve();
    this.dispatchEvent(new SocketEvent("close", { code, reason }));
  }
}

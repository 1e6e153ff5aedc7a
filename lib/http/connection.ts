/**
 * One connection of an HTTP/1.1 server: requests one after another, or a WebSocket.
 *
 * @see https://www.rfc-editor.org/rfc/rfc9112
 * @module
 */
import { isTurnOver, yieldForLongStep, yieldToEventLoop } from "../internal/async/event_loop.ts";
import { concatenated } from "../internal/bytes.ts";
import { stackOf } from "../internal/errors.ts";
import { RequestBody } from "./body.ts";
import { acceptKey } from "./frame.ts";
import { wantsWebSocket } from "./handshake.ts";
import { headLength, HttpError, parseHead, type RequestHead, urlOf } from "./head.ts";
import type { MemoryBudget, MemoryOwner } from "../internal/memory.ts";
import { closeStream, type DuplexStream, Input } from "../internal/network/input.ts";
import { encodeChunk, encodeHead, LARGE_BYTES, LAST_CHUNK, textResponse } from "./response.ts";

/** The server's end of a WebSocket, as its connection uses it. */
export interface UpgradedSocket {
  /**
   * Speaks until the WebSocket closes. The caller closes the connection. `input` has what the client has sent after the
   * handshake.
   */
  run(stream: DuplexStream, input: Input): Promise<void>;
  /** Closes the connection if it has exceeded a time limit. `now` is the value of `performance.now()`. */
  check(now: number): void;
  /** Closes the connection at once. */
  terminate(): void;
}

/** An answer that turns the connection into a WebSocket. */
export interface Upgrade {
  /** The server's end. */
  readonly socket: UpgradedSocket;
  /** The chosen subprotocol, if the client offered any. */
  readonly protocol: string | undefined;
}

/**
 * Calls back when the client of a request disconnects.
 *
 * @returns a function that stops it. Call it before the request is answered.
 */
export type WhenGone = (callback: () => void) => () => void;

/** The client of a request, as its connection knows it. */
export interface Peer {
  /** Its IP address, or that of a proxy; `undefined` if the connection does not use IP. */
  readonly address: string | undefined;
  /** Calls back when it disconnects. */
  readonly whenGone: WhenGone;
}

/** Answers a request with a response or a WebSocket. */
export type Handler = (request: Request, peer: Peer) => Promise<Response | Upgrade>;

/** The server, as its connections use it. */
export interface ConnectionHost {
  /** Answers requests. */
  readonly handle: Handler;
  /** `http` or `https`. */
  readonly scheme: string;
  /** Where the server listens. It is the host of a request without a `Host`. */
  readonly address: string;
  /** Receives errors of the handler, as text. */
  readonly log: (message: string) => void;
  /** The memory for large answers that clients have yet to read. */
  readonly unread: MemoryBudget;
  /**
   * Is called when the server begins and stops waiting for a client: to send a request or its body, or to read an
   * answer.
   */
  readonly waiting: (connection: HttpConnection, waits: boolean) => void;
}

/**
 * Maximum time for a whole head to arrive, in milliseconds. A new connection that sends nothing is closed after the
 * same time.
 */
const HEAD_MS = 10_000;

/**
 * Maximum time for a body to arrive, and the time that each of its bytes adds, in milliseconds. So a client may be as
 * slow as a kilobyte a second.
 */
const BODY_MS = 10_000;
const MS_PER_BYTE = 1;

/** How long a connection stays open for another request, in milliseconds. */
const IDLE_MS = 60_000;

/** How long the client may read nothing of an answer, in milliseconds. */
const WRITE_MS = 60_000;

/** How long a client may read nothing of an answer before a new connection can replace its own, in milliseconds. */
const UNREAD_MS = 1000;

/** How long to read further bytes of the client after the last answer, in milliseconds. */
const LINGER_MS = 1000;

/**
 * Maximum length of a head, and of the next requests to read while one is answered, in bytes. Ten thousand clients can
 * each send as much at once.
 */
const MAX_HEAD_BYTES = 32 * 1024;

/**
 * Maximum length of a head that need not wait for a long turn, in bytes. To parse a longer one can take a millisecond.
 */
const PROMPT_BYTES = 4 * 1024;

/** Maximum length of the empty lines that some clients send before a request, in bytes. */
const MAX_EMPTY_BYTES = 4;

const SPACE = 32;

const utf8 = new TextEncoder();
const CONTINUE = utf8.encode("HTTP/1.1 100 Continue\r\n\r\n");

/** Methods that the constructor of `Request` rejects. */
const IMPOSSIBLE = ["CONNECT", "TRACE", "TRACK"];

/** A connection. */
export class HttpConnection {
  readonly #stream: DuplexStream;
  readonly #input: Input;
  readonly #host: ConnectionHost;
  /** When to close the connection, on the clock of `performance.now()`. */
  #deadline = Infinity;
  /** When the present write began, on the same clock; `Infinity` if there is none. */
  #writingSince = Infinity;
  #socket: UpgradedSocket | undefined;
  #filling: Promise<boolean> | undefined;
  #isIdle = false;
  #isEnding = false;
  #isClosed = false;
  readonly #closed = Promise.withResolvers<void>();
  /** Owns the memory of a large answer. */
  readonly #unread: MemoryOwner = { drop: () => this.close() };

  /**
   * @param stream the connection
   * @param host its server
   */
  constructor(stream: DuplexStream, host: ConnectionHost) {
    this.#stream = stream;
    this.#input = new Input(stream);
    this.#host = host;
  }

  /** Answers requests until the connection closes. Never rejects. */
  async run(): Promise<void> {
    // A handler may still wait for its bus.
    await Promise.race([this.#answerAll(), this.#closed.promise]);
    this.#host.waiting(this, false);
    this.close();
  }

  async #answerAll(): Promise<void> {
    try {
      let isFirst = true;
      while (await this.#answerNext(isFirst)) isFirst = false;
    } catch {
      // The client has disconnected, or has exceeded a time limit.
    }
  }

  /** Closes the connection at once. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    closeStream(this.#stream);
    this.#socket?.terminate();
    this.#closed.resolve();
  }

  /** Closes the connection once the current request, if any, has been answered. A WebSocket stays open. */
  end(): void {
    this.#isEnding = true;
    if (this.#isIdle) this.close();
  }

  /**
   * Closes the connection if it has exceeded a time limit. The server calls it about twice a second.
   *
   * @param now the value of `performance.now()`
   */
  check(now: number): void {
    this.#socket?.check(now);
    if (now > this.#deadline) this.close();
    else if (now - this.#writingSince > UNREAD_MS) this.#host.waiting(this, true);
  }

  /** Answers the next request. Returns whether there may be another. */
  async #answerNext(isFirst: boolean): Promise<boolean> {
    let head: RequestHead | undefined;
    try {
      const length = await this.#awaitHead(isFirst);
      if (length === undefined) return false;
      // Thousands of requests can arrive at once, and a client can send hundreds in a row.
      if (length > PROMPT_BYTES) await yieldForLongStep();
      else if (isTurnOver()) await yieldToEventLoop();
      head = parseHead(this.#input.bytes.subarray(0, length));
      this.#input.consume(length);
      if (IMPOSSIBLE.includes(head.method)) throw new HttpError(405, `this server does not support ${head.method}`);
      return await this.#answer(head, urlOf(head, this.#host.scheme, this.#host.address));
    } catch (error) {
      if (!(error instanceof HttpError)) throw error;
      // Where the next request begins is unknown, so this answer is the last one.
      const response = textResponse(error.status, error.message, error.headers);
      await this.#respond(response, { minor: head?.minor ?? 1, keepAlive: false, isHead: head?.method === "HEAD" });
      await this.#linger();
      return false;
    }
  }

  /** Waits for the next head. Returns its length; `undefined` if there is none. */
  async #awaitHead(isFirst: boolean): Promise<number | undefined> {
    this.#isIdle = true;
    this.#host.waiting(this, true);
    this.#deadline = performance.now() + (isFirst ? HEAD_MS : IDLE_MS);
    try {
      let hasBegun = isFirst;
      for (let seen = 0, empty = 0;;) {
        for (; empty < MAX_EMPTY_BYTES && (this.#input.bytes[0] === 13 || this.#input.bytes[0] === 10); empty++) {
          this.#input.consume(1);
        }
        const { bytes } = this.#input;
        // A client that speaks TLS or 9P sends no line end, so it would wait for the timeout. Refuse it by its first
        // byte.
        if (bytes[0] <= SPACE) throw new HttpError(400, "this is not an HTTP/1.1 request");
        const length = headLength(bytes, seen);
        if (length >= 0) return length;
        seen = bytes.length;
        if (seen >= MAX_HEAD_BYTES) throw new HttpError(431, `the head is longer than ${MAX_HEAD_BYTES} bytes`);
        if (!hasBegun && seen > 0) {
          hasBegun = true;
          this.#deadline = performance.now() + HEAD_MS;
        }
        if (this.#isEnding || !await this.#fill()) return undefined;
      }
    } finally {
      this.#isIdle = false;
      this.#host.waiting(this, false);
      this.#deadline = Infinity;
    }
  }

  async #answer(head: RequestHead, url: string): Promise<boolean> {
    const { method, minor, fields, headers, length } = head;
    // Ignore other protocols: the HTTP client of Java offers h2c with each first request, also if it has a body.
    if (wantsWebSocket(headers) && (length !== 0 || minor === 0)) {
      throw new HttpError(400, "a request for a WebSocket must be HTTP/1.1 and have no body");
    }
    const body = new RequestBody(this.#input, length, this.#bodyFiller(headers));
    const canHaveBody = method !== "GET" && method !== "HEAD";
    const request = new Request(url, {
      method,
      // Deno takes ten times as long to copy a `Headers` with many fields.
      headers: fields,
      body: canHaveBody ? body.whole() ?? body.stream : undefined,
    });
    const answer = await this.#handle(request);
    if ("socket" in answer) {
      await this.#upgrade(headers, answer);
      return false;
    }
    const keepAlive = head.keepAlive && body.skip() && !this.#isEnding;
    await this.#respond(answer, { minor, keepAlive, isHead: method === "HEAD" });
    if (!keepAlive) await this.#linger();
    return keepAlive;
  }

  async #handle(request: Request): Promise<Response | Upgrade> {
    try {
      const { hostname: address } = this.#stream.remoteAddr ?? {};
      return await this.#host.handle(request, { address, whenGone: (callback) => this.#whenGone(callback) });
    } catch (error) {
      this.#host.log(`internal error: ${stackOf(error)}`);
      return textResponse(500, "internal error");
    }
  }

  /** Returns a function that reads more of a body. A client may wait for a `100 Continue` before it sends one. */
  #bodyFiller(headers: Headers): () => Promise<boolean> {
    let isExpected = headers.get("expect")?.toLowerCase() === "100-continue";
    let deadline: number | undefined;
    return async () => {
      deadline ??= performance.now() + BODY_MS;
      if (isExpected) await this.#write(CONTINUE);
      isExpected = false;
      const before = this.#input.size;
      this.#host.waiting(this, true);
      this.#deadline = deadline;
      const isMore = await this.#fill();
      this.#deadline = Infinity;
      this.#host.waiting(this, false);
      deadline += (this.#input.size - before) * MS_PER_BYTE;
      return isMore;
    };
  }

  async #upgrade(headers: Headers, { socket, protocol }: Upgrade): Promise<void> {
    this.#socket = socket;
    // The connection may have closed while the request was handled.
    if (this.#isClosed) return socket.terminate();
    const fields: [string, string][] = [
      ["upgrade", "websocket"],
      ["connection", "Upgrade"],
      ["sec-websocket-accept", await acceptKey(headers.get("sec-websocket-key") ?? "")],
    ];
    if (protocol !== undefined) fields.push(["sec-websocket-protocol", protocol]);
    await this.#write(encodeHead(101, fields));
    await socket.run(this.#stream, this.#input);
    await this.#linger();
  }

  async #respond(response: Response, { minor, keepAlive, isHead }: {
    readonly minor: 0 | 1;
    readonly keepAlive: boolean;
    readonly isHead: boolean;
  }): Promise<void> {
    const { status, headers, body } = response;
    const isSized = headers.has("content-length");
    const inChunks = body !== null && !isSized && minor === 1;
    const fields = [...headers, ["date", new Date().toUTCString()] as const];
    if (body === null && !isSized && status !== 204 && status !== 304) fields.push(["content-length", "0"]);
    if (inChunks) fields.push(["transfer-encoding", "chunked"]);
    if (!keepAlive) fields.push(["connection", "close"]);
    const head = encodeHead(status, fields, minor);
    if (body === null || isHead) {
      await body?.cancel();
      return await this.#write(head);
    }
    if (isSized && Number(headers.get("content-length")) < LARGE_BYTES) {
      return await this.#write(concatenated([head, new Uint8Array(await response.arrayBuffer())]));
    }
    await this.#sendAll(head, body, inChunks);
  }

  /**
   * Sends the head of an answer, and its body as it is produced, until it ends or the client disconnects. Cancels the
   * body in any case: an event stream would keep its subscription, and its place among the connections.
   */
  async #sendAll(head: Uint8Array, body: ReadableStream<Uint8Array>, inChunks: boolean): Promise<void> {
    const reader = body.getReader();
    const cancel = () => reader.cancel().catch(() => {});
    const stop = this.#whenGone(cancel);
    try {
      await this.#write(head);
      for (;;) {
        const { value, done } = await reader.read();
        if (done) break;
        await this.#send(value, inChunks);
      }
    } finally {
      stop();
      await cancel();
    }
    if (inChunks) await this.#write(LAST_CHUNK);
  }

  /** Sends a part of a body in pieces, since each chunk is a copy. */
  async #send(part: Uint8Array, inChunks: boolean): Promise<void> {
    const { unread } = this.#host;
    try {
      for (let at = 0; at < part.length; at += LARGE_BYTES) {
        // If this memory is full, the client that has read nothing for longest is disconnected. So take the memory anew
        // for each piece.
        unread.give(this.#unread);
        if (part.length > LARGE_BYTES) unread.take(this.#unread, part.length);
        const piece = part.subarray(at, at + LARGE_BYTES);
        await this.#write(inChunks ? encodeChunk(piece) : piece);
      }
    } finally {
      unread.give(this.#unread);
    }
  }

  /**
   * Calls back when the client disconnects or sends no more. Gives up if the client sends too many requests ahead.
   *
   * @returns a function that ends the watch. Without this call, the watch would also read the bytes after the next
   * request, such as the frames of a WebSocket
   */
  #whenGone(callback: () => void): () => void {
    let isStopped = false;
    const watch = async () => {
      try {
        while (!isStopped && await this.#fill()) {
          if (this.#input.size >= MAX_HEAD_BYTES) return;
        }
      } catch {
        // The client has disconnected.
      }
      if (!isStopped) callback();
    };
    watch();
    return () => {
      isStopped = true;
    };
  }

  /** Reads more from the connection. Several callers share one read. */
  #fill(): Promise<boolean> {
    this.#filling ??= this.#input.fill().finally(() => this.#filling = undefined);
    return this.#filling;
  }

  async #write(bytes: Uint8Array): Promise<void> {
    for (let done = 0; done < bytes.length;) {
      this.#writingSince = performance.now();
      this.#deadline = this.#writingSince + WRITE_MS;
      done += await this.#stream.write(done === 0 ? bytes : bytes.subarray(done));
    }
    this.#deadline = this.#writingSince = Infinity;
    this.#host.waiting(this, false);
  }

  /**
   * Reads on for a moment. Closing a connection with unread bytes resets it, and the client may then lose the answer.
   */
  async #linger(): Promise<void> {
    if (this.#isClosed) return;
    this.#deadline = performance.now() + LINGER_MS;
    await this.#stream.closeWrite();
    do {
      this.#input.consume(this.#input.size);
      if (isTurnOver()) await yieldToEventLoop();
    } while (await this.#fill());
  }
}

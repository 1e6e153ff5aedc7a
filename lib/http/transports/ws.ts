/**
 * The transport `ws`: `node:http` with the npm package `ws`, for clients that may be hostile. It closes a connection
 * whose client is silent, never finishes a request, or does not read. `ws_socket.ts` has its WebSockets.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { createServer, type IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { acceptAll, EVICTED } from "../../network/accept.ts";
import { createDropLog, type DropLog } from "../../network/drop_log.ts";
import { closeStream, type DuplexStream } from "../../network/input.ts";
import { ServerListener } from "../../network/listener.ts";
import { NodeStream } from "../../network/node_stream.ts";
import { hasCode, stackOf } from "../../runtime/errors.ts";
import { MemoryBudget, SendBufferBudget } from "../../runtime/memory_budget.ts";
import { sizedResponse } from "../app.ts";
import { type Handler, type HttpServer, type HttpServerOptions, type Peer, wantsWebSocket } from "./transport.ts";
import { isOverdue, PATIENCE_MS, WsHandshakes, type WsSocket } from "./ws_socket.ts";

/** How long a connection stays open for another request, and how long its client may read nothing, in milliseconds. */
const KEEP_ALIVE_MS = 60_000;

/** How long a client may read nothing of a response before a new connection can replace its own, in milliseconds. */
const UNREAD_MS = 1000;

/** Time between two checks of the time limits, in milliseconds. */
const CHECK_MS = 500;

const MAX_HEAD_BYTES = 32 * 1024;

/** Maximum number of requests of a connection that wait for earlier ones. */
const MAX_PIPELINED = 100;

/** Maximum bytes of all incomplete messages together; or a few of the largest messages, if that is more. */
const INCOMPLETE_BYTES = 256 * 1024 * 1024;
const INCOMPLETE_MESSAGES = 8;

/** Maximum bytes of the long frames and bodies that clients have yet to read. A shared buffer counts once. */
const UNREAD_BYTES = 1024 * 1024 * 1024;

/** The response to a connection that exceeds the limit. */
const FULL = Buffer.from(
  "HTTP/1.1 503 Service Unavailable\r\nretry-after: 5\r\ncontent-length: 0\r\nconnection: close\r\n\r\n",
);

/** Options of {@linkcode WsConnections}. */
export interface WsOptions {
  /** Whether the clients speak TLS. */
  readonly isSecure: boolean;
  /** Maximum bytes of a message that the server accepts. */
  readonly maxMessageBytes: number;
  /** Receives messages for the operator, as sentences. */
  readonly log: (message: string) => void;
}

/**
 * Starts a server. At the maximum number of connections, a new one replaces the one that has kept the server waiting
 * longest.
 *
 * @throws {Deno.errors.AddrInUse} If another server listens there.
 */
export function serveOnWs(
  options: HttpServerOptions<WsSocket> & { readonly maxMessageBytes: number; readonly maxConnections: number },
): HttpServer {
  const { tls, maxConnections, handle, log } = options;
  const listener = new ServerListener({ ...options, alpnProtocols: ["http/1.1"] });
  const connections = new WsConnections({ ...options, isSecure: tls !== undefined });
  const accepting = acceptAll<DuplexStream>({
    accept: () => listener.accept(),
    maxConnections,
    connections: () => connections.size,
    closing: () => listener.closing,
    evict: () => connections.evict(),
    serve: (connection) => connections.serve(connection, handle),
    refuse: tls === undefined
      ? (connection) => connection.write(FULL).catch(() => {}).finally(() => closeStream(connection))
      : closeStream,
    log,
  });
  return {
    addr: listener.addr,
    useCertificate: (certificate) => listener.useCertificate(certificate),
    async shutdown() {
      listener.close();
      await Promise.all([connections.shutdown(), accepting]);
    },
  };
}

/** A connection, with the state for its timeouts. */
class Connection extends NodeStream {
  readonly handle: Handler<WsSocket>;
  /** Number of requests that have not been answered. */
  requests = 0;
  /** Resolves when all pending responses have been sent. */
  answered: Promise<void> = Promise.resolve();
  /** The request that is being answered. */
  request: IncomingMessage | undefined;
  /** When that request began, or the last one ended, and the bytes that had been received by then. */
  since = performance.now();
  bytesBefore = 0;
  socket: WsSocket | undefined;
  /** When a check last found that the client had read something, or had nothing to read. */
  #readAt = this.since;
  #sentBefore = 0;

  constructor(stream: DuplexStream, unread: SendBufferBudget, handle: Handler<WsSocket>) {
    super(stream, unread);
    this.handle = handle;
  }

  /** Whether the server waits for the client: to send a request or its body, to read a response, or to close. */
  get isWaiting(): boolean {
    return this.#hasSentAll || this.request?.complete !== true || performance.now() - this.#readAt > UNREAD_MS;
  }

  /** Whether the last response has been sent. Requests that were pipelined behind it are never answered. */
  get #hasSentAll(): boolean {
    return this.writableEnded && this.writableLength === 0;
  }

  begin(request: IncomingMessage | undefined): void {
    this.request = request;
    this.since = performance.now();
    this.bytesBefore = this.bytesRead;
  }

  check(now: number): void {
    if (this.writableLength === 0 || this.bytesSent > this.#sentBefore) this.#readAt = now;
    this.#sentBefore = this.bytesSent;
    if (now - this.#readAt > KEEP_ALIVE_MS) this.abandon("the client has read nothing for a minute");
    else if (this.socket !== undefined) this.socket.check(now);
    else this.#checkRequest(now - this.since);
  }

  #checkRequest(milliseconds: number): void {
    if (this.#hasSentAll || this.request === undefined) {
      // An idle connection costs its client nothing when it closes, so this is not logged.
      if (milliseconds > (this.#hasSentAll ? PATIENCE_MS : KEEP_ALIVE_MS)) this.destroy();
    } else if (!this.request.complete && isOverdue(milliseconds, this.bytesRead - this.bytesBefore)) {
      this.abandon("the client sent its request too slowly");
    }
  }
}

/** Speaks HTTP and WebSocket on connections that the caller has accepted. */
export class WsConnections {
  readonly #options: WsOptions;
  readonly #all = new Set<Connection>();
  /** The connections that are not WebSockets, in the order of their last responses. */
  readonly #plain = new Set<Connection>();
  readonly #unread = new SendBufferBudget(UNREAD_BYTES);
  readonly #handshakes: WsHandshakes;
  readonly #logDrop: DropLog;
  readonly #server = createServer({
    maxHeaderSize: MAX_HEAD_BYTES,
    headersTimeout: PATIENCE_MS,
    requestTimeout: 0,
    keepAliveTimeout: 0,
    connectionsCheckingInterval: CHECK_MS,
    // The HTTP client of Java offers h2c with each first request. That request is an ordinary one.
    ...{ shouldUpgradeCallback: ({ headers }: IncomingMessage) => wantsWebSocket(headers.upgrade) },
  });
  readonly #checks = setInterval(() => {
    const now = performance.now();
    for (const connection of this.#all) connection.check(now);
  }, CHECK_MS);
  #closing: PromiseWithResolvers<void> | undefined;

  /** @param options the limit of a message, and the log */
  constructor(options: WsOptions) {
    this.#options = options;
    this.#logDrop = createDropLog(options.log);
    const { maxMessageBytes } = options;
    const memory = new MemoryBudget(Math.max(INCOMPLETE_BYTES, INCOMPLETE_MESSAGES * maxMessageBytes));
    this.#handshakes = new WsHandshakes(maxMessageBytes, memory);
    this.#server.on("request", (request, response) => this.#enqueue(request, response));
    this.#server.on("upgrade", (request, stream, head) => {
      // From here on, `node:http` leaves the stream alone.
      stream.on("error", () => {});
      stream.unshift(head);
      this.#enqueue(request, undefined);
    });
    // A server that does not listen closes each connection after one response, and has no timer for `headersTimeout`.
    Object.defineProperties(this.#server, { listening: { value: true }, httpAllowHalfOpen: { value: true } });
    this.#server.emit("listening");
  }

  /** Number of open connections. */
  get size(): number {
    return this.#all.size;
  }

  /**
   * Serves a client.
   *
   * @param stream the connection, which this closes
   * @param handle responds to its requests
   * @returns the same connection. Its `destroy` closes it at once, and it emits `close`
   */
  serve(stream: DuplexStream, handle: Handler<WsSocket>): Duplex {
    const connection = new Connection(stream, this.#unread, handle);
    this.#all.add(connection);
    this.#plain.add(connection);
    connection.on("close", () => this.#forget(connection));
    const logDrop = (reason: string) => this.#logDrop({ address: stream.remoteAddr?.hostname }, reason);
    connection.on("drop", logDrop);
    connection.on("error", (error) => {
      // `node:http` destroys the connection of such a request without an answer.
      if (hasCode(error, "ERR_HTTP_REQUEST_TIMEOUT")) logDrop("the client sent its request too slowly");
    });
    this.#server.emit("connection", connection);
    if (this.#closing !== undefined) connection.destroy();
    return connection;
  }

  /** Closes the connection that has kept the server waiting longest. Returns whether there was one. */
  evict(): boolean {
    const longest = this.#plain.values().find(({ isWaiting }) => isWaiting);
    if (longest !== undefined) this.#forget(longest.abandon(EVICTED));
    return longest !== undefined;
  }

  /** Closes each connection once its request has been answered. Resolves when all have closed, also the WebSockets. */
  async shutdown(): Promise<void> {
    this.#closing ??= Promise.withResolvers();
    for (const connection of this.#plain) if (connection.requests === 0) connection.destroy();
    if (this.#all.size > 0) await this.#closing.promise;
    clearInterval(this.#checks);
    this.#server.close();
  }

  #forget(connection: Connection): void {
    this.#all.delete(connection);
    this.#plain.delete(connection);
    if (this.#all.size === 0) this.#closing?.resolve();
  }

  /** Responds to a request once the one before has been answered, since each response may be large. */
  #enqueue(incoming: IncomingMessage, outgoing: ServerResponse | undefined): void {
    const connection = connectionOf(incoming.socket);
    const respond = () => connection.destroyed ? undefined : this.#respond(connection, incoming, outgoing);
    if (++connection.requests > MAX_PIPELINED) {
      return void connection.abandon("the client sent too many requests at once");
    }
    if (connection.requests > 1) connection.hold(connection.answered);
    connection.answered = connection.answered.then(respond);
  }

  /** Responds to a request. A request for a WebSocket has no `outgoing`. */
  async #respond(
    connection: Connection,
    incoming: IncomingMessage,
    outgoing: ServerResponse | undefined,
  ): Promise<void> {
    connection.begin(incoming);
    const gone = new AbortController();
    const abort = () => gone.abort();
    // A client that sends no more may still read a response. But it may have disconnected, so abort long responses.
    connection.on("close", abort).on("end", abort);
    if (connection.readableEnded) abort();
    let isUpgraded = false;
    const peer: Peer<WsSocket> = {
      address: connection.connection.remoteAddr?.hostname,
      upgrade: (protocol, onSocket) => {
        if (outgoing !== undefined) return badRequest("it is not a WebSocket handshake");
        isUpgraded = true;
        this.#plain.delete(connection);
        connection.socket = this.#handshakes.accept(incoming, connection, protocol);
        if (connection.socket !== undefined) onSocket(connection.socket);
        return new Response(null, { status: 101 });
      },
    };
    try {
      const request = requestOf(incoming, this.#options.isSecure, gone.signal);
      const response = request === undefined
        ? badRequest("its method or its host is malformed")
        : await connection.handle(request, peer);
      if (!isUpgraded) await send(response, outgoing ?? refusalOf(incoming), gone.signal);
    } catch (error) {
      this.#options.log(`internal error: ${stackOf(error)}`);
      connection.destroy();
    }
    connection.off("close", abort).off("end", abort);
    connection.requests--;
    connection.begin(undefined);
    if (this.#plain.delete(connection)) this.#plain.add(connection);
    // Drop the rest of the body. To close a connection with unread bytes resets it, and may lose the response.
    if (!isUpgraded) incoming.resume();
    if (this.#closing !== undefined && !isUpgraded) connection.destroy();
  }
}

function connectionOf(stream: Duplex): Connection {
  // The server has no other streams.
  return stream as Connection;
}

function badRequest(reason: string): Response {
  return sizedResponse(`cannot read this request: ${reason}\n`, { status: 400, headers: {} });
}

/** Converts a request; `undefined` if a `Request` cannot have its method or its URL. */
function requestOf(incoming: IncomingMessage, isSecure: boolean, signal: AbortSignal): Request | undefined {
  const { method, url = "/", rawHeaders, headers: { host = "localhost" } } = incoming;
  // Each character of the target is a byte.
  const target = url.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`).replace(/^\*$/, "/");
  try {
    return new Request(target.startsWith("/") ? `${isSecure ? "https" : "http"}://${host}${target}` : target, {
      method,
      headers: rawHeaders.flatMap((name, at): [string, string][] => at % 2 === 0 ? [[name, rawHeaders[at + 1]]] : []),
      // A handler that cancels the body may still respond.
      body: method === "GET" || method === "HEAD"
        ? undefined
        : ReadableStream.from(incoming.iterator({ destroyOnReturn: false })),
      signal,
    });
  } catch {
    return undefined;
  }
}

/** Makes the response to a request for a WebSocket that the handler refuses. It is the last one of its connection. */
function refusalOf(incoming: IncomingMessage): ServerResponse {
  const socket: Socket = incoming.socket;
  const outgoing = new ServerResponse(incoming);
  outgoing.shouldKeepAlive = false;
  outgoing.assignSocket(socket);
  return outgoing.once("finish", () => socket.end().resume());
}

/** Sends a response, and its body as it is produced. Cancels a body of unknown length when `gone` is aborted. */
async function send({ status, headers, body }: Response, outgoing: ServerResponse, gone: AbortSignal): Promise<void> {
  const connection = outgoing.req.socket;
  const reader = body?.getReader();
  const cancel = () => reader?.cancel().catch(() => {});
  let sent = () => {};
  const stop = () => sent();
  connection.on("close", stop);
  try {
    outgoing.writeHead(status, [...headers].flat());
    if (reader !== undefined && !headers.has("content-length")) {
      outgoing.flushHeaders();
      if (gone.aborted) cancel();
      else gone.addEventListener("abort", cancel);
    }
    for (let piece; (piece = (await reader?.read())?.value) !== undefined && !connection.destroyed;) {
      await new Promise<void>((resolve) => outgoing.write(piece, sent = () => resolve()));
    }
    if (!connection.destroyed) await new Promise<void>((resolve) => outgoing.end(sent = resolve));
  } catch {
    // The stream has failed, and the client must not take its end for the end of the body.
    connection.destroy();
  }
  connection.off("close", stop);
  await cancel();
}

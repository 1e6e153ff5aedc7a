/**
 * The transport `ws`: `node:http` with the npm package `ws`, for clients that may be hostile. It closes a connection
 * whose client is silent, never finishes a request, or does not read. `ws_socket.ts` has its WebSockets.
 *
 * @module
 */
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import { Account, Client, isTurnOver, runFor, waitForTurn } from "../../../platform/async/fair_share.ts";
import { EVICTION_REASON, runAcceptLoop } from "../../../platform/network/accept.ts";
import { closeStream, type DuplexStream } from "../../../platform/network/byte_stream.ts";
import { createDropLog, type DropLog } from "../../../platform/network/drop_log.ts";
import { type Listener, ServerListener } from "../../../platform/network/listener.ts";
import { adaptNodeSocket, NodeStream } from "../../../platform/network/node_stream.ts";
import { loadWsPackage } from "../../../platform/network/ws.ts";
import { errorStack } from "../../../platform/runtime/errors.ts";
import { MemoryBudget, SendBufferBudget } from "../../../platform/runtime/memory_budget.ts";
import { createCeilingWarning, getCeiling } from "../../../platform/runtime/memory_ceilings.ts";
import { realTime } from "../../../platform/time/clock.ts";
import {
  createUpgradeRefusal,
  MAX_PIPELINED_REQUESTS,
  refuseOtherProtocol,
  refuseUpgrade,
  sendResponse,
  toRequest,
} from "./node_messages.ts";
import { type Handler, type HttpServer, type HttpServerOptions, isWebSocketUpgrade, type Peer } from "./transport.ts";
import { CLIENT_TIMEOUT_MS, isTransferTooSlow, type WsSocket, WsUpgrader } from "./ws_socket.ts";

/** How long a connection stays open for another request, and how long its client may read nothing, in milliseconds. */
const KEEP_ALIVE_TIMEOUT_MS = 60_000;

/** How long a client may read nothing of a response before a new connection can replace its own, in milliseconds. */
const EVICTABLE_STALL_MS = 1000;

/** Time between two checks of the time limits, in milliseconds. */
const TIMEOUT_CHECK_INTERVAL_MS = 500;

const MAX_HEADER_BYTES = 32 * 1024;
const LARGE_HEADERS_REASON = "the client sent more than 32 KB of headers; its token may be too long";

/** Maximum number of headers. Each takes memory besides its bytes, for as long as its request is open. */
const MAX_HEADERS = 200;

/** Options of {@linkcode WsConnections}. */
export interface WsOptions {
  /** Whether the clients speak TLS. */
  readonly isSecure: boolean;
  /** Maximum bytes of a message that the server accepts. The memory ceilings grow with it. */
  readonly maxMessageBytes: number;
  /** Other limits for the messages of WebSockets: the maximum bytes of one, and of all that are partly received. */
  readonly webSocketLimits?: { readonly maxBytes: number; readonly maxTotalBytes: number };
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
  listener: Listener = new ServerListener({ ...options, alpnProtocols: ["http/1.1"] }),
): HttpServer {
  const { tls, maxConnections, handle, log } = options;
  const connections = new WsConnections({ ...options, isSecure: tls !== undefined });
  const accepting = runAcceptLoop<DuplexStream>({
    accept: () => listener.accept(),
    maxConnections,
    connections: () => connections.size,
    closing: () => listener.closingCount,
    evict: () => connections.evict(),
    serve: (connection) => connections.serve(connection, handle),
    // A 503 would close an `EventSource` for good, and the request that would identify one is still unread.
    refuse: closeStream,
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

/**
 * A connection, with the state for its timeouts. They count the checks at which the server itself does not delay the
 * client. So they also stand still while the event loop is blocked.
 */
class HttpConnection extends NodeStream {
  readonly handle: Handler<WsSocket>;
  /** Number of requests that have not been answered. */
  pendingRequests = 0;
  /** Resolves when all pending responses have been sent. */
  responsesSent: Promise<void> = Promise.resolve();
  /** The request that is being answered. */
  request: IncomingMessage | undefined;
  socket: WsSocket | undefined;
  /** The bytes that had been received when the current request began, or the last one ended. */
  #bytesReadAtPhaseStart = 0;
  /** How long the server has waited for the client in this phase, in milliseconds. */
  #waitedMs = 0;
  /** How long the client has read nothing of the bytes that wait for it, in milliseconds. */
  #stalledMs = 0;
  #bytesSentAtLastCheck = 0;

  constructor(stream: DuplexStream, sendBudget: SendBufferBudget, handle: Handler<WsSocket>) {
    super(stream, sendBudget);
    this.handle = handle;
  }

  /** Whether the server waits for the client: to send a request or its body, to read a response, or to close. */
  get isWaitingForClient(): boolean {
    return this.#hasSentAll || this.request?.complete !== true || this.#stalledMs >= EVICTABLE_STALL_MS;
  }

  /** Whether the last response has been sent. Requests that were pipelined behind it are never answered. */
  get #hasSentAll(): boolean {
    return this.writableEnded && this.writableLength === 0;
  }

  startPhase(request: IncomingMessage | undefined): void {
    this.request = request;
    this.#bytesReadAtPhaseStart = this.bytesRead;
    this.#waitedMs = 0;
  }

  checkTimeouts(): void {
    // The request waits for its turn, or its body waits for the handler.
    const isRequestDelayed = this.pendingRequests > 0 && (this.request === undefined || this.isPaused());
    const isDelayed = isRequestDelayed || this.isWaitingForTurn || this.isReadSuspended;
    if (this.#hasSentAll || !isDelayed) this.#waitedMs += TIMEOUT_CHECK_INTERVAL_MS;
    const isStalled = this.writableLength > 0 && this.bytesSent === this.#bytesSentAtLastCheck;
    this.#stalledMs = isStalled ? this.#stalledMs + TIMEOUT_CHECK_INTERVAL_MS : 0;
    this.#bytesSentAtLastCheck = this.bytesSent;
    if (this.#stalledMs > KEEP_ALIVE_TIMEOUT_MS) this.dropConnection("the client has read nothing for a minute");
    else if (this.socket !== undefined) this.socket.checkTimeouts(this.#waitedMs);
    else this.#checkRequest();
  }

  #checkRequest(): void {
    // Only `node:http` sees where a later head begins, so its time counts as idle time.
    const isBetweenRequests = this.request === undefined && this.#bytesReadAtPhaseStart > 0;
    const bodyBytes = this.request === undefined ? 0 : this.bytesRead - this.#bytesReadAtPhaseStart;
    if (this.#hasSentAll || isBetweenRequests) {
      // An idle connection costs its client nothing when it closes, so this is not logged.
      if (this.#waitedMs > (this.#hasSentAll ? CLIENT_TIMEOUT_MS : KEEP_ALIVE_TIMEOUT_MS)) this.destroy();
    } else if (!this.request?.complete && isTransferTooSlow(this.#waitedMs, bodyBytes)) {
      this.dropConnection("the client sent its request too slowly");
    }
  }
}

/** Speaks HTTP and WebSocket on connections that the caller has accepted. */
export class WsConnections {
  readonly #options: WsOptions;
  readonly #connections = new Set<HttpConnection>();
  /** The connections that are not WebSockets, in the order of their last responses. */
  readonly #httpConnections = new Set<HttpConnection>();
  readonly #sendBudget: SendBufferBudget;
  /**
   * The fair-share account for each request until its login, so that a thousand connections do not get a thousand times
   * the turns.
   */
  readonly #newcomers = new Account();
  /**
   * The account that replaces `#newcomers` after a request without a login, so that a flood of such requests delays no
   * new connection.
   */
  readonly #strangers = new Account(0.5);
  #upgrader: WsUpgrader | undefined;
  readonly #logDrop: DropLog;
  readonly #server = createServer({
    maxHeaderSize: MAX_HEADER_BYTES,
    requestTimeout: 0,
    keepAliveTimeout: 0,
    // The HTTP client of Java offers h2c with each first request. That request is an ordinary one.
    ...{ shouldUpgradeCallback: ({ headers }: IncomingMessage) => isWebSocketUpgrade(headers.upgrade) },
  });
  readonly #checkTimer = realTime.setInterval(() => {
    for (const connection of this.#connections) connection.checkTimeouts();
  }, TIMEOUT_CHECK_INTERVAL_MS);
  #closing: PromiseWithResolvers<void> | undefined;

  constructor(options: WsOptions) {
    this.#options = options;
    this.#sendBudget = new SendBufferBudget(
      getCeiling("sending", options.maxMessageBytes),
      createCeilingWarning("partly sent messages", options.log),
    );
    this.#logDrop = createDropLog(options.log);
    // Stop parsing early. WORKAROUND(Deno 2.9.6): Deno counts names and values, and then answers with 400. Node ignores
    // the further headers.
    this.#server.maxHeadersCount = 2 * (MAX_HEADERS + 1);
    this.#server.on("request", (request, response) => this.#enqueue(asConnection(request.socket), request, response));
    this.#server.on("upgrade", (request, stream, head) => {
      stream.unshift(head);
      this.#enqueue(asConnection(stream), request, undefined);
    });
    // A server that does not listen closes each connection after one response.
    Object.defineProperties(this.#server, { listening: { value: true }, httpAllowHalfOpen: { value: true } });
  }

  /** Number of open connections. */
  get size(): number {
    return this.#connections.size;
  }

  /**
   * Serves a client.
   *
   * @param stream the connection, which this method closes
   * @param handle responds to the client's requests
   * @returns the same connection. Its `destroy` closes it at once, and it emits `close`
   */
  serve(stream: DuplexStream, handle: Handler<WsSocket>): Duplex {
    const connection = this.#addConnection(stream, handle);
    this.#server.emit("connection", connection);
    return connection;
  }

  /** Takes over a connection for which another server of `node:http` has emitted `upgrade`. */
  serveUpgrade(incoming: IncomingMessage, head: Uint8Array, handle: Handler<WsSocket>): void {
    incoming.socket.unshift(head);
    const connection = this.#addConnection(adaptNodeSocket(incoming.socket), handle);
    // Until the WebSocket is open, no read finds that the client has disconnected.
    incoming.socket.once("close", () => {
      if (connection.socket === undefined) connection.destroy();
    });
    this.#enqueue(connection, incoming, undefined);
  }

  #addConnection(stream: DuplexStream, handle: Handler<WsSocket>): HttpConnection {
    const connection = new HttpConnection(stream, this.#sendBudget, handle);
    connection.client = new Client(this.#newcomers);
    this.#connections.add(connection);
    this.#httpConnections.add(connection);
    connection.on("close", () => this.#removeConnection(connection));
    const logDrop = (reason: string) => this.#logDrop({ address: stream.remoteAddr?.hostname }, reason);
    // After an upgrade, `node:http` no longer handles the errors of the stream.
    connection.on("error", (error) => {
      // `node:http` has answered 431 by itself.
      if ("code" in error && error.code === "HPE_HEADER_OVERFLOW") logDrop(LARGE_HEADERS_REASON);
    });
    connection.on("drop", logDrop);
    if (this.#closing !== undefined) connection.destroy();
    return connection;
  }

  /** Closes the connection that has kept the server waiting longest. Returns whether there was one. */
  evict(): boolean {
    const oldest = this.#httpConnections.values().find(({ isWaitingForClient }) => isWaitingForClient);
    if (oldest !== undefined) this.#removeConnection(oldest.dropConnection(EVICTION_REASON));
    return oldest !== undefined;
  }

  /** Closes each connection once its request has been answered. Resolves when all have closed, also the WebSockets. */
  async shutdown(): Promise<void> {
    this.#closing ??= Promise.withResolvers();
    for (const connection of this.#httpConnections) if (connection.pendingRequests === 0) connection.destroy();
    if (this.#connections.size > 0) await this.#closing.promise;
    realTime.clearInterval(this.#checkTimer);
  }

  #removeConnection(connection: HttpConnection): void {
    this.#connections.delete(connection);
    this.#httpConnections.delete(connection);
    if (this.#connections.size === 0) this.#closing?.resolve();
  }

  /** Responds to a request once the one before has been answered, since each response may be large. */
  #enqueue(connection: HttpConnection, incoming: IncomingMessage, outgoing: ServerResponse | undefined): void {
    const respond = () => runFor(connection.client, () => this.#respond(connection, incoming, outgoing));
    if (++connection.pendingRequests > MAX_PIPELINED_REQUESTS) {
      return void connection.dropConnection("the client sent too many requests at once");
    }
    if (incoming.rawHeaders.length / 2 > MAX_HEADERS) {
      return void connection.dropConnection(`the client sent more than ${MAX_HEADERS} headers`);
    }
    if (connection.pendingRequests > 1) connection.suspendReads(connection.responsesSent);
    connection.responsesSent = connection.responsesSent.then(respond);
  }

  async #loadUpgrader(): Promise<void> {
    const ws = await loadWsPackage();
    const { maxMessageBytes, webSocketLimits, log } = this.#options;
    const { maxBytes = maxMessageBytes, maxTotalBytes = getCeiling("receiving", maxBytes) } = webSocketLimits ?? {};
    const warnFull = createCeilingWarning("partly received messages", log);
    this.#upgrader ??= new WsUpgrader(ws, maxBytes, new MemoryBudget(maxTotalBytes, warnFull));
  }

  /** Responds to a request. A request for a WebSocket has no `outgoing`. */
  async #respond(
    connection: HttpConnection,
    incoming: IncomingMessage,
    outgoing: ServerResponse | undefined,
  ): Promise<void> {
    if (isTurnOver()) await waitForTurn();
    if (connection.destroyed) return;
    connection.startPhase(incoming);
    const disconnected = new AbortController();
    const abort = () => disconnected.abort();
    // A client that sends no more may still read a response. But it may have disconnected, so abort long responses.
    connection.on("close", abort).on("end", abort);
    if (connection.readableEnded) abort();
    let isUpgraded = false;
    const peer: Peer<WsSocket> = {
      address: connection.connection.remoteAddr?.hostname,
      upgrade: (protocol, onSocket) => {
        if (outgoing !== undefined || this.#upgrader === undefined) return refuseUpgrade();
        isUpgraded = true;
        this.#httpConnections.delete(connection);
        connection.socket = this.#upgrader.accept(incoming, connection, protocol);
        if (connection.socket !== undefined) onSocket(connection.socket);
        // Node refuses to make a response with this status.
        return Object.defineProperty(new Response(), "status", { value: 101 });
      },
    };
    try {
      if (outgoing === undefined && this.#upgrader === undefined) await this.#loadUpgrader();
      // `node:http` reads no body after it has emitted `upgrade`, so the handler would get an empty one.
      const request =
        outgoing === undefined && incoming.method !== "GET" && !isWebSocketUpgrade(incoming.headers.upgrade)
          ? refuseOtherProtocol()
          : toRequest(incoming, this.#options.isSecure, disconnected.signal);
      const response = request instanceof Request ? await connection.handle(request, peer) : request;
      if (!isUpgraded) {
        await sendResponse(response, outgoing ?? createUpgradeRefusal(incoming, connection), disconnected.signal);
      }
    } catch (error) {
      this.#options.log(`internal error: ${errorStack(error)}`);
      connection.destroy();
    }
    connection.off("close", abort).off("end", abort);
    // A proxy sends the next request for another user.
    const hasLoggedIn = ![this.#newcomers, this.#strangers].includes(connection.client.account);
    if (!isUpgraded) connection.client = new Client(hasLoggedIn ? this.#newcomers : this.#strangers);
    connection.pendingRequests--;
    connection.startPhase(undefined);
    if (this.#httpConnections.delete(connection)) this.#httpConnections.add(connection);
    // Drop the rest of the body. To close a connection with unread bytes resets it, and may lose the response.
    if (!isUpgraded) incoming.resume();
    if (this.#closing !== undefined && !isUpgraded) connection.destroy();
  }
}

function asConnection(stream: Duplex): HttpConnection {
  // The server has no other streams.
  return stream as HttpConnection;
}

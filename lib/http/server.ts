/**
 * An HTTP/1.1 server that accepts connections itself.
 *
 * `Deno.serve` sets no limit to the time that a client may take for a request, and reports no connection before its
 * first request. It also ends when the process runs out of file descriptors. So clients that connect and send nothing
 * can end it.
 *
 * @module
 */
import { acceptAll, closeLongest } from "../internal/network/accept.ts";
import { hostAndPort } from "../internal/network/address.ts";
import { type Handler, HttpConnection } from "./connection.ts";
import { MemoryBudget } from "../internal/memory.ts";
import { closeStream, type DuplexStream } from "../internal/network/input.ts";
import { type Certificate, ServerListener } from "../internal/network/listener.ts";
import { encodeHead } from "./response.ts";

/** Options of {@linkcode serveHttp}. */
export interface HttpServerOptions {
  /** Where to listen: a host name or an IP address, an IPv6 one without brackets. */
  readonly hostname: string;
  /** The port. 0 stands for any free port. */
  readonly port: number;
  /** With a certificate, the server speaks TLS. */
  readonly tls?: Certificate;
  /**
   * Whether other servers may listen at the same port. All of them need this option.
   *
   * @default {false}
   */
  readonly reusePort?: boolean;
  /** Maximum number of connections of all kinds. */
  readonly maxConnections: number;
  /**
   * Maximum bytes of large answers that clients have yet to read. Beyond it, the server disconnects the client that has
   * read nothing for longest.
   *
   * @default {1_073_741_824}
   */
  readonly maxUnreadBytes?: number;
  /** Answers requests. */
  readonly handle: Handler;
  /** Receives messages for the operator, as sentences. */
  readonly log: (message: string) => void;
}

/** A server that {@linkcode serveHttp} has started. */
export interface HttpServer {
  /** Where the server listens. */
  readonly addr: Deno.NetAddr;
  /**
   * Answers requests on a connection that another listener has accepted. It counts towards the limits of the server.
   *
   * @param stream the connection, which the server closes
   */
  serve(stream: DuplexStream): void;
  /**
   * Replaces the certificate of a server that speaks TLS. Open connections stay.
   *
   * @param certificate for new connections
   * @throws {Error} If the certificate cannot be used. The server then keeps the old one.
   */
  useCertificate(certificate: Certificate): void;
  /**
   * Accepts no more connections, and closes each one once its current request, if any, has been answered.
   *
   * @returns a promise that resolves once all connections have closed
   */
  shutdown(): Promise<void>;
}

/** The default of {@linkcode HttpServerOptions.maxUnreadBytes}. */
const MAX_UNREAD_BYTES = 1024 * 1024 * 1024;

/** Time between two checks of the time limits, in milliseconds. */
const CHECK_MS = 500;

/** The answer to a connection that exceeds the limit. */
const FULL = encodeHead(503, [["retry-after", "5"], ["content-length", "0"], ["connection", "close"]]);

/**
 * Starts a server. It closes a connection whose request has not arrived after 10 s. At the maximum number of
 * connections, a new one replaces the one that has kept the server waiting longest, for a request or to read an answer.
 *
 * @param options of the server
 * @returns the server, which listens
 * @throws {Deno.errors.AddrInUse} If another server listens there.
 */
export function serveHttp(options: HttpServerOptions): HttpServer {
  const { hostname, port, tls, reusePort = false, maxConnections, maxUnreadBytes = MAX_UNREAD_BYTES, handle, log } =
    options;
  const listener = new ServerListener({ hostname, port, tls, reusePort, alpnProtocols: ["http/1.1"] });
  const { addr } = listener;
  const connections = new Set<HttpConnection>();
  /**
   * Connections whose clients have yet to send a whole request or to read an answer, in the order in which the server
   * began to wait.
   */
  const waiting = new Set<HttpConnection>();
  const host = {
    handle,
    log,
    unread: new MemoryBudget(maxUnreadBytes),
    scheme: tls === undefined ? "http" : "https",
    address: hostAndPort(addr.hostname, addr.port),
    waiting: (connection: HttpConnection, waits: boolean) => {
      if (waits) waiting.add(connection);
      else waiting.delete(connection);
    },
  };
  const checks = setInterval(() => {
    const now = performance.now();
    for (const connection of connections) connection.check(now);
  }, CHECK_MS);
  let ended: (() => void) | undefined;
  let isClosed = false;
  const serve = async (stream: DuplexStream) => {
    if (isClosed) return closeStream(stream);
    const connection = new HttpConnection(stream, host);
    connections.add(connection);
    await connection.run();
    connections.delete(connection);
    if (connections.size === 0) ended?.();
  };
  const accepting = acceptAll<DuplexStream>({
    accept: () => listener.accept(),
    maxConnections,
    connections: () => connections.size,
    closing: () => listener.closing,
    evict: () => closeLongest(waiting, connections),
    serve,
    refuse: tls === undefined
      ? (connection) => connection.write(FULL).catch(() => {}).finally(() => closeStream(connection))
      : closeStream,
    log,
  });
  return {
    addr,
    serve(stream) {
      if (connections.size >= maxConnections) closeStream(stream);
      else serve(stream);
    },
    useCertificate: (certificate) => listener.useCertificate(certificate),
    async shutdown() {
      isClosed = true;
      listener.close();
      for (const connection of connections) connection.end();
      await accepting;
      if (connections.size > 0) await new Promise<void>((resolve) => ended = resolve);
      clearInterval(checks);
    },
  };
}

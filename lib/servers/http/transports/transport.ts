/**
 * The common interface of the two transports of HTTP and WebSocket. A server is one {@linkcode Handler} of requests,
 * and runs on either: on `deno.ts`, which is Deno's own server, or on `ws.ts`, which withstands hostile clients.
 *
 * @module
 */
import { HttpError } from "../../../platform/network/http_error.ts";
import type { Certificate, ListenOptions } from "../../../platform/network/listener.ts";

/** The client of a request, as its transport knows it. */
export interface Peer<Socket> {
  /** The IP address of the client or of its proxy; `undefined` if it is unknown. */
  readonly address: string | undefined;
  /**
   * Turns the connection into a WebSocket. Call {@linkcode checkHandshake} first.
   *
   * @param protocol the selected subprotocol, if the client offered any
   * @param onSocket receives the socket at once, unless the client has disconnected. The socket may have yet to open
   * @returns the response, which the handler must return unchanged
   */
  upgrade(protocol: string | undefined, onSocket: (socket: Socket) => void): Response;
}

/**
 * Responds to a request. The `signal` of the request is aborted if the client disconnects. On `Deno.serve`, it is also
 * aborted once the handler has returned, so the body of a response must not depend on it.
 */
export type Handler<Socket> = (request: Request, peer: Peer<Socket>) => Response | Promise<Response>;

/** Options of a transport that listens. */
export interface HttpServerOptions<Socket> extends Omit<ListenOptions, "alpnProtocols"> {
  /** Responds to requests. */
  readonly handle: Handler<Socket>;
  /** Receives messages for the operator, as sentences. */
  readonly log: (message: string) => void;
}

/** A transport that listens. */
export interface HttpServer {
  /** The address at which the server listens. */
  readonly addr: Pick<ListenOptions, "hostname" | "port">;
  /**
   * Replaces the certificate of a server that speaks TLS.
   *
   * @throws {Error} If the certificate cannot be used. The server then keeps the old one.
   */
  useCertificate(certificate: Certificate): void;
  /** Accepts no more connections. Resolves once the current requests have been answered. */
  shutdown(): Promise<void>;
}

/** How long the client of a WebSocket may send nothing, in milliseconds. It is pinged before. */
export const IDLE_TIMEOUT_MS = 30_000;

/** Maximum `Content-Length` of a body that a transport delivers in one piece. It needs no memory budget. */
export const SMALL_BODY_BYTES = 8 * 1024;

/** The reason for closing a WebSocket after {@linkcode IDLE_TIMEOUT_MS}. */
export const PING_TIMEOUT_REASON = "the client did not answer a ping";

/** Whether a request asks for a WebSocket. */
export function isWebSocketUpgrade(upgrade: string | null | undefined): boolean {
  return parseTokenList(upgrade).includes("websocket");
}

/**
 * Checks a request for a WebSocket. Each transport does so, too, but gives the client no reason.
 *
 * @throws {HttpError} If the request is not a valid handshake.
 * @see https://www.rfc-editor.org/rfc/rfc6455#section-4.2
 */
export function checkHandshake({ method, headers }: Request): void {
  if (method !== "GET" || headers.get("sec-websocket-version") !== "13") {
    throw new HttpError(426, "a WebSocket needs a GET request with Sec-WebSocket-Version: 13", {
      upgrade: "websocket",
      "sec-websocket-version": "13",
    });
  }
  const createHandshakeError = (fault: string) => new HttpError(400, `this is not a WebSocket handshake: ${fault}`);
  if (!parseTokenList(headers.get("connection")).includes("upgrade")) {
    throw createHandshakeError("its connection header does not say upgrade");
  }
  if (!/^[A-Za-z0-9+/]{22}==$/.test(headers.get("sec-websocket-key") ?? "")) {
    throw createHandshakeError("its sec-websocket-key is not 16 bytes in base64");
  }
}

function parseTokenList(list: string | null | undefined): string[] {
  return (list ?? "").split(",").map((token) => token.trim().toLowerCase());
}

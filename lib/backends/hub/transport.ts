/**
 * The connections of a client to a hub: either by a URL, to which the client reconnects, or one socket that the program
 * has opened.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";
import type { Port } from "../../platform/network/port.ts";
import { listSubprotocols } from "../../protocols/hub/agreement.ts";
import { type HubAddress, parseHubAddress } from "./address.ts";
import { explainConnectFailure, explainRequestFailure, fetchAccessStatus } from "./connect_error.ts";
import { denoNetwork } from "./deno_network.ts";
import { type HubResponse, sendHubRequest } from "./http_request.ts";
import { PortSocket } from "./port_socket.ts";
import { createTokenSource, type TokenProvider, type TokenSource } from "./token_source.ts";

/** A client's end of a WebSocket, which need not be the platform's own. */
export interface ClientSocket {
  /** Adds a listener. */
  addEventListener(type: "open" | "message" | "error" | "close", listener: (event: object) => void): void;
  /** 0 while it connects, 1 while it is open, 2 while it closes, 3 once it has closed. */
  readonly readyState: number;
  /** The subprotocol that the hub has chosen. */
  readonly protocol: string;
  /** Bytes that the socket has buffered and not yet sent. */
  readonly bufferedAmount?: number | undefined;
  /** Sends one frame. */
  send(text: string): void;
  /** Closes the connection. */
  close(code?: number, reason?: string): void;
  /** Closes the connection without waiting for the server, where the socket can. */
  terminate?(): void;
}

/** A source of connections to one hub. */
export interface Transport {
  /** Name of the hub in errors. */
  readonly name: string;
  /** Name of the proxy that the connections pass, if there is one. */
  readonly proxy?: string | undefined;
  /** Whether another connection can follow one that has closed. */
  readonly canReconnect: boolean;
  /**
   * The source of the transport's tokens, if they change. Connections and requests use the current one.
   *
   * @ignore
   */
  readonly tokens?: TokenSource | undefined;
  /**
   * Returns the socket of a connection, which may still have to open.
   *
   * @throws If the platform refuses to connect.
   */
  connect(): ClientSocket | Promise<ClientSocket>;
  /**
   * Connects as `connect` does, but offers no subprotocol. Browsers and Node fail a handshake in which the server
   * selects none of those that they have offered.
   */
  connectWithoutSubprotocol?(): ClientSocket | Promise<ClientSocket>;
  /**
   * Determines why a connection could not be made.
   *
   * @param reason the socket's own error message
   * @param status the HTTP status with which the hub refused it, if that is known
   * @param cause the socket's own error, where the platform reports it
   * @returns the reason, as a clause for an error message
   */
  explain?(reason: string, status: number | undefined, cause: unknown): Promise<string>;
  /**
   * Asks with which HTTP status the hub, or a proxy in its place, answers this client. No `WebSocket` reports which of
   * them has answered, and those of browsers and of Node hide the status. Without it, each status is the hub's.
   */
  fetchStatus?(): Promise<
    { readonly status: number; readonly isHubError: boolean; readonly isTokenTooLong?: boolean | undefined }
  >;
  /**
   * Sends an HTTP request to the hub. This is how a client manages work groups.
   *
   * @param path a path relative to the hub's address
   * @throws If there is no answer.
   *
   * @ignore
   */
  request?(method: string, path: string, body?: string): Promise<HubResponse>;
  /**
   * Determines why a request got no response.
   *
   * @returns the reason, as a clause for an error message
   */
  explainRequest?(error: unknown): Promise<string>;
  /**
   * Time without a frame from the hub before the client sends a ping, in milliseconds. The hub
   * disconnects an idle client after twice this time.
   *
   * @default {15_000}
   */
  readonly idleMs?: number | undefined;
}

/** Options of a bus at a hub. */
export interface HubBusOptions {
  /** Token for the hub, if the address has none. With a function, the bus renews it before it expires. */
  readonly token?: string | TokenProvider | undefined;
  /** Additional certificates to trust, in PEM format: the server's own, or its issuer's. Only Deno has this option. */
  readonly ca?: string | undefined;
  /**
   * Maximum bytes of published events that the hub has not acknowledged.
   *
   * @default {16_777_216}
   */
  readonly maxQueueBytes?: number | undefined;
  /** Receives messages for the operator, such as a warning each minute while the bus retries to connect. */
  readonly log?: ((message: string) => void) | undefined;
}

/**
 * Connects to a hub's address, each time by a new WebSocket.
 *
 * @throws {BusError} If the platform has no `WebSocket`.
 */
export function createUrlTransport(address: HubAddress): Transport {
  const { url, query = "", token } = address;
  if (typeof WebSocket === "undefined") {
    throw new BusError("unsupported", `cannot connect to ${url}: this runtime has no WebSocket; use Node 26 or later`);
  }
  const open = (url: string, protocols: string[]) =>
    denoNetwork?.openWebSocket(url, protocols, address.ca) ?? new WebSocket(url, protocols);
  return {
    name: url,
    proxy: denoNetwork?.proxyName(url),
    canReconnect: true,
    connect: () => open(url + query, listSubprotocols(address.token)),
    // Without its token, the client might be let in as an anonymous one.
    connectWithoutSubprotocol: token === undefined ? () => open(url + query, []) : undefined,
    explain: (...failure) => explainConnectFailure(address, ...failure),
    fetchStatus: () => fetchAccessStatus(address),
    request: (method, path, body) => sendHubRequest(address, method, path, body),
    // Other runtimes do not report enough, and a browser would log each further attempt as an error.
    explainRequest: denoNetwork && ((error) => explainRequestFailure(address, error)),
  };
}

/**
 * Returns the transport to a hub.
 *
 * @throws {BusError} If the URL is not a hub's, or the token cannot be sent.
 */
export function toTransport(
  hub: string | URL | Transport,
  { token, ca }: HubBusOptions,
): Transport {
  if (typeof hub !== "string" && !(hub instanceof URL)) return hub;
  if (typeof token !== "function") return createUrlTransport(parseHubAddress(hub, token, ca));
  const tokens = createTokenSource(token);
  const address = {
    ...parseHubAddress(hub, undefined, ca),
    get token() {
      return tokens.current;
    },
  };
  return { ...createUrlTransport(address), tokens, connectWithoutSubprotocol: undefined };
}

/** Uses a socket or a port that the program has opened, once. */
export function createSocketTransport(socket: ClientSocket | Port): Transport {
  if (!("postMessage" in socket)) return { name: "the given WebSocket", canReconnect: false, connect: () => socket };
  const name = "terminate" in socket ? "the given Worker" : "the given port";
  return { name, canReconnect: false, connect: () => new PortSocket(socket) };
}

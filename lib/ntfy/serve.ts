/**
 * A bus for ntfy clients: where the server listens, and which clients it lets in.
 *
 * @module
 */
import type { TokenVerifier } from "../auth/access.ts";
import type { Bus } from "../bus/bus.ts";
import { hostAndPort } from "../internal/network/address.ts";
import type { Certificate } from "../internal/network/listener.ts";
import { changeCertificate, originPolicyOf, startListening } from "../serving/listening.ts";
import { serveOnWs } from "../serving/transports/ws.ts";
import { NtfyServer } from "./server.ts";

/** Options of {@linkcode serveNtfy}. */
export interface ServeNtfyOptions {
  /**
   * Where to listen: a host name or an IP address, an IPv6 one without brackets.
   *
   * @default {"127.0.0.1"}, which only this machine can reach
   */
  readonly hostname?: string;
  /**
   * The port. 0 stands for any free port.
   *
   * @default {2586}
   */
  readonly port?: number;
  /** A certificate chain and its private key, both PEM. With them, the server speaks TLS. */
  readonly tls?: Certificate;
  /**
   * The tokens of the clients. A client sends its token as its password or as an access token. Without them, every
   * client may do everything.
   */
  readonly tokens?: TokenVerifier;
  /**
   * Whether clients without a token may use the server, too. A server that other machines can reach needs `tokens` or
   * this.
   *
   * @default {false}
   */
  readonly anonymous?: boolean;
  /** The origins of other sites whose pages may use the server, such as `https://example.com`. */
  readonly allowedOrigins?: readonly string[];
  /**
   * Maximum number of connections.
   *
   * @default {10_000}
   */
  readonly maxConnections?: number;
  /**
   * Maximum bytes of a message.
   *
   * @default {1_048_576}
   */
  readonly maxMessageBytes?: number;
  /** Receives messages for the operator, such as that the server refuses connections. */
  readonly log?: (message: string) => void;
  /** Receives a sentence when the server refuses a request. */
  readonly onReport?: (message: string) => void;
}

/** A server that {@linkcode serveNtfy} has started. */
export interface ServedNtfy extends AsyncDisposable {
  /** Where the server listens, such as `http://127.0.0.1:2586`. */
  readonly url: string;
  /**
   * Replaces the tokens, if the server has some. Ends each stream that its client may not read any more.
   *
   * @param tokens the new ones
   */
  changeTokens(tokens: TokenVerifier): Promise<void>;
  /**
   * Replaces the certificate of a server that has one. Open connections stay. Deno needs `--unstable-net` for that.
   *
   * @param certificate for new connections
   * @throws {BusError} If it cannot be used, or the server was started without one. The old one stays.
   */
  changeCertificate(certificate: Certificate): void;
  /** Closes the connections. The bus stays open. */
  close(): Promise<void>;
}

/**
 * Serves a bus to ntfy clients, as `ollie ntfy` does: they publish and subscribe to its topics over HTTP.
 *
 * @param bus the bus to serve; it stays the caller's
 * @param options where to listen, which clients to let in, and limits
 * @returns the server, which listens
 * @throws {BusError} If the server cannot listen there, or if other machines could use it without a token and
 * `anonymous` does not allow it.
 *
 * @example
 * ```ts
 * import { MemoryBus } from "@ollie/ollie";
 * import { serveNtfy } from "@ollie/ollie/ntfy";
 * import assert from "node:assert/strict";
 *
 * await using bus = new MemoryBus();
 * await using served = serveNtfy(bus, { port: 0 });
 * await using alerts = bus.subscribe("backup");
 * await alerts.ready;
 *
 * await fetch(`${served.url}/backup`, { method: "POST", body: "done", headers: { title: "Backup" } });
 * const { value } = await alerts.next();
 * assert.deepEqual([value?.text(), value?.headers], ["done", { title: "Backup" }]);
 * ```
 */
export function serveNtfy(bus: Bus, options: ServeNtfyOptions = {}): ServedNtfy {
  const { hostname = "127.0.0.1", port = 2586, tls, tokens, anonymous = false, log = () => {} } = options;
  const { maxConnections = 10_000, maxMessageBytes = 1024 * 1024, onReport = () => {} } = options;
  const originPolicy = originPolicyOf("ntfy", { ...options, hostname, port });
  const server = new NtfyServer({ bus, tokens, anonymous, originPolicy, maxMessageBytes, onReport, log });
  const { handle } = server;
  const http = startListening({ hostname, port, tls, maxConnections, maxMessageBytes, handle, log }, serveOnWs);
  let closed: Promise<void> | undefined;
  const close = () => {
    server.close();
    return closed ??= http.shutdown();
  };
  const url = `${tls === undefined ? "http" : "https"}://${hostAndPort(http.addr.hostname, http.addr.port)}`;
  return {
    url,
    changeTokens: (tokens) => server.changeTokens(tokens),
    changeCertificate: (certificate) => changeCertificate(http, certificate),
    close,
    [Symbol.asyncDispose]: close,
  };
}

/**
 * A bus over WebSocket and HTTP, as a program serves it: the hub, its HTTP server and the dashboard, put together.
 *
 * @module
 */
import type { TokenVerifier } from "../auth/access.ts";
import { OriginPolicy } from "../auth/origin_policy.ts";
import type { Bus } from "../bus/bus.ts";
import { BusError } from "../bus/errors.ts";
import { type HttpServer, serveHttp } from "../http/server.ts";
import { waitAtMost } from "../internal/async/timers.ts";
import { AddressRange, hostAndPort, isLoopback } from "../internal/network/address.ts";
import type { DuplexStream } from "../internal/network/input.ts";
import type { Certificate } from "../internal/network/listener.ts";
import { changeCertificate, startListening } from "../serving/listening.ts";
import { Hub } from "./hub.ts";
import type { HubOptions } from "./options.ts";
import { Page, readPage } from "./routes/dashboard.ts";
import { HubServer } from "./routes/server.ts";

/** Options of {@linkcode serveHub}. */
export interface ServeHubOptions extends HubOptions {
  /**
   * Where to listen: a host name or an IP address, an IPv6 one without brackets.
   *
   * @default {"127.0.0.1"}, which only this machine can reach
   */
  readonly hostname?: string;
  /**
   * The port. 0 stands for any free port.
   *
   * @default {8080}
   */
  readonly port?: number;
  /** A certificate chain and its private key, both PEM. With them, the hub speaks TLS. */
  readonly tls?: Certificate;
  /**
   * Whether other hubs may listen at the same port, such as one that takes the place of this one. All must ask for
   * that, and Deno needs `--unstable-net`. The hub then takes 3 s to close its connections, so that the other one gets
   * the clients one after another.
   *
   * @default {false}
   */
  readonly reusePort?: boolean;
  /**
   * The tokens of the clients that may use the hub, such as {@linkcode Tokens}. Without them, every client may do
   * everything.
   */
  readonly tokens?: TokenVerifier;
  /**
   * Whether clients without a token may use the hub, too. A hub that other machines can reach needs `tokens` or this.
   *
   * @default {false}
   */
  readonly anonymous?: boolean;
  /** The origins of other sites whose pages may use the hub, such as `https://example.com`. */
  readonly allowedOrigins?: readonly string[];
  /**
   * The addresses of proxies, such as `127.0.0.1` and `10.0.0.0/8`. The hub takes the address of a client from their
   * `X-Forwarded-For`, and ignores this header of others.
   */
  readonly trustedProxies?: readonly string[];
  /**
   * Maximum number of WebSockets and event streams.
   *
   * @default {10_000}
   */
  readonly maxConnections?: number;
  /**
   * Maximum number of TCP connections, including those of requests that are answered at once.
   *
   * @default 64 more than `maxConnections`
   */
  readonly maxTcpConnections?: number;
  /**
   * Whether to serve the dashboard at `/`. Its files are read from where this package is.
   *
   * @default {true}
   */
  readonly dashboard?: boolean;
  /** Called with the reason when the hub refuses a request because of its `Host` or `Origin`. */
  readonly onRefused?: (reason: string) => void;
}

/** A hub that {@linkcode serveHub} has started. */
export interface ServedHub extends AsyncDisposable {
  /** Where the hub listens, such as `http://127.0.0.1:8080`. For `openBus`, replace `http` by `ws`. */
  readonly url: string;
  /** The hub itself, for its counts and for sockets of other servers. */
  readonly hub: Hub;
  /**
   * Serves a client whose connection another listener has accepted, such as that of `serveIroh`. It speaks HTTP and
   * WebSocket as any other client, and needs a token where the others do.
   *
   * @param stream the connection, which the hub closes
   */
  accept(stream: DuplexStream): void;
  /**
   * Replaces the tokens of a hub that has some. If a client uses what its token does not allow any more, the hub closes
   * the connection with code 4401. Other clients notice nothing.
   *
   * @param tokens the new ones, all of them
   * @returns a promise that resolves once those connections are closed
   * @throws {BusError} If the hub was started without tokens.
   */
  changeTokens(tokens: TokenVerifier): Promise<void>;
  /**
   * Replaces the certificate of a hub that has one. Open connections stay.
   *
   * @param certificate for new connections
   * @throws {BusError} If it cannot be used, or the hub was started without one. The old one stays.
   */
  changeCertificate(certificate: Certificate): void;
  /**
   * Closes the connections. If a client does not read, that takes up to 4 s. With `reusePort`, another hub has 3 s
   * before that to take over the clients. The bus stays open.
   */
  close(): Promise<void>;
}

/** How long connections may take to close, in milliseconds. */
const DRAIN_MS = 4000;

/** Time in which another hub takes over the clients, in milliseconds. */
const HANDOVER_MS = 3000;

/** TCP connections beyond the WebSockets and streams, for requests that are answered at once. */
const SHORT_CONNECTIONS = 64;

/**
 * Serves a bus over WebSocket and HTTP, as `ollie hub` does, but in this process and with its permissions.
 *
 * @param bus the bus to serve; it stays the caller's
 * @param options where to listen, which clients to let in, and limits
 * @returns a promise of the hub, which resolves once clients can connect and miss no event
 * @throws {BusError} If the hub cannot listen there, if the bus cannot be subscribed to, if one of `trustedProxies` is
 * not an address, or if other machines could use the hub without a token and `anonymous` does not allow it.
 *
 * @example
 * ```ts
 * import { MemoryBus, openBus } from "@ollie/ollie";
 * import { serveHub, Tokens } from "@ollie/ollie/hub";
 * import assert from "node:assert/strict";
 *
 * await using bus = new MemoryBus();
 * const tokens = await Tokens.parse("s3cret alice\n");
 * await using served = await serveHub(bus, { port: 0, tokens });
 *
 * const url = new URL(served.url);
 * await using remote = await openBus(`ws://:s3cret@${url.host}`);
 * await using colors = remote.subscribe("color");
 * await colors.ready;
 * await bus.publish("color", "red");
 * assert.equal((await colors.next()).value?.text(), "red");
 * const refused = await fetch(`${served.url}/metrics`);
 * assert.match(await refused.text(), /token/);
 * assert.equal(refused.status, 401);
 * ```
 */
export async function serveHub(bus: Bus, options: ServeHubOptions = {}): Promise<ServedHub> {
  return await serveHubWith(bus, options.dashboard === false ? undefined : new Page(await readPage()), options);
}

/**
 * Does what {@linkcode serveHub} does, for a caller that has read the dashboard's files.
 *
 * @param bus the bus to serve
 * @param page the dashboard, if there is one
 * @param options as for {@linkcode serveHub}, but `dashboard` means nothing
 * @throws {BusError} As {@linkcode serveHub} does. Where another program uses the port, the cause is a
 * `Deno.errors.AddrInUse`.
 */
export async function serveHubWith(bus: Bus, page: Page | undefined, options: ServeHubOptions): Promise<ServedHub> {
  const {
    hostname = "127.0.0.1",
    port = 8080,
    tls,
    reusePort = false,
    tokens,
    anonymous = false,
    allowedOrigins = [],
    trustedProxies = [],
    maxConnections = 10_000,
    maxTcpConnections = maxConnections + SHORT_CONNECTIONS,
    maxMessageBytes = 1024 * 1024,
    onRefused,
    log = () => {},
  } = options;
  const loopback = isLoopback(hostname);
  if (!loopback && tokens === undefined && !anonymous) {
    throw new BusError(
      `cannot serve a hub on ${
        hostAndPort(hostname, port)
      }: other machines can reach it; pass tokens, or anonymous: true`,
    );
  }
  const proxies = trustedProxies.map(parseProxy);
  const originPolicy = new OriginPolicy({
    loopback,
    addressesOnly: (tokens === undefined || anonymous) && tls === undefined,
    allowed: allowedOrigins,
    ownHost: hostAndPort(hostname, port),
  });
  const hub = new Hub(bus, options);
  const server = new HubServer({
    bus,
    hub,
    originPolicy,
    proxies,
    tokens,
    anonymous,
    maxConnections,
    maxMessageBytes,
    page,
    onRefused,
    log,
  });
  let http: HttpServer;
  try {
    // A client that came earlier could miss events.
    await hub.ready;
    http = startListening({
      hostname,
      port,
      tls,
      reusePort,
      maxConnections: maxTcpConnections,
      handle: (request, peer) => server.handle(request, peer),
      log,
    }, serveHttp);
  } catch (error) {
    await hub.close();
    throw error;
  }
  let closed: Promise<void> | undefined;
  const shutdown = async () => {
    const ended = http.shutdown();
    if (reusePort) await server.drain(HANDOVER_MS);
    await Promise.all([ended, server.close()]);
  };
  const close = () => closed ??= waitAtMost(DRAIN_MS + (reusePort ? HANDOVER_MS : 0), shutdown());
  const url = `${tls === undefined ? "http" : "https"}://${hostAndPort(http.addr.hostname, http.addr.port)}`;
  return {
    url,
    hub,
    accept: (stream) => http.serve(stream),
    async changeTokens(changed) {
      if (tokens === undefined) throw new BusError("cannot change the tokens: this hub was started without any");
      await server.changeTokens(changed);
    },
    changeCertificate: (certificate) => changeCertificate(http, certificate),
    close,
    [Symbol.asyncDispose]: close,
  };
}

function parseProxy(text: string): AddressRange {
  const range = AddressRange.parse(text);
  if (range !== undefined) return range;
  throw new BusError(
    `cannot trust the proxy ${JSON.stringify(text)}: pass an IP address, or a range such as 10.0.0.0/8`,
  );
}

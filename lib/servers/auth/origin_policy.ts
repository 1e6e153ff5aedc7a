/**
 * Decides which web pages may use a hub. A browser lets a page of any site connect to a hub on its user's own machine,
 * and sends the page's origin. That must be the hub's own, or one that the operator allows.
 *
 * A site can also make its own name lead to the hub (DNS rebinding). So the hub checks the host of the request. On a
 * loopback address, the host must be a loopback name. Elsewhere, a hub that needs no token requires an IP address,
 * unless it uses TLS. With TLS, the browser refuses to connect, since the hub has no certificate for the site's name.
 *
 * @module
 */
import { ERROR_CODE_HEADER } from "../../platform/errors/bus_error.ts";
import { isIpAddress, isLoopback, stripBrackets } from "../../platform/network/address.ts";

/** Options of {@linkcode OriginPolicy}. */
export interface OriginPolicyOptions {
  /** Whether the hub listens on a loopback address. */
  readonly loopback: boolean;
  /**
   * Whether the host must be an IP address or an allowed name. This is needed if clients need no token and the server
   * does not speak TLS.
   */
  readonly addressesOnly?: boolean;
  /** The origins that the operator allows, such as `https://example.com`. */
  readonly allowed: readonly string[];
  /** The configured host name and port of the hub. */
  readonly ownHost?: string;
  /** The operator's remedy for a request that came through a proxy. Without one, such requests are accepted. */
  readonly proxyRemedy?: string;
}

/** Headers that reveal a reverse proxy or a tunnel, and so a client that may be on any machine. */
const PROXY_HEADERS = ["x-forwarded-for", "forwarded", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/** Checks the `Origin` and `Host` of requests, and whether they came through a proxy. */
export class OriginPolicy {
  readonly #loopback: boolean;
  readonly #addressesOnly: boolean;
  readonly #proxyRemedy: string | undefined;
  readonly #allowedOrigins: ReadonlySet<string>;
  readonly #allowedHosts: ReadonlySet<string>;

  constructor({ loopback, addressesOnly = false, allowed, ownHost, proxyRemedy }: OriginPolicyOptions) {
    this.#proxyRemedy = proxyRemedy;
    this.#loopback = loopback;
    this.#addressesOnly = addressesOnly;
    this.#allowedOrigins = new Set(allowed);
    const ownOrigins = ownHost === undefined ? [] : [`http://${ownHost}`];
    this.#allowedHosts = new Set(
      [...allowed, ...ownOrigins].flatMap((origin) => URL.canParse(origin) ? [new URL(origin).host] : []),
    );
  }

  /**
   * Checks a request.
   *
   * @returns the reason to refuse it; `undefined` if the page may use the hub
   */
  findViolation(request: Request, url: URL): string | undefined {
    const proxyHeader = this.#proxyRemedy && PROXY_HEADERS.find((name) => request.headers.has(name));
    if (proxyHeader) {
      return `cannot serve a request with ${proxyHeader}: this server expects no proxy; ${this.#proxyRemedy}`;
    }
    const { protocol, host, hostname } = url;
    if (this.#loopback && !isLoopback(hostname) && !this.#allowedHosts.has(host)) {
      return `this hub refuses the Host ${JSON.stringify(host)}: connect to localhost; behind a tunnel or a proxy, ` +
        `start the hub with --allow-origin https://${host}, and with --tokens FILE to keep strangers out`;
    }
    const needsAddress = this.#addressesOnly && !isLoopback(hostname) && !this.#allowedHosts.has(host);
    if (needsAddress && !isIpAddress(stripBrackets(hostname))) {
      return "this hub accepts clients without a token, so it refuses unknown host names: " +
        `connect to its IP address, or allow ${JSON.stringify(host)} with --allow-origin ${protocol}//${host} ` +
        "(allowedOrigins in a program)";
    }
    const origin = request.headers.get("origin");
    if (origin === "null") {
      return "a page that is opened as a file has no origin, and may not talk to this hub: serve it by HTTP";
    }
    if (origin !== null && origin !== url.origin && !this.#allowedOrigins.has(origin)) {
      return `pages from ${JSON.stringify(origin)} may not talk to this hub, unless --allow-origin names it ` +
        "(allowedOrigins in a program)";
    }
    return undefined;
  }

  /**
   * Returns the headers that let a page of an allowed origin read the answer.
   *
   * @param request a request that the policy allows
   */
  corsHeaders(request: Request): Record<string, string> {
    const origin = request.headers.get("origin");
    if (origin === null || origin === new URL(request.url).origin) return {};
    return {
      "access-control-allow-origin": origin,
      // For the cookie of `/login`.
      "access-control-allow-credentials": "true",
      "access-control-allow-methods": "GET, POST, PUT, DELETE",
      // A page may send headers of any name, which become those of an event.
      "access-control-allow-headers": request.headers.get("access-control-request-headers") ?? "authorization",
      // A browser ignores the wildcard for a request with cookies.
      "access-control-expose-headers": `*, ${ERROR_CODE_HEADER}`,
      "access-control-max-age": "600",
      "vary": "origin",
    };
  }
}

/**
 * The reason why a client could not connect to a hub. A browser's `WebSocket` reports none, and others report little,
 * so the client asks the hub's HTTP server.
 *
 * @module
 */
import { BusError } from "../../bus/errors.ts";
import { distrustOf, messageOf, missingPermission } from "../../internal/errors.ts";
import { UNAUTHORIZED } from "../protocol/subprotocols.ts";
import type { HubAddress } from "./address.ts";

/** Maximum time for the HTTP server to answer, in milliseconds. */
const PROBE_MS = 5000;

/** Deno's error if a server answers a TLS handshake with something else. */
const ANSWERED_WITHOUT_TLS = "InvalidContentType";

/** The reason if the server answers this client, and the platform does not report why its WebSocket failed. */
const REFUSED_WEBSOCKET =
  "the server there answers, but not to a WebSocket: it has too many connections, a proxy in front of it passes on " +
  "no WebSockets, or it is not a hub";

/** A hub's answer to `GET /healthz`. */
const HEALTHY = "ok\n";

/** Whether the hub refused this client, so that another attempt would fail, too. */
export function isForbidden({ status, code }: { readonly status?: number; readonly code?: number }): boolean {
  return status === 401 || status === 403 || code === UNAUTHORIZED;
}

/**
 * Describes a connection that a hub has closed with {@linkcode UNAUTHORIZED}.
 *
 * @param hub name of the hub
 * @param reason the reason that the hub has given
 */
export function revokedError(hub: string, reason: string): BusError {
  return new BusError(`${hub} has closed the connection: ${reason}; ask its operator for another token`);
}

/** The server that a client could not connect to. */
interface Unreachable {
  /** Its name in errors. */
  readonly name: string;
  /** Finds out the reason, as {@linkcode connectFailureReason} does. */
  readonly explain?: (reason: string, status: number | undefined) => Promise<string>;
}

/**
 * Finds out why a client could not connect. The client makes no further attempt meanwhile.
 *
 * @param hub the client's transport
 * @param client the client
 * @param ending how the attempt ended
 */
export async function connectError(
  hub: Unreachable,
  client: { pause(): void },
  ending: { readonly opened: boolean; readonly reason: string; readonly status?: number; readonly code?: number },
): Promise<BusError> {
  client.pause();
  const { opened, reason, status, code } = ending;
  if (code === UNAUTHORIZED) return revokedError(hub.name, reason);
  const explained = opened ? undefined : await hub.explain?.(reason, status);
  return new BusError(`cannot connect to ${hub.name}: ${explained ?? reason}`);
}

/**
 * Finds out why a connection could not be made.
 *
 * @param address address of the hub
 * @param reason as the platform reports it
 * @param status the HTTP status with which the hub refused the connection, where the platform reports it
 * @returns the reason, in words that can follow a colon
 */
export async function connectFailureReason(
  address: HubAddress,
  reason: string,
  status: number | undefined,
): Promise<string> {
  const known = missingPermission(reason) ?? distrustOf(reason);
  if (known !== undefined) return known;
  try {
    if (status === undefined) {
      status = await statusOf(address);
      if (status === 200) return REFUSED_WEBSOCKET;
    }
  } catch (error) {
    // Deno's `WebSocket` tries a second time by HTTP/2, and `reason` is only about that attempt. A server without
    // HTTP/2 refuses it before it shows its certificate. So look for a wrong certificate in the error of this request.
    const cause = error instanceof Error ? error.cause ?? error : error;
    return distrustOf(messageOf(cause)) ?? await reasonOfScheme(address.url, reason) ??
      `no hub answers there (${reason})`;
  }
  return refusalReason(status, address.token);
}

/**
 * Describes an HTTP status with which a server has refused a WebSocket.
 *
 * @param status the status
 * @param token the token that the client has sent, if any
 * @returns the reason, in words that can follow a colon
 */
export function refusalReason(status: number, token: string | undefined): string {
  if (status === 401) {
    return token === undefined
      ? "the hub requires a token, and none was given (401)"
      : "the hub does not accept the token (401)";
  }
  if (status === 403) {
    return "the hub refuses this host name or origin; its operator can allow it with --allow-origin (403)";
  }
  if (status === 503) return "the hub accepts no more connections; retry later (503)";
  if (status === 502 || status === 504) return `the proxy there gets no answer from the hub; start the hub (${status})`;
  if (status >= 300 && status < 400) {
    return `the server there names another address (status ${status}); the path of a hub ends with a /`;
  }
  return `the server there accepts no WebSocket (status ${status}): it is not a hub, or the path is wrong`;
}

/**
 * Finds out whether the address has the wrong scheme: `ws:` for a server with TLS, or `wss:` for one without. Sends no
 * token.
 */
async function reasonOfScheme(url: string, reason: string): Promise<string | undefined> {
  if (url.startsWith("ws:")) {
    const { href } = new URL(url.replace("ws:", "wss:"));
    return await statusOf({ url: href, token: undefined }).then(
      () => `the server there requires TLS; use ${href}`,
      () => undefined,
    );
  }
  // Only this error proves that the server does not speak TLS. A server that speaks TLS may answer a plain request,
  // too.
  if (!reason.includes(ANSWERED_WITHOUT_TLS)) return undefined;
  const { href } = new URL(url.replace("wss:", "ws:"));
  return await isHub(href)
    ? `a hub without TLS answers there; if that is intended, use ${href}`
    : `the server there does not speak TLS (${reason})`;
}

/** Whether a hub answers at an address. */
async function isHub(url: string): Promise<boolean> {
  try {
    const response = await ask("healthz", { url, token: undefined });
    // Another server's answer may be endless, so this reads one chunk.
    const { value } = await response.body?.getReader().read() ?? {};
    return response.status === 200 && new TextDecoder().decode(value) === HEALTHY;
  } catch {
    return false;
  }
}

/**
 * Asks for the HTTP status with which the hub answers this client: 401 if the token is missing or wrong.
 *
 * @param address address of the hub
 * @throws {TypeError} If there is no answer, or the browser hides it from this page.
 */
export async function statusOf(address: HubAddress): Promise<number> {
  const response = await ask("access", address);
  await response.body?.cancel();
  return response.status;
}

/**
 * Asks the HTTP server of a hub. The path is relative to the hub's URL. Behind a proxy, other paths of the same host
 * may lead to another server, which must not get the token.
 */
function ask(path: string, { url, token }: HubAddress): Promise<Response> {
  const probe = new URL(path, url);
  probe.protocol = probe.protocol === "wss:" ? "https:" : "http:";
  return fetch(probe, {
    headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
    redirect: "manual",
    signal: AbortSignal.timeout(PROBE_MS),
  });
}

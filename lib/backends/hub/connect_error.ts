/**
 * The reason why a client could not connect to a hub. A browser's `WebSocket` reports none, and others report little,
 * so the client asks the hub's HTTP server.
 *
 * @module
 */
import { ERROR_CODE_HEADER } from "../../platform/errors/bus_error.ts";
import { isTimeout, NO_RESPONSE_REASON } from "../../platform/network/response_timeout.ts";
import { errorMessage, formatRootCause } from "../../platform/runtime/errors.ts";
import type { HubAddress } from "./address.ts";
import { denoNetwork } from "./deno_network.ts";
import {
  explainLongToken,
  formatForeignAnswer,
  isDenial,
  resolveHubPath,
  sendHubRequest,
  TOKEN_REMEDY,
} from "./http_request.ts";

/** Maximum time for the HTTP server to answer, in milliseconds. */
const PROBE_TIMEOUT_MS = 5000;

/** The reason if the server answers this client, and the platform does not report why its WebSocket failed. */
const WEBSOCKET_REFUSED_REASON =
  "the server there answers, but not to a WebSocket: it has too many connections, a proxy in front of it passes on " +
  "no WebSockets, or it is not a hub";

/** How and why a connection closed. */
export interface CloseInfo {
  /** Whether the connection had opened. */
  readonly opened: boolean;
  /** The reason, as a clause for an error message. */
  readonly reason: string;
  /** The close code that the hub sent, if any. */
  readonly code?: number;
  /** The HTTP status with which the hub refused the connection, where the platform reports it. */
  readonly status?: number;
  /** The socket's own error, where the platform reports it. */
  readonly cause?: unknown;
}

/** The answer to a request for a hub's `/access`. */
export interface AccessStatus {
  /** The HTTP status. */
  readonly status: number;
  /** Whether the answer is an error of the hub itself, rather than of a proxy. */
  readonly isHubError: boolean;
  /** Whether the length of the token explains the status. */
  readonly isTokenTooLong?: boolean;
}

/**
 * Determines why a connection could not be made.
 *
 * @param reason the platform's own error message
 * @param status the HTTP status with which the hub refused the connection, where the platform reports it
 * @param cause the platform's own error
 * @returns the reason, as a clause for an error message
 */
export async function explainConnectFailure(
  address: HubAddress,
  reason: string,
  status: number | undefined,
  cause?: unknown,
): Promise<string> {
  // A proxy may refuse a tunnel, and still pass the request below.
  const knownReason = denoNetwork?.explainPermissionError(reason) ??
    denoNetwork?.webSocketReason(address.url, reason, cause);
  if (knownReason !== undefined) return knownReason;
  const proxy = denoNetwork?.proxyName(address.url);
  let probe: AccessStatus;
  try {
    // The status of a WebSocket may be that of a proxy or of the hub.
    const needsProbe = status === undefined || proxy !== undefined || isDenial(status);
    probe = needsProbe ? await fetchAccessStatus(address) : { status, isHubError: false };
  } catch (error) {
    // WORKAROUND(Deno 2.9.6): Deno's `WebSocket` tries a second time by HTTP/2, and `reason` is only about that
    // attempt. A server without HTTP/2 refuses it before it shows its certificate. So look for a wrong certificate in
    // the error of this request.
    return await explainRequestFailure(address, error, reason);
  }
  // Web servers respond with 400 to plain HTTP on a TLS port.
  const wrongScheme = probe.status === 400 ? await detectSchemeMismatch(address) : undefined;
  if (wrongScheme !== undefined) return wrongScheme;
  const isHubDenial = probe.isHubError && isDenial(probe.status);
  const refusalStatus = probe.status === 200 || (isDenial(status) && !isHubDenial) ? status : probe.status;
  if (isDenial(refusalStatus) && !isHubDenial) return formatForeignAnswer(refusalStatus);
  const refusal = refusalStatus === undefined
    ? WEBSOCKET_REFUSED_REASON
    : explainUpgradeStatus(refusalStatus, address.token);
  if (refusalStatus === 401) return await fetchTokenFault(address) ?? refusal;
  if (proxy === undefined) return refusal;
  return `${refusal}; if ${proxy} is the cause, use wss://, or add the host to NO_PROXY`;
}

/**
 * Determines why an HTTP request to a hub got no response.
 *
 * @param reason the platform's message, as a fallback
 * @returns the reason, as a clause for an error message
 */
export async function explainRequestFailure(
  address: HubAddress,
  error: unknown,
  reason: string = formatRootCause(error),
): Promise<string> {
  // A further request would take as long again.
  if (isTimeout(error)) return formatTimeoutReason(address);
  return denoNetwork?.explainPermissionError(errorMessage(error)) ?? denoNetwork?.requestReason(address.url, error) ??
    await detectSchemeMismatch(address) ?? `no hub answers there (${reason})`;
}

/** Asks why the hub refuses a JSON Web Token. Returns `undefined` without such an answer. */
async function fetchTokenFault(address: HubAddress): Promise<string | undefined> {
  if (!address.token?.includes(".")) return undefined;
  const response = await sendHubRequest(address, "GET", "access", undefined).catch(() => undefined);
  return response?.status === 401 && response.code !== undefined ? `${response.text.trimEnd()} (401)` : undefined;
}

function formatTimeoutReason({ url }: HubAddress): string {
  const proxy = denoNetwork?.proxyName(url);
  return proxy === undefined ? NO_RESPONSE_REASON : `${NO_RESPONSE_REASON} and of ${proxy}`;
}

/**
 * Describes an HTTP status with which a server has refused a WebSocket.
 *
 * @param token the token that the client has sent, if any
 * @returns the reason, as a clause for an error message
 */
export function explainUpgradeStatus(status: number, token: string | undefined): string {
  if (status === 401) {
    return token === undefined
      ? `the hub requires a token, and none was given (401); ${TOKEN_REMEDY}`
      : "the hub does not accept the token (401)";
  }
  if (status === 403) {
    return "the hub refuses this host name, origin or proxy; its operator can allow it with --allow-origin or --trust-proxy (403)";
  }
  if (status === 503) return "the hub has too many connections, or cannot check tokens now; retry later (503)";
  if (status === 502 || status === 504) return `the proxy there gets no answer from the hub; start the hub (${status})`;
  if (status >= 300 && status < 400) {
    return `the server there redirects to another address (status ${status}); check that the hub's path ends with a /`;
  }
  return explainLongToken(status, token?.length) ??
    `the server there accepts no WebSocket (status ${status}): it is not a hub, or the path is wrong`;
}

/** Determines whether the address has the scheme `ws:` for a server with TLS. Sends no token. */
async function detectSchemeMismatch({ url, ca }: HubAddress): Promise<string | undefined> {
  if (!url.startsWith("ws:")) return undefined;
  const { href } = new URL(url.replace("ws:", "wss:"));
  const hasTls = await fetchAccessStatus({ url: href, token: undefined, ca }).then(
    () => true,
    (error) => denoNetwork?.certificateProblem(error) !== undefined,
  );
  return hasTls ? `the server there requires TLS; use ${href}` : undefined;
}

/**
 * Asks for the HTTP status with which the hub answers this client: 401 if the token is missing or wrong.
 *
 * @throws {Error} If there is no answer, or the browser hides it from this page.
 */
export async function fetchAccessStatus(address: HubAddress): Promise<AccessStatus> {
  const { token, ca } = address;
  // Behind a proxy, paths outside the hub's URL may lead to another server, which must not get the token.
  const probeUrl = resolveHubPath(address, "access");
  const send = (token: string | undefined) =>
    (denoNetwork?.fetchWithProxyAndCa ?? fetch)(probeUrl, {
      headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
      // Without the cookie that the WebSocket sends, the hub would refuse a client that has logged in.
      credentials: "include",
      redirect: "manual",
      signal: AbortSignal.timeout(PROBE_TIMEOUT_MS),
    }, ca);
  const response = await send(token).catch(async (error) => {
    if (isTimeout(error) || explainLongToken(431, token?.length) === undefined) throw error;
    // A browser hides the refusal of a large header, which lacks the CORS headers. Infer it if a small request passes,
    // and the large one fails again. The first may have failed only because the hub had yet to start.
    await (await send(undefined)).body?.cancel();
    return await send(token).catch(() => new Response(null, { status: 431 }));
  });
  await response.body?.cancel();
  const isHubError = response.headers.has(ERROR_CODE_HEADER);
  const isTokenTooLong = !isHubError && explainLongToken(response.status, token?.length) !== undefined;
  return { status: response.status, isHubError, isTokenTooLong };
}

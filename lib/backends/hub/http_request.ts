/**
 * Requests to the HTTP server of a hub.
 *
 * @module
 */
import { PARTIAL_RETRY_HEADER, PartialRetryError } from "../../core/work/rules.ts";
import {
  BusError,
  classifyHttpStatus,
  ERROR_CODE_HEADER,
  type ErrorCode,
  type ErrorText,
  parseErrorCode,
} from "../../platform/errors/bus_error.ts";
import { awaitResponse, readResponseBody } from "../../platform/network/response_timeout.ts";
import type { HubAddress } from "./address.ts";
import { denoNetwork } from "./deno_network.ts";

/** An HTTP response of a hub. */
export interface HubResponse {
  /** The HTTP status. */
  readonly status: number;
  /** The code of the error, if the hub has named one. */
  readonly code?: ErrorCode;
  /** The header `Ollie-Partial-Retry`, if a retry has left jobs out. */
  readonly partialRetry?: string | undefined;
  /** Length of the request's token; 0 if it had none. */
  readonly tokenLength?: number;
  /** The body. */
  readonly bytes: Uint8Array;
  /** The body as text. */
  readonly text: string;
}

/** The remedy for a missing token. It has no example, since a log removes the login of each address. */
export const TOKEN_REMEDY = "in the address, write :TOKEN@ before the host";

/** Whether an HTTP status denies access. A hub names the code of its error in a header, and a proxy does not. */
export function isDenial(status: number | undefined): status is 401 | 403 | 407 {
  return status === 401 || status === 403 || status === 407;
}

/** Describes a response that is not a hub's, as a clause for an error message. */
export function formatForeignAnswer(status: number): string {
  return `a proxy or another server answers in place of the hub (${status}); check its login and rules, and the address`;
}

/** Describes a refusal that the token's length explains. nginx refuses a header of over 8 KB, with the status 400. */
export function explainLongToken(status: number, tokenLength = 0): string | undefined {
  if ((status !== 431 && status !== 400) || tokenLength <= 8000) return undefined;
  return `the token is too long for an HTTP header (${status}); issue one of at most 8000 bytes, with fewer topics`;
}

/** Returns the error code of a refused request. Unlike the hub's denial, that of a proxy may pass. */
export function classifyHttpRefusal({ status, code }: HubResponse): ErrorCode {
  const isRedirect = status >= 300 && status < 400;
  return code ?? (isDenial(status) || isRedirect ? "unavailable" : classifyHttpStatus(status));
}

/**
 * Returns why a hub has refused a request. The hub's remedy for a missing token is a header, which this client sets.
 */
export function formatHttpRefusal({ status, code, text, tokenLength }: HubResponse): string {
  if (isDenial(status) && code === undefined) return formatForeignAnswer(status);
  if (status === 401 && tokenLength === 0) return `this hub requires a token; ${TOKEN_REMEDY}`;
  const tokenFault = code === undefined ? explainLongToken(status, tokenLength) : undefined;
  return tokenFault ?? (text.trimEnd() || `the answer was ${status}`);
}

/**
 * Returns a response if it reports success.
 *
 * @param describe makes the error's message of the hub's reason
 * @throws {BusError} If it does not.
 */
export function checkStatus(
  response: HubResponse,
  describe = (reason: string): ErrorText => reason,
): HubResponse {
  if (response.status >= 200 && response.status <= 299) return response;
  const message = describe(formatHttpRefusal(response));
  if (response.partialRetry === undefined) throw new BusError(classifyHttpRefusal(response), message);
  const fields = new URLSearchParams(response.partialRetry);
  throw new PartialRetryError(message, Number(fields.get("retried")), fields.get("reason") ?? "");
}

/** Returns the HTTP URL of a path below a hub's address, whether or not that ends with a slash. */
export function resolveHubPath({ url }: HubAddress, path: string): URL {
  return new URL(path, url.replace(/^ws/, "http").replace(/\/?$/, "/"));
}

/**
 * Sends an HTTP request to a hub.
 *
 * @param path a path relative to the address, since a proxy may serve the hub under a prefix
 * @param signal cancels the request
 * @throws {Error} If the hub cannot be reached.
 * @throws {DOMException} If the hub times out, before or during its response.
 */
export async function sendHubRequest(
  address: HubAddress,
  method: string,
  path: string,
  body: string | undefined,
  signal?: AbortSignal,
): Promise<HubResponse> {
  const { token, ca } = address;
  const target = resolveHubPath(address, path);
  const abortController = new AbortController();
  const abort = () => abortController.abort();
  signal?.addEventListener("abort", abort);
  try {
    const response = await awaitResponse((denoNetwork?.fetchWithProxyAndCa ?? fetch)(target, {
      method,
      body,
      headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
      // A WebSocket sends the cookie of `/login` to another origin, too.
      credentials: "include",
      redirect: "manual",
      signal: abortController.signal,
    }, ca));
    const bytes = await readResponseBody(response.body);
    const code = parseErrorCode(response.headers.get(ERROR_CODE_HEADER));
    const text = new TextDecoder().decode(bytes);
    const partialRetry = response.headers.get(PARTIAL_RETRY_HEADER) ?? undefined;
    return { status: response.status, code, partialRetry, tokenLength: token?.length ?? 0, bytes, text };
  } catch (error) {
    abort();
    throw error;
  } finally {
    signal?.removeEventListener("abort", abort);
  }
}

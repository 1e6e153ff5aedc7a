/**
 * The token in a request: in its `Authorization`, in a subprotocol, or in its URL.
 *
 * @module
 */
import { tryOrUndefined } from "../platform/runtime/errors.ts";

/** The name of all clients without a token, on a server that has tokens. No token can have it. */
export const ANONYMOUS = "anonymous";

/** Prefix of a token offered as a subprotocol. A browser cannot send headers with a WebSocket. */
export const TOKEN_PROTOCOL_PREFIX = "ollie.token.";

/**
 * Reads the token of a request, from its `Authorization` or from a subprotocol. Browsers cannot set the `Authorization`
 * of a WebSocket.
 *
 * @returns the token; `undefined` if the request has none
 */
export function readHeaderToken(request: Request): string | undefined {
  const authorization = parseAuthorization(request.headers.get("authorization"));
  if (authorization?.scheme === "bearer") return authorization.token;
  const protocol = readSubprotocols(request).find((name) => name.startsWith(TOKEN_PROTOCOL_PREFIX));
  return protocol?.slice(TOKEN_PROTOCOL_PREFIX.length);
}

/**
 * Reads the token of a sender that takes only a URL: `?token=TOKEN`, or `https://USER:TOKEN@HOST`, which arrives as
 * Basic authentication.
 *
 * @returns `undefined` if the request has none
 */
export function readUrlToken({ url, headers }: Request): string | undefined {
  // Restore each +, which query decoding turns into a space. No token has a space.
  const parameter = url.includes("?") ? new URL(url).searchParams.get("token")?.replaceAll(" ", "+") : undefined;
  // Ignore Basic authentication from a browser, which automatically resends the password for a proxy.
  if (parameter !== undefined || headers.has("origin")) return parameter;
  const authorization = parseAuthorization(headers.get("authorization"));
  return authorization?.scheme === "basic" ? authorization.token : undefined;
}

/** The content of an `Authorization` header. */
export interface Authorization {
  readonly scheme: "basic" | "bearer";
  /** The token; `undefined` if a Basic login is not base64. */
  readonly token: string | undefined;
}

/**
 * Parses an `Authorization` header. The token of a Basic login is its password, which may have colons (RFC 7617).
 * Without a password, the user is the token.
 *
 * @returns `undefined` if the header is missing or has another scheme
 */
export function parseAuthorization(header: string | null): Authorization | undefined {
  const [, scheme, credentials] = /^(Basic|Bearer) +(\S+) *$/i.exec(header ?? "") ?? [];
  if (credentials === undefined) return undefined;
  if (scheme.toLowerCase() === "bearer") return { scheme: "bearer", token: credentials };
  const [user, ...password] = decodeCredentials(credentials)?.split(":") ?? [];
  return { scheme: "basic", token: password.join(":") || user };
}

/** Decodes credentials in base64 or base64url. Returns `undefined` if they are neither. */
export function decodeCredentials(text: string): string | undefined {
  return tryOrUndefined(() => atob(text.replaceAll("-", "+").replaceAll("_", "/")));
}

/** Reads the subprotocols that a request for a WebSocket offers. */
export function readSubprotocols(request: Request): string[] {
  const offered = request.headers.get("sec-websocket-protocol") ?? "";
  return offered.split(",").map((name) => name.trim()).filter((name) => name !== "");
}

/**
 * The token in a request: in its `Authorization`, in a subprotocol, in its URL, or in a cookie.
 *
 * @module
 */
import { HttpError } from "../platform/network/http_error.ts";
import { tryOrUndefined } from "../platform/runtime/errors.ts";

/** Prefix of a token offered as a subprotocol. A browser cannot send headers with a WebSocket. */
export const TOKEN_PROTOCOL_PREFIX = "ollie.token.";

/** The beginning of an error that names the fault of a token. */
export const TOKEN_REFUSAL_PREFIX = "cannot accept the token: ";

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

// `POST /login`: a browser keeps its token in a cookie. An `EventSource`, an `<img>` and a link cannot send headers.
//
// A short-lived parameter of the URL would not work, since an `EventSource` reconnects to its first URL. A long-lived
// parameter would appear in logs and in the history of the browser. The cookie is the token itself, so it is valid as
// long as the token, also after a restart.
//
// No script can read the cookie (`HttpOnly`). A browser does not send it with requests of other sites (`SameSite`).
// Pages on other ports and subdomains belong to the same site, so the browser sends the cookie with their requests. The
// `OriginPolicy` refuses these.

/** Maximum bytes of a cookie's name and value. A browser silently drops a longer cookie. */
const MAX_COOKIE_BYTES = 4096;

/**
 * Answers a request to store a token in a cookie, or to remove the cookie.
 *
 * @param request a `POST` with a token in its `Authorization`, or a `DELETE`
 * @param token the valid token; `undefined` to remove the cookie
 * @throws {HttpError} If the token does not fit.
 */
export function createLoginResponse(request: Request, token: string | undefined): Response {
  const cookie = `${getCookieName(request)}=${token ?? ""}`;
  if (cookie.length > MAX_COOKIE_BYTES) {
    throw new HttpError(
      400,
      `cannot log in: the token exceeds a cookie's ${MAX_COOKIE_BYTES} bytes; issue a shorter one`,
    );
  }
  // A proxy may speak TLS for the hub. Then only the origin of the page shows that.
  const isSecure = (request.headers.get("origin") ?? request.url).startsWith("https:");
  const attributes = ["HttpOnly", "SameSite=Strict", ...isSecure ? ["Secure"] : [], ...token ? [] : ["Max-Age=0"]];
  return new Response(null, {
    status: 204,
    // Set no path, so that the cookie is for the folder of this URL. A proxy may serve the hub in one.
    headers: { "set-cookie": [cookie, ...attributes].join("; ") },
  });
}

/** Reads the token in the cookie of a request, if there is one. */
export function readCookieToken(request: Request): string | undefined {
  const name = `${getCookieName(request)}=`;
  const cookies = (request.headers.get("cookie") ?? "").split(";").map((cookie) => cookie.trim());
  return cookies.find((cookie) => cookie.startsWith(name))?.slice(name.length) || undefined;
}

/** Returns the name of the cookie. A browser sends it to all ports of a host, so each hub there needs its own. */
function getCookieName(request: Request): string {
  const { port } = new URL(request.url);
  return port === "" ? "ollie" : `ollie-${port}`;
}

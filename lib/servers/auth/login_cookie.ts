/**
 * The cookie in which a browser keeps its token after `POST /login`. An `EventSource`, an `<img>` and a link cannot
 * send headers.
 *
 * A short-lived parameter of the URL would not work, since an `EventSource` reconnects to its first URL. A long-lived
 * parameter would appear in logs and in the history of the browser. The cookie is the token itself, so it is valid as
 * long as the token, also after a restart.
 *
 * No script can read the cookie (`HttpOnly`). A browser does not send it with requests of other sites (`SameSite`).
 * Pages on other ports and subdomains belong to the same site, so the browser sends the cookie with their requests. The
 * `OriginPolicy` refuses these.
 *
 * @module
 */
import { HttpError } from "../../platform/network/http_error.ts";
import { parseCookies, serializeCookie } from "../http/hono.ts";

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
  // Set no path, so that the cookie is for the folder of this URL. A proxy may serve the hub in one.
  const cookie = serializeCookie(getCookieName(request), token ?? "", {
    httpOnly: true,
    sameSite: "Strict",
    // A proxy may speak TLS for the hub. Then only the origin of the page shows that.
    secure: (request.headers.get("origin") ?? request.url).startsWith("https:"),
    maxAge: token ? undefined : 0,
  });
  if (cookie.indexOf(";") > MAX_COOKIE_BYTES) {
    throw new HttpError(
      400,
      `cannot log in: the token exceeds a cookie's ${MAX_COOKIE_BYTES} bytes; issue a shorter one`,
    );
  }
  return new Response(null, { status: 204, headers: { "set-cookie": cookie } });
}

/** Reads the token in the cookie of a request, if there is one. */
export function readCookieToken(request: Request): string | undefined {
  const name = getCookieName(request);
  return parseCookies(request.headers.get("cookie") ?? "", name)[name] || undefined;
}

/** Returns the name of the cookie. A browser sends it to all ports of a host, so each hub there needs its own. */
function getCookieName(request: Request): string {
  const { port } = new URL(request.url);
  return port === "" ? "ollie" : `ollie-${port}`;
}

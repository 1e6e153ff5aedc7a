/**
 * Serves the dashboard, and `/spoke.js` for other pages. `deno task page` packs their files into a module, so a hub
 * needs no permission to read them.
 *
 * @module
 */
import FILES from "../../../dashboard/served.json" with { type: "json" };
import { createSizedResponse } from "../../http/app.ts";
import { GET_FILE } from "../api/hub.ts";
import type { Router } from "./router.ts";

/** Content types by file name extension. */
const CONTENT_TYPES: Readonly<Record<string, string>> = {
  html: "text/html; charset=utf-8",
  css: "text/css; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  svg: "image/svg+xml",
};

/**
 * The page may load files from this hub, and talk to this hub, but to no other server. No page may put it in a frame.
 */
const CONTENT_SECURITY_POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "connect-src 'self'",
  "img-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
].join("; ");

/**
 * Adds the routes of the files.
 *
 * @param hasDashboard whether to add others than `/spoke.js`
 */
export function addStaticRoutes(router: Router, hasDashboard: boolean): void {
  router.addUnauthenticated(GET_FILE["spoke.js"], () => serveFile("spoke.js"));
  if (!hasDashboard) return;
  router.addUnauthenticated(GET_FILE["index.html"], (context) => {
    // The page names its files relative to itself, so a prefix must end with a slash.
    const { pathname, search } = new URL(context.req.url);
    return pathname.endsWith("/") ? serveFile("index.html") : context.redirect(`${pathname}/${search}`, 308);
  });
  for (const name of ["icon.svg", "page.css", "page.js"] as const) {
    router.addUnauthenticated(GET_FILE[name], () => serveFile(name));
  }
}

function serveFile(name: keyof typeof FILES): Response {
  return createSizedResponse(FILES[name].join("\n"), {
    headers: {
      "content-type": CONTENT_TYPES[name.split(".")[1]],
      "content-security-policy": CONTENT_SECURITY_POLICY,
      "referrer-policy": "no-referrer",
      "cache-control": "no-cache",
    },
  });
}

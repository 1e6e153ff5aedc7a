/**
 * Serves the dashboard, and the client for other pages. `deno task pack` packs their files into a module, so a hub
 * needs no permission to read them.
 *
 * @module
 */
import served from "../../../dashboard/served.json" with { type: "json" };
import { decodeBase64 } from "../../../platform/encoding/base64.ts";
import { declareUtf8 } from "../../http/app.ts";
import { createFileHandler } from "../../http/static_file.ts";
import { GET_DASHBOARD_FILE, GET_SPOKE } from "../api/hub.ts";
import type { Router } from "./router.ts";

const { "spoke.js.br": SPOKE_BROTLI, ...FILES } = served;

/** Media types by file name extension. */
const MEDIA_TYPES: Readonly<Record<string, string>> = {
  html: "text/html",
  css: "text/css",
  js: "text/javascript",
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
 * Adds the routes of the static files: the dashboard and the client.
 *
 * @param prefix the path under which the routes are, without a last slash
 * @param hasDashboard `false` serves only the client
 */
export function addStaticRoutes(router: Router, prefix: string, hasDashboard: boolean): void {
  // The page names its files relative to itself. Without the last slash, they need the last segment of the prefix. A
  // redirect would loop in a framework that removes the slash, as Next.js does.
  const folder = prefix.split("/").at(-1);
  const servePageAtPrefix = createHandler("index.html", FILES["index.html"].replaceAll('"page/', `"./${folder}/page/`));
  for (const [name, text] of Object.entries(FILES)) {
    if (!hasDashboard && name in GET_DASHBOARD_FILE) continue;
    const serveFile = createHandler(name, text);
    router.addUnauthenticated(
      GET_DASHBOARD_FILE[name] ?? GET_SPOKE,
      ({ req: { raw } }) => new URL(raw.url).pathname === prefix ? servePageAtPrefix(raw) : serveFile(raw),
    );
  }
}

function createHandler(name: string, text: string): (request: Request) => Promise<Response> {
  return createFileHandler(text, {
    "content-type": declareUtf8(MEDIA_TYPES[name.split(".")[1]]),
    "content-security-policy": CONTENT_SECURITY_POLICY,
    "referrer-policy": "no-referrer",
  }, name === "spoke.js" ? decodeBase64(SPOKE_BROTLI) : undefined);
}

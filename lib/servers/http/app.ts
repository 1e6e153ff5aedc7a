/**
 * The base of each server's routes: a Hono app that enforces the origin policy, and turns errors into responses.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { TopicError } from "../../core/event/topic.ts";
import { FilterError } from "../../core/filter/filter.ts";
import { PARTIAL_RETRY_HEADER, PartialRetryError } from "../../core/work/rules.ts";
import { BusError, ERROR_CODE_HEADER, ERROR_CODES } from "../../platform/errors/bus_error.ts";
import { formatPublicError } from "../../platform/errors/public_error.ts";
import { HttpError } from "../../platform/network/http_error.ts";
import { errorStack, toError } from "../../platform/runtime/errors.ts";
import type { OriginPolicy } from "../auth/origin_policy.ts";
import { LimitError } from "../auth/usage.ts";
import { type Context, Hono } from "./hono.ts";
import type { Peer } from "./transports/transport.ts";

/** The routes of a server. Its `fetch` is a `Handler`. */
export type App<Socket> = Hono<{ Bindings: Peer<Socket> }>;

/** A request to an {@linkcode App}. Its `env` is the client. */
export type AppContext<Socket> = Context<{ Bindings: Peer<Socket> }>;

/** Options of {@linkcode createApp}. */
export interface AppOptions {
  /** Decides which pages may use the server. */
  readonly originPolicy: OriginPolicy;
  /** The path under which the routes are, such as `/bus`. */
  readonly prefix?: string;
  /** Called with the reason of each error response. Browsers and senders of webhooks do not show it to their users. */
  readonly onRefused?: (reason: string) => void;
  /** Formats an error. `@default` as a line of text */
  readonly format?: (error: HttpError) => Response;
  /** Receives internal errors. */
  readonly log: (message: string) => void;
}

/**
 * A name or an address, and perhaps a port. It has no character that would give the URL another host or path. A name
 * has 253 characters at most: `URL` can take 30 ms for one of 30,000.
 */
const HOST_PATTERN = /^(\[[\da-f:.]+\]|[^\s@/?#\\:[\]]{1,253})(:\d{0,5})?$/i;

/**
 * Senders and proxies add slashes to a path, so these are no part of a route, a topic or a filter. A slash that is
 * written as `%2F` stays. Without the lookbehind, a path of many slashes would take quadratic time.
 */
const LAST_SLASHES = /(?<!\/)\/+$/;

/** Makes an app without routes. */
export function createApp<Socket>(options: AppOptions): App<Socket> {
  const { originPolicy, onRefused, format = toTextResponse, log } = options;
  const prefix = normalizePrefix(options.prefix);
  // Hono's own `getPath` decodes some characters, and `param` would then decode them a second time.
  const getPath = (request: Request) =>
    parseRequestUrl(request)?.pathname.slice(prefix.length).replace(LAST_SLASHES, "") || "/";
  const app = new Hono<{ Bindings: Peer<Socket> }>({ getPath });
  app.onError((error, { req }) => {
    // A program's verifier or bus can throw any value. Hono wraps it in an error without a message.
    const failure = toHttpError(error.message === "" && "cause" in error ? toError(error.cause) : error, log);
    onRefused?.(failure.message);
    const response = shouldReconnect(req.raw, failure) ? toEmptyEventStream(failure) : format(failure);
    response.headers.set(ERROR_CODE_HEADER, failure.code);
    return response;
  });
  app.use(async (context, next) => {
    const request = context.req.raw;
    const url = parseRequestUrl(request);
    if (url === undefined) throw new HttpError(400, "the host of this request is malformed");
    if (!isBelowPrefix(url.pathname, prefix)) {
      throw new HttpError(404, `there is no ${url.pathname} here: each path begins with ${prefix}/`);
    }
    const refusal = originPolicy.findViolation(request, url);
    if (refusal !== undefined) throw new HttpError(403, refusal);
    await next();
    const { status, headers } = context.res;
    if (status === 101) return;
    headers.set("x-content-type-options", "nosniff");
    // Another site must not frame the responses and present them as its own.
    headers.set("x-frame-options", "sameorigin");
    // The response may have a `Vary` already, so add to it.
    for (const [name, value] of Object.entries(originPolicy.corsHeaders(request))) headers.append(name, value);
  }, ({ req }, next) => {
    try {
      decodeURIComponent(req.path);
    } catch {
      throw new HttpError(400, "the path is not UTF-8 in percent-encoding; write a % as %25");
    }
    return next();
  });
  return app;
}

/** Returns a prefix as a URL has it, and without a last slash. */
export function normalizePrefix(prefix = ""): string {
  return new URL(prefix, "http://localhost").pathname.replace(/\/$/, "");
}

/** Whether a path is a normalized prefix, or below it. */
export function isBelowPrefix(path: string, prefix: string): boolean {
  return `${path}/`.startsWith(`${prefix}/`);
}

/** A method that a route can take. `GET` includes `HEAD`. */
export type Method = "GET" | "POST" | "DELETE";

/**
 * Adds a route, which answers other methods with 405.
 *
 * @param path a path in Hono's syntax, such as `/work/:group`
 * @param handlers the handlers by HTTP method
 */
export function addRoute<Socket>(
  app: App<Socket>,
  path: string,
  handlers: { readonly [_ in Method]?: (context: AppContext<Socket>) => Response | Promise<Response> },
): void {
  const methods = Object.keys(handlers);
  for (const [method, handler] of Object.entries(handlers)) app.on(method, path, handler);
  app.all(path, ({ req }) => {
    throw new HttpError(405, `this path takes ${methods.join(" or ")}, not ${req.method}`, {
      allow: methods.join(", ").replace("GET", "GET, HEAD"),
    });
  });
}

function parseRequestUrl({ url, headers }: Request): URL | undefined {
  return HOST_PATTERN.test(headers.get("host") ?? "localhost") ? URL.parse(url) ?? undefined : undefined;
}

/** Converts an error to the one that a client may see. Logs an internal error. */
export function toHttpError(error: Error, log: (message: string) => void): HttpError {
  if (error instanceof HttpError) return error;
  if (error instanceof TopicError || error instanceof FilterError) {
    return new HttpError(ERROR_CODES[error.code].http, error.message);
  }
  if (error instanceof LimitError) {
    return new HttpError(429, error.message, { "retry-after": String(Math.ceil(error.retryAfterMs / 1000)) });
  }
  if (error instanceof BusError) {
    const fields = error instanceof PartialRetryError && { retried: String(error.retriedCount), reason: error.reason };
    const headers = fields ? { [PARTIAL_RETRY_HEADER]: String(new URLSearchParams(fields)) } : undefined;
    return new HttpError(ERROR_CODES[error.code].http, formatPublicError(error, log), headers, { cause: error });
  }
  log(`internal error: ${errorStack(error)}`);
  return new HttpError(500, "internal error");
}

/** Whether the request is that of an `EventSource`, and the failure is temporary. */
function shouldReconnect({ method, headers }: Request, { status }: HttpError): boolean {
  return method === "GET" && headers.get("accept") === "text/event-stream" && [429, 503, 504].includes(status);
}

/**
 * Converts an error to an empty event stream. An `EventSource` closes for good at any status but 200, but reconnects
 * when a stream ends.
 */
function toEmptyEventStream({ message, headers }: HttpError): Response {
  const retryMs = Number(headers["retry-after"] ?? 1) * 1000;
  return createUncachedResponse(`: ${message.replace(/[\r\n]/g, " ")}\nretry: ${retryMs}\n`, "text/event-stream");
}

function toTextResponse({ status, message, headers }: HttpError): Response {
  return createSizedResponse(`${message}\n`, {
    status,
    headers: { "content-type": declareUtf8("text/plain"), ...headers },
  });
}

/**
 * Returns the `Content-Type` of a text. Without a charset, Python's `requests` reads an event stream as Latin-1, and
 * Windows PowerShell even JSON.
 */
export function declareUtf8(mediaType: string): string {
  return `${mediaType}; charset=utf-8`;
}

/** Minimum bytes of a body that many responses share. The constructor of `Response` would copy it. */
const MIN_SHARED_BODY_BYTES = 256 * 1024;

/** Makes a response with a `Content-Length`, so that its body is not chunked. */
export function createSizedResponse(
  body: string | Uint8Array,
  init: { readonly status?: number; readonly headers: Readonly<Record<string, string>> },
): Response {
  const length = Buffer.byteLength(body);
  const headers = { ...init.headers, "content-length": String(length) };
  // Deno takes a text in half the time of its bytes.
  const content = typeof body === "string"
    ? body
    : length < MIN_SHARED_BODY_BYTES
    ? new Uint8Array(body)
    : ReadableStream.from([body]);
  return new Response(content, { status: init.status, headers });
}

/** Returns a text as a response that no cache may store. */
export function createUncachedResponse(text: string | Uint8Array, mediaType = "text/plain", status = 200): Response {
  const headers = { "content-type": declareUtf8(mediaType), "cache-control": "no-store" };
  return createSizedResponse(text, { status, headers });
}

/** The headers of a stream. They keep proxies and compressing middleware from holding back its events. */
export const STREAM_HEADERS = { "cache-control": "no-store, no-transform", "x-accel-buffering": "no" } as const;

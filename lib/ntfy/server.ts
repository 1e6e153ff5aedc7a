/**
 * Responds to the HTTP requests of ntfy's clients: publishes their messages, and opens streams of events.
 *
 * @module
 */
import type { Access, TokenVerifier } from "../auth/access.ts";
import { checkMayPublish, checkMaySubscribe, ClientAccess } from "../auth/client_access.ts";
import type { OriginPolicy } from "../auth/origin_policy.ts";
import { withPublisher } from "../auth/publisher_header.ts";
import type { Bus } from "../bus/bus.ts";
import { checkTopic } from "../bus/event/topic.ts";
import { filterList } from "../filter/filter.ts";
import { HttpError } from "../internal/network/http_error.ts";
import { type App, createApp, sizedResponse } from "../serving/http_app.ts";
import { MemoryBudget } from "../internal/memory.ts";
import { ActiveResponses, type Reader } from "../serving/active_responses.ts";
import { EventStream } from "../serving/event_stream.ts";
import { readBody } from "../serving/http_event.ts";
import { formatMessage } from "./message.ts";
import { type NtfyMessage, readJsonMessage, readMessage } from "./publish.ts";
import { formatNamed, readSubscription } from "./stream.ts";
import { oncePerMinute } from "../internal/network/accept.ts";
import type { Handler } from "../serving/transports/transport.ts";

/** Options of a {@linkcode NtfyServer}. */
export interface NtfyServerOptions {
  /** The bus that has the events. */
  readonly bus: Bus;
  /** The tokens of the clients; without them, every client may do everything. */
  readonly tokens: TokenVerifier | undefined;
  /** Whether clients without a token are let in although there are tokens. */
  readonly anonymous: boolean;
  /** Decides which pages may use the server. */
  readonly originPolicy: OriginPolicy;
  /** Maximum bytes of a message. */
  readonly maxMessageBytes: number;
  /** Receives a sentence when the server refuses a request. */
  readonly onReport: (message: string) => void;
  /** Receives messages for the operator. */
  readonly log: (message: string) => void;
}

/** Maximum bytes of all incomplete messages together, and the number of messages of the maximum size that must fit. */
const INCOMPLETE_BYTES = 64 * 1024 * 1024;
const INCOMPLETE_MESSAGES = 4;

/** The last parts of the paths that publish by `GET`, such as `/TOPIC/send`. */
const PUBLISHES = ["publish", "send", "trigger"];

const utf8 = new TextEncoder();

/** Responds to the requests of ntfy's clients. */
export class NtfyServer {
  /** Responds to a request. */
  readonly handle: Handler<unknown>;
  /** Reports events that a client has missed. */
  readonly #warn: (kind: string, message: string) => void;
  readonly #options: NtfyServerOptions;
  readonly #responses: ActiveResponses;
  readonly #memory: MemoryBudget;
  readonly #access: ClientAccess;

  /** @param options the bus, and which clients may use it */
  constructor(options: NtfyServerOptions) {
    this.#options = options;
    this.#access = new ClientAccess(options.tokens, options.anonymous);
    // The HTTP server limits the connections, and ntfy does not report which clients join and leave.
    this.#responses = new ActiveResponses(this.#access, () => {}, () => {});
    this.#memory = new MemoryBudget(
      Math.max(INCOMPLETE_BYTES, INCOMPLETE_MESSAGES * options.maxMessageBytes),
    );
    this.#warn = oncePerMinute(options.log);
    const app = createApp({
      ...options,
      format({ status, message, headers }) {
        options.onReport(`refused a request: ${message}`);
        return json({ code: status * 100 + 1, http: status, error: message }, status, headers);
      },
    });
    this.#addRoutes(app);
    this.handle = app.fetch;
  }

  /** Replaces the tokens. */
  async changeTokens(tokens: TokenVerifier): Promise<void> {
    await this.#access.change(tokens);
  }

  /** Ends all streams. */
  close(): void {
    this.#responses.endAll();
  }

  #addRoutes(app: App<unknown>): void {
    app.options("*", () => new Response(null, { status: 204 }));
    app.all("/v1/health", () => json({ healthy: true }));
    app.on(["POST", "PUT"], "/", ({ req: { raw } }) => this.#receive(raw, (body) => readJsonMessage(raw, body)));
    app.on(["POST", "PUT"], "/:topic", ({ req }) => {
      return this.#receive(req.raw, (body) => readMessage(req.raw, req.param("topic"), body));
    });
    app.get("/:topic/:action", async ({ req }, next) => {
      const { topic, action } = req.param();
      const { raw: request } = req;
      // Hono passes a `HEAD` as a `GET`, and it must publish nothing.
      if (request.method !== "GET") return await next();
      const login = withBearer(request);
      const access = await this.#access.of(login);
      if (action === "auth") return json({ success: true });
      if (!PUBLISHES.includes(action)) {
        return await this.#subscribe(request, topic, action, { request: login, access }) ?? await next();
      }
      if (this.#options.tokens === undefined || login === request) {
        throw new HttpError(
          403,
          "cannot publish by GET without a token: any web page could make a browser send such a request; use POST",
        );
      }
      return await this.#receive(request, (body) => readMessage(request, topic, body));
    });
    app.all("*", ({ req }) => {
      const paths = "POST /TOPIC, and GET /TOPIC/json, /TOPIC/sse and /TOPIC/raw";
      throw new HttpError(404, `there is no ${req.method} ${req.path} here: there are ${paths}`);
    });
  }

  /** Checks the token of a request, and then publishes its message. */
  async #receive(request: Request, read: (body: Uint8Array) => NtfyMessage): Promise<Response> {
    const login = withBearer(request);
    await this.#access.of(login);
    const body = await readBody(request, { maxBytes: this.#options.maxMessageBytes, memory: this.#memory });
    return await this.#publish(read(body), login);
  }

  async #publish({ topic, payload, options }: NtfyMessage, login: Request): Promise<Response> {
    checkTopic(topic);
    // The permissions may have changed while the body arrived.
    const access = await this.#access.of(login);
    checkMayPublish(access, topic);
    const { bus } = this.#options;
    const headers = withPublisher(options.headers, access, bus);
    const published = await bus.publish(topic, payload, { ...options, headers });
    const bytes = typeof payload === "string" ? utf8.encode(payload) : payload;
    const { due } = options;
    const message = formatMessage({ ...published, time: due ?? published.time, topic, payload: bytes, headers });
    return text(`${message}\n`);
  }

  async #subscribe(
    request: Request,
    topics: string,
    format: string,
    client: Pick<Reader, "request" | "access">,
  ): Promise<Response | undefined> {
    const { access } = client;
    const { from, isPoll } = readSubscription(request);
    const streamFormat = formatNamed(format, topics, isPoll, this.#warn);
    if (streamFormat === undefined) return undefined;
    const filters = filterList(topics.split(","));
    for (const filter of filters) checkMaySubscribe(access, filter);
    const mayRead = (changed: Access) => filters.every((filter) => changed.maySubscribe(filter));
    const kind = isPoll ? "poll" : "stream";
    const stream: EventStream = this.#responses.add({ ...client, kind, filters, mayRead }, () =>
      new EventStream({
        bus: this.#options.bus,
        filters,
        from,
        until: isPoll ? "now" : undefined,
        limit: Infinity,
        waitMs: undefined,
        format: streamFormat,
        mayReceive: (topic) => access?.mayReceive(topic) ?? true,
        isPrivate: access !== undefined,
        warning: undefined,
        counters: this.#responses.counters[kind],
        onEnd: () => this.#responses.delete(stream),
      }));
    // A client may publish as soon as it has the headers.
    await stream.ready;
    return new Response(stream.body, {
      headers: { "content-type": streamFormat.contentType, "cache-control": "no-store", "x-accel-buffering": "no" },
    });
  }
}

/** Returns a request with the token as `Authorization: Bearer`, where {@linkcode ClientAccess} finds it. */
function withBearer(request: Request): Request {
  const token = passwordOf(request);
  // A header cannot have such a token.
  if (token !== undefined && !/^[\x21-\x7e]*$/.test(token)) throw new HttpError(401, "the token is not valid");
  return token === undefined ? request : new Request(request.url, { headers: { authorization: `Bearer ${token}` } });
}

/**
 * Reads the password of a request. A page that cannot set headers sends the `Authorization` in the URL instead: `auth=`
 * and its base64.
 */
function passwordOf(request: Request): string | undefined {
  const inUrl = new URL(request.url).searchParams.get("auth");
  const header = inUrl === null ? request.headers.get("authorization") : decoded(inUrl);
  const [, scheme, credentials] = /^(Basic|Bearer) +(\S+) *$/i.exec(header ?? "") ?? [];
  if (credentials === undefined) return undefined;
  return scheme.toLowerCase() === "bearer" ? credentials : decoded(credentials)?.replace(/^[^:]*:/, "");
}

function decoded(text: string): string | undefined {
  try {
    return atob(text.replaceAll("-", "+").replaceAll("_", "/"));
  } catch {
    return undefined;
  }
}

function json(value: unknown, status = 200, headers: Readonly<Record<string, string>> = {}): Response {
  return text(`${JSON.stringify(value)}\n`, status, headers);
}

function text(body: string, status = 200, headers: Readonly<Record<string, string>> = {}): Response {
  return sizedResponse(body, {
    status,
    headers: { "content-type": "application/json", ...headers },
  });
}

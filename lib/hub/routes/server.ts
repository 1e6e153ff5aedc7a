/**
 * The HTTP of a hub: WebSockets, and the paths for `curl`, `EventSource`, Prometheus and browsers.
 *
 * @module
 */
import { ownDeduplicationId, type TokenVerifier } from "../../auth/access.ts";
import { checkMayPublish, checkMayReadMetrics, checkMayReadPresence, ClientAccess } from "../../auth/client_access.ts";
import { loginResponse, protocolsOf, TOKEN_PROTOCOL_PREFIX, tokenOf } from "../../auth/credentials.ts";
import type { OriginPolicy } from "../../auth/origin_policy.ts";
import type { Bus } from "../../bus/bus.ts";
import { BusError, RefusedEventError, UnreadableEventError } from "../../bus/errors.ts";
import { timeAt } from "../../bus/event/time.ts";
import { TopicError } from "../../bus/event/topic.ts";
import { FilterError } from "../../filter/filter.ts";
import type { Peer, Upgrade } from "../../http/connection.ts";
import { handshakeFault, wantsWebSocket, WEBSOCKET_VERSION } from "../../http/handshake.ts";
import { HttpError } from "../../http/head.ts";
import { sizedResponse, textResponse } from "../../http/response.ts";
import { ServerWebSocket } from "../../http/websocket.ts";
import { isTurnOver, yieldToEventLoop } from "../../internal/async/event_loop.ts";
import { SingleFlight } from "../../internal/async/single_flight.ts";
import { MemoryBudget, SendBufferBudget } from "../../internal/memory.ts";
import { type AddressRange, isLoopback } from "../../internal/network/address.ts";
import { VERSION } from "../../internal/version.ts";
import { ActiveResponses } from "../../serving/active_responses.ts";
import type { Hub } from "../hub.ts";
import { BATCH_PROTOCOL, PLAIN_PROTOCOL } from "../protocol/subprotocols.ts";
import { clientAddressOf } from "./client_address.ts";
import type { Page } from "./dashboard.ts";
import { lastEventResponse } from "./last_event.ts";
import { methodOf, only } from "./method.ts";
import { GroupMetrics, metricsText } from "./metrics.ts";
import { readPublishRequest } from "./publish.ts";
import { type RequestContext, streamResponse } from "./stream.ts";
import { WorkPaths } from "./work.ts";

/** How long a client of a WebSocket may be silent, in milliseconds. It is pinged halfway. */
const IDLE_MS = 30_000;

/** Time between two steps of {@linkcode HubServer.drain}, in milliseconds. */
const DRAIN_STEP_MS = 10;

/** Options of a {@linkcode HubServer}. */
export interface HubServerOptions {
  /** The bus, to which each event stream subscribes. */
  readonly bus: Bus;
  /** The hub that gets the WebSockets. */
  readonly hub: Hub;
  /** Decides which pages may use the hub. */
  readonly originPolicy: OriginPolicy;
  /** The proxies whose `X-Forwarded-For` has the address of a client. */
  readonly proxies?: readonly AddressRange[];
  /** Knows the tokens of the clients; without it, every client may do everything. */
  readonly tokens?: TokenVerifier;
  /** Whether clients without a token are let in although there are tokens. */
  readonly anonymous: boolean;
  /** Maximum number of WebSockets and event streams. */
  readonly maxConnections: number;
  /** Maximum bytes of a published event. */
  readonly maxMessageBytes: number;
  /**
   * How long a client of a WebSocket may be silent and leave a ping unanswered, in milliseconds.
   *
   * @default {30_000}
   */
  readonly idleMs?: number;
  /** The dashboard, if there is one. */
  readonly page?: Page;
  /** Called with the reason when the origin policy refuses a request. */
  readonly onRefused?: (reason: string) => void;
  /** Receives messages for the operator, as sentences. Without it they are dropped. */
  readonly log?: (message: string) => void;
}

/** Maximum bytes of all incomplete messages and bodies together; or a few of the largest messages, if that is more. */
const INCOMPLETE_BYTES = 256 * 1024 * 1024;
const INCOMPLETE_MESSAGES = 4;

/**
 * Maximum bytes of the long events that WebSockets have yet to send. An event that many clients receive counts once.
 */
const UNREAD_BYTES = 1024 * 1024 * 1024;

/** Maximum bytes of the events that wait until the bus takes them. Beyond that, the hub refuses large ones. */
const UNPUBLISHED_BYTES = 256 * 1024 * 1024;
const LARGE_BYTES = 64 * 1024;

/** Responds to the requests to a hub. */
export class HubServer {
  readonly #options: HubServerOptions;
  readonly #sockets = new Set<ServerWebSocket>();
  readonly #access: ClientAccess;
  readonly #responses: ActiveResponses;
  readonly #memory: MemoryBudget;
  readonly #unread = new SendBufferBudget(UNREAD_BYTES);
  readonly #work: WorkPaths;
  readonly #groups: GroupMetrics;
  readonly #lists = new SingleFlight();
  #unpublishedBytes = 0;
  #closed = false;
  #allClosed: (() => void) | undefined;

  /** @param options the hub, and which clients may use it */
  constructor(options: HubServerOptions) {
    this.#options = options;
    this.#access = new ClientAccess(options.tokens, options.anonymous);
    this.#responses = new ActiveResponses(
      this.#access,
      () => this.#admit(),
      (change, connection) => options.hub.announce(change, connection),
    );
    this.#memory = new MemoryBudget(Math.max(INCOMPLETE_BYTES, INCOMPLETE_MESSAGES * options.maxMessageBytes));
    const { bus, maxMessageBytes: maxBytes, log = () => {} } = options;
    this.#work = new WorkPaths({ maxBytes, memory: this.#memory }, log);
    this.#groups = new GroupMetrics(bus, log);
  }

  /**
   * Responds to a request.
   *
   * @param request the request
   * @param peer the other end of its connection
   */
  async handle(request: Request, peer: Peer): Promise<Response | Upgrade> {
    const { originPolicy, proxies = [] } = this.#options;
    const refusal = originPolicy.refusal(request);
    if (refusal !== undefined) {
      // The operator gets the reason, too: a browser does not show it to its user.
      this.#options.onRefused?.(refusal);
      return responseOf(new HttpError(403, refusal));
    }
    const address = clientAddressOf(request.headers, peer.address, proxies);
    const response = await this.#respond(request, { ...peer, address });
    if (response instanceof Response) {
      response.headers.set("x-content-type-options", "nosniff");
      // A page of another site could show its user the events of a hub as if they were its own.
      response.headers.set("x-frame-options", "sameorigin");
      // The response may have a `Vary` already, so add to it.
      for (const [name, value] of Object.entries(originPolicy.corsHeaders(request))) {
        response.headers.append(name, value);
      }
    }
    return response;
  }

  async #respond(request: Request, client: Peer): Promise<Response | Upgrade> {
    try {
      return await this.#route(request, client);
    } catch (error) {
      return responseOf(toHttpError(error));
    }
  }

  /**
   * Replaces the tokens. Ends the WebSockets and event streams of clients that may not have them any more.
   *
   * @param tokens knows the tokens of the clients
   */
  async changeTokens(tokens: TokenVerifier): Promise<void> {
    await this.#access.change(tokens);
  }

  /**
   * Closes the WebSockets and event streams one after another, so that their clients do not reconnect at the same
   * moment.
   *
   * @param milliseconds how long that takes
   */
  async drain(milliseconds: number): Promise<void> {
    const { hub } = this.#options;
    const closings = [
      ...Array.from(this.#sockets, (socket) => () => hub.disconnect(socket)),
      ...Array.from(this.#responses.all, (response) => () => response.end()),
    ];
    const began = performance.now();
    for (let closed = 0; closed < closings.length;) {
      const share = Math.min(1, (performance.now() - began) / milliseconds);
      const due = closings.slice(closed, Math.ceil(share * closings.length));
      await Promise.all(due.map((close) => close()));
      closed += due.length;
      await new Promise((resolve) => setTimeout(resolve, DRAIN_STEP_MS));
    }
  }

  /**
   * Closes every WebSocket and event stream. Resolves once all sockets have closed, which a client that does not read
   * may delay.
   */
  async close(): Promise<void> {
    this.#closed = true;
    this.#responses.endAll();
    await this.#work.close();
    await this.#options.hub.close();
    if (this.#sockets.size > 0) await new Promise<void>((resolve) => this.#allClosed = resolve);
  }

  async #route(request: Request, client: Peer): Promise<Response | Upgrade> {
    const { pathname } = new URL(request.url);
    if (this.#closed) throw new HttpError(503, "this hub is closing; connect again later");
    if (wantsWebSocket(request.headers)) return this.#upgrade(request, client);
    if (request.method === "OPTIONS") {
      return new Response(null, { status: 204, headers: { allow: "GET, POST, DELETE, OPTIONS" } });
    }
    const [, name, rest] = /^\/([^/]*)(?:\/(.*))?$/s.exec(pathname) ?? [];
    if (name === "pub") return this.#publish(only("POST", request), decoded(rest));
    if (name === "sub") {
      return streamResponse(only("GET", request), decoded(rest), await this.#contextOf(request, client));
    }
    if (name === "last" && rest !== undefined) {
      return lastEventResponse(only("GET", request), decoded(rest), await this.#contextOf(request, client));
    }
    if (name === "work") return this.#work.respond(request, rest ?? "", await this.#contextOf(request, client));
    if (pathname === "/healthz") {
      only("GET", request);
      return text("ok\n");
    }
    if (pathname === "/metrics") return this.#metrics(only("GET", request));
    if (pathname === "/connections") return this.#listConnections(only("GET", request), client);
    if (pathname === "/access") return this.#describeAccess(only("GET", request));
    if (pathname === "/login") return this.#login(request);
    const response = this.#options.page?.respond(pathname);
    if (response === undefined) {
      throw new HttpError(
        404,
        `there is no ${pathname} here: there are /, /pub/TOPIC, /sub/FILTER, /last/TOPIC, /work/GROUP, /connections, /healthz and /metrics`,
      );
    }
    only("GET", request);
    return response;
  }

  async #metrics(request: Request): Promise<Response> {
    const access = await this.#access.of(request);
    checkMayReadMetrics(access);
    const groups = await this.#groups.list((group) => access?.mayWork(group) ?? true);
    const stats = { streams: this.#responses.size, sockets: this.#sockets.size, clients: this.#responses.stats };
    return text(metricsText(this.#options.hub.stats, stats, groups), "text/plain; version=0.0.4; charset=utf-8");
  }

  async #listConnections(request: Request, client: Peer): Promise<Response> {
    const access = await this.#access.of(request);
    checkMayReadPresence(access);
    // Without tokens, every client may list the others. But only a client on this machine gets their addresses.
    const mayReadAddresses = access?.mayDoEverything ?? isLoopback(client.address ?? "");
    const list = await this.#lists.get(mayReadAddresses ? "with addresses" : "", async () => {
      const connections: string[] = [];
      for (const connection of [...this.#options.hub.connections, ...this.#responses.clients]) {
        if (isTurnOver()) await yieldToEventLoop();
        connections.push(JSON.stringify(mayReadAddresses ? connection : { ...connection, address: undefined }));
      }
      return new TextEncoder().encode(`[${connections.join()}]\n`);
    });
    return text(list, "application/json");
  }

  /** Reports what the client may read, for the dashboard. Reports the version and the clock, for `ollie doctor`. */
  async #describeAccess(request: Request): Promise<Response> {
    const access = await this.#access.of(request);
    const mayReadPresence = access?.mayReadPresence ?? true;
    const description = {
      name: access?.name,
      subscribe: access?.readable ?? [">"],
      clients: mayReadPresence ? this.#options.hub.stats.connections + this.#responses.clientCount : undefined,
      version: VERSION,
      time: timeAt(Date.now()),
    };
    return text(`${JSON.stringify(description)}\n`, "application/json");
  }

  async #login(request: Request): Promise<Response> {
    if (methodOf(request, "POST", "DELETE") === "DELETE") return loginResponse(request, undefined);
    const token = tokenOf(request);
    if (token === undefined) throw new HttpError(401, "the token is missing; send it as Authorization: Bearer TOKEN");
    await this.#access.of(request);
    return loginResponse(request, token);
  }

  async #publish(request: Request, path: string | undefined): Promise<Response> {
    const before = await this.#access.of(request);
    const { topic, payload, options } = await readPublishRequest(request, path, {
      maxBytes: this.#options.maxMessageBytes,
      memory: this.#memory,
      authorize: (topic) => checkMayPublish(before, topic),
    });
    const access = await this.#access.of(request);
    checkMayPublish(access, topic);
    const deduplicationId = ownDeduplicationId(access, options.deduplicationId);
    const { length } = payload;
    if (length > LARGE_BYTES && this.#unpublishedBytes + length > UNPUBLISHED_BYTES) {
      throw new HttpError(503, "too many large events wait until the bus takes them; retry later", {
        "retry-after": "5",
      });
    }
    this.#unpublishedBytes += length;
    try {
      const { id, time } = await this.#options.hub.publish(topic, payload, { ...options, deduplicationId });
      return text(`${JSON.stringify({ id, time })}\n`, "application/json", 201);
    } finally {
      this.#unpublishedBytes -= length;
    }
  }

  async #contextOf(request: Request, client: Peer): Promise<RequestContext> {
    const { bus, hub } = this.#options;
    const accessNow = () => this.#access.of(request);
    return {
      ...client,
      bus,
      hub,
      access: await accessNow(),
      accessNow,
      keep: (listener) => this.#access.keep(request, listener),
      responses: this.#responses,
    };
  }

  async #upgrade(request: Request, { address }: Peer): Promise<Upgrade> {
    const { headers } = request;
    if (request.method !== "GET" || headers.get("sec-websocket-version") !== WEBSOCKET_VERSION) {
      throw new HttpError(426, `a WebSocket needs a GET request with Sec-WebSocket-Version: ${WEBSOCKET_VERSION}`, {
        upgrade: "websocket",
        "sec-websocket-version": WEBSOCKET_VERSION,
      });
    }
    const access = await this.#access.of(request);
    const fault = handshakeFault(headers);
    if (fault !== undefined) throw new HttpError(400, `this is not a WebSocket handshake: ${fault}`);
    this.#admit();
    const offered = protocolsOf(request);
    const protocol = [BATCH_PROTOCOL, PLAIN_PROTOCOL].find((name) => offered.includes(name)) ??
      offered.find((name) => !name.startsWith(TOKEN_PROTOCOL_PREFIX)) ?? offered[0];
    const { hub, maxMessageBytes, idleMs = IDLE_MS } = this.#options;
    const socket = new ServerWebSocket({ maxMessageBytes, memory: this.#memory, unread: this.#unread, idleMs });
    this.#sockets.add(socket);
    // A client without a token may act as a link, unless the hub lets in anonymous clients from other machines.
    const link = access === undefined ? !this.#options.anonymous : undefined;
    let stop = () => {};
    socket.addEventListener("open", () => {
      hub.addConnection(socket, { access, address, link, batch: protocol === BATCH_PROTOCOL });
      stop = this.#access.keep(request, (changed, reason) => hub.changeAccess(socket, changed, reason));
    });
    socket.addEventListener("close", () => {
      stop();
      this.#sockets.delete(socket);
      if (this.#sockets.size === 0) this.#allClosed?.();
    });
    return { socket, protocol };
  }

  #admit(): void {
    const { maxConnections } = this.#options;
    if (this.#sockets.size + this.#responses.size >= maxConnections) {
      throw new HttpError(503, `too many connections: this hub accepts ${maxConnections}; retry later`, {
        "retry-after": "5",
      });
    }
  }
}

function decoded<Path extends string | undefined>(path: Path): Path | string {
  try {
    return path === undefined ? path : decodeURIComponent(path);
  } catch {
    throw new HttpError(400, "the path is not UTF-8 in percent-encoding; write a % as %25");
  }
}

function text(body: string | Uint8Array, type = "text/plain; charset=utf-8", status = 200): Response {
  return sizedResponse(body, { status, headers: { "content-type": type, "cache-control": "no-store" } });
}

function responseOf({ status, message, headers }: HttpError): Response {
  return textResponse(status, message, headers);
}

function toHttpError(error: unknown): HttpError {
  if (error instanceof HttpError) return error;
  if (error instanceof TopicError || error instanceof FilterError) return new HttpError(400, error.message);
  if (error instanceof RefusedEventError) return new HttpError(413, error.message);
  if (error instanceof UnreadableEventError) return new HttpError(500, error.message);
  if (error instanceof BusError) return new HttpError(503, error.message);
  throw error;
}

/**
 * The routes of a hub: WebSockets, and the paths for `curl`, `EventSource`, Prometheus and browsers. They are independent of the transport.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../async/event_loop.ts";
import { SingleFlight } from "../../async/single_flight.ts";
import { sleep } from "../../async/timers.ts";
import { ownDeduplicationId, type TokenVerifier } from "../../auth/access.ts";
import { checkMayReadMetrics, checkMayReadPresence, ClientAccess } from "../../auth/client_access.ts";
import { loginResponse, protocolsOf, TOKEN_PROTOCOL_PREFIX, tokenOf } from "../../auth/credentials.ts";
import type { OriginPolicy } from "../../auth/origin_policy.ts";
import { withPublisher } from "../../auth/publisher_header.ts";
import type { Bus } from "../../bus/bus.ts";
import { formatPortableJson } from "../../encoding/json.ts";
import { BusError, RefusedEventError } from "../../errors/bus_error.ts";
import { formatPublicError } from "../../errors/public_error.ts";
import { ActiveResponses } from "../../http/active_responses.ts";
import { type App, type AppContext, createApp, route, uncached } from "../../http/app.ts";
import type { BodyLimits } from "../../http/event_message.ts";
import { checkHandshake, type Handler, wantsWebSocket } from "../../http/transports/transport.ts";
import { AddressRange, isLoopback } from "../../network/address.ts";
import { HttpError } from "../../network/http_error.ts";
import { MemoryBudget } from "../../runtime/memory_budget.ts";
import { VERSION } from "../../runtime/version.ts";
import { timeAt } from "../../time/clock.ts";
import { Hub } from "../hub.ts";
import { type HubHandlerOptions, MAX_CONNECTIONS } from "../options.ts";
import { BATCH_PROTOCOL, PLAIN_PROTOCOL } from "../protocol/subprotocols.ts";
import type { TextSocket } from "../transports/socket.ts";
import { clientAddressOf } from "./client_address.ts";
import { addFiles } from "./dashboard.ts";
import { lastEventResponse } from "./last_event.ts";
import { cancelDelayed, listDelayed } from "./later.ts";
import { GroupMetrics, metricsText } from "./metrics.ts";
import { type PublishRequest, readPublishRequest } from "./publish.ts";
import { type RequestContext, streamResponse } from "./stream.ts";
import { WorkPaths } from "./work.ts";

/** Time between two steps of {@linkcode HubServer.drain}, in milliseconds. */
const DRAIN_STEP_MS = 10;

/** Maximum bytes of all incomplete bodies together; or a few of the largest bodies, if that is more. */
const INCOMPLETE_BYTES = 256 * 1024 * 1024;
const INCOMPLETE_BODIES = 4;

/** Maximum bytes of the events that wait until the bus takes them. Beyond that, the hub refuses large ones. */
const UNPUBLISHED_BYTES = 256 * 1024 * 1024;
const LARGE_BYTES = 64 * 1024;

/** How long a WebSocket may take to open, in milliseconds. */
const OPENING_MS = 5000;

const OPEN = 1;

type Context = AppContext<TextSocket>;

/** A hub with its routes. */
export class HubServer {
  /** The hub that gets the WebSockets. */
  readonly hub: Hub;
  /** Responds to a request. */
  readonly handle: Handler<TextSocket>;
  readonly #bus: Bus;
  readonly #options: HubHandlerOptions;
  readonly #proxies: readonly AddressRange[];
  readonly #sockets = new Set<TextSocket>();
  readonly #access: ClientAccess;
  readonly #responses: ActiveResponses;
  readonly #limits: BodyLimits;
  readonly #work: WorkPaths;
  readonly #groups: GroupMetrics;
  readonly #lists = new SingleFlight();
  #unpublishedBytes = 0;
  #closed: Promise<void> | undefined;
  #allClosed: (() => void) | undefined;

  /** @throws {BusError} If one of `trustedProxies` is not an address. */
  constructor(bus: Bus, originPolicy: OriginPolicy, options: HubHandlerOptions) {
    const { tokens, anonymous = false, trustedProxies = [], maxMessageBytes = 1024 * 1024, log = () => {} } = options;
    const app = createApp<TextSocket>({ ...options, originPolicy, log });
    this.#proxies = trustedProxies.map(parseProxy);
    this.#bus = bus;
    this.#options = options;
    this.hub = new Hub(bus, options);
    this.#access = new ClientAccess(tokens, anonymous);
    this.#responses = new ActiveResponses(
      this.#access,
      () => this.#admit(),
      (change, connection) => this.hub.announce(change, connection),
      { log },
    );
    const memory = new MemoryBudget(Math.max(INCOMPLETE_BYTES, INCOMPLETE_BODIES * maxMessageBytes));
    this.#limits = { maxBytes: maxMessageBytes, memory };
    this.#work = new WorkPaths(this.#limits, log);
    this.#groups = new GroupMetrics(bus, log);
    this.#addRoutes(app);
    this.handle = app.fetch;
  }

  #addRoutes(app: App<TextSocket>): void {
    app.use(async (context, next) => {
      if (this.#closed !== undefined) throw new HttpError(503, "this hub is closing; connect again later");
      return wantsWebSocket(context.req.header("upgrade")) ? await this.#upgrade(context) : await next();
    });
    app.options("*", () => new Response(null, { status: 204, headers: { allow: "GET, POST, DELETE, OPTIONS" } }));
    for (const rest of ["", "/:topic{.*}"]) {
      route(app, `/pub${rest}`, { POST: ({ req }) => this.#publish(req.raw, req.param("topic")) });
      route(app, `/sub${rest}`, {
        GET: async (context) =>
          streamResponse(context.req.raw, context.req.param("topic"), await this.#contextOf(context)),
      });
    }
    route(app, "/last/:topic{.*}", {
      GET: async (context) =>
        lastEventResponse(context.req.raw, context.req.param("topic") ?? "", await this.#contextOf(context)),
    });
    this.#work.addTo(app, (context) => this.#contextOf(context));
    route(app, "/later", {
      GET: async (context) => uncached(await listDelayed(await this.#contextOf(context)), "application/json"),
      DELETE: async (context) => cancelDelayed(context.req.raw, await this.#contextOf(context)),
    });
    route(app, "/healthz", { GET: () => uncached("ok\n") });
    route(app, "/readyz", { GET: () => this.#reportReadiness() });
    route(app, "/metrics", { GET: ({ req }) => this.#metrics(req.raw) });
    route(app, "/connections", { GET: (context) => this.#listConnections(context) });
    route(app, "/access", { GET: ({ req }) => this.#describeAccess(req.raw) });
    route(app, "/login", {
      POST: ({ req }) => this.#login(req.raw),
      DELETE: ({ req }) => loginResponse(req.raw, undefined),
    });
    addFiles(app, this.#options.dashboard ?? true);
    app.all("*", ({ req }) => {
      const paths =
        "/, /pub/TOPIC, /sub/FILTER, /last/TOPIC, /later, /work/GROUP, /connections, /healthz, /readyz and /metrics";
      throw new HttpError(404, `there is no ${req.path} here: there are ${paths}`);
    });
  }

  /**
   * Replaces the tokens. Ends the WebSockets and event streams of clients that may not have them any more.
   *
   * @throws {BusError} If the hub was started without tokens.
   */
  async changeTokens(tokens: TokenVerifier): Promise<void> {
    if (this.#options.tokens === undefined) {
      throw new BusError("unsupported", "cannot change the tokens: this hub was started without any");
    }
    await this.#access.change(tokens);
  }

  /**
   * Closes the WebSockets and event streams one after another, so that their clients do not reconnect at the same
   * moment.
   *
   * @param milliseconds how long that takes
   */
  async drain(milliseconds: number): Promise<void> {
    const closings = [
      ...Array.from(this.#sockets, (socket) => () => this.hub.disconnect(socket)),
      ...Array.from(this.#responses.all, (response) => () => response.end()),
    ];
    const began = performance.now();
    for (let closed = 0; closed < closings.length;) {
      const share = Math.min(1, (performance.now() - began) / milliseconds);
      const due = closings.slice(closed, Math.ceil(share * closings.length));
      await Promise.all(due.map((close) => close()));
      closed += due.length;
      await sleep(DRAIN_STEP_MS);
    }
  }

  /**
   * Closes every WebSocket and event stream. Resolves once all sockets have closed, which a client that does not read
   * may delay.
   */
  close(): Promise<void> {
    return this.#closed ??= this.#closeAll();
  }

  async #closeAll(): Promise<void> {
    this.#responses.endAll();
    await this.#work.close();
    await this.hub.close();
    if (this.#sockets.size > 0) await new Promise<void>((resolve) => this.#allClosed = resolve);
  }

  #reportReadiness(): Response {
    const { outage } = this.hub;
    if (outage !== undefined) throw new HttpError(503, outage);
    return uncached("ok\n");
  }

  async #metrics(request: Request): Promise<Response> {
    const access = await this.#access.of(request);
    checkMayReadMetrics(access);
    const groups = await this.#groups.list((group) => access?.mayWork(group) ?? true);
    const stats = {
      isReady: this.hub.outage === undefined,
      streams: this.#responses.size,
      sockets: this.#sockets.size,
      clients: this.#responses.stats,
    };
    return uncached(metricsText(this.hub.stats, stats, groups), "text/plain; version=0.0.4; charset=utf-8");
  }

  async #listConnections(context: Context): Promise<Response> {
    const access = await this.#access.of(context.req.raw);
    checkMayReadPresence(access);
    // Without tokens, every client may list the others. But only a client on this machine gets their addresses.
    const mayReadAddresses = access?.mayDoEverything ?? isLoopback(this.#addressOf(context) ?? "");
    const list = await this.#lists.get(mayReadAddresses ? "with addresses" : "", async () => {
      const connections: string[] = [];
      for (const connection of [...this.hub.connections, ...this.#responses.clients]) {
        if (isTurnOver()) await yieldToEventLoop();
        connections.push(formatPortableJson(mayReadAddresses ? connection : { ...connection, address: undefined }));
      }
      return new TextEncoder().encode(`[${connections.join()}]\n`);
    });
    return uncached(list, "application/json");
  }

  /** Reports the client's permissions and the state of the hub, for the dashboard and `ollie doctor`. */
  async #describeAccess(request: Request): Promise<Response> {
    const access = await this.#access.of(request);
    const mayReadPresence = access?.mayReadPresence ?? true;
    const description = {
      name: access?.name,
      subscribe: access?.readable ?? [">"],
      clients: mayReadPresence ? this.hub.stats.connections + this.#responses.clientCount : undefined,
      outage: this.hub.outage,
      version: VERSION,
      time: timeAt(Date.now()),
    };
    return uncached(`${formatPortableJson(description)}\n`, "application/json");
  }

  async #login(request: Request): Promise<Response> {
    const token = tokenOf(request);
    if (token === undefined) throw new HttpError(401, "the token is missing; send it as Authorization: Bearer TOKEN");
    await this.#access.of(request);
    return loginResponse(request, token);
  }

  async #publish(request: Request, path: string | undefined): Promise<Response> {
    const { topic, payload, options, access } = await this.#readPublish(request, path);
    const deduplicationId = ownDeduplicationId(access, options.deduplicationId);
    const headers = withPublisher(options.headers, access, this.#bus);
    const { length } = payload;
    if (length > LARGE_BYTES && this.#unpublishedBytes + length > UNPUBLISHED_BYTES) {
      throw new HttpError(503, "too many large events wait until the bus takes them; retry later", {
        "retry-after": "5",
      });
    }
    this.#unpublishedBytes += length;
    try {
      const { id, time } = await this.hub.publish(topic, payload, { ...options, headers, deduplicationId });
      return uncached(`${JSON.stringify({ id, time })}\n`, "application/json", 201);
    } finally {
      this.#unpublishedBytes -= length;
    }
  }

  async #readPublish(request: Request, path: string | undefined): Promise<PublishRequest> {
    try {
      const accessNow = () => this.#access.ofPublisher(request);
      return await readPublishRequest(request, path, {
        capabilities: this.#bus.capabilities,
        ...this.#limits,
        accessNow,
      });
    } catch (error) {
      // A wrong header or cron expression is answered with 400. From a bus, the same error means too large: 413.
      if (error instanceof RefusedEventError) throw new HttpError(400, formatPublicError(error), {}, { cause: error });
      if (!(error instanceof HttpError) || (error.status !== 401 && error.status !== 403)) throw error;
      // Few senders of webhooks show the operator a response.
      this.#options.onRefused?.(error.message);
      // Some senders wait to be asked for their password. A browser would ask its user.
      if (error.status === 403 || request.headers.has("origin")) throw error;
      throw new HttpError(401, error.message, { "www-authenticate": 'Basic realm="ollie", Bearer' });
    }
  }

  #addressOf({ req, env }: Context): string | undefined {
    return clientAddressOf(req.raw.headers, env.address, this.#proxies);
  }

  async #contextOf(context: Context): Promise<RequestContext> {
    const request = context.req.raw;
    const accessNow = () => this.#access.of(request);
    return {
      address: this.#addressOf(context),
      bus: this.#bus,
      access: await accessNow(),
      accessNow,
      keep: (listener) => this.#access.keep(request, listener),
      responses: this.#responses,
    };
  }

  async #upgrade(context: Context): Promise<Response> {
    const request = context.req.raw;
    checkHandshake(request);
    const access = await this.#access.of(request);
    this.#admit();
    const offered = protocolsOf(request);
    const protocol = [BATCH_PROTOCOL, PLAIN_PROTOCOL].find((name) => offered.includes(name)) ??
      offered.find((name) => !name.startsWith(TOKEN_PROTOCOL_PREFIX)) ?? offered[0];
    // A client without a token may act as a link, unless the hub lets in anonymous clients from other machines.
    const link = access === undefined ? !this.#options.anonymous : undefined;
    const options = { access, address: this.#addressOf(context), link, protocol };
    return context.env.upgrade(protocol, (socket) => {
      this.#count(socket);
      const open = () => {
        this.hub.addConnection(socket, options);
        this.#follow(socket, request);
      };
      if (socket.readyState === OPEN) open();
      else socket.addEventListener?.("open", open, { once: true });
    });
  }

  // These two are methods of their own, so that their listeners do not keep the request in memory.

  #count(socket: TextSocket): void {
    this.#sockets.add(socket);
    // If a client has left while its token was checked, a socket of Deno gets no event at all.
    const opening = socket.readyState === OPEN ? undefined : setTimeout(() => forget(), OPENING_MS);
    socket.addEventListener?.("open", () => clearTimeout(opening), { once: true });
    const forget = () => {
      clearTimeout(opening);
      this.#sockets.delete(socket);
      if (this.#sockets.size === 0) this.#allClosed?.();
    };
    socket.addEventListener?.("close", forget);
    // If a socket of Deno fails to open, no `close` follows.
    socket.addEventListener?.("error", forget);
  }

  #follow(socket: TextSocket, request: Request): void {
    const stop = this.#access.keep(request, (changed, reason) => this.hub.changeAccess(socket, changed, reason));
    socket.addEventListener?.("close", stop);
  }

  #admit(): void {
    const { maxConnections = MAX_CONNECTIONS } = this.#options;
    if (this.#sockets.size + this.#responses.size >= maxConnections) {
      throw new HttpError(503, `too many connections: this hub accepts ${maxConnections}; retry later`, {
        "retry-after": "5",
      });
    }
  }
}

function parseProxy(text: string): AddressRange {
  const range = AddressRange.parse(text);
  if (range !== undefined) return range;
  throw new BusError(
    "invalid",
    `cannot trust the proxy ${JSON.stringify(text)}: pass an IP address, or a range such as 10.0.0.0/8`,
  );
}

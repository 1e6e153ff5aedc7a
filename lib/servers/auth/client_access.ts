/**
 * The permissions of the clients that send HTTP requests: finds them by token, refuses what they do not allow, and
 * follows their changes.
 *
 * @module
 */
import type { Bus, PublishOptions } from "../../core/bus/bus.ts";
import { isScheduled } from "../../core/bus/publish/options.ts";
import type { EventParts } from "../../core/event/event.ts";
import { PUBLISHED_BY } from "../../core/event/headers.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../platform/async/event_loop.ts";
import { type Client, getClient, isTurnOver, waitForTurn } from "../../platform/async/fair_share.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { isLoopback } from "../../platform/network/address.ts";
import { HttpError } from "../../platform/network/http_error.ts";
import { MAX_TIMER_MS, type Timer } from "../../platform/time/clock.ts";
import { readCookieToken, readHeaderToken, readUrlToken, TOKEN_REFUSAL_PREFIX } from "../../protocols/credentials.ts";
import { Access, ANONYMOUS, findSubscribeRefusal, formatClientName, type TokenVerifier } from "./access.ts";
import { ClientLimiter } from "./limiter.ts";

/**
 * Receives the new permissions of a client, and closes the subscriptions and connections that they no longer allow.
 *
 * @param access the new permissions; `undefined` if the client has lost all of them
 * @param reason why the client has lost its permissions
 * @returns a promise that resolves once these are closed, if closing is asynchronous
 */
export type AccessListener = (access: Access | undefined, reason?: string) => Promise<void> | void;

/** The token of a request, its permissions, and where they were found. */
interface Login {
  readonly token: string;
  readonly access: Access;
  readonly verifier: TokenVerifier;
}

/** A long-lived connection of a client, such as a WebSocket. */
interface WatchedSession {
  token: string;
  /** The name of the client. */
  readonly name: string | undefined;
  readonly client: Client | undefined;
  readonly listener: AccessListener;
  timer: Timer | undefined;
}

/** The controls of a watched session. */
export interface AccessWatch {
  /** Ends the watch, once the session has ended. */
  stop(): void;
  /**
   * Returns the permissions of another token. If that has the same name, it replaces the token of the session.
   * `undefined` for a session without a token.
   *
   * @throws {BusError} If the token is refused, or cannot be checked now. The session keeps its token.
   */
  renewToken?(token: string): Promise<Access>;
}

const BEARER_HINT = "as Authorization: Bearer TOKEN";
const SIGNED_ONLY_REASON =
  "the token is only for signed webhooks; send them to POST /pub/TOPIC of a hub, or use another token";

/** Authenticates requests, and revalidates long-lived sessions when tokens change or expire. */
export class ClientAccess {
  /** The limits of the clients. */
  readonly limiter: ClientLimiter;
  #verifier: TokenVerifier | undefined;
  readonly #anonymousAccess: Access | undefined;
  readonly #logins = new WeakMap<Request, Login>();
  readonly #sessions = new Set<WatchedSession>();

  /**
   * @param verifier authenticates clients; without it, every client may do everything
   * @param anonymous whether to accept clients without a token, even if there is a verifier
   */
  constructor(verifier: TokenVerifier | undefined, anonymous: boolean, limiter: ClientLimiter = new ClientLimiter()) {
    this.limiter = limiter;
    this.#verifier = verifier;
    this.#anonymousAccess = anonymous
      ? new Access({ name: ANONYMOUS, schedule: [], work: [], priority: 0 })
      : undefined;
  }

  /**
   * Finds the permissions of the client that sent a request. Call it again when the body has arrived: that may take
   * hours, and the permissions may have changed since. If they have not, the second call takes no time.
   *
   * @returns `undefined` if the server has no tokens, so the client may do everything
   * @throws {HttpError} If the client needs a token and has none, the hub does not know it, or it is for signed
   * webhooks.
   * @throws {BusError} If the token cannot be checked now.
   */
  async authenticate(request: Request): Promise<Access | undefined> {
    const access = await this.#logIn(request, undefined, BEARER_HINT);
    if (access?.mustSign) throw new HttpError(401, SIGNED_ONLY_REASON, { "www-authenticate": "Bearer" });
    return access;
  }

  /**
   * Authenticates a request that may be a webhook. Its token may be in the URL, and may need a signature.
   *
   * @throws {HttpError} If the client has no valid token, or a token in the URL can do more than publish.
   * @throws {BusError} If the token cannot be checked now.
   */
  async authenticatePublisher(request: Request): Promise<Access | undefined> {
    const urlToken = this.#verifier === undefined ? undefined : readUrlToken(request);
    const access = await this.#logIn(request, urlToken, `${BEARER_HINT}, or for a webhook as ?token=TOKEN`);
    if (urlToken === undefined || access === undefined || access.mayOnlyPublish) return access;
    const clientName = formatClientName(access);
    throw new HttpError(
      403,
      `cannot accept the token of ${clientName} in the URL or by Basic authentication: it can do more than ` +
        `publish; send it ${BEARER_HINT}, or create one for URLs with ollie token add FILE NAME --pub FILTER`,
    );
  }

  /** Finds the permissions of a request. The rest of the request runs in the turns of its name. */
  async #logIn(request: Request, urlToken: string | undefined, hint: string): Promise<Access | undefined> {
    const client = getClient();
    const access = await this.#resolveAccess(request, urlToken, hint);
    if (client === undefined) return access;
    this.limiter.assignAccount(client, access);
    if (!client.account.isLimited || !isTurnOver()) return access;
    await waitForTurn();
    // The permissions may have changed meanwhile.
    return await this.#resolveAccess(request, urlToken, hint);
  }

  async #resolveAccess(request: Request, urlToken: string | undefined, hint: string): Promise<Access | undefined> {
    const verifier = this.#verifier;
    if (verifier === undefined) return undefined;
    const login = this.#logins.get(request);
    if (login?.verifier === verifier && (login.access.expires ?? Infinity) > Date.now()) return login.access;
    const explicitToken = urlToken ?? readHeaderToken(request);
    const token = explicitToken ?? readCookieToken(request);
    let reason = `this hub requires a token; send it ${hint}`;
    if (token !== undefined) {
      const result = await verifyToken(verifier, token);
      if (typeof result !== "string") {
        this.#logins.set(request, { token, access: result, verifier });
        return result;
      }
      reason = result;
    }
    // A browser may send the cookie of a token that was revoked long ago.
    if (explicitToken === undefined && this.#anonymousAccess !== undefined) return this.#anonymousAccess;
    throw new HttpError(401, reason, { "www-authenticate": "Bearer" });
  }

  /**
   * Watches the permissions of a client for the duration of a session.
   *
   * @param request a request that {@linkcode authenticate} has accepted
   * @param listener called when the permissions change or end
   */
  watchAccess(request: Request, listener: AccessListener): AccessWatch {
    const login = this.#logins.get(request);
    if (login === undefined) return { stop() {} };
    const { token, access, verifier } = login;
    const session: WatchedSession = { token, name: access.name, client: getClient(), listener, timer: undefined };
    this.#sessions.add(session);
    this.#scheduleExpiry(session, access);
    // The tokens may have changed since the client sent its request.
    if (verifier !== this.#verifier) this.#revalidate(session);
    return { stop: () => this.#unwatch(session), renewToken: (next) => this.#renewToken(session, next) };
  }

  async #renewToken(session: WatchedSession, token: string): Promise<Access> {
    const verifier = this.#verifier;
    const access = await verifyToken(verifier, token);
    if (verifier !== this.#verifier) return await this.#renewToken(session, token);
    if (typeof access === "string") throw new BusError("forbidden", access);
    if (access.mustSign) throw new BusError("forbidden", SIGNED_ONLY_REASON);
    if (!this.#sessions.has(session) || access.name !== session.name) return access;
    session.token = token;
    await this.#applyAccess(session, access);
    return access;
  }

  /** Replaces the tokens. Resolves once all open sessions have been revalidated. */
  async replaceVerifier(verifier: TokenVerifier): Promise<void> {
    this.#verifier = verifier;
    const checks: Promise<void>[] = [];
    for (const session of this.#sessions) {
      if (isTimeSliceOver()) await yieldToEventLoop();
      // A check that waits for the keys of an identity provider must not delay the others.
      checks.push(this.#revalidate(session));
    }
    await Promise.all(checks);
  }

  async #revalidate(session: WatchedSession): Promise<void> {
    const verifier = this.#verifier;
    const { token } = session;
    let access: Access | undefined;
    try {
      access = await verifier?.authenticate(token);
      // Thousands of checks can end at once, and a client can have thousands of filters.
      if (isTimeSliceOver()) await yieldToEventLoop();
    } catch {
      // Change nothing: a token that cannot be checked now may still be valid.
      return;
    }
    // If the tokens have changed meanwhile, the answer is out of date, and another check is under way.
    if (!this.#sessions.has(session) || verifier !== this.#verifier || token !== session.token) return;
    if (access === undefined) return this.#revoke(session, "the token is not valid any more");
    // The name decides which `direct:NAME` the client may read, and which jobs and subscriptions belong to it.
    if (access.name !== session.name) return this.#revoke(session, "the token has another name now");
    if (access.mustSign) return this.#revoke(session, SIGNED_ONLY_REASON);
    await this.#applyAccess(session, access);
  }

  async #applyAccess(session: WatchedSession, access: Access): Promise<void> {
    this.#scheduleExpiry(session, access);
    if (session.client !== undefined) this.limiter.assignAccount(session.client, access);
    await session.listener(access);
  }

  #scheduleExpiry(session: WatchedSession, access: Access): void {
    const { expires } = access;
    clearTimeout(session.timer);
    if (expires === undefined) return;
    session.timer = setTimeout(() => {
      if (expires > Date.now()) this.#scheduleExpiry(session, access);
      else this.#revoke(session, "the token has expired");
    }, Math.min(expires - Date.now(), MAX_TIMER_MS));
  }

  #revoke(session: WatchedSession, reason: string): void {
    this.#unwatch(session);
    session.listener(undefined, reason);
  }

  #unwatch(session: WatchedSession): void {
    clearTimeout(session.timer);
    this.#sessions.delete(session);
  }
}

/** Returns the permissions of a token, or the reason to refuse it. */
async function verifyToken(verifier: TokenVerifier | undefined, token: string): Promise<Access | string> {
  let refusal = "this hub does not know that token, or it has expired; ask its operator for one";
  const access = await verifier?.authenticate(token, (reason) => refusal = `${TOKEN_REFUSAL_PREFIX}${reason}`);
  if (access?.name === ANONYMOUS) return `${TOKEN_REFUSAL_PREFIX}the name "${ANONYMOUS}" is reserved; use another`;
  return access ?? refusal;
}

/**
 * Checks that a client may publish on a topic.
 *
 * @param isVerified whether the event has a valid signature
 * @throws {HttpError} If the client lacks the permission.
 */
export function checkMayPublish(access: Access | undefined, topic: string, isVerified = false): void {
  if (access?.mayPublish(topic, isVerified) === false) throw createRefusal(access, `publish ${JSON.stringify(topic)}`);
}

/**
 * Checks that a client may delay or repeat an event, if its options ask for that.
 *
 * @throws {BusError} If the client lacks the permission.
 */
export function checkMaySchedule(access: Access | undefined, topic: string, options: PublishOptions): void {
  if (!isScheduled(options) || access?.maySchedule(topic) !== false) return;
  throw new BusError(
    "forbidden",
    `${formatClientName(access)} may not schedule ${JSON.stringify(topic)}: its token needs schedule=FILTER`,
  );
}

/** Whether a client may list and cancel a delayed or a recurring event. Only its author and a full token may. */
export function mayManageSchedule(access: Access | undefined, bus: Bus, author: string | undefined): boolean {
  if (access === undefined || access.mayDoEverything) return true;
  // If the bus is another hub, the authors are the names of its tokens.
  return bus.capabilities.publishedBy && author !== undefined && author === access.name;
}

/**
 * Whether a client may read a delayed or recurring event. Even a full token may not read the `direct:NAME` between two
 * others.
 */
export function mayReadSchedule(access: Access | undefined, bus: Bus, { topic, headers }: EventParts): boolean {
  const author = headers?.[PUBLISHED_BY];
  if (access === undefined) return true;
  return mayManageSchedule(access, bus, author) && (author === access.name || access.mayRead(topic));
}

/**
 * Checks that a client may subscribe to a filter.
 *
 * @throws {HttpError} If the client lacks the permission.
 */
export function checkMaySubscribe(access: Access | undefined, filter: string): void {
  const refusal = findSubscribeRefusal(access, filter);
  if (refusal !== undefined) throw new HttpError(403, refusal);
}

/**
 * Checks that a client may read the metrics. They count events of all topics.
 *
 * @throws {HttpError} If the client lacks the permission.
 */
export function checkMayReadMetrics(access: Access | undefined): void {
  if (access?.maySubscribe(">") === false) {
    throw createRefusal(access, 'read metrics: this needs the permission to subscribe to ">"');
  }
}

/** Whether a client may see the IP addresses of others. Without tokens, it must be on the hub's machine. */
export function mayReadAddresses(access: Access | undefined, address: string | undefined): boolean {
  return access?.mayDoEverything ?? isLoopback(address ?? "");
}

/**
 * Checks that a client may see which others are connected. The list shows their topics and their work groups.
 *
 * @throws {HttpError} If the client lacks the permission.
 */
export function checkMayListConnections(access: Access | undefined): void {
  if (access?.mayDoEverything === false) throw createRefusal(access, "list connections: this needs all permissions");
}

/**
 * Checks that a client may use a work group.
 *
 * @throws {HttpError} If the client lacks the permission.
 */
export function checkMayWork(access: Access | undefined, group: string): void {
  if (access?.mayWork(group) === false) throw createRefusal(access, `work in the group ${JSON.stringify(group)}`);
}

function createRefusal(access: Access, action: string): HttpError {
  return new HttpError(403, `${formatClientName(access)} may not ${action}`);
}

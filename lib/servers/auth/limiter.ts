/**
 * Per-user rate limits and quotas for restricted tokens, so that one user cannot starve the others.
 *
 * A request over HTTP that exceeds a rate is refused. A connection is throttled instead, as in Kafka: a refusal would
 * reorder its events, or lose those of a client that awaits no answer.
 *
 * @module
 */
import type { Bus, PublishOptions } from "../../core/bus/bus.ts";
import { type AuthoredEvent, listWithAuthors } from "../../core/bus/delayed.ts";
import type { BatchEvent, PublishResult } from "../../core/bus/publish/batch.ts";
import { isScheduled } from "../../core/bus/publish/options.ts";
import { deriveScheduleId, resolveRecurrence } from "../../core/bus/publish/recurrence.ts";
import type { EventHeaders } from "../../core/event/event.ts";
import { toPayloadBytes } from "../../core/event/payload.ts";
import { Account, type Client } from "../../platform/async/fair_share.ts";
import { runInWindow, Semaphore } from "../../platform/async/semaphore.ts";
import { measureUtf8 } from "../../platform/encoding/bytes.ts";
import { BusError, RefusedEventError } from "../../platform/errors/bus_error.ts";
import { throttleLog } from "../../platform/network/accept.ts";
import { toError } from "../../platform/runtime/errors.ts";
import type { Access } from "./access.ts";

/**
 * The rate limits and quotas of one user, who is identified by the name of a token. Each is a positive number;
 * `Infinity` lifts it.
 */
export interface ClientLimits {
  /**
   * Events that the user may publish per second. After a pause, a burst of five seconds' worth is allowed.
   *
   * @default {1_000}
   */
  readonly events?: number;
  /**
   * Decoded bytes of payloads and headers that the user may publish per second, with the same burst as `events`.
   *
   * @default {1_048_576}
   */
  readonly bytes?: number;
  /**
   * Maximum number of the user's WebSockets, MQTT connections, event streams, and requests that wait for an event.
   *
   * @default 100, or a quarter of `maxConnections` if that is less
   */
  readonly connections?: number;
  /**
   * Maximum number of the user's pending delayed and recurring events.
   *
   * @default {100}
   */
  readonly schedules?: number;
  /**
   * Maximum total payload bytes of the user's pending delayed and recurring events.
   *
   * @default {1_048_576}
   */
  readonly scheduledBytes?: number;
  /**
   * Percent of the server's time that the user's requests may take; beyond that, they wait. At any value, all of the
   * user's connections together get as many turns as one other client.
   *
   * @default {50}
   */
  readonly cpu?: number;
}

/** Options of a {@linkcode ClientLimiter}: the default limits of each user, and exceptions. */
export interface ClientLimiterOptions extends ClientLimits {
  /** Limits that override the defaults, by user name. */
  readonly names?: Readonly<Record<string, ClientLimits>>;
  /** The server's limit of connections, from which the default of `connections` follows. */
  readonly maxConnections?: number;
  /** Receives a message when a user hits a limit, at most once a minute for each limit. */
  readonly log?: (message: string) => void;
}

/** An event that a client asks to publish. */
export interface ClientEvent extends BatchEvent {
  /** The options as the bus gets them. */
  readonly options: PublishOptions;
}

/** A user with limits. All connections of one name share the same object. */
export interface LimitedUser {
  /** Maximum number of filters of all the user's connections together. */
  readonly maxFilters: number;
}

/** The error for a user who has hit a limit. Over HTTP, the status is 429. */
export class LimitError extends BusError {
  readonly retryAfterMs: number;

  constructor(message: string, retryAfterMs: number) {
    super("overloaded", message);
    this.retryAfterMs = retryAfterMs;
  }
}

/** For each limit: its word on the command line and in metrics, and its unit. */
const LIMITS = {
  events: ["events", "events a second"],
  bytes: ["bytes", "bytes a second"],
  connections: ["connections", "connections"],
  schedules: ["schedules", "pending schedules"],
  scheduledBytes: ["scheduled-bytes", "bytes in pending schedules"],
  cpu: ["cpu", "percent of the server's time"],
} as const satisfies Record<keyof ClientLimits, unknown>;

const BURST_MS = 5000;

/** Number of bodies of a name that a server reads and decodes at once. */
const MAX_ACTIVE_UPLOADS = 4;

/**
 * Average number of filters that a user may have per connection. Without a limit, 100 WebSockets with 10,000 filters
 * each would take the whole quota of a hub.
 */
const MEAN_FILTERS_PER_CONNECTION = 500;
const DEFAULT_CONNECTIONS = 100;

/**
 * The retry delay to suggest when a connection or schedule limit is hit, since the server cannot know when one will
 * end.
 */
const RETRY_AFTER_MS = 5000;

/** Time between two removals of the names that use nothing, in milliseconds. */
const SWEEP_INTERVAL_MS = 60_000;

/** The resources that one name uses. */
class Usage implements LimitedUser {
  readonly name: string;
  readonly limits: Required<ClientLimits>;
  readonly account: Account;
  /** Two token buckets, each as the time at which it is full again (GCRA). */
  readonly refilledAt = { events: 0, bytes: 0 };
  connections = 0;
  readonly uploads = new Semaphore(MAX_ACTIVE_UPLOADS);
  /** The sizes of the user's schedules, by id. Some may have been published or cancelled since `listedAt`. */
  schedules: Map<string, number> | undefined;
  listedAt = 0;
  readonly scheduleMutex = new Semaphore(1);

  constructor(name: string, limits: Required<ClientLimits>, onThrottled: (usage: Usage) => void) {
    this.name = name;
    this.limits = limits;
    this.account = new Account(limits.cpu / 100, () => onThrottled(this));
  }

  /** The rate whose bucket is emptier, and the time until it admits an event. */
  findDelay(): { readonly rate: "events" | "bytes"; readonly delayMs: number } {
    const rate = this.refilledAt.events > this.refilledAt.bytes ? "events" : "bytes";
    return { rate, delayMs: Math.max(0, this.refilledAt[rate] - BURST_MS - performance.now()) };
  }

  /** Takes tokens from the buckets. A bucket can go into debt, so no event or batch is too large for it. */
  charge(events: number, bytes: number): void {
    const { refilledAt, limits } = this;
    const now = performance.now();
    refilledAt.events = Math.max(refilledAt.events, now) + 1000 * events / limits.events;
    refilledAt.bytes = Math.max(refilledAt.bytes, now) + 1000 * bytes / limits.bytes;
  }

  /** Returns the limit that a further schedule would exceed, if any. */
  findScheduleLimit(bytes: number, replacedId: string): "schedules" | "scheduledBytes" | undefined {
    const others = [...this.schedules ?? []].filter(([id]) => id !== replacedId);
    if (others.length >= this.limits.schedules) return "schedules";
    const totalBytes = others.reduce((sum, [, size]) => sum + size, bytes);
    return totalBytes > this.limits.scheduledBytes ? "scheduledBytes" : undefined;
  }

  loadSchedules(events: readonly AuthoredEvent[]): void {
    const own = events.filter(({ author }) => author === this.name);
    this.schedules = new Map(own.map(({ id, size = 0 }) => [id, size]));
  }

  get maxFilters(): number {
    return MEAN_FILTERS_PER_CONNECTION * Math.max(DEFAULT_CONNECTIONS, this.limits.connections);
  }

  get isIdle(): boolean {
    const { events, bytes } = this.refilledAt;
    const requests = this.connections + this.uploads.size + this.scheduleMutex.size;
    return requests === 0 && Math.max(events, bytes) < performance.now();
  }
}

/**
 * The limits of the users with restricted tokens. Servers of one bus that share an instance count together. A full
 * token has no limits. On a server with tokens, all clients without one are the user `anonymous`.
 *
 * @example
 * ```ts
 * import { MemoryBus } from "@ollie/ollie";
 * import { ClientLimiter, serveHub, Tokens } from "@ollie/ollie/hub";
 *
 * await using bus = new MemoryBus();
 * const tokens = await Tokens.parse("s3cret ann pub=chat:garden\nt0ken importer pub=order.>");
 * const limiter = new ClientLimiter({ events: 20, names: { importer: { events: Infinity } } });
 * await using served = await serveHub(bus, { port: 0, tokens, limiter });
 * ```
 */
export class ClientLimiter {
  readonly #defaults: Required<ClientLimits>;
  readonly #limitsByName: ReadonlyMap<string, Required<ClientLimits>>;
  readonly #log: (kind: string, message: string) => void;
  readonly #usageByName = new Map<string, Usage>();
  readonly #hits = new Map<string, number>(Object.values(LIMITS).map(([word]) => [word, 0]));
  #sweptAt = performance.now();
  /**
   * The last listing of the bus's schedules. A listing reads each schedule, so a user's first schedule is counted from
   * this one.
   */
  #lastListing: readonly AuthoredEvent[] | undefined;

  /**
   * Creates a limiter, and checks the limits.
   *
   * @throws {RangeError} If a limit is not a positive number.
   */
  constructor(options: ClientLimiterOptions = {}) {
    const { names = {}, maxConnections = Infinity, log = () => {} } = options;
    const connections = Math.min(DEFAULT_CONNECTIONS, Math.max(1, Math.floor(maxConnections / 4)));
    const bytes = 1024 * 1024;
    const defaults = { events: 1000, bytes, connections, schedules: 100, scheduledBytes: bytes, cpu: 50 };
    this.#defaults = resolveLimits(options, defaults);
    this.#limitsByName = new Map(
      Object.entries(names).map(([name, limits]) => [name, resolveLimits(limits, this.#defaults)]),
    );
    this.#log = throttleLog(log);
  }

  /** How often each limit has refused or delayed a client, by its word in `--limit`. */
  get hits(): ReadonlyMap<string, number> {
    return this.#hits;
  }

  /**
   * Counts the events of a request.
   *
   * @throws {BusError} With `overloaded`, if the name has exceeded a rate. The events then do not count.
   */
  admitEvents(access: Access | undefined, events: number, bytes: number): void {
    const usage = this.#findUsage(access);
    if (usage === undefined) return;
    const { rate, delayMs } = usage.findDelay();
    if (delayMs > 0) throw new LimitError(`cannot publish: ${this.#recordHit(usage, rate, "slow down")}`, delayMs);
    usage.charge(events, bytes);
  }

  /** Counts the next event of a connection. Returns how long that must wait, in milliseconds. */
  reserveEvent(access: Access | undefined, bytes: number): number {
    const usage = this.#findUsage(access);
    if (usage === undefined) return 0;
    const { rate, delayMs } = usage.findDelay();
    if (delayMs > 0) this.#recordHit(usage, rate, "slow down");
    usage.charge(1, bytes);
    return delayMs;
  }

  /**
   * Checks that a client may open a further connection.
   *
   * @throws {BusError} With `overloaded`, if it may not.
   */
  checkConnections(access: Access | undefined): void {
    const usage = this.#findUsage(access);
    if (usage === undefined || usage.connections < usage.limits.connections) return;
    throw new LimitError(`cannot connect: ${this.#recordHit(usage, "connections", "close one")}`, RETRY_AFTER_MS);
  }

  /** Returns the user that a client counts for in a server's quotas; `undefined` if it has no limits. */
  findUser(access: Access | undefined): LimitedUser | undefined {
    return this.#findUsage(access);
  }

  /**
   * Charges the further time of a client to its name. A client without limits gets an account of its own.
   *
   * @ignore Only a server has clients.
   */
  assignAccount(client: Client, access: Access | undefined): void {
    client.account = this.#findUsage(access)?.account ?? client.ownAccount;
  }

  /** Counts a connection, until the first call of the returned function. */
  addConnection(access: Access | undefined): () => void {
    let usage = this.#findUsage(access);
    if (usage !== undefined) usage.connections++;
    return () => {
      if (usage !== undefined) usage.connections--;
      usage = undefined;
    };
  }

  /**
   * Calls `read` for a large body, which takes memory and time before it can count towards a rate. A name has a few
   * such uploads at once. Each further one waits, and counts as a connection.
   *
   * @throws {BusError} With `overloaded`, if the name has too many connections for that.
   */
  async limitUploads(access: Access | undefined, read: () => Promise<Uint8Array>): Promise<Uint8Array> {
    const usage = this.#findUsage(access);
    if (usage === undefined) return await read();
    if (usage.uploads.size < MAX_ACTIVE_UPLOADS) return await usage.uploads.run(read);
    this.checkConnections(access);
    return await usage.uploads.run(read).finally(this.addConnection(access));
  }

  /**
   * Calls `publish` for a batch, within its name's window at the bus. A schedule must be alone in its batch. For a
   * limited user, the limiter first counts the pending schedules. The new one fails with `overloaded` if they are too
   * many, and with `unsupported` if the bus cannot count them.
   */
  limitBatch(
    access: Access | undefined,
    bus: Bus,
    events: readonly ClientEvent[],
    publish: () => Promise<PublishResult[]>,
  ): Promise<PublishResult[]> {
    const [event] = events;
    const usage = isScheduled(event.options) ? this.#findUsage(access) : undefined;
    if (usage === undefined) return runInWindow(events.length, publish);
    const requestedAt = performance.now();
    return usage.scheduleMutex.run(async () => {
      const payload = toPayloadBytes(event.topic, event.payload);
      await this.#checkSchedules(usage, bus, { ...event, payload }, requestedAt);
      const [result] = await publish();
      if (result instanceof Error) return [result];
      // A retry gets the id of its first attempt, whatever its payload is. The listing at a limit corrects the size.
      usage.schedules?.set(result.id, Math.max(payload.length, usage.schedules.get(result.id) ?? 0));
      return [result];
    }).catch((error) => [toError(error)]);
  }

  async #checkSchedules(
    usage: Usage,
    bus: Bus,
    { topic, payload, options }: ClientEvent & { readonly payload: Uint8Array },
    requestedAt: number,
  ): Promise<void> {
    const failure = `cannot schedule ${JSON.stringify(topic)}`;
    if (bus.later === undefined || !bus.capabilities.publishedBy) {
      const remedy = "serve a directory, a database, or NATS with a stream";
      throw new RefusedEventError(`${failure}: this bus cannot list a client's schedules; ${remedy}`, {
        code: "unsupported",
      });
    }
    if (payload.length > usage.limits.scheduledBytes) {
      throw new RefusedEventError(`${failure}: ${this.#recordHit(usage, "scheduledBytes", "shorten the payload")}`);
    }
    const replacedId = deriveScheduleId(topic, payload, { ...options, ...resolveRecurrence(topic, options) });
    if (usage.schedules === undefined) usage.loadSchedules(this.#lastListing ??= await listWithAuthors(bus));
    // One listing serves all requests that have waited for it.
    if (usage.findScheduleLimit(payload.length, replacedId) !== undefined && usage.listedAt <= requestedAt) {
      usage.listedAt = performance.now();
      usage.loadSchedules(this.#lastListing = await listWithAuthors(bus));
    }
    const limit = usage.findScheduleLimit(payload.length, replacedId);
    if (limit === undefined) return;
    throw new LimitError(`${failure}: ${this.#recordHit(usage, limit, "cancel one")}`, RETRY_AFTER_MS);
  }

  /** Counts and logs that a name has met a limit. Returns the reason and the remedy for the client. */
  #recordHit({ name, limits }: Usage, limit: keyof ClientLimits, remedy: string): string {
    const [word, unit] = LIMITS[limit];
    const reason = `${JSON.stringify(name)} is limited to ${limits[limit]} ${unit}`;
    this.#hits.set(word, (this.#hits.get(word) ?? 0) + 1);
    this.#log(word, `${reason}, and wants more; --limit ${word}=N changes that`);
    return `${reason}; ${remedy}, or ask the operator for a higher --limit ${word}=N`;
  }

  #findUsage(access: Access | undefined): Usage | undefined {
    if (access?.name === undefined || access.mayDoEverything) return undefined;
    const { name } = access;
    let usage = this.#usageByName.get(name);
    if (usage === undefined) {
      this.#sweep();
      const limits = this.#limitsByName.get(name) ?? this.#defaults;
      usage = new Usage(name, limits, (throttled) => this.#recordHit(throttled, "cpu", "slow down"));
      this.#usageByName.set(name, usage);
    }
    return usage;
  }

  #sweep(): void {
    if (performance.now() - this.#sweptAt < SWEEP_INTERVAL_MS) return;
    this.#sweptAt = performance.now();
    // The last listing lacks the newer schedules of the names that are removed.
    this.#lastListing = undefined;
    for (const [name, usage] of this.#usageByName) if (usage.isIdle) this.#usageByName.delete(name);
  }
}

function resolveLimits(given: ClientLimits, defaults: Required<ClientLimits>): Required<ClientLimits> {
  const limits = { ...defaults };
  // `LIMITS` has exactly the keys of that type.
  for (const limit of Object.keys(LIMITS) as (keyof ClientLimits)[]) {
    const value = limits[limit] = given[limit] ?? defaults[limit];
    if (!(value > 0)) throw new RangeError(`cannot limit ${limit} to ${value}: pass a positive number, or Infinity`);
  }
  return limits;
}

/** Returns the bytes of an event for the limits. */
export function measureEvent(payload: Uint8Array | string, headers: EventHeaders = {}): number {
  let bytes = typeof payload === "string" ? measureUtf8(payload) : payload.length;
  for (const name in headers) bytes += name.length + headers[name].length;
  return bytes;
}

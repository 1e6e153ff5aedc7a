/**
 * Per-user rate limits and quotas for restricted tokens, so that one user cannot starve the others.
 *
 * @module
 */
import { checkOptions, FUNCTION, NUMBER, OBJECT, type OptionRules } from "../../platform/runtime/options.ts";
import { throttleLog } from "../../platform/runtime/throttle_log.ts";
import { realTime } from "../../platform/time/clock.ts";
import { type ClientLimits, DEFAULT_CONNECTIONS, Usage } from "./usage.ts";

/** Options of a {@linkcode ClientLimiter}: the default limits of each user, and exceptions. */
export interface ClientLimiterOptions extends ClientLimits {
  /** Limits that override the defaults, by user name. */
  readonly names?: Readonly<Record<string, ClientLimits>> | undefined;
  /** The server's limit of connections, from which the default of `connections` follows. */
  readonly maxConnections?: number | undefined;
  /** Receives a message when a user hits a limit, at most once a minute for each limit. */
  readonly log?: ((message: string) => void) | undefined;
}

const LIMIT_RULES: OptionRules<ClientLimits> = {
  events: NUMBER,
  bytes: NUMBER,
  connections: NUMBER,
  schedules: NUMBER,
  scheduledBytes: NUMBER,
  keys: NUMBER,
  sessions: NUMBER,
  cpu: NUMBER,
};

/** For each limit: its word on the command line and in metrics, and its unit. */
const LIMITS = {
  events: ["events", "events a second"],
  bytes: ["bytes", "bytes a second"],
  connections: ["connections", "connections"],
  schedules: ["schedules", "pending schedules"],
  scheduledBytes: ["scheduled-bytes", "bytes in pending schedules"],
  keys: ["keys", "lasting keys"],
  sessions: ["sessions", "stored MQTT sessions"],
  cpu: ["cpu", "percent of the server's time"],
} as const satisfies Record<keyof ClientLimits, unknown>;

/** Time between two removals of the names that use nothing, in milliseconds. */
const SWEEP_INTERVAL_MS = 60_000;

/** The key of the method by which a `Visitor` reaches the limits. No entry point exports it. */
export const FIND_USAGE: unique symbol = Symbol("findUsage");

/**
 * The limits of the users with restricted tokens. Servers of one bus that share an instance count together. A full
 * token has no limits. On a server with tokens, all clients without one are the user `anonymous`.
 *
 * @example
 * ```ts
 * import { openBus } from "@ollie/ollie";
 * import { ClientLimiter, serveHub, Tokens } from "@ollie/ollie/hub";
 *
 * await using bus = await openBus("mem:");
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
  #sweptAt = realTime.now();

  /**
   * Creates a limiter, and checks the limits.
   *
   * @throws {RangeError} If a limit is not a positive number.
   */
  constructor(options: ClientLimiterOptions = {}) {
    checkOptions("create a limiter", options, { ...LIMIT_RULES, names: OBJECT, maxConnections: NUMBER, log: FUNCTION });
    const { names = {}, maxConnections = Infinity, log = () => {} } = options;
    for (const [name, limits] of Object.entries(names)) checkOptions(`limit ${name}`, limits, LIMIT_RULES);
    const connections = Math.min(DEFAULT_CONNECTIONS, Math.max(1, Math.floor(maxConnections / 4)));
    const bytes = 1024 * 1024;
    const defaults = {
      events: 1000,
      bytes,
      connections,
      schedules: 100,
      scheduledBytes: bytes,
      keys: 1_000_000,
      sessions: 1000,
      cpu: 50,
    };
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
   * Returns the usage of a restricted user.
   *
   * @ignore
   */
  [FIND_USAGE](name: string): Usage {
    let usage = this.#usageByName.get(name);
    if (usage === undefined) {
      this.#removeIdleUsers();
      const limits = this.#limitsByName.get(name) ?? this.#defaults;
      usage = new Usage(name, limits, (limit, remedy) => this.#recordHit(name, limit, limits[limit], remedy));
      this.#usageByName.set(name, usage);
    }
    return usage;
  }

  /** Counts and logs that a user has met a limit. Returns the reason and the remedy for the client. */
  #recordHit(name: string, limit: keyof ClientLimits, value: number, remedy: string): string {
    const [word, unit] = LIMITS[limit];
    const reason = `${JSON.stringify(name)} is limited to ${value} ${unit}`;
    this.#hits.set(word, (this.#hits.get(word) ?? 0) + 1);
    const cleanup = limit === "sessions" ? ", and ollie sessions delete frees those of offline clients" : "";
    this.#log(word, `${reason}, and has reached that limit; --limit ${word}=N changes it${cleanup}`);
    return `${reason}; ${remedy}, or ask the operator for a higher --limit ${word}=N`;
  }

  #removeIdleUsers(): void {
    if (realTime.now() - this.#sweptAt < SWEEP_INTERVAL_MS) return;
    this.#sweptAt = realTime.now();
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

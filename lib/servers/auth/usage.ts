/**
 * The resources that one restricted user takes, and the limits on them. Only a `Visitor` calls these steps.
 *
 * @module
 */
import type { BatchEvent, PublishResult, RawBus } from "../../core/bus/bus.ts";
import type { KeyQuota, KeyQuotaError } from "../../core/bus/publish/key_quota.ts";
import { DEFAULT_KEY_FOR_MS } from "../../core/bus/publish/options.ts";
import { deriveScheduleId, hashScheduleKey, resolveRecurrence } from "../../core/bus/publish/recurrence.ts";
import { toPayloadBytes } from "../../core/event/payload.ts";
import { Account } from "../../platform/async/fair_share.ts";
import { Semaphore } from "../../platform/async/semaphore.ts";
import { BusError, createEventRefusal, markPublic } from "../../platform/errors/bus_error.ts";
import { realTime } from "../../platform/time/clock.ts";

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
  readonly events?: number | undefined;
  /**
   * Decoded bytes of payloads, headers and idempotency keys that the user may publish per second, with the same burst
   * as `events`.
   *
   * @default {1_048_576}
   */
  readonly bytes?: number | undefined;
  /**
   * Maximum number of the user's WebSockets, MQTT connections, event streams, and requests that wait for an event.
   *
   * @default 100, or a quarter of `maxConnections` if that is less
   */
  readonly connections?: number | undefined;
  /**
   * Maximum number of the user's pending delayed and recurring events.
   *
   * @default {100}
   */
  readonly schedules?: number | undefined;
  /**
   * Maximum total payload bytes of the user's pending delayed and recurring events.
   *
   * @default {1_048_576}
   */
  readonly scheduledBytes?: number | undefined;
  /**
   * Maximum number of the user's idempotency keys that last for more than two minutes.
   *
   * @default {1_000_000}
   */
  readonly keys?: number | undefined;
  /**
   * Maximum number of the user's MQTT sessions that the bus stores.
   *
   * @default {1000}
   */
  readonly sessions?: number | undefined;
  /**
   * Percent of the server's time that the user's requests may take; beyond that, they wait. At any value, all of the
   * user's connections together get as many turns as one other client.
   *
   * @default {50}
   */
  readonly cpu?: number | undefined;
}

/** The error for a restricted user who must retry later. Over HTTP, the status is 429. */
export class LimitError extends BusError {
  readonly retryAfterMs: number;

  constructor(message: string, retryAfterMs: number = RETRY_AFTER_MS) {
    super("overloaded", markPublic(message));
    this.retryAfterMs = retryAfterMs;
  }
}

/** The retry delay to suggest if the server cannot know when a limit will allow more. */
const RETRY_AFTER_MS = 5000;

const BURST_MS = 5000;

/** Number of bodies of a user that a server reads and decodes at once. */
const MAX_ACTIVE_UPLOADS = 4;

/** Default maximum number of a user's connections. */
export const DEFAULT_CONNECTIONS = 100;

/**
 * Average number of filters that a user may have per connection. Without a limit, 100 WebSockets with 10,000 filters
 * each would take the whole quota of a hub.
 */
const MEAN_FILTERS_PER_CONNECTION = 500;

/** The usage of one user. All clients with the user's name share it. */
export class Usage {
  /** The account that pays for the time of the user's clients. */
  readonly account: Account;
  readonly #name: string;
  readonly #limits: Required<ClientLimits>;
  readonly #recordHit: (limit: keyof ClientLimits, remedy: string) => string;
  /** Two token buckets, each as the time at which it is full again (GCRA). */
  readonly #refilledAt = { events: 0, bytes: 0 };
  #connections = 0;
  readonly #uploads = new Semaphore(MAX_ACTIVE_UPLOADS);
  readonly #scheduleMutex = new Semaphore(1);

  /** @param recordHit counts that the user has met a limit, and returns the reason and the remedy for the client */
  constructor(
    name: string,
    limits: Required<ClientLimits>,
    recordHit: (limit: keyof ClientLimits, remedy: string) => string,
  ) {
    this.#name = name;
    this.#limits = limits;
    this.#recordHit = recordHit;
    this.account = new Account(limits.cpu / 100, () => recordHit("cpu", "slow down"));
  }

  /** Maximum number of filters of all the user's connections together. */
  get maxFilters(): number {
    return MEAN_FILTERS_PER_CONNECTION * Math.max(DEFAULT_CONNECTIONS, this.#limits.connections);
  }

  /** Whether a new object would have the same state. */
  get isIdle(): boolean {
    const { events, bytes } = this.#refilledAt;
    const requests = this.#connections + this.#uploads.size + this.#scheduleMutex.size;
    return requests === 0 && Math.max(events, bytes) < realTime.now();
  }

  /**
   * Charges events that must not wait.
   *
   * @throws {LimitError} If the user has exceeded a rate. The events then do not count.
   */
  charge(events: number, bytes: number): void {
    const { rate, delayMs } = this.#findDelay();
    if (delayMs > 0) throw new LimitError(`cannot publish: ${this.#recordHit(rate, "slow down")}`, delayMs);
    this.#takeTokens(events, bytes);
  }

  /** Charges one event, and returns how long it must wait, in milliseconds. */
  reserve(bytes: number): number {
    const { rate, delayMs } = this.#findDelay();
    if (delayMs > 0) this.#recordHit(rate, "slow down");
    this.#takeTokens(1, bytes);
    return delayMs;
  }

  /** Returns the rate whose bucket is emptier, and the time until it admits an event. */
  #findDelay(): { readonly rate: "events" | "bytes"; readonly delayMs: number } {
    const rate = this.#refilledAt.events > this.#refilledAt.bytes ? "events" : "bytes";
    return { rate, delayMs: Math.max(0, this.#refilledAt[rate] - BURST_MS - realTime.now()) };
  }

  /** A bucket can go into debt, so no event or batch is too large for it. */
  #takeTokens(events: number, bytes: number): void {
    const refilledAt = this.#refilledAt;
    const now = realTime.now();
    refilledAt.events = Math.max(refilledAt.events, now) + 1000 * events / this.#limits.events;
    refilledAt.bytes = Math.max(refilledAt.bytes, now) + 1000 * bytes / this.#limits.bytes;
  }

  /** @throws {LimitError} If the user may open no further connection. */
  checkConnections(): void {
    if (this.#connections < this.#limits.connections) return;
    throw new LimitError(`cannot connect: ${this.#recordHit("connections", "close one")}`);
  }

  /** Counts a connection, until the first call of the returned function. */
  addConnection(): () => void {
    let isOpen = true;
    this.#connections++;
    return () => {
      if (isOpen) this.#connections--;
      isOpen = false;
    };
  }

  /**
   * Calls `read` once the user has few other uploads. While it waits, it counts as a connection.
   *
   * @throws {LimitError} If the user has too many connections for that.
   */
  async limitUpload(read: () => Promise<Uint8Array>): Promise<Uint8Array> {
    if (this.#uploads.size < MAX_ACTIVE_UPLOADS) return await this.#uploads.run(read);
    this.checkConnections();
    return await this.#uploads.run(read).finally(this.addConnection());
  }

  /** Returns the quota for a key of the user. The rate alone limits keys that last for the default time or less. */
  findKeyQuota(keyForMs = 0): KeyQuota | undefined {
    if (keyForMs <= DEFAULT_KEY_FOR_MS || this.#limits.keys === Infinity) return undefined;
    // The count outlives an erasure, so it must not have the name.
    return { user: hashScheduleKey("", this.#name), limit: this.#limits.keys };
  }

  /** Maximum number of the user's stored sessions. */
  get maxSessions(): number {
    return this.#limits.sessions;
  }

  /** Counts that the bus has refused a session of the user, and returns the error for the client. */
  recordFullSessions(): LimitError {
    return new LimitError(`cannot keep a session: ${this.#recordHit("sessions", "connect with a clean session")}`);
  }

  /** Counts that the bus has refused a key of the user, and returns the error for the client. */
  recordFullKeyQuota({ topic }: KeyQuotaError): LimitError {
    const reason = this.#recordHit("keys", "wait until some expire");
    return new LimitError(`cannot publish ${JSON.stringify(topic)}: ${reason}`);
  }

  /**
   * Calls `publish` for a delayed or recurring event, if the user's pending ones leave room for it.
   *
   * @throws {LimitError} If they do not.
   * @throws {RefusedEventError} If the event alone is too large, or the bus cannot list the user's schedules.
   */
  limitSchedule(bus: RawBus, event: BatchEvent, publish: () => Promise<PublishResult[]>): Promise<PublishResult[]> {
    return this.#scheduleMutex.run(async () => {
      await this.#checkSchedules(bus, event);
      return await publish();
    });
  }

  async #checkSchedules({ later, capabilities }: RawBus, { topic, payload, options = {} }: BatchEvent): Promise<void> {
    const failure = `cannot schedule ${JSON.stringify(topic)}`;
    if (later === undefined || !capabilities.publishedBy) {
      const remedy = "serve a directory, a SQLite bus, or NATS";
      throw createEventRefusal("unsupported", `${failure}: this bus cannot list a client's schedules; ${remedy}`);
    }
    const { schedules, scheduledBytes } = this.#limits;
    if (schedules === Infinity && scheduledBytes === Infinity) return;
    const bytes = toPayloadBytes(topic, payload);
    if (bytes.length > scheduledBytes) {
      throw createEventRefusal("refused", `${failure}: ${this.#recordHit("scheduledBytes", "shorten the payload")}`);
    }
    const replacedId = deriveScheduleId(topic, bytes, { ...options, ...resolveRecurrence(topic, options) });
    const others = (await later.list({ author: this.#name })).filter(({ id }) => id !== replacedId);
    if (others.length >= schedules) throw new LimitError(`${failure}: ${this.#recordHit("schedules", "cancel one")}`);
    if (others.reduce((sum, { size }) => sum + size, bytes.length) > scheduledBytes) {
      throw new LimitError(`${failure}: ${this.#recordHit("scheduledBytes", "cancel one")}`);
    }
  }
}

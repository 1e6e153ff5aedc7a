/**
 * The bus `mem:`, which exists as long as its process, and does not store events. Each subscriber has a queue, and its
 * subscription fails if the queue overflows, so that no event is lost silently.
 *
 * Its work groups need `node:sqlite`, which a browser lacks.
 *
 * @module
 */
import { AbstractBus } from "../../core/bus/abstract_bus.ts";
import type { Published, RawPublishOptions, RawSubscribeOptions, RawSubscription } from "../../core/bus/bus.ts";
import { type Capabilities, NO_CAPABILITIES } from "../../core/bus/capabilities.ts";
import type { DelayedEvents } from "../../core/bus/delayed.ts";
import { generateIdentity } from "../../core/bus/identity.ts";
import { checkCapabilities } from "../../core/bus/publish/options.ts";
import { LiveBudget, QueuedEvent, QueuedSubscription, Tap } from "../../core/bus/subscription/queued.ts";
import { NOTHING_PRUNED, type Pruned, type PruneOptions } from "../../core/bus/upkeep.ts";
import { RawEvent } from "../../core/event/event.ts";
import { findExpiry, hasPassed, isRetained, ORIGIN_HEADER } from "../../core/event/headers.ts";
import { compileFilters, FilterTree } from "../../core/filter/filter.ts";
import type { Jobs, RawWorkGroups, RawWorkOptions } from "../../core/work/work.ts";
import { notifyInBatches, yieldToEventLoop } from "../../platform/async/event_loop.ts";
import {
  createEventRefusal,
  createPublicError,
  RefusedEventError,
  wrapError,
} from "../../platform/errors/bus_error.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import { Sqlite } from "../../platform/sqlite/sqlite.ts";
import { type Clock, createIncreasingClock, formatTime, systemClock } from "../../platform/time/clock.ts";
import { measureStoredEvent } from "../store/event_table.ts";
import { cancelSchedule, checkEvent, Ledger, LEDGER_SCHEMA, type NewEvent } from "../store/ledger.ts";
import { Schedules } from "../store/schedules.ts";
import { StoredGroups } from "../store/work/groups.ts";
import { Workers } from "../store/work/workers.ts";
import { MemoryHost } from "./memory_host.ts";
import { RecentKeys } from "./recent_keys.ts";
import "../../platform/time/register_croner.ts";

const CAPABILITIES: Capabilities = {
  ...NO_CAPABILITIES,
  headers: true,
  publishedBy: true,
  deduplication: true,
  scheduling: true,
  expiry: true,
  work: true,
  priority: true,
};

/** Upper bound of the bytes that the tables of an empty ledger take. */
const EMPTY_LEDGER_BYTES = 16 * 1024;

/** Options of a {@linkcode MemoryBus}. */
export interface MemoryBusOptions {
  /**
   * Maximum bytes queued for one subscriber, of all delayed events, and of all retained ones. An event counts as its
   * payload and about 256 bytes; a retained one with its topic and headers, too. All subscribers and work groups together
   * may have 16 times as many, but at most 64 MiB or four times as many, whichever is more. In a server, that rises
   * with its `memoryBytes`.
   * Beyond that, those with the most bytes lose their events, and get a
   * {@linkcode SlowConsumerError}. It also bounds the idempotency keys, of which the oldest are then forgotten early.
   *
   * @default {16_777_216}
   */
  readonly maxQueueBytes?: number | undefined;
  /**
   * Returns the time of publication.
   *
   * @default the system's clock
   */
  readonly clock?: Clock | undefined;
}

/**
 * A bus within one process.
 *
 * @example
 * ```ts
 * import { MemoryBus } from "@ollie/ollie/unstable/backend";
 * import assert from "node:assert/strict";
 *
 * await using bus = new MemoryBus();
 * await using colors = bus.subscribe("color");
 * await bus.publish("color", "red");
 * const { value } = await colors.next();
 * assert.equal(value?.text(), "red");
 * ```
 */
export class MemoryBus extends AbstractBus {
  /** @ignore Only the MQTT server reads it. */
  readonly tap: Tap;
  readonly #subscriptionsByFilter = new FilterTree<QueuedSubscription>();
  readonly #subscriptions = new Set<QueuedSubscription>();
  /** The retained events by topic. */
  readonly #retained = new Map<string, RawEvent>();
  #retainedBytes = 0;
  /** No retained event expires before this time. */
  #firstRetainedExpiry = Infinity;
  readonly #budget: LiveBudget;
  readonly #clock: Clock;
  readonly #identity = generateIdentity();
  readonly #host: MemoryHost;
  readonly #workers: Workers;
  /** The work groups. They exist as long as the bus, also without workers. They need `node:sqlite`. */
  readonly groups: RawWorkGroups;
  /** The delayed events. They need `node:sqlite`, and are cancelled when the bus closes. */
  readonly later: DelayedEvents;
  readonly #schedules: Schedules;
  readonly #keys: RecentKeys;
  /** The database of the schedules, from the first one on. */
  #ledger: Sqlite | undefined;
  #isClosed = false;
  #publishedCount = 0;

  /** Creates a bus that is separate from all others. */
  constructor(options: MemoryBusOptions = {}) {
    super();
    this.#budget = new LiveBudget(options.maxQueueBytes);
    this.tap = new Tap(this.#budget);
    this.#host = new MemoryHost(this.#budget, (topic, payload) => this.publish(topic, payload));
    this.#workers = new Workers(this.#host);
    this.groups = new StoredGroups(this.#host, () => this.#schedules.listOverdueTopics());
    this.#clock = createIncreasingClock(options.clock ?? systemClock);
    this.#keys = new RecentKeys(this.#budget.maxQueueBytes, this.#clock);
    this.later = this.#schedules = new Schedules({
      name: "mem:",
      clock: this.#clock,
      isPrivate: true,
      open: () => Promise.resolve(this.#ledger),
      openForScheduler: () => Promise.resolve(this.#ledger),
      change: (change) => Promise.resolve(change(this.#openLedger())),
      publish: (event) => Promise.resolve().then(() => this.#record(event)),
      toBusError: (action, error) => wrapError(error, `cannot ${action}: ${errorReason(error)}`),
    });
  }

  /** The features that need no stored events. */
  override get capabilities(): Capabilities {
    return CAPABILITIES;
  }

  /** Delivers an event to the subscribers of its topic. They share one copy of the payload. */
  override async publish(topic: string, payload: Uint8Array | string, options?: RawPublishOptions): Promise<Published> {
    return await this.#schedules.storeInOrder(checkEvent({ topic, payload, options }, this.#clock), async (event) => {
      if (options !== undefined) checkCapabilities(topic, options, this.capabilities);
      if (isRetained(event.headers)) this.#checkRetainedLimit(event);
      const published = event.schedule === undefined ? this.#record(event) : this.#schedule(event);
      // If a publisher never paused, the subscribers would have no time to read, and lose what they cannot queue.
      if (this.#budget.isCongested) await yieldToEventLoop();
      return published;
    });
  }

  #schedule(event: NewEvent): Published {
    const action = `publish ${JSON.stringify(event.topic)} later`;
    // The bus may have closed while `croner` loaded. A timer would then keep the process alive for ever.
    if (this.#isClosed) throw new RefusedEventError(`cannot ${action}: the bus was closed`, { code: "closed" });
    const sql = this.#openLedger();
    const published = sql.transaction(() => {
      const published = this.#record(event);
      const bytes = sql.readPragma("page_size") * (sql.readPragma("page_count") - sql.readPragma("freelist_count"));
      if (bytes <= this.#budget.maxQueueBytes + EMPTY_LEDGER_BYTES) return published;
      const reason = `the delayed events would take more than ${this.#budget.maxQueueBytes} bytes`;
      throw createPublicError("overloaded", `cannot ${action}: ${reason}; use a directory, or raise maxQueueBytes`);
    });
    this.#schedules.start();
    this.#schedules.wake();
    return published;
  }

  /** @throws {RefusedEventError} If this runtime has no SQLite. */
  #openLedger(): Sqlite {
    if (this.#ledger !== undefined) return this.#ledger;
    try {
      const sql = new Sqlite(":memory:");
      sql.exec(`PRAGMA page_size = 1024; ${LEDGER_SCHEMA.join(";")}`);
      return this.#ledger = sql;
    } catch (cause) {
      throw new RefusedEventError(`cannot schedule an event: ${errorReason(cause)}`, { code: "unsupported", cause });
    }
  }

  /** Publishes an event once. The ledger gets only schedules, so it needs no keys and no times of ids. */
  #record(event: NewEvent): Published {
    const { topic, origin, schedule, advance, replaces } = event;
    const key = event.key ?? (origin && event.headers?.[ORIGIN_HEADER]);
    const deliver = () => {
      if (replaces !== undefined && this.#ledger !== undefined) cancelSchedule(this.#ledger, replaces);
      return this.#deliver(event);
    };
    const deliverOnce = key === undefined ? deliver : () => this.#keys.publishOnce(topic, key, deliver);
    if (this.#ledger === undefined || (schedule ?? advance) === undefined) return deliverOnce();
    return new Ledger(this.#ledger, this.#clock, () => "").publish({ ...event, key: undefined }, deliverOnce);
  }

  #deliver({ topic, payload, headers, via, time: originalTime }: NewEvent): Published {
    const [id, time] = [String(++this.#publishedCount), formatTime(this.#clock())];
    const event = new RawEvent({ id, time, topic, payload, headers, via, originalTime });
    if (isRetained(event.headers)) this.#retain(event);
    const queued = new QueuedEvent(event);
    notifyInBatches(
      this.#subscriptionsByFilter.match(event.topic),
      (subscription, timeSlice) => subscription.deliver(queued, timeSlice),
    );
    this.tap.deliver(queued);
    this.#host.deliver(queued);
    return { id: event.id, time: event.time };
  }

  #checkRetainedLimit(event: NewEvent): void {
    const { topic, payload } = event;
    const otherTopicsBytes = this.#retainedBytes - this.#countRetainedBytes(topic);
    if (payload.length === 0 || otherTopicsBytes + measureStoredEvent(event) <= this.#budget.maxQueueBytes) return;
    if (hasPassed(this.#firstRetainedExpiry)) {
      this.#firstRetainedExpiry = Infinity;
      // This drops the expired events, and keeps the order of the others.
      for (const other of [...this.#retained.values()]) this.#retain(other);
      return this.#checkRetainedLimit(event);
    }
    throw createEventRefusal(
      "refused",
      `cannot retain ${JSON.stringify(topic)}: other retained events take ${otherTopicsBytes} bytes; ` +
        "clear some, use a directory, or raise maxQueueBytes",
    );
  }

  #retain(event: RawEvent): void {
    this.#retainedBytes -= this.#countRetainedBytes(event.topic);
    this.#retained.delete(event.topic);
    const expires = findExpiry(event) ?? Infinity;
    if (event.payload.length === 0 || hasPassed(expires)) return;
    this.#firstRetainedExpiry = Math.min(this.#firstRetainedExpiry, expires);
    this.#retained.set(event.topic, event);
    this.#retainedBytes += measureStoredEvent(event);
  }

  #countRetainedBytes(topic: string): number {
    const event = this.#retained.get(topic);
    return event === undefined ? 0 : measureStoredEvent(event);
  }

  /**
   * Subscribes to live events, and to the retained ones before them. If a subscriber's queue overflows, `next()`
   * rejects with a {@linkcode SlowConsumerError} after the last queued event.
   *
   * @throws {BusError} If `from` asks for stored events, which this bus does not keep.
   */
  protected override subscribeTo(filters: readonly string[], options: RawSubscribeOptions): RawSubscription {
    const { from = "now" } = options;
    if (from !== "now" && from !== "retained") {
      throw createPublicError(
        "unsupported",
        "a mem: bus keeps no events, so it has none to replay: " +
          "subscribe from now, or use a directory or a SQLite bus",
      );
    }
    const subscription = new QueuedSubscription(this.#budget, options, () => {
      for (const filter of filters) this.#subscriptionsByFilter.delete(filter, subscription);
      this.#subscriptions.delete(subscription);
    });
    for (const filter of filters) this.#subscriptionsByFilter.add(filter, subscription);
    this.#subscriptions.add(subscription);
    subscription.begin(from === "retained" ? this.#findRetained(filters) : undefined);
    if (options.signal?.aborted) subscription.end();
    return subscription;
  }

  #findRetained(filters: readonly string[]): RawEvent[] {
    const matches = compileFilters(filters);
    return this.#retained.values().filter(({ topic }) => matches(topic)).toArray();
  }

  /** Adds a worker to a work group. */
  protected override workOn(group: string, filters: readonly string[] | undefined, options: RawWorkOptions): Jobs {
    if ((options.from ?? "now") !== "now") {
      const from = JSON.stringify(options.from);
      throw createPublicError(
        "unsupported",
        `cannot create the group ${group} with from: ${from}: a mem: bus stores no events; ` +
          "leave that option out, or use a directory or a SQLite bus",
      );
    }
    this.#host.ensureGroup({ name: group, filters: filters ?? [">"] });
    return this.#workers.work(group, filters, options);
  }

  /** Removes nothing: a bus without stored events is within any limits. So a program can be tested on it. */
  override async prune(options: PruneOptions): Promise<Pruned> {
    (await import("../store/retention/rules.ts")).checkPruneOptions(options);
    return { ...NOTHING_PRUNED };
  }

  /** Returns the identity, which each bus of this class has for itself. */
  override identity(): Promise<string> {
    return Promise.resolve(this.#identity);
  }

  /** Cancels every subscription and every worker. */
  protected override async closeBackend(): Promise<void> {
    this.#isClosed = true;
    await this.#schedules.stop();
    this.#ledger?.close();
    this.#ledger = undefined;
    await this.#workers.close();
    this.#host.close();
    for (const subscription of this.#subscriptions) subscription.end();
  }
}

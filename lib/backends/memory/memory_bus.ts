/**
 * The bus `mem:`, which exists as long as its process, and does not store events. Each subscriber has a queue, and its
 * subscription fails if the queue overflows, so that no event is lost silently.
 *
 * @module
 */
import { AbstractBus } from "../../core/bus/abstract_bus.ts";
import type { Published, PublishOptions, SubscribeOptions, Subscription } from "../../core/bus/bus.ts";
import { type Capabilities, NO_CAPABILITIES } from "../../core/bus/capabilities.ts";
import { type DelayedEvent, type DelayedEvents, generateDelayedId } from "../../core/bus/delayed.ts";
import { generateIdentity } from "../../core/bus/identity.ts";
import { loadCronSchedule } from "../../core/bus/publish/cron_schedule.ts";
import { checkCapabilities, normalizePublishOptions } from "../../core/bus/publish/options.ts";
import { createRecurrenceError, deriveScheduleId, resolveRecurrence } from "../../core/bus/publish/recurrence.ts";
import { Backlog, QueuedEvent, QueuedSubscription } from "../../core/bus/subscription/queued.ts";
import { estimateQueuedBytes, EVENT_OVERHEAD_BYTES } from "../../core/bus/subscription/subscription.ts";
import { BusEvent, type EventParts } from "../../core/event/event.ts";
import { findExpiry, hasPassed, isExpired, isRetained } from "../../core/event/headers.ts";
import { validatePayload } from "../../core/event/payload.ts";
import { checkTopic } from "../../core/event/topic.ts";
import { compileFilters, FilterTree } from "../../core/filter/filter.ts";
import type { Jobs, WorkGroups, WorkOptions } from "../../core/work/work.ts";
import { notifyInBatches, yieldToEventLoop } from "../../platform/async/event_loop.ts";
import { BusError, RefusedEventError } from "../../platform/errors/bus_error.ts";
import {
  type Clock,
  createIncreasingClock,
  formatEpochMs,
  formatTime,
  MAX_SKEW_MS,
  parseEpochMs,
  systemClock,
  type Timer,
} from "../../platform/time/clock.ts";
import { StoredGroups } from "../store/work/groups.ts";
import { Workers } from "../store/work/workers.ts";
import { MemoryHost } from "./memory_host.ts";
import "../../platform/time/register_croner.ts";

const CAPABILITIES: Capabilities = {
  ...NO_CAPABILITIES,
  headers: true,
  publishedBy: true,
  scheduling: true,
  expiry: true,
  work: true,
  priority: true,
};

/** Options of a {@linkcode MemoryBus}. */
export interface MemoryBusOptions {
  /**
   * Maximum bytes queued for one subscriber, of all delayed events, and of all retained ones. Each event counts as its
   * payload and 256 bytes. All subscribers and work groups together may have 16 times as many. Beyond that, those with
   * the most bytes lose their events, and get a {@linkcode SlowConsumerError}.
   *
   * @default {16_777_216}
   */
  readonly maxQueueBytes?: number;
  /**
   * Returns the time of publication.
   *
   * @default the system's clock
   */
  readonly clock?: Clock;
}

/**
 * A bus within one process.
 *
 * @example
 * ```ts
 * import { MemoryBus } from "@ollie/ollie";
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
  readonly #subscriptionsByFilter = new FilterTree<QueuedSubscription>();
  readonly #subscriptions = new Set<QueuedSubscription>();
  /** The retained events by topic. */
  readonly #retained = new Map<string, BusEvent>();
  #retainedBytes = 0;
  /** No retained event expires before this time. */
  #firstRetainedExpiry = Infinity;
  readonly #backlog: Backlog;
  readonly #clock: Clock;
  readonly #identity = generateIdentity();
  readonly #host: MemoryHost;
  readonly #workers: Workers;
  /** The work groups. They exist as long as the bus, also without workers. They need `node:sqlite`. */
  readonly groups: WorkGroups;
  /** The delayed events. They are cancelled when the bus closes. */
  readonly later: DelayedEvents;
  readonly #delayed: MemoryDelayedEvents;
  #publishedCount = 0;

  /** Makes a bus that is separate from all others. */
  constructor(options: MemoryBusOptions = {}) {
    super();
    this.#backlog = new Backlog(options.maxQueueBytes);
    this.#host = new MemoryHost(this.#backlog, (topic, payload) => this.publish(topic, payload));
    this.#workers = new Workers(this.#host);
    this.groups = new StoredGroups(this.#host);
    this.#clock = createIncreasingClock(options.clock ?? systemClock);
    this.later = this.#delayed = new MemoryDelayedEvents(this.#backlog.maxQueueBytes);
  }

  /** The features that need no stored events. */
  override get capabilities(): Capabilities {
    return CAPABILITIES;
  }

  /** Delivers an event to the subscribers of its topic. They share one copy of the payload. */
  override async publish(topic: string, payload: Uint8Array | string, options?: PublishOptions): Promise<Published> {
    checkTopic(topic);
    const bytes = validatePayload(topic, payload);
    const recurrence = options && resolveRecurrence(topic, options);
    const checked = normalizePublishOptions(topic, options ?? {});
    checkCapabilities(topic, checked, this.capabilities);
    const parts = {
      topic,
      payload: bytes === payload ? new Uint8Array(bytes) : bytes,
      via: checked.via,
      headers: checked.headers,
      originalTime: checked.time,
    };
    if (isRetained(parts.headers)) this.#checkRetainedLimit(topic, bytes.length);
    if (recurrence !== undefined) {
      const schedule = await loadCronSchedule(topic, recurrence);
      const nextOccurrence = (after: string) => formatEpochMs(schedule.next(parseEpochMs(after)));
      const id = await deriveScheduleId(topic, parts.payload, { ...options, headers: parts.headers, ...recurrence });
      const event = { id, time: nextOccurrence(formatTime(this.#clock())), topic, ...recurrence };
      return this.#delayed.add(event, parts, () => this.#deliver(parts), nextOccurrence);
    }
    const { due } = checked;
    if (due === undefined) {
      const published = this.#deliver(parts);
      // If a publisher never paused, the subscribers would have no time to read, and lose what they cannot queue.
      if (this.#backlog.isCongested) await yieldToEventLoop();
      return published;
    }
    const event = { id: generateDelayedId(due), time: due, topic };
    return this.#delayed.add(event, parts, () => this.#deliver(parts));
  }

  #deliver(parts: Omit<EventParts, "id" | "time">): Published {
    const event = new BusEvent({ ...parts, id: String(++this.#publishedCount), time: formatTime(this.#clock()) });
    if (isRetained(event.headers)) this.#retain(event);
    const queued = new QueuedEvent(event);
    notifyInBatches(
      this.#subscriptionsByFilter.match(event.topic),
      (subscription, timeSlice) => subscription.deliver(queued, timeSlice),
    );
    if (!isExpired(event)) this.#host.deliver(queued);
    return { id: event.id, time: event.time };
  }

  #checkRetainedLimit(topic: string, length: number): void {
    const otherTopicsBytes = this.#retainedBytes - this.#countRetainedBytes(topic);
    if (length === 0 || otherTopicsBytes + length + EVENT_OVERHEAD_BYTES <= this.#backlog.maxQueueBytes) return;
    if (hasPassed(this.#firstRetainedExpiry)) {
      this.#firstRetainedExpiry = Infinity;
      // This drops the expired events, and keeps the order of the others.
      for (const event of [...this.#retained.values()]) this.#retain(event);
      return this.#checkRetainedLimit(topic, length);
    }
    throw new RefusedEventError(
      `cannot retain ${JSON.stringify(topic)}: other retained events take ${otherTopicsBytes} bytes; ` +
        "clear some, use a directory, or raise maxQueueBytes",
    );
  }

  #retain(event: BusEvent): void {
    this.#retainedBytes -= this.#countRetainedBytes(event.topic);
    this.#retained.delete(event.topic);
    const expires = findExpiry(event) ?? Infinity;
    if (event.payload.length === 0 || hasPassed(expires)) return;
    this.#firstRetainedExpiry = Math.min(this.#firstRetainedExpiry, expires);
    this.#retained.set(event.topic, event);
    this.#retainedBytes += estimateQueuedBytes(event);
  }

  #countRetainedBytes(topic: string): number {
    const event = this.#retained.get(topic);
    return event === undefined ? 0 : estimateQueuedBytes(event);
  }

  /**
   * Subscribes to live events, and to the retained ones before them. If a subscriber's queue overflows, `next()`
   * rejects with a {@linkcode SlowConsumerError} after the last queued event.
   *
   * @throws {BusError} If `from` asks for stored events, which this bus does not keep.
   */
  protected override subscribeTo(filters: readonly string[], options: SubscribeOptions): Subscription {
    const { from = "now" } = options;
    if (from !== "now" && from !== "retained") {
      throw new BusError(
        "unsupported",
        "a mem: bus keeps no events, so it has none to replay: subscribe from now, or use a directory",
      );
    }
    const subscription = new QueuedSubscription(this.#backlog, options, () => {
      for (const filter of filters) this.#subscriptionsByFilter.delete(filter, subscription);
      this.#subscriptions.delete(subscription);
    });
    for (const filter of filters) this.#subscriptionsByFilter.add(filter, subscription);
    this.#subscriptions.add(subscription);
    subscription.begin(from === "retained" ? this.#findRetained(filters) : undefined);
    if (options.signal?.aborted) subscription.end();
    return subscription;
  }

  #findRetained(filters: readonly string[]): BusEvent[] {
    const matches = compileFilters(filters);
    return this.#retained.values().filter(({ topic }) => matches(topic)).toArray();
  }

  /** Adds a worker to a work group. */
  protected override workOn(group: string, filters: readonly string[] | undefined, options: WorkOptions): Jobs {
    if (options.from === "start") {
      throw new BusError(
        "unsupported",
        `cannot begin the group ${group} with stored events: a mem: bus keeps none; begin from now, or use a directory`,
      );
    }
    this.#host.ensureGroup({ name: group, filters: filters ?? [">"] });
    return this.#workers.work(group, filters, options);
  }

  /** Returns the identity, which each bus of this class has for itself. */
  override identity(): Promise<string> {
    return Promise.resolve(this.#identity);
  }

  /** Cancels every subscription and every worker. */
  protected override async closeBackend(): Promise<void> {
    this.#delayed.close();
    await this.#workers.close();
    this.#host.close();
    for (const subscription of this.#subscriptions) subscription.end();
  }
}

interface ScheduledEvent {
  event: DelayedEvent;
  readonly parts: Omit<EventParts, "id" | "time">;
  readonly bytes: number;
  readonly publish: () => void;
  readonly nextOccurrence: ((after: string) => string) | undefined;
  timer?: Timer;
}

/** The delayed events of one bus. */
class MemoryDelayedEvents implements DelayedEvents {
  readonly #scheduled = new Map<string, ScheduledEvent>();
  readonly #maxBytes: number;
  #bytes = 0;
  #isClosed = false;

  /** @param maxBytes maximum bytes of all events together. Each counts as its payload and 256 bytes */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /**
   * Adds an event, or replaces the one with the same id.
   *
   * @param event Its time is the due time, in the form of `formatTime`.
   * @param parts its payload and its headers
   * @param nextOccurrence returns the first occurrence after a time, if the event recurs
   * @throws {BusError} If the delayed events would exceed their byte limit.
   */
  add(
    event: DelayedEvent,
    parts: ScheduledEvent["parts"],
    publish: () => void,
    nextOccurrence?: ScheduledEvent["nextOccurrence"],
  ): Published {
    const { id, time, topic } = event;
    const bytes = parts.payload.length + EVENT_OVERHEAD_BYTES;
    if (this.#bytes + bytes - (this.#scheduled.get(id)?.bytes ?? 0) > this.#maxBytes) {
      throw new BusError(
        "overloaded",
        `cannot publish ${JSON.stringify(topic)} later: ` +
          `${this.#scheduled.size} events (${this.#bytes} bytes) wait already; use a directory, or raise maxQueueBytes`,
      );
    }
    // The bus may have closed while `croner` loaded. A timer would then keep the process alive for ever.
    if (this.#isClosed && nextOccurrence !== undefined) {
      throw createRecurrenceError(topic, "the bus was closed", "closed");
    }
    this.#remove(id);
    const scheduled = { event, parts, bytes, publish, nextOccurrence };
    this.#scheduled.set(id, scheduled);
    this.#bytes += bytes;
    this.#publishWhenDue(scheduled);
    return { id, time };
  }

  list(): Promise<readonly DelayedEvent[]> {
    const events = Array.from(this.#scheduled.values(), ({ event }) => event);
    return Promise.resolve(events.sort((a, b) => a.time < b.time ? -1 : a.time > b.time ? 1 : 0));
  }

  read(id: string): Promise<EventParts | undefined> {
    const scheduled = this.#scheduled.get(id);
    return Promise.resolve(scheduled && { ...scheduled.parts, id, time: scheduled.event.time });
  }

  cancel(id: string): Promise<boolean> {
    return Promise.resolve(this.#remove(id));
  }

  /** Cancels all delayed events. */
  close(): void {
    this.#isClosed = true;
    for (const id of this.#scheduled.keys()) this.#remove(id);
  }

  #publishWhenDue(scheduled: ScheduledEvent): void {
    const { event, publish, nextOccurrence } = scheduled;
    // This clock dates the event. `Date.now()` can be a little ahead of it.
    const now = formatTime(systemClock());
    if (now < event.time) {
      const remainingMs = parseEpochMs(event.time) + 1 - parseEpochMs(now);
      // A timer does not follow the system's clock, which may be corrected meanwhile.
      scheduled.timer = setTimeout(() => {
        const time = nextOccurrence?.(formatEpochMs(Date.now()));
        const isClockSetBack = time !== undefined && parseEpochMs(event.time) - Date.now() > remainingMs + MAX_SKEW_MS;
        if (isClockSetBack) scheduled.event = { ...event, time };
        this.#publishWhenDue(scheduled);
      }, Math.min(remainingMs, MAX_SKEW_MS));
      return;
    }
    if (nextOccurrence === undefined) {
      this.#remove(event.id);
    } else {
      scheduled.event = { ...event, time: nextOccurrence(now) };
      this.#publishWhenDue(scheduled);
    }
    publish();
  }

  #remove(id: string): boolean {
    const scheduled = this.#scheduled.get(id);
    if (scheduled === undefined) return false;
    clearTimeout(scheduled.timer);
    this.#bytes -= scheduled.bytes;
    return this.#scheduled.delete(id);
  }
}

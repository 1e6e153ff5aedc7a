/**
 * Delayed events: those that a bus publishes later, when they are due.
 *
 * @module
 */
import { formatPortableJson } from "../../platform/encoding/json.ts";
import { createIncreasingClock, systemClock } from "../../platform/time/clock.ts";
import type { EventParts } from "../event/event.ts";
import type { OnPage } from "./catalog.ts";

/**
 * A delayed or recurring event that is not due yet. The published event gets another id and time.
 */
export interface DelayedEvent {
  /** The id that `publish` has returned. */
  readonly id: string;
  /** When the event is due next: ISO 8601, UTC. */
  readonly time: string;
  /** Topic of the event. */
  readonly topic: string;
  /** The `key` with which the event was published, if it has one. */
  readonly key?: string | undefined;
  /** The cron expression, if the event recurs. Its id then stays the same from one occurrence to the next. */
  readonly cron?: string | undefined;
  /** The time zone of the cron expression. */
  readonly timeZone?: string | undefined;
  /** The user who has scheduled it, if a client with a token did: its header `published-by`. */
  readonly author?: string | undefined;
  /** Length of the payload in bytes. */
  readonly size: number;
}

/** Formats an event as `ollie later --json` and a hub do. */
export function formatDelayedJson({ id, time, topic, key, cron, timeZone: tz, author, size }: DelayedEvent): string {
  return formatPortableJson({ id, time, topic, key, cron, tz, author, size });
}

/** Compares events by when they are due. A sort leaves those that are due together in their order. */
export function compareDueTimes(a: DelayedEvent, b: DelayedEvent): number {
  return a.time === b.time ? 0 : a.time < b.time ? -1 : 1;
}

/** Selects some delayed and recurring events. A store does not read the others. */
export interface DelayedQuery {
  /** The user who has scheduled the events. */
  readonly author?: string | undefined;
  /** The topic of the events, which is not a filter. */
  readonly topic?: string | undefined;
}

/** Whether a query selects an event. */
export function matchesDelayedQuery(event: DelayedQuery, { author, topic }: DelayedQuery): boolean {
  return (author === undefined || event.author === author) && (topic === undefined || event.topic === topic);
}

/** The delayed events of a bus that have not been published yet, and its recurring events. */
export interface DelayedEvents {
  /**
   * Lists the delayed and recurring events in the order in which they are due, and then in which they were scheduled.
   *
   * @throws {BusError} If the events cannot be read.
   */
  list(query?: DelayedQuery): Promise<readonly DelayedEvent[]>;

  /**
   * Passes on the events of `list` in the order in which they were scheduled, without holding them all. Only a
   * directory, a SQLite bus and `mem:` have this method.
   */
  scan?(query: DelayedQuery, onPage: OnPage<DelayedEvent>): Promise<void>;

  /**
   * Counts the events of each kind, and lists a range of one kind or of all, without reading the others. Only a
   * directory, a SQLite bus and `mem:` have this method.
   *
   * @throws {BusError} If the events cannot be read.
   */
  listRange?(
    range: { readonly kind: "all" | "delayed" | "recurring"; readonly offset: number; readonly limit: number },
  ): Promise<{ readonly delayed: number; readonly recurring: number; readonly events: readonly DelayedEvent[] }>;

  /**
   * Reads a delayed event with its payload and its headers. Its `time` is when it is due next.
   *
   * @param id the id that `publish` has returned
   * @returns `undefined` if there is none with this id
   * @throws {BusError} If the event cannot be read.
   */
  read(id: string): Promise<EventParts | undefined>;

  /**
   * Cancels a delayed or recurring event. Once that has succeeded, no further occurrence of a recurring event is
   * published.
   *
   * @param id the id that `publish` has returned
   * @returns `false` if there is none with this id: it may have been published, or cancelled before
   * @throws {BusError} If the event cannot be removed.
   */
  cancel(id: string): Promise<boolean>;

  /**
   * Finds the events that were scheduled with a `key` and no author, on any topic, without a listing. Only NATS has this
   * method, since its listing reads each event.
   *
   * @returns their ids; none if only a listing can find them
   */
  findKey?(key: string): Promise<readonly string[]>;

  /** Cancels the event that was scheduled with a topic and a `key`, as {@linkcode DelayedEvents.cancel} does. */
  cancelKey(topic: string, key: string): Promise<boolean>;

  /**
   * Publishes the events that are due at the call. Only a directory, a SQLite bus and `mem:` have this method.
   *
   * @returns the ids of the published events
   * @throws {BusError} If an event cannot be published.
   */
  publishDue?(): Promise<readonly string[]>;
}

// The ids of delayed events without a key. An id has the time when the event is due, and then a unique text
// that begins with the time when the id was made. So sorted ids are in the order in which the events are due. Events
// that are due at the same time are in the order in which programs delayed them.

/**
 * The id of a delayed event. A comma replaces the point of the time, since a dot would end a part of a NATS subject.
 */
const DELAYED_ID_PATTERN = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d),(\d{9}Z)-[0-9a-z]+$/;

const clock = /* @__PURE__ */ createIncreasingClock(systemClock);

/**
 * Returns an id that no other delayed event has.
 *
 * @param due when the event is due, in the form of `formatTime`
 */
export function generateDelayedId(due: string): string {
  const [random] = crypto.getRandomValues(new Uint32Array(1));
  return `${due.replace(".", ",")}-${clock().toString(36)}${random.toString(36).padStart(7, "0")}`;
}

/**
 * Returns when a delayed event is due, in the form of `formatTime`.
 *
 * @returns `undefined` if the text is not the id of a delayed event
 */
export function parseDueTime(id: string): string | undefined {
  const [, second, fraction] = DELAYED_ID_PATTERN.exec(id) ?? [];
  return second === undefined ? undefined : `${second}.${fraction}`;
}

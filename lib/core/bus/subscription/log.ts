/**
 * The ordered log that a backend with stored events implements. `LogSubscriptions` builds subscriptions on it.
 *
 * @module
 */
import type { GapError } from "../../event/errors.ts";
import type { EventKey, RawEvent } from "../../event/event.ts";
import type { Position, StartPosition } from "../position/position.ts";

/** The events that one subscription wants. */
export interface LogQuery {
  /** The filters, which are valid. */
  readonly filters: readonly string[];
  /** Whether a topic matches one of the filters. */
  readonly matches: (topic: string) => boolean;
  /** Where the subscription starts. */
  readonly from: StartPosition;
  /** The exclusive end time of the subscription, in the form of `formatTime`. */
  readonly before: string | undefined;
  /** Whether the subscription continues with live events. */
  readonly isLive: boolean;
  /** Whether the subscription also returns expired events. */
  readonly includeExpired?: boolean | undefined;
  /** Aborted when the subscription ends. */
  readonly signal: AbortSignal;
  /**
   * Reserves memory for the next page, which a slow subscriber may hold for long.
   *
   * @param bytes approximate memory of a full page
   * @returns the fraction of a full page to read: 1, or less while many subscriptions replay
   */
  readonly reservePage: (bytes: number) => number;
}

/**
 * A backend's events in their order of arrival, opened for one {@linkcode LogQuery}. Its methods retry while the store
 * is unreachable, and throw a `BusError` on a permanent failure.
 *
 * @typeParam Offset a point between two events
 */
export interface Log<Offset> extends OffsetOrder<Offset> {
  /** The address of the bus, for errors. */
  readonly name: string;

  /** Returns the position at which a subscriber can resume; `undefined` if this subscriber cannot. */
  format(offset: Offset): Position | undefined;

  /** Returns the offset after all events that are stored now. */
  head(): Promise<Offset>;

  /**
   * Finds where the query's `from` begins.
   *
   * @param head the offset after the stored events
   */
  locate(head: Offset): Promise<LogStart<Offset>>;

  /**
   * Reads the entries between two offsets. It may return entries that the query does not want. It reports a gap for
   * removed events, and also if the store has lost `after`. In that case it may continue at an earlier offset. If
   * the record of a removal lies beyond `end`, it reads on to there for a live query, and reports it for any other.
   *
   * @param hadEvents whether the tail has seen events for the query there. If none is left, they were removed
   */
  scan(after: Offset, end: Offset, hadEvents: boolean): AsyncIterable<Page<Offset>>;

  /**
   * Reads the event of a reference from this log or its tails, when the subscriber asks for it.
   *
   * @returns `"gone"` if it was removed; `"none"` if it is not an event; `"later"` if another call may succeed
   * @throws {UnreadableEventError} If the event cannot be read.
   */
  load?(reference: EventReference): RawEvent | "gone" | "none" | "later";
}

/** Where a subscription begins. */
export interface LogStart<Offset> {
  /** The offset after which the subscription reads the log, unless the snapshot reaches a later one. */
  readonly after: Offset;
  /** The id of the event before the offset `after`, if the subscriber has named one. A gap names it, too. */
  readonly afterEventId?: string | undefined;
  /** The events that come first, if they are not a range of the log, such as the latest event of each topic. */
  readonly snapshot?: Snapshot<Offset> | undefined;
}

/**
 * Selected events. An offset is `undefined` where a subscriber cannot resume. It must not pass an event that the
 * snapshot leaves out, unless the topic has a later one in the snapshot or after the offset.
 */
export interface Snapshot<Offset> {
  /** The offset before the first event of the snapshot. */
  readonly before?: Offset | undefined;
  /** The events, in the order of delivery. */
  readonly pages: Iterable<Page<Offset | undefined>> | AsyncIterable<Page<Offset | undefined>>;
}

/** The order of a log's offsets. */
export interface OffsetOrder<Offset> {
  /** Returns a negative number if `a` is before `b`, 0 if they are the same point, and a positive number otherwise. */
  compare(a: Offset, b: Offset): number;
}

// The entries of a log, as a backend returns them: stored or live, and a page at a time.

/** Consecutive entries of a log. */
export interface Page<Offset> {
  /** The entries, in the order of the log. */
  readonly entries: readonly Entry<Offset>[];
  /** The offset up to which the log has been searched. */
  readonly reached: Offset;
  /** Called once the entries are queued. The log may then drop its own references to their events. */
  readonly release?: (() => void) | undefined;
}

/**
 * Returns a page whose release empties its entries, and the lists that they came from. A suspended generator keeps its
 * variables, so each stalled replay would otherwise hold the events that it has already sent.
 */
export function emptyOnRelease<Offset>(page: Page<Offset>, ...sources: (readonly unknown[])[]): Page<Offset> {
  // The lists are read-only for all but their owner, which is the caller.
  const lists = [page.entries, ...sources] as unknown[][];
  return { ...page, release: () => lists.forEach((list) => list.length = 0) };
}

/** One item of a log. */
export interface Entry<Offset> {
  /** The offset after the entry. */
  readonly offset: Offset;
  /** The entry's event or gap; `undefined` for data that another program has stored, and that is not an event. */
  readonly content: RawEvent | EventReference | GapError | undefined;
}

/** An event that `Log.load` reads, or its tombstone. Consecutive removed events are reported as one gap. */
export interface EventReference extends EventKey {
  /** The event's topic; `undefined` for a tombstone that stands for all topics. */
  readonly topic: string | undefined;
  /** Whether the reference is a tombstone. */
  readonly isRemoved: boolean;
  /** Length of the payload, if the log knows it. A server loads a large event only when it has time to send it. */
  readonly bytes?: number | undefined;
  /**
   * Finds the later event of the topic that takes a removed event's place and offset.
   *
   * @returns that event; a tombstone without this method if there is none; `undefined` if the topic was cleared
   */
  readonly findSuccessor?: (() => Promise<EventReference | undefined>) | undefined;
}

/**
 * A position: where a subscriber is in a bus's order of events, so that it can resume there.
 *
 * @module
 */
import type { EventKey } from "../event/event.ts";

/**
 * A position in the order of events. It takes more than one id: an event may arrive late, with a time before that of
 * others.
 */
export interface Position {
  /**
   * All events up to this one have been handled. `undefined` stands for the position before the first event that there
   * ever was.
   */
  readonly after: EventKey | undefined;
  /** The later events that have been handled, too. */
  readonly seen: readonly EventKey[];
  /**
   * The ids of late events that have been returned, but not handled. They are dated before `after`. A bus that reports
   * moments does not need them.
   */
  readonly late?: readonly string[];
  /**
   * If an event was returned and not handled, a time: each event dated before it has been handled. It is empty if no
   * such time is known. A bus with a digest in {@linkcode Settled} does not need it.
   */
  readonly unhandled?: string;
  /** Removed events up to this one have been reported. No {@linkcode GapError} reports them again. */
  readonly gone?: EventKey;
  /** When they were reported: ISO 8601, UTC. `@default {the time of settled}` */
  readonly goneAt?: string;
  /**
   * Shows which events up to `after` have been handled, so that the bus also delivers those that arrive later. Without
   * it, all events up to `after` count as handled.
   */
  readonly settled?: Settled;
}

/** Where a subscription begins, as {@linkcode SubscribeOptions.from} describes it. */
export type StartPosition =
  | "now"
  | "start"
  | "latest"
  | { readonly after: string }
  | Position
  | { readonly last: number }
  | { readonly since: string };

/**
 * The events up to the `after` of a {@linkcode Position} that have been handled. Other events with names up to `after`
 * may still arrive at any time.
 */
export interface Settled {
  /**
   * Every event that had arrived on the bus before this moment has been handled: ISO 8601, UTC. The clocks of the
   * machines that share the bus may differ by two seconds.
   */
  readonly time: string;
  /** A digest of the handled events up to `after`, where the bus makes one: opaque text. */
  readonly digest?: string;
  /**
   * The id of the last event that was delivered, where events were delivered in the order in which they arrived. Where
   * it is given, `time` holds for every event, not only for those up to `after`. A bus that knows when this event
   * arrived resumes right after it.
   */
  readonly last?: string;
}

/** The moments that a subscription reports with an event: its `settled` and its `listed`. */
interface Moments {
  readonly settled: string | undefined;
  readonly listed: string | undefined;
}

/**
 * Maximum difference between the clocks of the machines that share a bus, in milliseconds. Within it, a
 * {@linkcode Position} is exact.
 */
export const CLOCK_TOLERANCE_MS = 2000;

/**
 * Length of a span that ends at the moment of {@linkcode Settled}, in milliseconds. A client forgets an event that was
 * both dated and received before the span. When a client resumes at that moment, the bus may repeat each event dated in
 * the span or later. Of the events dated before the span, it sends only those that arrived after the moment, or shortly
 * before it. They arrived late: more than two seconds after their date. So the bus needs the time of arrival only for
 * late events.
 */
export const SETTLING_MS: number = CLOCK_TOLERANCE_MS + 3000;

/** The position before the first event that there ever was. */
export const BEFORE_ALL: Position = { after: undefined, seen: [] };

/**
 * Returns the position where a subscription resumes.
 *
 * @param from as {@linkcode SubscribeOptions} has it
 * @returns `undefined` if the subscription does not resume: it begins with stored events, or now
 */
export function startPosition(from: StartPosition): Position | undefined {
  if (typeof from === "string" || "last" in from || "since" in from) return undefined;
  if ("seen" in from) return from;
  // The time of that event is unknown, and not needed.
  return { after: { id: from.after, time: "" }, seen: [] };
}

/**
 * Whether a gap is no news to a subscriber that resumes at a position: it knows of the gap, or has missed no event by
 * it. Use it with a bus that is given only the `after` of the position. Such a bus also reports gaps that are no news.
 *
 * @param position where the subscriber resumes
 * @param until the last event of the gap
 */
export function isKnownGap({ after, seen, gone, unhandled }: Position, until: EventKey): boolean {
  // NATS does not know the time of a removed event, so its estimate may change.
  if (gone && (until.id === gone.id || !isAfter(until, gone))) return true;
  if (unhandled !== undefined) return until.time < unhandled;
  // A gap up to `after` itself means that the server has lost this event, and possibly later ones.
  if (until.id !== after?.id && seen.some(({ id }) => id === until.id)) return true;
  // A subscriber that began with all stored events has not missed a removed event that precedes its first one.
  return !gone && !after && seen.length > 0 && seen.every((event) => isAfter(event, until));
}

/**
 * Whether an event comes after another in the order of a bus that keeps events.
 *
 * @param event one event
 * @param other the other one
 */
export function isAfter(event: EventKey, other: EventKey): boolean {
  return event.time > other.time || (event.time === other.time && event.id > other.id);
}

/**
 * Returns the position after an event that a subscription has just returned.
 *
 * @param event the event
 * @param moments what the subscription reports with it
 * @returns `undefined` if the subscription does not report which events it has returned; the position before the event
 * then still holds
 */
export function positionAfter(
  { id, time }: EventKey,
  { settled, listed }: Moments,
): Position | undefined {
  const after = { id, time };
  if (settled !== undefined) return { after, seen: [], settled: { time: settled, last: id } };
  return listed === undefined ? undefined : { after, seen: [], settled: { time: listed } };
}

/**
 * Returns the position where a client of a server resumes.
 *
 * @param id the last event that the client received; `undefined` stands for the position before the first event that
 * there ever was
 * @param moments what the server reported with that event: `settled` or `listed` of the subscription
 */
export function resumeAfter(
  id: string | undefined,
  { settled, listed }: Partial<Moments>,
): Position | { readonly after: string } {
  if (id === undefined) return listed === undefined ? BEFORE_ALL : { ...BEFORE_ALL, settled: { time: listed } };
  return positionAfter({ id, time: "" }, { settled, listed }) ?? { after: id };
}

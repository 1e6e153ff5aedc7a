/**
 * Reports for a client whose access is limited. An event's id can name a topic, and the hub does not know whether the
 * client may read it.
 *
 * @module
 */

/** Replaces an error that names the event. */
export const UNREADABLE = "an event was passed by, since it cannot be read; the operator of this hub can find out why";

/** A gap without the ids of events. */
export interface GapWithoutIds {
  /** A sentence. */
  readonly reason: string;
  /** Replaces the event before the gap. */
  readonly after: null;
  /** Replaces the last event in it. */
  readonly at: "";
  /** When the last event in it was published. */
  readonly time: string;
}

/**
 * Describes a gap.
 *
 * @param time when the last event in it was published
 */
export function gapWithoutIds(time: string): GapWithoutIds {
  return { reason: `events up to ${time} were removed before they were read`, after: null, at: "", time };
}

/**
 * Reports for a client whose access is limited. An event's id can name a topic, and the hub does not know whether the
 * client may read it.
 *
 * @module
 */
import type { GapError } from "../../core/event/errors.ts";
import { formatPublicError } from "../../platform/errors/public_error.ts";

/** The reason that replaces the error of an unreadable event, which would name the event. */
export const REDACTED_UNREADABLE_REASON =
  "an event was skipped, since it cannot be read; the operator of this hub can find out why";

/** A gap, as a `__gap` reports it. */
export interface GapReport {
  /** A description of the gap for a person. */
  readonly reason: string;
  /** Id of the event before the gap, if the report names it. */
  readonly after: string | null;
  /** Id of the last event in the gap; empty if the report does not name it. */
  readonly at: string;
  /** When the last event in the gap was published. */
  readonly time: string;
}

/**
 * Describes a gap.
 *
 * @param isPrivate whether to hide the ids of events
 */
export function toGapReport(gap: GapError, isPrivate: boolean): GapReport {
  const { after, until: { id, time } } = gap;
  // A gap without ids has nothing to hide, and may have another cause than removed events.
  const namesEvents = after !== undefined || id !== "";
  if (!isPrivate || !namesEvents) return { reason: formatPublicError(gap), after: after ?? null, at: id, time };
  return { reason: `events up to ${time} were removed before they were read`, after: null, at: "", time };
}

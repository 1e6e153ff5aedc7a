/**
 * Finds the places of removed events among those that a subscription has yet to read.
 *
 * @module
 */
import { inSlices } from "../../../internal/async/event_loop.ts";
import { formatName, isNameAfter } from "../names/name.ts";
import { countUpTo, type NameRange, withName } from "../names/lists.ts";

/** Removed events in a row. */
export interface Gap {
  /** Number of stored events before them. */
  readonly at: number;
  readonly missed: NameRange;
}

/** The events that a subscription has yet to read, in order. */
interface UnreadEvents {
  /** The late events, which come first. */
  readonly late: readonly string[];
  readonly rest: readonly string[];
}

/**
 * Finds the gaps between events in order of arrival.
 *
 * @param names the events, of which some may have been removed
 * @param isThere whether an event exists
 * @returns the existing events, and the gaps between them
 */
export async function splitAtGaps(
  names: readonly string[],
  isThere: (name: string) => boolean,
): Promise<{ readonly rest: readonly string[]; readonly gaps: readonly Gap[] }> {
  const rest: string[] = [];
  const gaps = new Map<number, NameRange>();
  await inSlices(names.length, (i) => {
    if (isThere(names[i])) rest.push(names[i]);
    else gaps.set(rest.length, withName(gaps.get(rest.length), names[i]));
  });
  return { rest, gaps: Array.from(gaps, ([at, missed]) => ({ at, missed })) };
}

/**
 * Finds the gaps between events in their order. Removed events in different places are different gaps, so that a
 * subscriber that resumes between two of them learns of the second.
 *
 * @param missed the removed events, in no order
 * @param isLate whether an event is late
 * @param events the events around them
 * @returns the gaps in order
 */
export async function findGaps(
  missed: readonly string[],
  isLate: (name: string) => boolean,
  { late, rest }: UnreadEvents,
): Promise<readonly Gap[]> {
  let missedLate: NameRange | undefined;
  const gaps = new Map<number, NameRange>();
  let at = 0;
  await inSlices(missed.length, (i) => {
    const name = missed[i];
    if (isLate(name)) {
      missedLate = withName(missedLate, name);
      return;
    }
    // Most of them are in the same place as the one before.
    const isBehind = at < rest.length && isNameAfter(name, rest[at]);
    if (isBehind || (at > 0 && !isNameAfter(name, rest[at - 1]))) at = countUpTo(name, rest);
    gaps.set(at, withName(gaps.get(at), name));
  });
  const others = Array.from(gaps, ([at, missed]) => ({ at: late.length + at, missed })).sort((a, b) => a.at - b.at);
  // Report missed late events right after the late ones. The next event gives the subscriber a position after them.
  return missedLate === undefined ? others : [{ at: late.length, missed: missedLate }, ...others];
}

/** Extends a gap back to the earliest date, since late events may be in it. */
export function withOpenStart({ at, missed }: Gap): Gap {
  return { at, missed: withName(missed, formatName(0n, "")) };
}

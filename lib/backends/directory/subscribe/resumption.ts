/**
 * Selects the events of a directory that a subscription receives when it resumes.
 *
 * @module
 */
import { millisecondsOf } from "../../../bus/event/time.ts";
import { type Position, type Settled, SETTLING_MS } from "../../../bus/position/position.ts";
import type { LateArrivals } from "../arrivals/late_arrivals.ts";
import type { ArrivalsSince, DirectoryRecords } from "../arrivals/records.ts";
import { countUpTo, filterInSlices, isAmong, lastOf, sortInSlices } from "../names/lists.ts";
import { formatName, isNameAfter } from "../names/name.ts";
import type { Searcher, SharedSearch } from "../names/shared_search.ts";

/** The events in the directory. */
export interface Listing {
  /** The names of all of them, in order. */
  readonly all: readonly string[];
  /** Finds those that a subscription wants. */
  readonly search: SharedSearch;
}

/**
 * The events that a subscription has yet to receive, in the order of events or in order of arrival. In the second case,
 * some may have been removed.
 */
export type Remaining = RemainingInOrder | { readonly arrived: readonly string[] };

/** Events in two lists, each in order. */
interface RemainingInOrder {
  /** The late events, which are delivered first. */
  readonly late: readonly string[];
  /** The others: each is later than {@linkcode after}. */
  readonly rest: readonly string[];
  /** The name that divides the two; `undefined` if all events belong to the second list. */
  readonly after: string | undefined;
}

/**
 * Selects the events that a subscription has yet to receive, and possibly some that it has received.
 *
 * @param position where the subscription resumes
 * @param listing all events in the directory
 * @param records the recorded arrivals
 * @param arrivals the recorded arrivals since the position
 * @param searcher the subscription
 */
export async function remainingAfter(
  position: Position,
  listing: Listing,
  { recent, late }: DirectoryRecords,
  { arrived, past }: ArrivalsSince,
  searcher: Searcher,
): Promise<Remaining> {
  const { after, settled } = position;
  const { all, search } = listing;
  const isUnread = (name: string) => past?.has(name) !== true;
  if (settled?.last !== undefined) {
    if (arrived !== undefined) return { arrived };
    const edge = edgeOf(settled);
    // Up to the last event that the subscription has received, each event that it lacks is late. The last one itself
    // may have been removed.
    const split = lastOf([edge, past?.last]) ?? edge;
    const before = await arrivedUpTo(split, settled, listing, late, searcher);
    const rest = await search.find(countUpTo(split, all), searcher);
    return { late: await filterInSlices(before, isUnread), rest, after: split };
  }
  if (after === undefined) return { late: [], rest: await search.find(0, searcher), after: undefined };
  const rest = await search.find(countUpTo(after.id, all), searcher);
  const isUpTo = (name: string) => !isNameAfter(name, after.id);
  if (arrived !== undefined) {
    return { late: await sortInSlices(await filterInSlices(arrived, isUpTo)), rest, after: after.id };
  }
  const known = settled === undefined
    ? await recent.after(after.id, searcher)
    : await recent.since(settled.time, searcher);
  const isBefore = (name: string) => isUpTo(name) && isAmong(all, name);
  const before = settled !== undefined && known === undefined
    ? await arrivedUpTo(after.id, settled, listing, late, searcher)
    : await sortInSlices(await filterInSlices([...new Set(known)], isBefore));
  return { late: await filterInSlices(before, isUnread), rest, after: after.id };
}

/** Finds the events up to `last` that have arrived since a moment, or are dated about then or later. */
async function arrivedUpTo(
  last: string,
  settled: Settled,
  { all, search }: Listing,
  late: LateArrivals,
  searcher: Searcher,
): Promise<readonly string[]> {
  const edge = edgeOf(settled);
  const isLate = (name: string) => !isNameAfter(name, edge) && !isNameAfter(name, last) && isAmong(all, name);
  const before = await sortInSlices(await filterInSlices(await late.since(settled.time, all), isLate));
  const since = await search.find(countUpTo(edge, all), searcher);
  return [...before, ...since.slice(0, countUpTo(last, since))];
}

/**
 * Returns the name that separates late events from others, for a subscription that has received events in order of
 * arrival. The subscription has received each earlier event, unless that arrived late.
 */
export function edgeOf({ time }: Settled): string {
  return formatName(BigInt(Math.max(0, millisecondsOf(time) - SETTLING_MS)) * 1_000_000n, "");
}

/**
 * Searches, filters, sorts and merges lists of event names. Long lists take several turns of the event loop.
 *
 * @module
 */
import type { EventKey } from "../../../bus/event/event.ts";
import { inSlices, isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { isNameAfter, sortNames, timeOf } from "./name.ts";

/** Returns the id and time of an event, by its name. */
export function keyOf(name: string): EventKey {
  return { id: name, time: timeOf(name) };
}

/**
 * Returns the names that come after an event.
 *
 * @param after the name of an event; `undefined` stands for the position before all events
 * @param names in the order of events
 */
export function namesAfter(after: string | undefined, names: readonly string[]): readonly string[] {
  return after === undefined ? names : names.slice(countUpTo(after, names));
}

/**
 * Counts the names up to an event, itself included.
 *
 * @param name the name of an event
 * @param names in the order of events
 */
export function countUpTo(name: string, names: readonly string[]): number {
  // This is most often called for removed events, which come before all others.
  if (names.length === 0 || isNameAfter(names[0], name)) return 0;
  let low = 0;
  for (let high = names.length; low < high;) {
    const middle = (low + high) >> 1;
    if (isNameAfter(names[middle], name)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/**
 * Whether a list contains an event.
 *
 * @param names in the order of events
 * @param name the name of an event
 */
export function isAmong(names: readonly string[], name: string): boolean {
  return names[countUpTo(name, names) - 1] === name;
}

/** Returns the last of some events in their order; `undefined` if there are none. */
export function lastOf(names: Iterable<string | undefined>): string | undefined {
  let last: string | undefined;
  for (const name of names) {
    if (name !== undefined && (last === undefined || isNameAfter(name, last))) last = name;
  }
  return last;
}

/** The first and the last of some events in their order. */
export interface NameRange {
  readonly first: string;
  readonly last: string;
}

/** Returns the first and the last of some events; `undefined` if there are none. */
export function rangeOf(names: Iterable<string>): NameRange | undefined {
  let range: NameRange | undefined;
  for (const name of names) range = withName(range, name);
  return range;
}

/** Returns a range that also includes an event. */
export function withName(range: NameRange | undefined, name: string): NameRange {
  if (range === undefined) return { first: name, last: name };
  if (isNameAfter(name, range.last)) return { ...range, last: name };
  return isNameAfter(range.first, name) ? { ...range, first: name } : range;
}

/** Number of names that are sorted at once. It takes some milliseconds. */
const SORTED_AT_ONCE = 4096;

/**
 * Filters a list, as `Array.prototype.filter` does. If it selects all, it returns the same list, so that many
 * subscriptions share it.
 */
export async function filterInSlices(
  names: readonly string[],
  isSelected: (name: string) => boolean,
): Promise<readonly string[]> {
  const selected: string[] = [];
  await inSlices(names.length, (index) => {
    if (isSelected(names[index])) selected.push(names[index]);
  });
  return selected.length === names.length ? names : selected;
}

/** Returns the names that are not among some others. It takes no time if there are no others. */
export async function withoutInSlices(
  names: readonly string[],
  others: ReadonlySet<string>,
): Promise<readonly string[]> {
  return others.size === 0 ? names : await filterInSlices(names, (name) => !others.has(name));
}

/** Returns the names of events in their order. */
export async function sortInSlices(names: readonly string[]): Promise<readonly string[]> {
  let runs: (readonly string[])[] = [];
  for (let at = 0; at < names.length; at += SORTED_AT_ONCE) {
    if (isTurnOver()) await yieldToEventLoop();
    runs.push(sortNames(names.slice(at, at + SORTED_AT_ONCE)));
  }
  while (runs.length > 1) {
    const merged: (readonly string[])[] = [];
    for (let at = 0; at < runs.length; at += 2) merged.push(await mergeInSlices(runs[at], runs[at + 1] ?? []));
    runs = merged;
  }
  return runs[0] ?? [];
}

/** Merges two sorted lists of events. */
export async function mergeInSlices(names: readonly string[], others: readonly string[]): Promise<readonly string[]> {
  if (others.length === 0) return names;
  if (names.length === 0 || isNameAfter(others[0], names[names.length - 1])) return [...names, ...others];
  const merged: string[] = [];
  let [at, other] = [0, 0];
  await inSlices(names.length + others.length, () => {
    const isNext = other === others.length || (at < names.length && !isNameAfter(names[at], others[other]));
    merged.push(isNext ? names[at++] : others[other++]);
  });
  return merged;
}

/**
 * The filters of a work group and of its workers. A worker's filters widen its group, and the worker receives only the
 * jobs that they match. Only an operator removes a filter from a group.
 *
 * @module
 */
import { toSingleLine } from "../../platform/encoding/printable.ts";
import { createPublicError } from "../../platform/errors/bus_error.ts";
import { filterCovers } from "../filter/filter.ts";
import { asksForAnnouncements, compileSelector } from "./announcements.ts";
import type { GroupStatus, WorkerStatus } from "./work.ts";

/** Maximum number of filters of a group, and of a worker. */
export const MAX_GROUP_FILTERS = 100;

type NamedFilters = Pick<GroupStatus, "name" | "filters">;

/** Returns the filters, among `wanted`, that select jobs which no single one of `existing` does. */
export function selectUncovered(wanted: readonly string[], existing: readonly string[]): string[] {
  const covers = (wide: string, narrow: string) =>
    filterCovers(wide, narrow) && (asksForAnnouncements(wide) || !asksForAnnouncements(narrow));
  return wanted.filter((filter) => !existing.includes(filter) && !existing.some((wide) => covers(wide, filter)));
}

/**
 * Returns the filters of a group once a worker has joined. They begin with the existing ones.
 *
 * @param requested the worker's filters; `undefined` stands for those of the group
 * @throws {BusError} If the group would have too many filters.
 */
export function widenFilters({ name, filters }: NamedFilters, requested: readonly string[] = []): readonly string[] {
  const added = new Set(selectUncovered(requested, filters));
  if (added.size === 0 || filters.length + added.size <= MAX_GROUP_FILTERS) return [...filters, ...added];
  throw createPublicError(
    "conflict",
    `cannot add filters to the group ${name}: it would have ${filters.length + added.size}, and the maximum is ` +
      `${MAX_GROUP_FILTERS}; remove those that no worker needs with ollie jobs remove-filter`,
  );
}

/** Returns the message of a worker that has widened its group. `start` names the first event of the new filters. */
export function formatNewFilters(group: string, added: readonly string[], start: string): string {
  return `the group ${group} now also handles ${quoteFilters(added)}, beginning with ${start}`;
}

/** Quotes filters for an operator. A client can choose a filter, and must not add columns or lines. */
export function quoteFilters(filters: readonly string[]): string {
  return filters.map((filter) => toSingleLine(JSON.stringify(filter))).join(" ");
}

/**
 * Returns the filters of a group without one of them. The narrower filters of its workers take that one's place, so
 * that their jobs stay.
 *
 * @throws {BusError} If the group lacks the filter or has no other one, or a worker still takes the filter's jobs.
 */
export function narrowFilters(
  { name, filters }: NamedFilters,
  filter: string,
  workers: readonly Pick<WorkerStatus, "name" | "filters">[],
): readonly string[] {
  const action = `cannot remove the filter ${JSON.stringify(filter)} from the group ${name}`;
  if (!filters.includes(filter)) {
    throw createPublicError("not-found", `${action}: the group has ${filters.join(" ")}; name one of these`);
  }
  const others = filters.filter((other) => other !== filter);
  const findNeeded = (worker: Pick<WorkerStatus, "filters">) => selectUncovered(worker.filters ?? filters, others);
  const isNarrower = (needed: string) => selectUncovered([filter], [needed]).length > 0;
  const remaining = widenFilters({ name, filters: others }, workers.flatMap(findNeeded).filter(isNarrower));
  if (remaining.length === 0) {
    const remedy = "first start a worker with the filters to keep, or delete the group if no worker will use it again";
    throw createPublicError("conflict", `${action}: it is the only one; ${remedy}`);
  }
  // Such a worker would add the filter again when it reconnects.
  const worker = workers.find((worker) => !findNeeded(worker).every(isNarrower));
  if (worker === undefined) return remaining;
  const subject = worker.name === "" ? "a worker" : `the worker ${JSON.stringify(worker.name)}`;
  throw createPublicError(
    "conflict",
    `${action}: ${subject} still uses the filter; restart each such worker with other filters`,
  );
}

/** Returns {@linkcode GroupStatus.unserved}, as a part of a status. */
export function findUnserved(
  filters: readonly string[],
  workers: readonly Pick<WorkerStatus, "filters">[],
): Pick<GroupStatus, "unserved"> {
  const served = new Set(workers.flatMap((worker) => worker.filters ?? filters));
  const unserved = workers.length === 0 ? [] : selectUncovered(filters, [...served]);
  return unserved.length === 0 ? {} : { unserved };
}

/** Returns {@linkcode GroupStatus.overdue}, as a part of a status. `topics` has the topic of each overdue event. */
export function countOverdue(group: NamedFilters, topics: readonly string[]): Pick<GroupStatus, "overdue"> {
  const overdue = topics.length === 0 ? 0 : topics.filter(compileSelector(group)).length;
  return overdue === 0 ? {} : { overdue };
}

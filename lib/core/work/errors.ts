/**
 * The errors of work groups, which all backends share.
 *
 * @module
 */
import { BusError } from "../../platform/errors/bus_error.ts";

/**
 * Checks that a worker names the same filters as its group.
 *
 * @param requested filters that the worker names; `undefined` stands for those of the group
 * @param existing filters of the group
 * @throws {BusError} If they differ. The order does not matter.
 */
export function checkGroupFilters(
  group: string,
  requested: readonly string[] | undefined,
  existing: readonly string[],
): void {
  if (requested === undefined || requested.toSorted().join(" ") === existing.toSorted().join(" ")) return;
  throw new BusError(
    "conflict",
    `cannot work on the group ${group} with the filter ${requested.join(" ")}: the group has ${existing.join(" ")}; ` +
      "leave the filter out, or use another group",
  );
}

/** @throws {BusError} If a worker names another order than its group has. */
export function checkGroupOrder(group: string, requested: string | undefined, existing: string): void {
  if (requested === undefined || requested === existing) return;
  throw new BusError(
    "conflict",
    `cannot work on the group ${group} with the order "${requested}": the group has "${existing}"; use another group`,
  );
}

/** Returns the error for a group that a bus does not have. */
export function createMissingGroupError(group: string): BusError {
  return new BusError("not-found", `there is no work group ${JSON.stringify(group)} on this bus; a worker creates it`);
}

/**
 * Returns the error for a group that cannot be deleted.
 *
 * @param workers number of its workers
 */
export function createGroupInUseError(group: string, workers: number): BusError {
  return new BusError("conflict", `cannot delete the work group ${group}: it has ${workers} workers; stop them first`);
}

/** The reason and the remedy for a call that needs work groups, on a bus without them. */
export const NO_WORK_GROUPS =
  "this bus has no work groups; use a directory, a database, NATS with a stream, or a hub on one of them";

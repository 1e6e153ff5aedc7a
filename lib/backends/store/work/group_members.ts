/**
 * Workers join their groups and leave them.
 *
 * @module
 */
import { widenFilters } from "../../../core/work/group_filters.ts";
import type { JobOutcome } from "../../../core/work/job.ts";
import { formatFiniteJson, mergeGroupSettings, toLostWorkerOutcome } from "../../../core/work/rules.ts";
import { type GroupSettings, MAX_WORKER_NAME_LENGTH, type WorkOrder } from "../../../core/work/work.ts";
import {
  addFilters,
  applyLimitPerId,
  arrangeQueues,
  createGroup,
  finishDeletion,
  formatDefinition,
  prepareOrder,
  writeDefinition,
} from "./group_changes.ts";
import { trimHistory } from "./job_history.ts";
import type { JobStore } from "./job_store.ts";
import {
  type GroupMember,
  HAS_WORKER,
  type JobRow,
  type StoredWorkerOptions,
  toMember,
  type WorkerRow,
} from "./job_tables.ts";
import { endAttempt, replaceNuls } from "./job_transitions.ts";
import { toSubset } from "./subsets.ts";

/** A worker's request to join a group. */
export interface JoinRequest {
  /** The worker's filters; `undefined` stands for those of an existing group, and for all events in a new one. */
  readonly filters: readonly string[] | undefined;
  readonly order: WorkOrder | undefined;
  /** The position of the group, if it is new. */
  readonly position: string;
  /** The group's settings. Each defined one replaces the stored value. */
  readonly settings: GroupSettings;
  readonly options: StoredWorkerOptions;
  /** The key of the lock of the worker's process; `null` for a worker under a lease. */
  readonly process: string | null;
}

/**
 * Adds a worker to a group, which is created if it is missing, and widened if it lacks a filter.
 *
 * @returns the worker, and where the filters begin that it has added
 * @throws {BusError} If the settings conflict, or the group would have too many filters. Then nothing has changed.
 */
export function joinGroup(
  store: JobStore,
  name: string,
  request: JoinRequest,
): { member: GroupMember; notice: string | undefined } {
  const { filters, position, options, process } = request;
  finishDeletion(store, name);
  const existing = store.findGroup(name);
  const { order, settings } = mergeGroupSettings(name, existing ?? { order: "none", settings: {} }, request);
  const group = existing ?? createGroup(store, name, { filters: filters ?? [">"], order, position });
  const added = widenFilters(group, filters).slice(group.filters.length);
  if (order !== group.order) prepareOrder(store, group, order);
  const notice = added.length > 0 ? addFilters(store, name, added) : undefined;
  const subsetJoined = settings.limitPerId !== undefined && toSubset(group, filters) ? store.now : group.subsetJoined;
  const joined = { ...store.getGroup(name), order, settings, subsetJoined };
  // A worker under a lease joins for each job, and rarely changes its group.
  if (formatDefinition(joined) !== formatDefinition(store.getGroup(name))) writeDefinition(store, joined);
  if (settings.limitPerId !== group.settings.limitPerId) applyLimitPerId(store, name);
  const worker = replaceNuls(options.worker?.slice(0, MAX_WORKER_NAME_LENGTH) ?? "");
  const member = addWorker(store, name, process, { ...options, worker, filters });
  arrangeQueues(store, store.getGroup(name));
  return { member, notice };
}

export function addWorker(
  store: JobStore,
  name: string,
  process: string | null,
  options: StoredWorkerOptions,
): GroupMember {
  const sql = "INSERT INTO workers VALUES (NULL, ?, ?, ?, ?)";
  return { number: store.sql.insert(sql, name, process, formatFiniteJson(options), store.now), options };
}

/** Removes a worker. Its jobs wait until it has had the time to stop them. */
export function leaveGroup(store: JobStore, name: string, member: GroupMember, outcome: JobOutcome): void {
  const sql = `SELECT * FROM jobs WHERE name = ? AND ${HAS_WORKER} AND worker = ?`;
  for (const job of store.sql.all<JobRow>(sql, name, member.number)) {
    endAttempt(store, job, outcome, member.options, member.options.graceMs);
  }
  store.sql.run("DELETE FROM workers WHERE number = ?", member.number);
  trimHistory(store, name);
}

/** Removes the workers of a process that has died. */
export function removeProcess(store: JobStore, process: string): void {
  for (const row of store.sql.all<WorkerRow>("SELECT * FROM workers WHERE process = ?", process)) {
    const member = toMember(row);
    leaveGroup(store, row.name, member, toLostWorkerOutcome(member.options));
  }
}

/**
 * The changes of a group's definition: its filters, its order, its queues, a pause and its deletion.
 *
 * @module
 */
import { decodeTopic } from "../../../core/event/topic.ts";
import { compileSelector } from "../../../core/work/announcements.ts";
import { formatNewFilters, narrowFilters } from "../../../core/work/group_filters.ts";
import { createGroupInUseError, formatFiniteJson } from "../../../core/work/rules.ts";
import type { WorkerStatus, WorkOrder } from "../../../core/work/work.ts";
import { createPublicError } from "../../../platform/errors/bus_error.ts";
import type { JobStore } from "./job_store.ts";
import {
  findGroup,
  type Group,
  HAS_WORKER,
  hasJobs,
  type JobRow,
  listNumberedJobs,
  listWorkerFilters,
  type StoredState,
} from "./job_tables.ts";
import { dropJob, unblockLane } from "./job_transitions.ts";
import { clearLanes, enterLane, regroupQueues } from "./lanes.ts";
import { toSubset } from "./subsets.ts";

/** Number of rows that one step of a group's deletion removes. */
const DELETION_BATCH_SIZE = 1024;

/** Milliseconds for which topics keep their queues after a worker with a subset joins. HTTP workers come and go. */
const SUBSET_LINGER_MS = 120_000;

/** The states of the jobs that go with a filter. Blocked jobs come first, since the end of another unblocks them. */
export const DROPPED_STATES: readonly StoredState[] = ["blocked", "waiting", "retrying", "dead"];

/** The removal of a filter, which takes several transactions. */
interface FilterRemoval {
  readonly filter: string;
  /** The workers at the start. Their narrower filters stay, even if they leave meanwhile. */
  readonly workers: readonly Pick<WorkerStatus, "name" | "filters">[];
}

export function createGroup(
  store: JobStore,
  name: string,
  request: Pick<Group, "filters" | "order" | "position">,
): Group {
  const { filters, order, position } = request;
  const definition = formatFiniteJson({ filters, order, settings: {} });
  store.sql.run("INSERT INTO groups VALUES (?, ?, ?, 0, 0, ?, 0, 0)", name, definition, position, store.now);
  return store.getGroup(name);
}

export function writeDefinition(store: JobStore, group: Group): void {
  store.setGroupColumn(group.name, "definition", formatDefinition(group));
}

/** Adds filters to a group. Returns a message that says where they begin. */
export function addFilters(store: JobStore, name: string, added: readonly string[]): string {
  recordProgress(store, name, listWorkerFilters(store.sql, name));
  const group = store.getGroup(name);
  const first = store.backlog.beginFilters(group, added);
  const key = store.host.findLastPassedKey?.(group);
  const starts = key === undefined ? [] : added.map((filter) => ({ filter, key, added: store.now }));
  setFilters(store, { ...group, filters: [...group.filters, ...added], starts: [...group.starts ?? [], ...starts] });
  return formatNewFilters(name, added, first);
}

function setFilters(store: JobStore, group: Group): void {
  writeDefinition(store, group);
  store.backlog.restartSearches(group);
  store.host.onFiltersChanged?.(group);
}

/**
 * Removes a filter from a group, and drops the unfinished jobs that no other filter selects.
 *
 * @throws {BusError} If the group must keep the filter.
 */
export function removeFilter(store: JobStore, name: string, removal: FilterRemoval): void {
  const { filter } = removal;
  const group = store.getGroup(name);
  const filters = computeKeptFilters(store, name, removal);
  // A narrower filter that takes the place of the removed one has its start.
  const starts = filters.flatMap((kept) => {
    const start = group.starts?.find((start) => start.filter === (group.filters.includes(kept) ? kept : filter));
    return start ? { ...start, filter: kept } : [];
  });
  setFilters(store, { ...group, filters, starts });
  const isSelected = compileSelector({ name, filters });
  const sql = "SELECT number, topic FROM jobs WHERE name = ? AND state = ? || ''";
  for (const state of DROPPED_STATES) {
    for (const [number, topic] of store.sql.allArrays<[number, string]>(sql, name, state)) {
      if (!isSelected(decodeTopic(topic))) dropJob(store, listNumberedJobs(store.sql, [number])[0]);
    }
  }
}

/** Drops some jobs ahead of {@linkcode removeFilter}, under the same conditions. Returns their number. */
export function dropFilterJobs(store: JobStore, name: string, removal: FilterRemoval, jobs: readonly JobRow[]): number {
  const isKept = compileSelector({ name, filters: computeKeptFilters(store, name, removal) });
  return jobs.filter(({ number }) => {
    const job = listNumberedJobs(store.sql, [number]).at(0);
    return job && DROPPED_STATES.includes(job.state) && !isKept(decodeTopic(job.topic)) && dropJob(store, job);
  }).length;
}

function computeKeptFilters(store: JobStore, name: string, { filter, workers }: FilterRemoval): readonly string[] {
  return narrowFilters(store.getGroup(name), filter, [...workers, ...listWorkerFilters(store.sql, name)]);
}

/** Pauses or resumes a group. */
export function setPaused(store: JobStore, name: string, paused: boolean): void {
  store.setGroupColumn(store.getGroup(name).name, "paused", Number(paused));
}

/** Marks a group for deletion, unless it has workers. A later worker completes that, and begins a new group. */
export function beginDeletion(store: JobStore, name: string): void {
  const workers = listWorkerFilters(store.sql, store.getGroup(name).name).length;
  if (workers > 0) throw createGroupInUseError(name, workers);
  writeDefinition(store, { ...store.getGroup(name), isDeleting: true });
  store.host.release?.(name);
}

/** Deletes a batch of a marked group's rows after an id. Returns the last id; `undefined` if no row was left. */
export function continueDeletion(
  store: JobStore,
  name: string,
  table: "jobs" | "forgotten",
  after = "",
): string | undefined {
  if (!store.findGroup(name)?.isDeleting) return undefined;
  const rows = `FROM ${table} WHERE name = ? AND id > ?`;
  const findLast = `SELECT max(id) FROM (SELECT id ${rows} ORDER BY id LIMIT ${DELETION_BATCH_SIZE})`;
  const [[last]] = store.sql.allArrays<[string | null]>(findLast, name, after);
  store.sql.run(`DELETE ${rows} AND id <= ?`, name, after, last);
  return last ?? undefined;
}

/** Deletes a group with its remaining rows, if it is marked. */
export function finishDeletion(store: JobStore, name: string): void {
  if (!store.findGroup(name)?.isDeleting) return;
  store.sql.run("DELETE FROM groups WHERE name = ?", name);
  for (const cache of [store.groupCache, store.claimMemories, store.endedSinceTrim]) cache.delete(name);
}

/** @throws {BusError} If the group has jobs that may have left the new order already. */
export function prepareOrder(store: JobStore, group: Group, order: WorkOrder): void {
  const { name } = group;
  const states = ["blocked", "waiting", "held", "running", "cancelling", "retrying"] as const;
  if (order !== "none" && states.some((state) => hasJobs(store.sql, name, state))) {
    throw createPublicError(
      "conflict",
      `cannot change the order of the group ${name} from "${group.order}" to "${order}": it has unfinished jobs; ` +
        "let a worker without this option finish them (--drain), and then start this one again",
    );
  }
  clearLanes(store.sql, name);
  store.backlog.restartSearches(group);
}

/** Lets a new limit per id count the running jobs, and fills the slots that it adds beside them. */
export function applyLimitPerId(store: JobStore, name: string): void {
  const sql = `SELECT * FROM jobs WHERE name = ? AND ${HAS_WORKER}`;
  for (const job of store.sql.all<JobRow>(sql, name)) {
    enterLane(store.sql, job);
    unblockLane(store, job);
  }
}

/** Lets the topics of an id share their queue again, if no worker has a subset. Otherwise it writes nothing. */
export function shareQueues(store: JobStore, name: string): void {
  const group = findGroup(store.sql, name);
  if (group?.hasTopicQueues) arrangeQueues(store, group);
}

/** Gives each topic its own queue while a worker has a subset. Its jobs must not wait behind one without a worker. */
export function arrangeQueues(store: JobStore, group: Group): void {
  const { name, settings, hasTopicQueues = false, subsetJoined = -Infinity } = group;
  if (settings.limitPerId === undefined) return;
  if (hasTopicQueues && Math.abs(store.now - subsetJoined) < SUBSET_LINGER_MS) return;
  const hasSubsets = listWorkerFilters(store.sql, name).some(({ filters }) => toSubset(group, filters));
  if (hasSubsets === hasTopicQueues) return;
  writeDefinition(store, { ...group, hasTopicQueues: hasSubsets });
  regroupQueues(store.sql, name, hasSubsets ? "topic" : "id");
  store.backlog.restartSearches(group);
}

/** Records how far some live workers have come. It writes nothing unless events have been published. */
export function recordProgress(store: JobStore, name: string, workers: readonly Pick<WorkerStatus, "filters">[]): void {
  const group = findGroup(store.sql, name);
  if (group === undefined) return;
  for (const [{ filters }] of Map.groupBy(workers, ({ filters }) => filters?.join(" ")).values()) {
    store.backlog.recordProgress(group, toSubset(group, filters));
  }
  store.groupCache.delete(name);
}

export function formatDefinition(
  { filters, starts, order, settings, hasTopicQueues, subsetJoined, isDeleting }: Group,
): string {
  return formatFiniteJson({ filters, starts, order, settings, hasTopicQueues, subsetJoined, isDeleting });
}

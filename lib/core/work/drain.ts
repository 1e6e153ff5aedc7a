/**
 * Decides whether a group has work left, for each way to drain it or to wait for it.
 *
 * @module
 */
import { compileSelector } from "./announcements.ts";
import { selectUncovered } from "./group_filters.ts";
import type { GroupStatus, JobState, JobStatus, WorkGroups } from "./work.ts";

/** The result of a check whether a group is drained: the number of a worker's jobs that are left, or that are dead. */
export type DrainStatus = { readonly unfinished: number } | { readonly dead: number };

/** The jobs that a worker may take. */
export interface DrainedJobs {
  readonly groups: WorkGroups;
  /** Name of the group. */
  readonly group: string;
  /** The worker's filters; `undefined` stands for those of the group. */
  readonly filters: readonly string[] | undefined;
}

/** Counts the jobs of a group that have yet to end, with those of the events that are due. */
export function countUnfinishedJobs({ jobs, overdue = 0 }: GroupStatus): number {
  return jobs.waiting + jobs.running + jobs.retrying + overdue;
}

/**
 * Checks whether a worker has drained its group. Returns `undefined` if the group is missing.
 *
 * @param earlierDeaths the deaths that do not count, from {@linkcode listEarlierDeaths}
 */
export async function readDrainStatus(
  drained: DrainedJobs,
  earlierDeaths?: ReadonlySet<string>,
): Promise<DrainStatus | undefined> {
  const status = await readStatus(drained);
  if (status === undefined) return undefined;
  let unfinished = countUnfinishedJobs(status);
  if (unfinished > 0 && drained.filters && selectUncovered(status.filters, drained.filters).length > 0) {
    // An overdue event of another filter is soon a job, and then no longer counts.
    unfinished = (status.overdue ?? 0) + (await listJobs(drained, ["waiting", "running", "retrying"])).length;
  }
  if (unfinished > 0) return { unfinished };
  const dead = status.jobs.dead === 0 ? [] : await listJobs(drained, ["dead"]);
  return { dead: dead.filter((job) => !earlierDeaths?.has(identifyDeath(job))).length };
}

/**
 * Lists the deaths from before a drain. Call it before the worker joins, since a job may die at that moment.
 *
 * @param startedAt when the drain began, in milliseconds since 1970
 */
export async function listEarlierDeaths(drained: DrainedJobs, startedAt: number): Promise<ReadonlySet<string>> {
  const dead = (await readStatus(drained))?.jobs.dead ? await listJobs(drained, ["dead"]) : [];
  // The listing itself ends the jobs of a killed worker. A time after it comes from a server whose clock is ahead.
  const listedAt = Date.now();
  const isRecent = ({ since = "" }: JobStatus) => Date.parse(since) >= startedAt && Date.parse(since) <= listedAt;
  return new Set(dead.filter((job) => !isRecent(job)).map(identifyDeath));
}

/** An operator may retry a job, which then dies again. */
function identifyDeath({ id, since }: JobStatus): string {
  return `${id} ${since}`;
}

async function readStatus({ groups, group }: DrainedJobs): Promise<GroupStatus | undefined> {
  return (await groups.list()).find(({ name }) => name === group);
}

async function listJobs({ groups, group, filters }: DrainedJobs, states: JobState[]): Promise<readonly JobStatus[]> {
  const jobs = await groups.jobs(group, states);
  if (filters === undefined) return jobs;
  const isSelected = compileSelector({ name: group, filters });
  return jobs.filter(({ topic }) => isSelected(topic));
}

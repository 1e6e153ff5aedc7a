/**
 * The group and the jobs that a command line of `ollie jobs` means, also if it does not name them.
 *
 * @module
 */
import type { OnPage } from "../../../core/bus/catalog.ts";
import { compileFilters } from "../../../core/filter/filter.ts";
import { RECENT_STATES } from "../../../core/work/format.ts";
import { quoteFilters } from "../../../core/work/group_filters.ts";
import {
  type JobDetails,
  type JobRange,
  type JobState,
  type JobStatus,
  listGroupNames,
  type RawWorkGroups,
} from "../../../core/work/work.ts";
import { CommandError, UsageError } from "../../errors.ts";
import { formatList } from "../../options/args.ts";
import { logLine } from "../../output/failure.ts";

/** The prefix of the subcommand's messages. */
export const COMMAND_NAME = "ollie jobs";

/** Why a group lacks a job that it has had. */
const MISSING_JOB_REASON = "a group keeps only as many finished jobs as its --history, and none on NATS";

/**
 * Finds the group for a command line without `-g`: the only one of the bus, or the only one that has the first job.
 *
 * @throws {CommandError} If the bus has no group.
 * @throws {UsageError} If the user may mean several groups.
 */
export async function chooseGroup(
  groups: RawWorkGroups,
  address: string,
  action: string,
  ids: readonly string[],
): Promise<string> {
  const allGroups = await listGroupNames(groups);
  if (allGroups.length === 0) {
    const ifOwnJob = ids.length > 0 ? ", or name it with -g if your token may not list it" : "";
    throw new CommandError(`${address} has no work group; start one with ollie work -g GROUP -e FILTER${ifOwnJob}`);
  }
  const owners = [];
  if (allGroups.length > 1 && ids.length > 0) {
    for (const name of allGroups) {
      // NATS rejects for a job that the group has finished. The user gets that error if the group is chosen.
      if (await groups.job(name, ids[0]).then((job) => job !== undefined, () => true)) owners.push(name);
    }
    if (owners.length === 0) {
      throw new CommandError(`cannot find the job ${JSON.stringify(ids[0])} in any group: ${MISSING_JOB_REASON}`);
    }
  }
  const names = owners.length > 0 ? owners : allGroups;
  if (names.length === 1) return names[0];
  throw new UsageError(
    `name the work group, ${formatList(names, "or")}: ollie jobs ${action} -g ${names[0]} ${address}`,
  );
}

/** One group, whose jobs the user looks up. */
export class ChosenGroup {
  /** The work groups of the bus. */
  readonly groups: RawWorkGroups;
  /** Name of the group. */
  readonly name: string;
  /** The command that lists the group's jobs, for messages. */
  readonly listCommand: string;

  constructor(groups: RawWorkGroups, name: string, address: string) {
    this.groups = groups;
    this.name = name;
    this.listCommand = `ollie jobs list -g ${name} ${address}`;
  }

  /** Lists the jobs in some states. If there are filters, a job's topic must match one of them. */
  async listJobs(states: readonly JobState[] | undefined, filters: readonly string[]): Promise<readonly JobStatus[]> {
    return (await this.groups.jobs(this.name, states)).filter(compileJobFilters(filters));
  }

  /** Passes on the jobs of {@linkcode listJobs} in pages. Returns `undefined` if the bus cannot. */
  scanJobs(
    states: readonly JobState[] | undefined,
    filters: readonly string[],
    onPage: OnPage<JobStatus>,
  ): Promise<void> | undefined {
    const matches = compileJobFilters(filters);
    return this.groups.scanJobs?.(this.name, states, (jobs) => onPage(jobs.filter(matches)));
  }

  /** Returns the ids of the jobs that {@linkcode listJobs} finds. Reports on standard error if there are none. */
  async listJobIds(states: readonly JobState[], filters: readonly string[]): Promise<readonly string[]> {
    const jobs = await this.listJobs(states, filters);
    if (jobs.length === 0) {
      const matching = filters.length === 0 ? "" : ` that matches ${quoteFilters(filters)}`;
      logLine(
        COMMAND_NAME,
        `no job of ${this.name}${matching} is ${formatList(states, "or")}; see ${this.listCommand}`,
      );
    }
    return jobs.map(({ id }) => id);
  }

  /**
   * Returns the id of the newest job that is not waiting. If all jobs are waiting, returns the id of the next one.
   *
   * @throws {CommandError} If the group has no job.
   */
  async findNewestJobId(): Promise<string> {
    // A waiting job may begin between two lists, so the second one has all states.
    const findFirst = async (states: readonly JobState[], order: JobRange["order"]) =>
      (await this.groups.firstJobs(this.name, { states, order, limit: 1 })).at(0);
    const job = await findFirst(RECENT_STATES, "newest") ?? await findFirst(["waiting", ...RECENT_STATES], "oldest");
    if (job === undefined) {
      throw new CommandError(
        `cannot find a job in ${this.name}: it has had none, or has kept none; ${MISSING_JOB_REASON}`,
      );
    }
    return job.id;
  }

  /** Looks a job up. Reports on standard error if the group does not have it. */
  async job(id: string): Promise<JobDetails | undefined> {
    const job = await this.groups.job(this.name, id);
    if (job === undefined) {
      logLine(
        COMMAND_NAME,
        `cannot find the job ${JSON.stringify(id)} in ${this.name}: ${MISSING_JOB_REASON}; see ${this.listCommand}`,
      );
    }
    return job;
  }
}

function compileJobFilters(filters: readonly string[]): (job: JobStatus) => boolean {
  if (filters.length === 0) return () => true;
  const matches = compileFilters(filters);
  return ({ topic }) => matches(topic);
}

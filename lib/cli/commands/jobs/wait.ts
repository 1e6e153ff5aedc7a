/**
 * `ollie jobs wait`: polls a group until the jobs with some ids, those of some filters, or all have ended.
 *
 * The status is 0 only if the group has recorded that the jobs have succeeded. It is never inferred from their absence.
 *
 * @module
 */
import type { RawBus } from "../../../core/bus/bus.ts";
import type { DelayedEvents } from "../../../core/bus/delayed.ts";
import { compileFilters } from "../../../core/filter/filter.ts";
import { countUnfinishedJobs } from "../../../core/work/drain.ts";
import { hasEnded, RECENT_STATES } from "../../../core/work/format.ts";
import { quoteFilters } from "../../../core/work/group_filters.ts";
import { createMissingGroupError } from "../../../core/work/rules.ts";
import { DEFAULT_JOB_HISTORY, type JobState, type JobStatus } from "../../../core/work/work.ts";
import { sleep, waitAtMost } from "../../../platform/async/timers.ts";
import { toSingleLine } from "../../../platform/encoding/printable.ts";
import { BusError, ERROR_CODES } from "../../../platform/errors/bus_error.ts";
import { hasCode } from "../../../platform/runtime/errors.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { logLine } from "../../output/failure.ts";
import { type ChosenGroup, COMMAND_NAME } from "./chosen_group.ts";

/** Shortest and longest time between two polls, in milliseconds. */
const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [250, 30_000];

/** Length of a pause, in durations of a poll. A poll of a group counts the backlog, so its cost has no bound. */
const PAUSE_FACTOR = 50;

/** Time that the last poll may take after the timeout, in milliseconds. In an outage, a poll may not return. */
const LAST_POLL_MS = 2000;

/** The result of a poll: the exit status, or else the jobs that are left, in words. */
type Progress = number | string;

/** Options of {@linkcode waitForJobs}. */
export interface WaitOptions {
  /** Ids of the jobs. */
  readonly ids: readonly string[];
  /** Filters of the jobs. Without these and without ids, the wait is for the whole group. */
  readonly filters: readonly string[];
  /** Maximum time to wait, in milliseconds; `Infinity` for none. */
  readonly timeoutMs: number;
  readonly bus: RawBus;
}

/**
 * Waits until jobs have ended, also through an outage. Returns the exit status.
 *
 * @param findGroup chooses the group, which may need the server
 * @throws {BusError} If the group does not exist, or its bus cannot report how a job with an id has ended.
 */
export async function waitForJobs(findGroup: () => Promise<ChosenGroup>, options: WaitOptions): Promise<number> {
  const deadline = realTime.now() + options.timeoutMs;
  let poll: (() => Promise<Progress>) | undefined;
  const pollOnce = async () => await (poll ??= await createPoll(await findGroup(), options))();
  let isUnavailable = false;
  for (let lastPollMs = 0;;) {
    let progress: Progress = "the bus has not answered";
    const start = realTime.now();
    try {
      progress = await finishBy(deadline + LAST_POLL_MS, pollOnce()) ?? progress;
      isUnavailable = false;
    } catch (error) {
      if (!(error instanceof BusError && error.retryable)) throw error;
      if (!isUnavailable) logLine(COMMAND_NAME, `${error.message}; trying again`);
      isUnavailable = true;
    }
    if (typeof progress === "number") return progress;
    const remainingMs = deadline - realTime.now();
    if (remainingMs <= 0) {
      logLine(COMMAND_NAME, `cannot wait any longer: ${progress}; check the workers, or raise --timeout`);
      return ERROR_CODES.timeout.exit;
    }
    // A single slow poll, such as the one that connects, must not delay the result.
    const pollMs = isUnavailable ? 0 : realTime.now() - start;
    await sleep(Math.min(MIN_PAUSE_MS + PAUSE_FACTOR * Math.min(pollMs, lastPollMs), MAX_PAUSE_MS, remainingMs));
    lastPollMs = pollMs;
  }
}

/** Returns the result of a poll; `undefined` if it has none by the deadline. */
async function finishBy(deadline: number, poll: Promise<Progress>): Promise<Progress | undefined> {
  if (deadline === Infinity) return await poll;
  let progress: Progress | undefined;
  await waitAtMost(deadline - realTime.now(), poll.then((result) => progress = result));
  return progress;
}

async function createPoll(group: ChosenGroup, { ids, filters, bus }: WaitOptions): Promise<() => Promise<Progress>> {
  if (filters.length > 0) return () => pollMatchingJobs(group, filters, bus);
  if (ids.length === 0) return () => pollGroup(group);
  // A hub reports the capabilities of its bus only over a WebSocket, and this command needs just HTTP.
  await group.groups.firstJobs(group.name, { states: ["cancelled"], order: "oldest", limit: 1 }).catch((error) => {
    // A publisher may look up its own jobs, but list none.
    if (hasCode(error, "forbidden")) return;
    if (!hasCode(error, "unsupported")) throw error;
    throw new BusError(
      "unsupported",
      "cannot wait for a job by its id: NATS does not record how a job has ended; " +
        "omit the ids to wait for the whole group, select jobs with -e, or use ollie request",
    );
  });
  const jobs = new AwaitedJobs(group, ids, bus.later);
  return () => jobs.poll();
}

/** Failures from before the wait count, too. The result must not depend on whether the workers were faster. */
async function pollGroup({ groups, name, listCommand }: ChosenGroup): Promise<Progress> {
  const status = (await groups.list()).find((status) => status.name === name);
  if (status === undefined) {
    // A hub also leaves out a group that the token may not use. This request reports that.
    await groups.workers(name);
    throw createMissingGroupError(name);
  }
  const { jobs: { waiting, running, retrying, dead }, overdue = 0, discarded = 0 } = status;
  if (countUnfinishedJobs(status) > 0) {
    const counts = `waiting: ${waiting}, running: ${running}, retrying: ${retrying}`;
    const subject = status.paused ? `the paused group ${name}` : name;
    return `${subject} has unfinished jobs (${counts}${overdue > 0 ? `, due in ollie later: ${overdue}` : ""})`;
  }
  const report = (count: string, remedy: string) =>
    logLine(COMMAND_NAME, `${name} has jobs that did not succeed (${count}); ${remedy}`);
  if (dead > 0) report(`dead: ${dead}`, `see ${listCommand} --state dead, and then retry or drop them`);
  if (discarded > 0) {
    const remedy = `retry or drop those that ${listCommand} shows; a drop without ids or --state clears the others`;
    report(`cancelled or expired: ${discarded}`, remedy);
  }
  return dead + discarded > 0 ? 1 : 0;
}

/** Polls the jobs of some filters, without reading the backlog of others. Old failures count, as for a whole group. */
async function pollMatchingJobs(group: ChosenGroup, filters: readonly string[], bus: RawBus): Promise<Progress> {
  const { groups, name, listCommand } = group;
  const findFirst = (limit: number, ...states: JobState[]) =>
    groups.firstJobs(name, { states, filters, order: "oldest", limit });
  const findUnfinished = async () => (await findFirst(1, "waiting", "running", "retrying")).map(describeJob).at(0);
  const findOverdue = async () => {
    const matches = compileFilters(filters);
    const event = (await bus.later?.list())?.find(({ topic, time }) =>
      matches(topic) && Date.parse(time) <= Date.now()
    );
    return event && `the delayed event ${toSingleLine(event.id)} is due`;
  };
  // A due event may become a job between the first two checks.
  const unfinished = await findUnfinished() ?? await findOverdue() ?? await findUnfinished();
  if (unfinished !== undefined) return unfinished;
  const listed = await group.listJobs(RECENT_STATES, filters);
  // A failure may have left the history. NATS has none.
  const oldest = await findFirst(DEFAULT_JOB_HISTORY, "cancelled", "expired")
    .catch((error) => hasCode(error, "unsupported") ? [] : Promise.reject(error));
  const jobs = [...new Map([...oldest, ...listed].map((job) => [job.id, job])).values()];
  const failed = jobs.filter(({ state, replacement }) => state !== "done" && replacement === undefined);
  const restarted = failed.find(({ state }) => !hasEnded(state));
  if (restarted !== undefined) return describeJob(restarted);
  if (failed.length > 0) {
    const others = failed.length > 1 ? `; ${failed.length - 1} more did not succeed: see ${listCommand}` : "";
    logLine(COMMAND_NAME, `${formatFailure(failed[0])}${others}`);
    return 1;
  }
  if (jobs.length > 0 || await hasHadJob(group, filters, bus)) return 0;
  logLine(COMMAND_NAME, `cannot wait for ${quoteFilters(filters)}: no job of ${name} matches; check the filter`);
  return 1;
}

/** Whether the last matching event has been a job. A mistyped filter must not look like a success. */
async function hasHadJob({ groups, name }: ChosenGroup, filters: readonly string[], bus: RawBus): Promise<boolean> {
  for await (const { id } of bus.subscribe(filters, { from: { last: 1 }, until: "now", onGap() {} })) {
    // NATS rejects for a job that its group has finished.
    return await groups.job(name, id).then(Boolean, (error) => hasCode(error, "unsupported") || Promise.reject(error));
  }
  return false;
}

/** The jobs that a user has named. */
class AwaitedJobs {
  readonly #group: ChosenGroup;
  readonly #later: DelayedEvents | undefined;
  /** Ids of the jobs whose end no poll has seen. */
  readonly #pending: Set<string>;
  #hasFailed = false;

  constructor(group: ChosenGroup, ids: readonly string[], later: DelayedEvents | undefined) {
    this.#group = group;
    this.#later = later;
    this.#pending = new Set(ids);
  }

  /** Looks the jobs up in their order, as far as they have ended. */
  async poll(): Promise<Progress> {
    const { groups, name } = this.#group;
    for (const id of this.#pending) {
      const job = await groups.job(name, id);
      if (job !== undefined && !hasEnded(job.state)) return describeJob(job);
      if (job?.replacement !== undefined) this.#pending.add(job.replacement);
      else if (job?.state !== "done") {
        logLine(COMMAND_NAME, job ? formatFailure(job) : await this.#explainMissingJob(id));
        this.#hasFailed = true;
      }
      this.#pending.delete(id);
    }
    return this.#hasFailed ? 1 : 0;
  }

  async #explainMissingJob(id: string): Promise<string> {
    const reason = await this.#later?.read(id) === undefined
      ? `${this.#group.name} has never had it, it was dropped, or the bus has removed its event and its result; ` +
        "check the id, or omit the ids to wait for the whole group"
      : "it is a delayed event, which gets another id when it is due; wait for the whole group after that";
    return `cannot wait for the job ${JSON.stringify(id)}: ${reason}`;
  }
}

function describeJob({ id, state }: JobStatus): string {
  return `the job ${toSingleLine(id)} is ${state}`;
}

function formatFailure(job: JobStatus): string {
  return `${describeJob(job)}${job.reason ? `: ${toSingleLine(job.reason.split("\n", 1)[0])}` : ""}`;
}

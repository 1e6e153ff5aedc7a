/**
 * `ollie jobs wait`: polls a group until some of its jobs, or all of them, have ended.
 *
 * The status is 0 only if the group shows that the jobs have succeeded. A job that it has forgotten may have been
 * dropped or cancelled, so it counts as a failure.
 *
 * @module
 */
import type { DelayedEvents } from "../../../core/bus/delayed.ts";
import { hasEnded } from "../../../core/work/format.ts";
import { createMissingGroupError } from "../../../core/work/rules.ts";
import type { GroupStatus, JobStatus } from "../../../core/work/work.ts";
import { sleep, waitAtMost } from "../../../platform/async/timers.ts";
import { toSingleLine } from "../../../platform/encoding/printable.ts";
import { BusError, ERROR_CODES } from "../../../platform/errors/bus_error.ts";
import { hasCode } from "../../../platform/runtime/errors.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { logLine } from "../../output/failure.ts";
import { type ChosenGroup, COMMAND_NAME } from "./chosen_group.ts";

/** First and longest time between two polls of a small group, in milliseconds. */
const [MIN_PAUSE_MS, MAX_PAUSE_MS] = [25, 500];

/**
 * Further pause for each job that a poll has counted or listed, in milliseconds. That is over 100 times the poll's CPU
 * time, and about what a fast worker needs for those jobs. So a long backlog hardly delays the result.
 */
const PAUSE_PER_JOB_MS = 0.1;

/** Longest further pause, in milliseconds. A count includes the backlogs of other groups, which may never shrink. */
const MAX_BACKLOG_PAUSE_MS = 30_000;

/** Time that the last poll may take after the timeout, in milliseconds. In an outage, a poll may not return. */
const LAST_POLL_MS = 2000;

/** The result of a poll: the exit status, or else the jobs that are left, in words, and the number that it has read. */
type Progress = { readonly status: number } | { readonly left: string; readonly readCount: number };

/** Options of {@linkcode waitForJobs}. */
export interface WaitOptions {
  /** Ids of the jobs. Without any, the wait is for the whole group. */
  readonly ids: readonly string[];
  /** Maximum time to wait, in milliseconds; `Infinity` for none. */
  readonly timeoutMs: number;
  /** The delayed events of the bus, whose ids a user may take for those of jobs. */
  readonly later: DelayedEvents | undefined;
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
  for (let pauseMs = MIN_PAUSE_MS;; pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
    let progress: Progress = { left: "the bus has not answered", readCount: 0 };
    try {
      progress = await finishBy(deadline + LAST_POLL_MS, pollOnce()) ?? progress;
      isUnavailable = false;
    } catch (error) {
      if (!(error instanceof BusError && error.retryable)) throw error;
      if (!isUnavailable) logLine(COMMAND_NAME, `${error.message}; trying again`);
      isUnavailable = true;
    }
    if ("status" in progress) return progress.status;
    const remainingMs = deadline - realTime.now();
    if (remainingMs <= 0) {
      logLine(COMMAND_NAME, `cannot wait any longer: ${progress.left}; check the workers, or raise --timeout`);
      return ERROR_CODES.timeout.exit;
    }
    const backlogPauseMs = Math.min(PAUSE_PER_JOB_MS * progress.readCount, MAX_BACKLOG_PAUSE_MS);
    await sleep(Math.min(pauseMs + backlogPauseMs, remainingMs));
  }
}

/** Returns the result of a poll; `undefined` if it has none by the deadline. */
async function finishBy(deadline: number, poll: Promise<Progress>): Promise<Progress | undefined> {
  if (deadline === Infinity) return await poll;
  let progress: Progress | undefined;
  await waitAtMost(deadline - realTime.now(), poll.then((result) => progress = result));
  return progress;
}

async function createPoll(group: ChosenGroup, { ids, later }: WaitOptions): Promise<() => Promise<Progress>> {
  if (ids.length === 0) return () => pollGroup(group);
  if (await listHistory(group, "cancelled") === undefined) {
    throw new BusError(
      "unsupported",
      "cannot wait for a job by its id: NATS does not record how a job has ended; " +
        "omit the ids to wait for the whole group, or use ollie request",
    );
  }
  const jobs = new AwaitedJobs(group, ids, later);
  return () => jobs.poll();
}

/** Lists the jobs that have ended in a state. Returns `undefined` on a bus that keeps no such jobs. */
async function listHistory({ groups, name }: ChosenGroup, state: "cancelled" | "expired") {
  try {
    return await groups.jobs(name, [state]);
  } catch (error) {
    if (!hasCode(error, "unsupported")) throw error;
  }
}

async function pollGroup(group: ChosenGroup): Promise<Progress> {
  const statuses = await group.groups.list();
  const status = statuses.find(({ name }) => name === group.name);
  if (status === undefined) {
    // A hub also leaves out a group that the token may not use. This request reports that.
    await group.groups.workers(group.name);
    throw createMissingGroupError(group.name);
  }
  const { waiting, running, retrying } = status.jobs;
  if (waiting + running + retrying === 0) return { status: await reportFailures(group, status) ? 1 : 0 };
  return {
    left: `${group.name} has unfinished jobs (waiting: ${waiting}, running: ${running}, retrying: ${retrying})`,
    readCount: statuses.flatMap(({ jobs }) => Object.values(jobs)).reduce((sum, count) => sum + count),
  };
}

/**
 * Reports the jobs of a group that have not succeeded, and returns whether it has any. Those from before the wait
 * count, too, since the result must not depend on whether the workers were faster than the script.
 */
async function reportFailures(group: ChosenGroup, status: GroupStatus): Promise<boolean> {
  const cancelled = await listHistory(group, "cancelled");
  const hasHistory = cancelled !== undefined && status.history !== 0;
  const counts = {
    dead: status.jobs.dead,
    cancelled: cancelled?.filter((job) => !status.coalesce || findReplacement(job) === undefined).length ?? 0,
    expired: hasHistory && status.expired > 0 ? (await listHistory(group, "expired"))?.length ?? 0 : status.expired,
  };
  const failures = Object.entries(counts).filter(([, count]) => count > 0);
  for (const [state, count] of failures) {
    const remedy = state === "expired" && !hasHistory
      ? "a group without a history counts them until it is deleted"
      : `see ${group.listCommand} --state ${state}, and then ${state === "expired" ? "" : "retry or "}drop them`;
    logLine(COMMAND_NAME, `${group.name} has jobs that did not succeed (${state}: ${count}); ${remedy}`);
  }
  return failures.length > 0;
}

/** Returns the id of the job that runs in the place of a cancelled one, in a group that coalesces. */
function findReplacement({ state, reason }: JobStatus): string | undefined {
  return state === "cancelled" ? /^replaced by (.+)$/s.exec(reason ?? "")?.[1] : undefined;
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
    // While the first job is unfinished, the others may succeed and leave the history.
    const done = this.#pending.size > 1 ? await groups.jobs(name, ["done"]) : [];
    for (const { id } of done) this.#pending.delete(id);
    for (const id of this.#pending) {
      const job = await groups.job(name, id);
      if (job !== undefined && !hasEnded(job.state)) {
        return { left: `the job ${toSingleLine(id)} is ${job.state}`, readCount: done.length };
      }
      const replacement = job && findReplacement(job);
      if (replacement !== undefined) this.#pending.add(replacement);
      else if (job?.state !== "done") {
        logLine(COMMAND_NAME, job ? formatFailure(job) : await this.#explainMissingJob(id));
        this.#hasFailed = true;
      }
      this.#pending.delete(id);
    }
    return { status: this.#hasFailed ? 1 : 0 };
  }

  async #explainMissingJob(id: string): Promise<string> {
    const reason = await this.#later?.read(id) === undefined
      ? `${this.#group.name} has never had it, or has forgotten how it ended; ` +
        "check the id, raise the --history of ollie work, or omit the ids to wait for the whole group"
      : "it is a delayed event, which gets another id when it is due; wait for the whole group after that";
    return `cannot wait for the job ${JSON.stringify(id)}: ${reason}`;
  }
}

function formatFailure({ id, state, reason }: JobStatus): string {
  return toSingleLine(`the job ${id} is ${state}${reason ? `: ${reason.split("\n", 1)[0]}` : ""}`);
}

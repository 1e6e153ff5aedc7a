/**
 * `ollie jobs wait`: polls a group until some of its jobs, or all of them, have ended.
 *
 * The status is 0 only if the group has recorded that the jobs have succeeded. It is never inferred from their absence.
 *
 * @module
 */
import type { DelayedEvents } from "../../../core/bus/delayed.ts";
import { countUnfinishedJobs } from "../../../core/work/drain.ts";
import { hasEnded } from "../../../core/work/format.ts";
import { createMissingGroupError } from "../../../core/work/rules.ts";
import type { JobStatus } from "../../../core/work/work.ts";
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

async function createPoll(group: ChosenGroup, { ids, later }: WaitOptions): Promise<() => Promise<Progress>> {
  if (ids.length === 0) return () => pollGroup(group);
  await group.groups.jobs(group.name, ["cancelled"]).catch((error) => {
    if (!hasCode(error, "unsupported")) throw error;
    throw new BusError(
      "unsupported",
      "cannot wait for a job by its id: NATS does not record how a job has ended; " +
        "omit the ids to wait for the whole group, or use ollie request",
    );
  });
  const jobs = new AwaitedJobs(group, ids, later);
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
      if (job !== undefined && !hasEnded(job.state)) return `the job ${toSingleLine(id)} is ${job.state}`;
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

function formatFailure({ id, state, reason }: JobStatus): string {
  return toSingleLine(`the job ${id} is ${state}${reason ? `: ${reason.split("\n", 1)[0]}` : ""}`);
}

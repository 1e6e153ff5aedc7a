/**
 * The tasks of an operator on a work group and its jobs. Each reports only what the hub has confirmed.
 *
 * @module
 */
import type { JobDetails, JobStatus } from "../../core/work/work.ts";
import { BusError } from "../../platform/errors/bus_error.ts";
import { hasCode } from "../../platform/runtime/errors.ts";
import { formatCount, pluralize } from "../format.ts";
import { connection } from "../state.ts";
import type { Task } from "../widgets/action.tsx";

/** The changes of jobs, with the words that report them. */
const CHANGE_LABELS = {
  cancel: "cancelled",
  restart: "restarted",
  retry: "queued for retry",
  drop: "dropped",
} as const;

/** A change of jobs. */
export type JobChange = keyof typeof CHANGE_LABELS;

/** The verb and the consequence of each change of all dead jobs. */
const BULK_CHANGES = {
  retry: ["Retry", "Workers run these jobs again, with all their effects."],
  drop: ["Drop", "The group forgets these jobs and their attempts. Their events stay on the bus."],
} as const;

/** Looks a job up. NATS refuses that once the job has ended. */
export function findJob(group: string, id: string): Promise<JobDetails | undefined> {
  return connection.groups.job(group, id)
    .catch((error) => hasCode(error, "unsupported") ? undefined : Promise.reject(error));
}

/** Returns a task that pauses or resumes a group. The group's note shows the result. */
export function createPauseTask(group: string, change: "pause" | "resume"): Task {
  return { goal: `${change} the group`, run: () => connection.groups[change](group).then(() => undefined) };
}

/** Returns a task that changes one job. */
export function createJobTask(group: string, change: JobChange, job: JobStatus): Task {
  const findState = () => findJob(group, job.id).then((found) => found?.state ?? "gone" as const, () => undefined);
  const run = async () => {
    if (await changeJobs(group, change, [job.id], false) === 0) {
      const state = await findState();
      // A job that has died keeps that state beyond its time to live.
      const isExpired = change === "retry" && state === job.state;
      const reason = isExpired ? "it has expired" : `it is ${state ?? "in another state"} now`;
      throw new BusError("conflict", `cannot ${change} the job: ${reason}`);
    }
    // A worker takes its time to stop, and may finish the job first.
    const isDone = change === "cancel" ? ["cancelled", "gone"].includes(await findState() ?? "") : change !== "restart";
    return isDone ? `1 job ${CHANGE_LABELS[change]}` : `The worker was asked to ${change} the job`;
  };
  return { goal: `${change} the job`, run };
}

/** Returns a task that asks, and then changes the dead jobs that it has counted. A job that dies meanwhile stays. */
export function createBulkTask(group: string, change: keyof typeof BULK_CHANGES): Task {
  const run: Task["run"] = async (ask) => {
    const ids = (await connection.groups.jobs(group, ["dead"])).map(({ id }) => id);
    if (ids.length === 0) throw new BusError("conflict", "there is no dead job that your token may change");
    const [verb, consequence] = BULK_CHANGES[change];
    const answer = `${verb} ${pluralize(ids.length, "dead job")}`;
    if (!await ask({ title: `${answer} of ${group}?`, consequence, answer })) return undefined;
    const count = await changeJobs(group, change, ids, true);
    const report = `${pluralize(ids.length, "job")} ${CHANGE_LABELS[change]}`;
    if (count >= ids.length) return report;
    throw new BusError("conflict", `${formatCount(count)} of ${report}; the rest had expired, or were no longer dead`);
  };
  return { goal: `${change} the dead jobs`, run };
}

/** Returns the number of jobs that have changed. */
function changeJobs(group: string, change: JobChange, ids: readonly string[], deadOnly: boolean): Promise<number> {
  const { groups } = connection;
  if (change === "cancel") return groups.cancel(group, ids);
  if (change === "drop") return groups.drop(group, ids, { deadOnly });
  return groups.retry(group, ids, { restart: change === "restart", deadOnly });
}

/**
 * The actions of an operator on jobs.
 *
 * @module
 */
import { hasPassed } from "../../../core/event/headers.ts";
import { decodeTopic } from "../../../core/event/topic.ts";
import { compileSelector } from "../../../core/work/announcements.ts";
import { hasEnded } from "../../../core/work/format.ts";
import { addJobs } from "./backlog.ts";
import type { BacklogEvent } from "./group_host.ts";
import type { JobStore } from "./job_store.ts";
import { type JobRow, toMember, toPublicState, type WorkerRow } from "./job_tables.ts";
import { dropJob, endJob, expireJobs, recordAttempt, unblockLane, updateJob } from "./job_transitions.ts";
import { chooseQueueState, toQueueRank } from "./lanes.ts";

/** An action of an operator on a job. */
export type OperatorAction = "retry" | "restart" | "drop" | "cancel";

/** The jobs to which an {@linkcode OperatorAction} applies. */
export interface JobSelection {
  readonly ids: readonly string[];
  /** The selected events that have yet to become jobs. */
  readonly backlog: readonly BacklogEvent[];
  /** Whether to skip a job that is not dead. Another operator may have retried it meanwhile. */
  readonly isDeadOnly: boolean;
}

/** Applies an action to jobs. Returns the number of those to which it applies. */
export function applyAction(
  store: JobStore,
  name: string,
  action: OperatorAction,
  { ids, backlog, isDeadOnly }: JobSelection,
): number {
  addJobs(store.sql, store.getGroup(name), backlog);
  expireJobs(store, name);
  return ids.filter((id) => {
    const job = store.sql.get<JobRow>("SELECT * FROM jobs WHERE name = ? AND id = ?", name, id);
    if (job === undefined || (isDeadOnly && job.state !== "dead")) return false;
    if (action === "restart" && toPublicState(job) === "running") return restartJob(store, job);
    if (action === "retry" || action === "restart") return retryJob(store, job);
    return action === "cancel" ? cancelJob(store, job) : dropJob(store, job);
  }).length;
}

/** Lets workers try a job again at once, unless its event has expired or the group has lost its filter. */
function retryJob(store: JobStore, job: JobRow): boolean {
  const isEnded = job.state === "dead" || job.state === "cancelled";
  if (!(isEnded || job.state === "retrying") || hasPassed(job.expires)) return false;
  if (job.state === "cancelled" && !compileSelector(store.getGroup(job.name))(decodeTopic(job.topic))) return false;
  const queueState = isEnded
    ? chooseQueueState(store.sql, store.getGroup(job.name), decodeTopic(job.topic), job.priority)
    : { state: "waiting" as const };
  updateJob(store, { ...job, ...queueState, at: toQueueRank(job.priority), failures: 0, reason: "", lost: 0 });
  if (job.replacement) store.sql.run("UPDATE jobs SET replacement = NULL WHERE number = ?", job.number);
  // A lost attempt leaves its slot.
  if (store.getGroup(job.name).settings.limitPerId) unblockLane(store, job);
  return true;
}

/** Stops a running job in order to run it again, unless its event has expired. */
function restartJob(store: JobStore, { number, expires }: JobRow): boolean {
  if (hasPassed(expires)) return false;
  store.sql.run("UPDATE jobs SET state = 'cancelling', restarts = 1, reason = '', lost = 0 WHERE number = ?", number);
  return true;
}

/** Cancels a job that has not ended. That also calls off its restart. */
function cancelJob(store: JobStore, job: JobRow): boolean {
  if (hasEnded(toPublicState(job))) return false;
  if (job.state === "held") {
    const worker = store.sql.get<WorkerRow>("SELECT * FROM workers WHERE number = ?", job.worker);
    recordAttempt(store, job, "cancelled", "", worker ? toMember(worker).options : {});
  }
  if (toPublicState(job) !== "running") endJob(store, job, "cancelled");
  else store.sql.run("UPDATE jobs SET state = 'cancelling', restarts = 0 WHERE number = ?", job.number);
  return true;
}

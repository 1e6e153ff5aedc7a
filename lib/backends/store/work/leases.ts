/**
 * Workers that belong to no process, and keep one job for as long as they renew its lease.
 *
 * @module
 */
import { decodeTopic } from "../../../core/event/topic.ts";
import { isAnswer, type JobLease, type LeaseAction, type SettleResult } from "../../../core/work/job.ts";
import { MAX_RENEWAL_WAIT_MS, toExpiredLeaseOutcome } from "../../../core/work/rules.ts";
import { type Claim, claimJobs } from "./claim.ts";
import { recordProgress } from "./group_changes.ts";
import { joinGroup, type JoinRequest, leaveGroup } from "./group_members.ts";
import { addLease, logOutput, type StoredTerms } from "./job_attempts.ts";
import type { JobStore } from "./job_store.ts";
import {
  EXPIRED_LEASES,
  hasJobs,
  type JobRow,
  type StoredWorkerOptions,
  toMember,
  type WorkerRow,
} from "./job_tables.ts";
import { endAttempt, EXPIRY_BATCH_SIZE } from "./job_transitions.ts";

/** Gives each worker the time to renew its lease, since it may have had no hub until now. */
export function prolongLeases(store: JobStore): void {
  store.sql.run("UPDATE leases SET expires = max(expires, ? + min(duration, ?))", store.now, MAX_RENEWAL_WAIT_MS);
}

/** Removes some workers whose leases have expired. See {@linkcode EXPIRED_LEASES}. */
export function expireLeases(store: JobStore, areServed: boolean): void {
  const sql = `SELECT * FROM ${EXPIRED_LEASES} LIMIT ${EXPIRY_BATCH_SIZE}`;
  for (const row of store.sql.all<WorkerRow & { duration: number }>(sql, store.now, Number(areServed))) {
    leaveGroup(store, row.name, toMember(row), toExpiredLeaseOutcome(row.duration));
  }
}

/** Adds a worker for one job, under a lease. Without a job, the worker leaves again. */
export function claimUnderLease(store: JobStore, name: string, request: JoinRequest, terms: StoredTerms): Claim {
  const { number: worker, options: { filters, retries } } = joinGroup(store, name, request).member;
  const claim = claimJobs(store, name, [{ worker, filters, retries, jobs: 1, prefetch: 0 }]);
  if (claim.jobs.length > 0) addLease(store, worker, terms);
  else store.sql.run("DELETE FROM workers WHERE number = ?", worker);
  if (!hasJobs(store.sql, name, "waiting")) recordProgress(store, name, [{ filters }]);
  return claim;
}

/** Performs an action on a job under a lease. */
export function settleLease(store: JobStore, name: string, lease: JobLease, action: LeaseAction): SettleResult {
  // Reading the group corrects the expiry first, if the clock has been set back.
  store.getGroup(name);
  const job = store.sql.get<JobRow & { options: string; duration: number }>(
    `SELECT jobs.*, options, duration FROM jobs JOIN leases USING (worker) JOIN workers ON workers.number = worker
     WHERE jobs.name = ? AND id = ? AND secret = ? AND leases.expires > ?`,
    name,
    lease.id,
    lease.secret,
    store.now,
  );
  if (job === undefined || decodeTopic(job.topic) !== lease.topic) return "lost";
  const options: StoredWorkerOptions = JSON.parse(job.options);
  if (action.type === "log") {
    logOutput(store, job, action, options);
  } else if (action.type === "extend") {
    const duration = Math.ceil(action.leaseMs ?? job.duration);
    const sql = "UPDATE leases SET duration = ?, expires = ? WHERE worker = ?";
    store.sql.run(sql, duration, store.computeDeadline(duration), job.worker);
  } else {
    endAttempt(store, job, action, options);
    store.sql.run("DELETE FROM workers WHERE number = ?", job.worker);
  }
  return job.state === "cancelling" && !isAnswer(action) ? "cancelled" : "ok";
}

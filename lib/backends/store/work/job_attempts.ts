/**
 * The attempts of a worker: their start, their output and their answers.
 *
 * @module
 */
import { REPLY_TO } from "../../../core/bus/request.ts";
import { type JobAnswer, type JobOutput, joinOutput, NO_OUTPUT } from "../../../core/work/job.ts";
import { computeGraceMs } from "../../../core/work/rules.ts";
import type { LeaseTerms } from "../../../core/work/work.ts";
import { addQuotedEvent, appendBatchOutput, findBatch, joinBatch } from "./batch_outputs.ts";
import { type Claim, claimJobs, type Demand } from "./claim.ts";
import type { EventPage } from "./group_host.ts";
import { addWorker } from "./group_members.ts";
import type { JobStore } from "./job_store.ts";
import type { JobRow, StoredOutput, StoredWorkerOptions } from "./job_tables.ts";
import {
  endAttempt,
  expireJobs,
  EXPIRY_BATCH_SIZE,
  replaceJob,
  replaceNuls,
  unblockLane,
  updateJob,
} from "./job_transitions.ts";

/** Begins attempts of the next jobs of a group. */
export function beginAttempts(store: JobStore, name: string, demands: readonly Demand[]): Claim {
  return claimJobs({
    database: store.database,
    backlog: store.backlog,
    bookmarks: store.bookmarks,
    now: store.now,
    memory: store.getClaimMemory(name),
    getGroup: () => store.getGroup(name),
    advance: () => advanceGroup(store, name),
    tryExpireAll: () => expireJobs(store, name) < EXPIRY_BATCH_SIZE,
    updateJob: (job) => updateJob(store, job),
    unblockLane: (job) => unblockLane(store, job),
    replaceJob: (job, { id }) => replaceJob(store, job, id),
    isRequest: (job) => isRequest(store, job),
  }, demands);
}

function isRequest(store: JobStore, { name, id }: JobRow): boolean {
  try {
    return store.host.read(name, id)?.headers?.[REPLY_TO] !== undefined;
  } catch {
    // The job must run, so that its attempt reports the error.
    return true;
  }
}

function advanceGroup(store: JobStore, name: string): EventPage | undefined {
  const group = store.getGroup(name);
  const page = store.backlog.advance(group);
  if (page !== undefined) store.groupCache.set(name, { ...group, position: page.position });
  return page;
}

/** Adds output to an attempt, as {@linkcode beginAttempts} has returned it. */
export function logOutput(store: JobStore, claimed: JobRow, output: JobOutput, options: StoredWorkerOptions): void {
  if (store.database.isLowOnSpace || readOwnedJob(store, claimed) === undefined) return;
  const { number, attempts } = claimed;
  const select = "SELECT text, skipped, batch FROM attempts WHERE job = ? AND number = ?";
  let stored = store.sql.get<StoredOutput>(select, number, attempts);
  const isJoin = output.text === "" && output.skipped === 0;
  if (stored === undefined) {
    // A batch's output comes first. So only an attempt without output joins one, or a follower would lose its place.
    stored = { ...NO_OUTPUT, batch: output.batch === undefined ? null : joinBatch(store.sql, claimed, output.batch) };
    const insert = "INSERT INTO attempts VALUES (?, ?, ?, ?, NULL, 'running', '', '', 0, ?)";
    store.sql.run(insert, number, attempts, options.worker ?? "", claimed.at, stored.batch);
  } else if (isJoin && output.batch !== undefined) {
    addQuotedEvent(store.sql, claimed, output.batch);
  }
  if (isJoin) return;
  const added = { text: replaceNuls(output.text), skipped: output.skipped };
  const batch = output.batch === undefined ? undefined : findBatch(store.sql, claimed.name, output.batch);
  if (batch === stored.batch) return appendBatchOutput(store.sql, batch, added);
  const { text, skipped } = joinOutput({ text: stored.text, skipped: stored.skipped }, added);
  const update = "UPDATE attempts SET text = ?, skipped = ? WHERE job = ? AND number = ?";
  store.sql.run(update, text, skipped, number, attempts);
}

/** Returns a claimed job as it is now, if its attempt goes on. The same worker may have a later one. */
function readOwnedJob(store: JobStore, claimed: JobRow): JobRow | undefined {
  const sql = "SELECT state, lane, reason, restarts FROM jobs WHERE number = ? AND worker = ? AND attempts = ?";
  const row = store.sql.get<JobRow>(sql, claimed.number, claimed.worker, claimed.attempts);
  return row && { ...claimed, state: row.state, lane: row.lane, reason: row.reason, restarts: row.restarts };
}

/** Holds or starts a job, as {@linkcode beginAttempts} has returned it. Returns whether the worker still has it. */
export function setHeld(store: JobStore, claimed: JobRow, isHeld: boolean, options: StoredWorkerOptions): boolean {
  const job = readOwnedJob(store, claimed);
  if (job === undefined) return false;
  const isCancelling = job.state === "cancelling";
  // A running job learns of its cancellation from its signal.
  if (isCancelling && !isHeld) return true;
  if (isCancelling || (!isHeld && store.getGroup(job.name).paused)) {
    endAttempt(store, job, { type: "release", reason: isCancelling ? "" : "the group was paused" }, options);
    return false;
  }
  store.sql.run("UPDATE jobs SET state = ? WHERE number = ?", isHeld ? "held" : "running", job.number);
  return true;
}

/** Records the answer to a job, as {@linkcode beginAttempts} has returned it. Returns whether the worker still had it. */
export function answerJob(
  store: JobStore,
  claimed: JobRow,
  answer: JobAnswer,
  options: StoredWorkerOptions,
  answeredAt = store.now,
): boolean {
  const job = readOwnedJob(store, claimed);
  if (job === undefined) return false;
  if (answer.type === "lease") leaseJob(store, claimed, answer, options);
  else endAttempt(store, job, answer, options, computeGraceMs(answer, options), Math.max(0, store.now - answeredAt));
  return true;
}

/** Moves a running job to a new worker, which belongs to no process. */
function leaseJob(
  store: JobStore,
  job: JobRow,
  terms: Pick<LeaseTerms, "secret" | "leaseMs">,
  options: StoredWorkerOptions,
): void {
  const { number } = addWorker(store, job.name, null, options);
  addLease(store, number, terms);
  store.sql.run("UPDATE jobs SET worker = ? WHERE number = ?", number, job.number);
}

export function addLease(
  store: JobStore,
  worker: number,
  { secret, leaseMs }: Pick<LeaseTerms, "secret" | "leaseMs">,
): void {
  const insert = "INSERT INTO leases VALUES (?, ?, ?, ?)";
  store.sql.run(insert, worker, secret, Math.ceil(leaseMs), store.computeDeadline(leaseMs));
}

/** Records that the event of a job has expired, so that the job ends once it is released. */
export function markExpired(store: JobStore, { number }: JobRow): void {
  store.sql.run("UPDATE jobs SET expires = ? WHERE number = ?", store.now, number);
}

/**
 * The attempts of a worker: their output and their answers.
 *
 * @module
 */
import { type JobAnswer, type JobOutput, joinOutput, NO_OUTPUT } from "../../../core/work/job.ts";
import { computeGraceMs } from "../../../core/work/rules.ts";
import type { LeaseTerms } from "../../../core/work/work.ts";
import { addQuotedEvent, appendBatchOutput, findBatch, joinBatch } from "./batch_outputs.ts";
import { addWorker } from "./group_members.ts";
import type { JobStore } from "./job_store.ts";
import type { JobRow, StoredOutput, StoredWorkerOptions } from "./job_tables.ts";
import { endAttempt, replaceNuls } from "./job_transitions.ts";

/** Adds output to an attempt, as its claim has returned it. */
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

/** Holds or starts a job, as its claim has returned it. Returns whether the worker still has it. */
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

/** Records the answer to a job, as its claim has returned it. Returns whether the worker still had it. */
export function answerJob(
  store: JobStore,
  claimed: JobRow,
  answer: JobAnswer,
  options: StoredWorkerOptions,
  answeredAt = store.now,
): boolean {
  const job = readOwnedJob(store, claimed);
  if (job === undefined) return false;
  if (answer.type === "lease") {
    // The job moves to a new worker, which belongs to no process.
    const { number } = addWorker(store, job.name, null, options);
    addLease(store, number, answer);
    store.sql.run("UPDATE jobs SET worker = ? WHERE number = ?", number, job.number);
  } else {
    endAttempt(store, job, answer, options, computeGraceMs(answer, options), Math.max(0, store.now - answeredAt));
  }
  return true;
}

/** The terms of a lease that the store keeps. */
export type StoredTerms = Pick<LeaseTerms, "secret" | "leaseMs">;

export function addLease(store: JobStore, worker: number, { secret, leaseMs }: StoredTerms): void {
  const insert = "INSERT INTO leases VALUES (?, ?, ?, ?)";
  store.sql.run(insert, worker, secret, Math.ceil(leaseMs), store.computeDeadline(leaseMs));
}

/** Records that the event of a job has expired, so that the job ends once it is released. */
export function markExpired(store: JobStore, { number }: JobRow): void {
  store.sql.run("UPDATE jobs SET expires = ? WHERE number = ?", store.now, number);
}

/**
 * The changes of a job from one state to the next, and the announcements of its end.
 *
 * ```
 *                                held
 *                                 ⇅
 * event → (blocked ⇄) waiting → running → done ─────────────────→ forgotten
 *                                ↑  ├──→ dead                         ↑
 *                                │  ├──→ cancelling → cancelled ──────┘
 *                                └──┴──→ retrying
 * ```
 *
 * A held job has a worker, and keeps its place under the group's limits, but no code runs for it. So it ends or returns
 * to the group at once and at no cost, and it runs only if the group is not paused then.
 *
 * A job that is blocked, waiting or retrying when its event expires ends as expired, and is then forgotten, too. One
 * that an operator cancels, or a later job replaces, ends as cancelled. A running job that an operator retries is
 * cancelling, too, but is then released. Since it does not end, it keeps its event and its place in its lane.
 *
 * @module
 */
import { createAnnouncement } from "../../../core/work/announcements.ts";
import type { JobOutcome } from "../../../core/work/job.ts";
import { computeNextAttemptDelay } from "../../../core/work/rules.ts";
import type { Attempt } from "../../../core/work/work.ts";
import { getHistoryLimit, purgeJobs, trimHistory } from "./job_history.ts";
import type { JobStore } from "./job_store.ts";
import { EXPIRED_JOBS, type JobRow, type StoredWorkerOptions, toJobStatus } from "./job_tables.ts";
import { listNextInLane } from "./lanes.ts";

/** Number of expired leases or jobs that one command ends. */
export const EXPIRY_BATCH_SIZE = 256;

/**
 * @param graceMs time for which the attempt may still run
 * @param elapsedMs time since the attempt ended, which counts as backoff. A test's clock may jump before the commit
 */
export function endAttempt(
  store: JobStore,
  job: JobRow,
  outcome: JobOutcome,
  options: StoredWorkerOptions,
  graceMs = 0,
  elapsedMs = 0,
): void {
  if (job.state === "held") {
    graceMs = 0;
    if (outcome.type === "abandon") outcome = { type: "release", reason: outcome.reason };
  }
  if (job.restarts) {
    // Not even "done" counts, since a stopped handler may return with its work unfinished.
    job = { ...job, state: "running", failures: 0, reason: "", restarts: 0, lost: 0 };
    outcome = { type: "release", reason: "restarted by an operator" };
  }
  const reason = outcome.type === "done" ? "" : replaceNuls(outcome.reason ?? "");
  if (outcome.type === "done") {
    const { result } = outcome;
    return endJob(store, { ...job, reason, result, started: job.at, finisher: options.worker ?? "" }, "done");
  }
  if (job.state === "cancelling") {
    recordAttempt(store, job, "cancelled", reason, options);
    return endJob(store, job, "cancelled", graceMs);
  }
  const hasFailed = outcome.type !== "release";
  recordAttempt(store, job, hasFailed ? "failed" : "released", reason, options);
  const lost = Number(outcome.type === "abandon" && outcome.lost === true);
  const ended = hasFailed ? { ...job, failures: job.failures + 1, reason, lost } : job;
  const remainingTtlMs = (job.expires ?? Infinity) - store.now;
  const delayMs = computeNextAttemptDelay(outcome, ended.failures, options, { graceMs, elapsedMs, remainingTtlMs });
  if (delayMs === undefined) return endJob(store, ended, "dead", graceMs);
  // Reading the group corrects the other due times first, if the clock has been set back.
  const { limitPerId } = store.getGroup(job.name).settings;
  const at = store.computeDeadline(delayMs);
  const leavesLane = limitPerId !== undefined && graceMs === 0;
  updateJob(store, { ...ended, state: "retrying", at, lane: leavesLane ? null : job.lane });
  if (limitPerId !== undefined) unblockLane(store, job);
  // An immediate retry must not starve new jobs.
  if (at === store.now) store.getClaimMemory(job.name).prefersRetry = false;
}

export function recordAttempt(
  store: JobStore,
  job: JobRow,
  status: Attempt["status"],
  reason: string,
  { worker = "" }: StoredWorkerOptions,
): void {
  const sql = `INSERT INTO attempts VALUES (?, ?, ?, ?, ?, ?, ?, '', 0, NULL)
    ON CONFLICT DO UPDATE SET ended = excluded.ended, status = excluded.status, reason = excluded.reason`;
  const [line] = reason.split("\n", 1);
  store.sql.run(sql, job.number, job.attempts, worker, job.at, store.now, status, line);
}

export function updateJob(store: JobStore, job: JobRow): void {
  // Behind a bookmark, a subset would miss the job. As a retry that is due, it counts as waiting, too.
  if (job.state === "waiting" && store.bookmarks.hasPassedWaiting(job)) {
    return updateJob(store, { ...job, state: "retrying", at: store.now });
  }
  if (job.state === "retrying") store.bookmarks.rewindToRetry(job);
  const { number, state, lane, at, failures, reason, lost, started = null, finisher = null, result = null } = job;
  const sql = `UPDATE jobs SET state = ?, lane = ?, at = ?, worker = NULL, failures = ?, reason = ?, restarts = 0,
    lost = ?, started = ?, finisher = ?, result = ? WHERE number = ?`;
  store.sql.run(sql, state, lane, at, failures, reason, lost, started, finisher, result, number);
}

export function endJob(
  store: JobStore,
  job: JobRow,
  state: "done" | "dead" | "cancelled" | "expired",
  graceMs = 0,
): void {
  const { name, id } = job;
  const ended = { ...job, state, lane: null, at: store.now };
  updateJob(store, ended);
  unblockLane(store, job, graceMs);
  if (store.getGroup(name).settings.announce) {
    const event = createAnnouncement(name, toJobStatus(ended), () => store.host.read(name, id));
    if (event !== undefined) {
      store.sql.run("INSERT INTO outbox VALUES (?, ?, ?, 0)", crypto.randomUUID(), event.topic, event.payload);
    }
  }
  if (state === "done" || state === "expired") store.host.release?.(name, id);
  const count = (store.endedSinceTrim.get(name) ?? 0) + 1;
  store.endedSinceTrim.set(name, count);
  if (count > getHistoryLimit(store, name) / 10) trimHistory(store, name);
}

/** Lets the next jobs of a lane begin, once one that has left its lane has had the time to stop. */
export function unblockLane(store: JobStore, job: JobRow, graceMs = 0): void {
  if (job.state === "blocked") return;
  const group = store.getGroup(job.name);
  for (const next of listNextInLane(store.sql, group, job, store.now, store.computeDeadline(graceMs))) {
    updateJob(store, next);
  }
}

export function replaceJob(store: JobStore, job: JobRow, replacement: string): void {
  store.sql.run("UPDATE jobs SET replacement = ? WHERE number = ?", replacement, job.number);
  // The end of a blocked job unblocks no other.
  endJob(store, { ...job, state: "blocked", reason: `replaced by ${replacement}`, replacement }, "cancelled");
}

/** Forgets a job that no worker has. */
export function dropJob(store: JobStore, job: JobRow): boolean {
  if (job.worker !== null) return false;
  purgeJobs(store, job.name, "drop", "SELECT number FROM jobs WHERE number = ?", job.number);
  unblockLane(store, job);
  return true;
}

/** Ends some jobs whose events have expired, and returns their number. */
export function expireJobs(store: JobStore, name: string): number {
  const sql = `SELECT * FROM ${EXPIRED_JOBS} AND name = ?2 LIMIT ${EXPIRY_BATCH_SIZE}`;
  const jobs = store.sql.all<JobRow>(sql, store.now, name);
  // Blocked jobs come first, since the end of another job would change their state.
  jobs.sort((a, b) => Number(b.state === "blocked") - Number(a.state === "blocked"));
  for (const job of jobs) endJob(store, job, "expired");
  if (jobs.length > 0) store.sql.run("UPDATE groups SET expired = expired + ? WHERE name = ?", jobs.length, name);
  return jobs.length;
}

/** Returns the next ends of jobs to publish. It writes, so that its transaction syncs all earlier ones. */
export function takeAnnouncements(store: JobStore): { id: string; topic: string; payload: string }[] {
  const first = "FROM outbox ORDER BY rowid LIMIT 100";
  store.sql.run(`UPDATE outbox SET attempts = attempts + 1 WHERE rowid IN (SELECT rowid ${first})`);
  return store.sql.all(`SELECT * ${first}`);
}

/** Removes the ends of jobs from the outbox, once they are published. */
export function removeAnnouncements(store: JobStore, ids: readonly string[]): void {
  for (const id of ids) store.sql.run("DELETE FROM outbox WHERE id = ?", id);
}

/** Replaces each NUL, at which a text from SQLite would end. */
export function replaceNuls(text: string): string {
  return text.replaceAll("\0", "\ufffd");
}

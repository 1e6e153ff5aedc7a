/**
 * The finished jobs that a group remembers, and how it forgets them.
 *
 * @module
 */
import { DEFAULT_JOB_HISTORY, FINISHED_JOB_STATES } from "../../../core/work/work.ts";
import type { JobStore } from "./job_store.ts";
import { releaseForgotten, type StoredState } from "./job_tables.ts";

/** Number of finished jobs that a group forgets at once on a full disk. */
const FULL_DISK_TRIM_SIZE = 16;

export function getHistoryLimit(store: JobStore, name: string): number {
  return store.database.isLowOnSpace ? 0 : store.findGroup(name)?.settings.history ?? DEFAULT_JOB_HISTORY;
}

/** Forgets the oldest finished jobs of a group. Older dead jobs stay, but without their attempts. */
export function trimHistory(store: JobStore, name: string): void {
  store.endedSinceTrim.delete(name);
  const historyLimit = getHistoryLimit(store, name);
  const olderJobsSql = `SELECT number FROM jobs WHERE name = ? AND state = ? || ''
    ORDER BY at DESC, number DESC LIMIT ? + 0 OFFSET ? + 0`;
  // A step takes a bounded time and disk space, also when the history has just been shortened.
  const batchSize = store.database.isLowOnSpace ? FULL_DISK_TRIM_SIZE : 1000 + Math.ceil(historyLimit / 10);
  for (const state of FINISHED_JOB_STATES) {
    purgeJobs(store, name, "history", olderJobsSql, name, state, batchSize, historyLimit);
  }
  store.sql.run(`DELETE FROM attempts WHERE job IN (${olderJobsSql})`, name, "dead", batchSize, historyLimit);
}

/**
 * Forgets the jobs of a group whose numbers a query selects.
 *
 * @param cause `history` keeps how they have ended, for as long as their events are stored
 */
export function purgeJobs(
  store: JobStore,
  name: string,
  cause: "history" | "drop",
  query: string,
  ...values: (string | number)[]
): void {
  const recordEnds = `INSERT OR REPLACE INTO forgotten
    SELECT id, name, iif(? = 'history', state, NULL), failures, replacement FROM jobs WHERE number IN (${query})`;
  if (store.sql.run(recordEnds, cause, ...values) === 0) return;
  const sql = `DELETE FROM jobs WHERE number IN (${query}) RETURNING id, iif(replacement ISNULL, state, 'replaced')`;
  const purged = store.sql.allArrays<[id: string, state: StoredState | "replaced"]>(sql, ...values);
  const count = (wanted: string) => purged.filter(([, state]) => state === wanted).length;
  const discarded = cause === "history" ? count("cancelled") + count("expired") : 0;
  const update = "UPDATE groups SET done = done + ?, discarded = discarded + ? WHERE name = ?";
  store.sql.run(update, count("done"), discarded, name);
  const ids = purged.map(([id]) => id);
  releaseForgotten(store.sql, store.host.selectRemoved(ids));
  for (const id of ids) store.host.release?.(name, id);
}

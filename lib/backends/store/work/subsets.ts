/**
 * The jobs of a worker whose filters select only a part of its group: a subset. Any number of other jobs may wait
 * before them. So each subset has bookmarks, which remember how far it has read the log and the queues of jobs.
 *
 * Without a bookmark, a claim reads the same rows again, and a new filter may begin earlier. A bookmark is a row of the
 * table `lanes`, since that has a position for a name. No lane begins with two slashes.
 *
 * @module
 */
import { MAX_PRIORITY } from "../../../core/event/headers.ts";
import { decodeTopic } from "../../../core/event/topic.ts";
import { compileSelector } from "../../../core/work/announcements.ts";
import { selectUncovered } from "../../../core/work/group_filters.ts";
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";
import type { GroupCursor } from "./group_host.ts";

/** Selects the bookmarks among the rows of `lanes`. */
export const IS_BOOKMARK = "lane GLOB '//*'";

/** Selects the bookmarks up to which all events of a subset are jobs, whatever their priority. */
export const IS_PROGRESS = `lane GLOB '${formatPrefix("log", -Infinity)}*'`;

/** Maximum number of a group's bookmarks. Each client of a server can name other filters. */
const MAX_BOOKMARKS = 2000;

/** Number of jobs that one step of a scan reads, in about a millisecond. */
const ROWS_PER_STEP = 1024;

/** The part of a group's jobs that some filters select. */
export interface Subset {
  readonly filters: readonly string[];
  isSelected(topic: string): boolean;
}

/** Returns the subset of a worker's filters; `undefined` if they select all jobs of its group. */
export function toSubset(group: GroupCursor, filters = group.filters): Subset | undefined {
  if (selectUncovered(group.filters, filters).length === 0) return undefined;
  return { filters, isSelected: compileSelector({ name: group.name, filters }) };
}

/** The state of the jobs in a queue. Each state has a queue for each priority, in the order of `at` and `number`. */
export type QueueState = "waiting" | "retrying";

/** A job's place in its queue. */
type Place = [at: number, number: number];

/** The members of a job that decide its queue and its place. */
type QueuedJob = { readonly name: string; readonly priority: number; readonly at: number; readonly number: number };

const QUEUES = {
  waiting: "jobs INDEXED BY by_state WHERE name = ?1 AND state = 'waiting'",
  retrying: "jobs INDEXED BY retries WHERE name = ?1 AND state = 'retrying'",
};

/** Finds the highest priority below `?2`. The `at` of a waiting job is its negated priority. */
const FIND_PRIORITY = {
  waiting: `SELECT -min(at) AS number FROM ${QUEUES.waiting} AND at > -?2`,
  retrying: `SELECT max(priority) AS number FROM ${QUEUES.retrying} AND priority < ?2`,
};

/**
 * Reads the jobs with the priority `?2` after the place `?3, ?4` that are due by `?5`. With a row value, SQLite would
 * search by `at` alone, and pass all jobs that share it.
 */
const READ_QUEUE = {
  waiting: `SELECT at, number, topic FROM ${QUEUES.waiting} AND at = -?2 AND number > ?4 AND at <= ?5
    ORDER BY number LIMIT ?6 + 0`,
  retrying: `SELECT at, number, topic FROM ${QUEUES.retrying} AND priority = ?2 AND at = ?3 AND number > ?4 AND at <= ?5
    UNION ALL SELECT at, number, topic FROM ${QUEUES.retrying} AND priority = ?2 AND at > ?3 AND at <= ?5
    ORDER BY at, number LIMIT ?6 + 0`,
};

/** The bookmarks of the group `?1` with the prefix `?2` that have passed the place `?3, ?4`. */
const HAS_PASSED = "name = ?1 AND lane BETWEEN ?2 AND ?2 || '~' AND (position ->> 0, position ->> 1) >= (?3, ?4)";

/** The bookmarks of the groups of one bus. Call its methods in a transaction. */
export class Bookmarks {
  readonly #sql: Sqlite;

  constructor(sql: Sqlite) {
    this.#sql = sql;
  }

  /** Returns the position up to which a subset's events with a priority above a floor are jobs. */
  readLogPosition(name: string, subset: Subset, floor: number): string | undefined {
    return this.#read(name, formatKey("log", floor, subset));
  }

  /** Stores the result of {@linkcode readLogPosition}. */
  writeLogPosition(name: string, subset: Subset, floor: number, position: string): void {
    this.#write(name, formatKey("log", floor, subset), position);
  }

  /** Returns the positions up to which the subsets of a group have read the log. */
  listProgress(name: string): string[] {
    return this.#sql.allArrays<[string]>(`SELECT position FROM lanes WHERE name = ? AND ${IS_PROGRESS}`, name).flat();
  }

  /**
   * Finds the first jobs of a subset that are due, among those with the highest priority.
   *
   * @returns their numbers; `undefined` if this step has passed only other jobs, and the caller must try again
   */
  scanQueues(name: string, subset: Subset, state: QueueState, now: number, limit: number): number[] | undefined {
    let priority: number | undefined = MAX_PRIORITY + 1;
    while ((priority = this.#sql.getNumber(FIND_PRIORITY[state], name, priority)) !== undefined) {
      const numbers = this.#scanQueue(name, subset, state, priority, now, limit);
      if (numbers?.length !== 0) return numbers;
    }
    return [];
  }

  #scanQueue(name: string, subset: Subset, state: QueueState, priority: number, now: number, limit: number) {
    const key = formatKey(state, priority, subset);
    const start: Place = JSON.parse(this.#read(name, key) ?? "[0,0]");
    let place = start;
    let numbers: number[] | undefined;
    // Most scans end with their first rows.
    for (const count of [limit, ROWS_PER_STEP]) {
      const rows = this.#sql.allArrays<[...Place, string]>(READ_QUEUE[state], name, priority, ...place, now, count);
      const selected: number[] = [];
      for (const [at, number, topic] of rows) {
        if (subset.isSelected(decodeTopic(topic))) selected.push(number);
        else if (selected.length === 0) place = [at, number];
        if (selected.length === limit) break;
      }
      if (selected.length > 0 || rows.length < count) {
        numbers = selected;
        break;
      }
    }
    if (place !== start) this.#write(name, key, JSON.stringify(place));
    return numbers;
  }

  /** Whether a subset has passed the place at which a job would wait. */
  hasPassedWaiting({ name, priority, at, number }: QueuedJob): boolean {
    const sql = `SELECT 1 FROM lanes WHERE ${HAS_PASSED}`;
    return this.#sql.get(sql, name, formatPrefix("waiting", priority), at, number) !== undefined;
  }

  /** Moves the bookmarks back before a new retry. It may be due in a millisecond that they have passed. */
  rewindToRetry({ name, priority, at, number }: QueuedJob): void {
    const sql = `UPDATE lanes SET position = json_array(?3, ?4 - 1) WHERE ${HAS_PASSED}`;
    this.#sql.run(sql, name, formatPrefix("retrying", priority), at, number);
  }

  /** Deletes the bookmarks of a group. */
  clear(name: string): void {
    this.#sql.run(`DELETE FROM lanes WHERE name = ? AND ${IS_BOOKMARK}`, name);
  }

  #read(name: string, key: string): string | undefined {
    const sql = "SELECT position FROM lanes WHERE name = ? AND lane = ?";
    return this.#sql.get<{ position: string }>(sql, name, key)?.position;
  }

  #write(name: string, key: string, position: string): void {
    const count = `SELECT count(*) AS number FROM lanes WHERE name = ? AND ${IS_BOOKMARK}`;
    const isNew = this.#read(name, key) === undefined;
    if (isNew && (this.#sql.getNumber(count, name) ?? 0) >= MAX_BOOKMARKS) this.clear(name);
    const upsert = "INSERT INTO lanes VALUES (?1, ?2, NULL, ?3) ON CONFLICT DO UPDATE SET position = ?3";
    this.#sql.run(upsert, name, key, position);
  }
}

/** Makes the subsets scan the queues of a priority again, since they may have passed the place of a new job there. */
export function clearQueueBookmarks(sql: Sqlite, name: string, priority: number): void {
  for (const state of ["waiting", "retrying"] as const) {
    sql.run("DELETE FROM lanes WHERE name = ?1 AND lane BETWEEN ?2 AND ?2 || '~'", name, formatPrefix(state, priority));
  }
}

function formatPrefix(source: QueueState | "log", priority: number): string {
  return `//${source} ${priority} `;
}

function formatKey(source: QueueState | "log", priority: number, { filters }: Subset): string {
  return formatPrefix(source, priority) + JSON.stringify(filters);
}

/**
 * Lanes: the jobs of one topic or id, of which only some may run. The others are blocked, so no claim reads them.
 *
 * | the group has | a job is in its lane | it is blocked |
 * | --- | --- | --- |
 * | an order | until it ends | from the start, if the lane has another job |
 * | a limit per id | while it may be running | when a worker would take it, if the lane is full |
 *
 * Under a limit, a blocked job waits in a queue beside its lane. Its column `lane` has the lane, the number of its
 * filter and the rank of its priority. So the index `by_lane` both counts a lane and finds its next jobs. Each filter
 * has its own queue, since it may lack a worker.
 *
 * @module
 */
import { MAX_PRIORITY } from "../../../core/event/headers.ts";
import { decodeTopic, encodeTopic, topicToTypeAndId } from "../../../core/event/topic.ts";
import { filterCovers } from "../../../core/filter/filter.ts";
import type { GroupSettings, WorkOrder } from "../../../core/work/work.ts";
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";

/** The prefix of the lane of an id. No encoded topic has a slash, so an id never shares the lane of a topic. */
export const ID_LANE_PREFIX = "/";

/** Separates the parts of a place in a queue. No encoded topic has a control character. */
const SEPARATOR = "\t";

/** Maximum number of jobs that leave a queue at once, after a limit was raised or removed. */
const MAX_UNBLOCKED_JOBS = 16;

/** The members of a group that decide its lanes. */
interface LaneRules {
  readonly name: string;
  readonly filters: readonly string[];
  readonly order: WorkOrder;
  readonly settings: GroupSettings;
}

/** The columns of a job that decide its place in a lane. */
interface LaneJob {
  readonly number: number;
  readonly topic: string;
  readonly priority: number;
  readonly lane: string | null;
}

/** Returns the lane of a topic, by its id or as a whole; `null` for `"none"`. */
export function toLane(order: WorkOrder, decodedTopic: string): string | null {
  if (order === "none") return null;
  const topic = encodeTopic(decodedTopic);
  const parts = order === "id" ? topicToTypeAndId(topic) : undefined;
  return parts?.id ? ID_LANE_PREFIX + topic.slice(parts.type.length) : topic;
}

/** Returns the state and the lane with which the job of a topic enters the queue. */
export function chooseQueueState(sql: Sqlite, { name, order }: Pick<LaneRules, "name" | "order">, topic: string) {
  const lane = toLane(order, topic);
  const isBusy = lane !== null && sql.get("SELECT 1 FROM jobs WHERE name = ? AND lane = ?", name, lane);
  return { state: isBusy ? "blocked" : "waiting", lane } as const;
}

/** Takes a slot in the lane of a job's id, or blocks the job if the lane is full. Returns whether the job may run. */
export function tryEnterLane(sql: Sqlite, group: LaneRules, job: LaneJob): boolean {
  const topic = decodeTopic(job.topic);
  if (countFreeSlots(sql, group, job) > 0) {
    enterLane(sql, job);
    return true;
  }
  const filterNumber = group.filters.findIndex((filter) => filterCovers(filter, topic));
  const place = [toLane("id", topic), filterNumber, `${MAX_PRIORITY - job.priority}`.padStart(3, "0")].join(SEPARATOR);
  const block = "UPDATE jobs SET state = 'blocked', lane = ?, at = ? WHERE number = ?";
  sql.run(block, place, toQueueRank(job.priority), job.number);
  return false;
}

/** Takes a slot in the lane of a job's id, even if it is full. */
export function enterLane(sql: Sqlite, { number, topic }: LaneJob): void {
  sql.run("UPDATE jobs SET lane = ? WHERE number = ?", toLane("id", decodeTopic(topic)), number);
}

/** Counts the slots in the lane of a job's id that no other job has. */
function countFreeSlots(sql: Sqlite, { name, settings }: LaneRules, { number, topic }: LaneJob): number {
  const countOthers = "SELECT count(*) AS number FROM jobs WHERE name = ? AND lane = ? AND number != ?";
  const others = sql.getNumber(countOthers, name, toLane("id", decodeTopic(topic)), number) ?? 0;
  return (settings.limitPerId ?? Infinity) - others;
}

/**
 * Lists the blocked jobs that may follow one which has left its lane, each with the `lane` with which it waits. Under
 * a limit, they may be more than fit: a claim blocks the rest again.
 */
export function listNextInLane<Row extends LaneJob>(sql: Sqlite, group: LaneRules, left: Row): Row[] {
  const { name, order, settings } = group;
  if (order !== "none") {
    return sql.all("SELECT * FROM jobs WHERE name = ? AND lane = ? ORDER BY number LIMIT 1", name, left.lane);
  }
  // A limit that was removed is `null`, and its queues may still have jobs.
  if (settings.limitPerId === undefined) return [];
  const count = Math.min(countFreeSlots(sql, group, left), MAX_UNBLOCKED_JOBS);
  const select = "SELECT * FROM jobs WHERE name = ? AND lane BETWEEN ? AND ? ORDER BY lane, number LIMIT ? + 0";
  const prefix = toLane("id", decodeTopic(left.topic)) + SEPARATOR;
  const next: Row[] = [];
  for (let after = prefix; count > 0;) {
    const jobs = sql.all<Row & { lane: string }>(select, name, after, `${prefix}~`, count);
    const last = jobs.at(-1);
    if (last === undefined) break;
    next.push(...jobs.map((job) => ({ ...job, lane: null })));
    // Continue with the queue of the next filter.
    after = last.lane.replace(/\d+$/, "~");
  }
  return next;
}

/** Ends the order of a group's jobs. */
export function clearLanes(sql: Sqlite, name: string): void {
  const unblock = "state = iif(state = 'blocked', 'waiting', state)";
  sql.run(`UPDATE jobs SET lane = NULL, ${unblock} WHERE name = ? AND lane NOT NULL`, name);
}

/** Returns the column `at` of a waiting job. So the index `by_state` has the highest priority first. */
export function toQueueRank(priority: number): number {
  return 0 - priority;
}

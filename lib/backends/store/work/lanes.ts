/**
 * Lanes: the jobs of one topic or id, of which only some may run. The others are blocked, so no claim reads them.
 *
 * | the group has | a job is in its lane | it is blocked |
 * | --- | --- | --- |
 * | an order | until it ends | from the start, if the lane has another job |
 * | a limit per id | while it may be running | when a worker would take it, if the lane is full |
 *
 * Under a limit, a blocked job waits in a queue beside its lane. A lane has one queue for each priority, and their names
 * sort by it. So the index `by_lane` both counts a lane and finds its next job, however many are blocked.
 *
 * @module
 */
import { MAX_PRIORITY } from "../../../core/event/headers.ts";
import { decodeTopic, encodeTopic, topicToTypeAndId } from "../../../core/event/topic.ts";
import type { WorkOrder } from "../../../core/work/work.ts";
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";
import type { Group, JobRow } from "./job_store.ts";

/** The prefix of the lane of an id. No encoded topic has a slash, so an id never shares the lane of a topic. */
export const ID_LANE_PREFIX = "/";

/** Separates the name of a lane from the rank of one of its queues. No encoded topic has a control character. */
const QUEUE_SEPARATOR = "\t";

/** Returns the lane of a topic; `null` without an order. */
export function toLane(order: WorkOrder, decodedTopic: string): string | null {
  if (order === "none") return null;
  const topic = encodeTopic(decodedTopic);
  const parts = order === "id" ? topicToTypeAndId(topic) : undefined;
  return parts?.id ? ID_LANE_PREFIX + topic.slice(parts.type.length) : topic;
}

/** Returns the state and the lane with which the job of a topic enters the queue. */
export function chooseQueueState(sql: Sqlite, { name, order }: Pick<Group, "name" | "order">, topic: string) {
  const lane = toLane(order, topic);
  const isBusy = lane !== null && sql.get("SELECT 1 FROM jobs WHERE name = ? AND lane = ?", name, lane);
  return { state: isBusy ? "blocked" : "waiting", lane } as const;
}

/** Takes a slot in the lane of a job's id, or blocks the job if the lane is full. Returns whether the job may run. */
export function tryEnterLane(sql: Sqlite, { name, number, topic, priority }: JobRow, limitPerId: number): boolean {
  const lane = toLane("id", decodeTopic(topic));
  const countOthers = "SELECT count(*) AS number FROM jobs WHERE name = ? AND lane = ? AND number != ?";
  if ((sql.getNumber(countOthers, name, lane, number) ?? 0) < limitPerId) {
    sql.run("UPDATE jobs SET lane = ? WHERE number = ?", lane, number);
    return true;
  }
  const queue = lane + QUEUE_SEPARATOR + `${MAX_PRIORITY - priority}`.padStart(3, "0");
  sql.run("UPDATE jobs SET state = 'blocked', lane = ?, at = -priority WHERE number = ?", queue, number);
  return false;
}

/** Finds the blocked job that may begin, now that another has left its lane. It has the `lane` with which it waits. */
export function findNextInLane(sql: Sqlite, { name, settings }: Group, left: JobRow): JobRow | undefined {
  if (settings.limitPerId) {
    const select = "SELECT * FROM jobs WHERE name = ?1 AND lane BETWEEN ?2 AND ?2 || '~' ORDER BY lane, number LIMIT 1";
    const next = sql.get<JobRow>(select, name, toLane("id", decodeTopic(left.topic)) + QUEUE_SEPARATOR);
    return next && { ...next, lane: null };
  }
  if (left.lane === null) return undefined;
  const first = sql.get<JobRow>("SELECT * FROM jobs WHERE name = ? AND lane = ? ORDER BY number", name, left.lane);
  // Several jobs of a lane may have begun before the group had its order.
  return first?.state === "blocked" ? first : undefined;
}

/** Puts the jobs of a group into lanes again, after its order or its limit per id has changed. */
export function reassignLanes(sql: Sqlite, group: Group): void {
  const { name, order, settings } = group;
  const clear = "UPDATE jobs SET lane = NULL, state = iif(state = 'blocked', 'waiting', state)";
  sql.run(`${clear} WHERE name = ? AND lane NOT NULL`, name);
  const listJobs = (condition: string) =>
    sql.allArrays<[number, string]>(`SELECT number, topic FROM jobs WHERE name = ? AND ${condition} ORDER BY 1`, name);
  for (const [number, topic] of listJobs("state IN ('running', 'cancelling')")) {
    const lane = toLane(settings.limitPerId ? "id" : order, decodeTopic(topic));
    sql.run("UPDATE jobs SET lane = ? WHERE number = ?", lane, number);
  }
  if (order === "none") return;
  for (const [number, topic] of listJobs("state IN ('waiting', 'retrying')")) {
    const { state, lane } = chooseQueueState(sql, group, decodeTopic(topic));
    const block = state === "blocked" ? ", state = 'blocked', at = -priority" : "";
    sql.run(`UPDATE jobs SET lane = ?${block} WHERE number = ?`, lane, number);
  }
}

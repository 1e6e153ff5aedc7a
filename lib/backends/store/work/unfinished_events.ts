/**
 * Work groups and prune. Prune keeps the events that a group has not finished: events that have yet to become jobs,
 * jobs that have not ended, and dead jobs, which an operator may retry.
 *
 * @module
 */
import { compileSelector } from "../../../core/work/announcements.ts";
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";
import type { EventTable, Row } from "../event_table.ts";
import { GroupPosition } from "./group_position.ts";
import { listGroups } from "./job_store.ts";

/** Whether a group has finished an event; `NULL` if only the group's position shows that. */
const IS_FINISHED = `SELECT coalesce((SELECT state IN ('done', 'cancelled') FROM jobs WHERE name = ?1 AND id = ?2),
  (SELECT true FROM forgotten WHERE name = ?1 AND id = ?2))`;

/**
 * Returns whether an event is unfinished. An event costs one lookup for each group that selects it.
 *
 * @param sql the database of the groups, which must stay open
 * @param table the events of their bus
 */
export function compileUnfinished(sql: Sqlite, table: EventTable): (row: Pick<Row, "id" | "topic">) => boolean {
  // Read the positions first. An event that becomes a job meanwhile is after them.
  const groups = listGroups(sql).map((group) => {
    const position = new GroupPosition(table, group.position, sql === table.database);
    return { name: group.name, isSelected: compileSelector(group), position };
  });
  return ({ id, topic = "" }) =>
    groups.some(({ name, isSelected, position }) => {
      if (!isSelected(topic)) return false;
      const [[isFinished]] = sql.allArrays<[number | null]>(IS_FINISHED, name, id);
      return isFinished === null ? !position.hasPassed(id) : !isFinished;
    });
}

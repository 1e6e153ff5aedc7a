/**
 * The events that work groups have not finished, so that prune keeps them: events that have yet to become jobs, jobs
 * that have not ended, and dead jobs, which an operator may retry.
 *
 * @module
 */
import { compileSelector } from "../../../core/work/announcements.ts";
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";
import type { EventTable, Row } from "../event_table.ts";
import { GroupPosition } from "./group_position.ts";
import { hasFinished, listGroups, listUnfinishedIds } from "./job_store.ts";

/**
 * Returns whether an event is unfinished, as the groups are now.
 *
 * @param sql the database of the groups, which must stay open
 * @param table the events of their bus
 */
export function compileUnfinished(sql: Sqlite, table: EventTable): (row: Row) => boolean {
  // Read the positions first. An event that becomes a job meanwhile is after them.
  const groups = listGroups(sql).map((group) => {
    return {
      group: group.name,
      isSelected: compileSelector(group),
      position: new GroupPosition(table, group.position),
    };
  });
  const unfinished = listUnfinishedIds(sql);
  return ({ id, topic = "" }) =>
    unfinished.has(id) || groups.some(({ group, isSelected, position }) => {
      return isSelected(topic) && !position.hasPassed(id) && !hasFinished(sql, group, id);
    });
}

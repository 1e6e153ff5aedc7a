/**
 * The events that work groups have not finished, so that prune keeps them: events that have yet to become jobs, jobs
 * that have not ended, and dead jobs, which an operator may retry.
 *
 * @module
 */
import { messageOf } from "../../../internal/errors.ts";
import { compileSelector } from "../../../work/end_events.ts";
import { hasFinished, listGroups, unfinishedIds } from "../../../work/job_store.ts";
import type { EventIndex } from "../index/event_index.ts";
import { topicOfName } from "../name.ts";
import { DirectoryGroupDatabase } from "./group_database.ts";
import { GroupPosition } from "./group_position.ts";

/** The unfinished events of one bus. */
export interface UnfinishedEvents extends Disposable {
  /** Whether an event is one of them. */
  has(name: string): boolean;
}

/**
 * Finds out which events the work groups of a bus have not finished.
 *
 * @param index the index of the bus
 * @returns `undefined` if the bus has never had a group
 * @throws {Error} If the groups cannot be read.
 */
export async function unfinishedEvents(index: EventIndex): Promise<UnfinishedEvents | undefined> {
  using opened = new DisposableStack();
  try {
    const { sql } = opened.use(await DirectoryGroupDatabase.open(index.bus));
    // Read the positions first. An event that becomes a job meanwhile is after them.
    const groups = listGroups(sql).map((group) => {
      return {
        group: group.name,
        isSelected: compileSelector(group),
        position: new GroupPosition(index, group.position),
      };
    });
    const unfinished = unfinishedIds(sql);
    const has = (name: string) => {
      const topic = topicOfName(name);
      return unfinished.has(name) || groups.some(({ group, isSelected, position }) => {
        return isSelected(topic) && !position.hasPassed(name) && !hasFinished(sql, group, name);
      });
    };
    const kept = opened.move();
    return { has, [Symbol.dispose]: () => kept.dispose() };
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw new Error(`cannot read its work groups: ${messageOf(error)}`, { cause: error });
  }
}

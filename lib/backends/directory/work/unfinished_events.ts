/**
 * The events that work groups have not finished, so that prune keeps them: events that have yet to become jobs, jobs
 * that are not done, and dead jobs, which an operator may retry.
 *
 * @module
 */
import { isGroupName } from "../../../bus/work.ts";
import { compileFilters } from "../../../filter/filter.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import type { EventIndex } from "../index/event_index.ts";
import { isBelowFloor, parsePosition, reachOf } from "../index/position.ts";
import { keyOf, topicOfName } from "../name.ts";
import { checkPart } from "../layout.ts";
import type { Waiting } from "../../../internal/async/event_loop.ts";
import { DeadLetterQueue } from "./dead_letter_queue.ts";
import type { GroupPart } from "./group_files.ts";
import { Journal } from "./journal.ts";

/** Whether a work group has yet to finish an event, by its name. */
type IsUnfinished = (name: string) => boolean;

/**
 * Finds out which events the work groups of a bus have not finished.
 *
 * @param index the index of the bus
 * @param turn is called and awaited for each group, since clients of a server can create thousands
 * @param waiting is called with each promise that is not work of this process, so that the caller can measure the work
 * @returns whether an event is one of them; `undefined` if there are no groups
 * @throws {Error} If a group cannot be read.
 */
export async function unfinishedEvents(
  index: EventIndex,
  turn: () => Promise<void> | undefined,
  waiting: Waiting,
): Promise<IsUnfinished | undefined> {
  const { bus } = index;
  if (unlessMissing(() => checkPart(bus, "work")) === undefined) return undefined;
  const groups: IsUnfinished[] = [];
  for (const { name, isDirectory } of Deno.readDirSync(`${bus}/work`)) {
    if (!isDirectory || !isGroupName(name)) continue;
    await turn();
    try {
      const group = await unfinishedBy(index, `work/${name}`, waiting);
      if (group !== undefined) groups.push(group);
    } catch (error) {
      // It is not a group, or has just been deleted.
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
  }
  return groups.length === 0 ? undefined : (name) => groups.some((isUnfinished) => isUnfinished(name));
}

async function unfinishedBy(index: EventIndex, group: GroupPart, waiting: Waiting): Promise<IsUnfinished | undefined> {
  const { bus } = index;
  // The journal would create this file.
  Deno.lstatSync(`${bus}/${group}/jobs`);
  const journal = new Journal(bus, group);
  const dead = new DeadLetterQueue(bus, group);
  try {
    const { definition, position } = await journal.refresh();
    if (definition === undefined) return undefined;
    const matches = compileFilters(definition.filters);
    // Without a position, the group has yet to begin.
    const hasPassed = position === "" ? () => false : passedAt(index, position);
    // A job may die meanwhile, or be tried again. So this looks for dead ones before and after it looks for the others.
    const held = new Set([
      ...await dead.ids(waiting),
      ...Array.from((await journal.refresh()).jobs.values(), ({ id }) => id),
      ...await dead.ids(waiting),
    ]);
    return (name) => held.has(name) || (matches(topicOfName(name)) && !hasPassed(name));
  } finally {
    await journal.close();
  }
}

/** Returns whether a position has passed an event. If the index does not know the position, it has passed none. */
function passedAt(index: EventIndex, position: string): (name: string) => boolean {
  const place = parsePosition(position);
  if (!index.vouchesFor(reachOf(place))) return () => false;
  return (name) => {
    const seq = index.seqOf(name) ?? Infinity;
    return seq <= place.seq || isBelowFloor(place.selection, seq, keyOf(name));
  };
}

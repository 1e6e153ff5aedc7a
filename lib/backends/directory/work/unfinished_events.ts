/**
 * The events that work groups have not finished, so that prune keeps them: events that have yet to become jobs, jobs
 * that are not done, and dead jobs, which an operator may retry.
 *
 * @module
 */
import { CLOCK_TOLERANCE_MS, type Position } from "../../../bus/position/position.ts";
import { millisecondsOf } from "../../../bus/event/time.ts";
import { isGroupName } from "../../../bus/work.ts";
import { compileFilters } from "../../../filter/filter.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { CHANGE_TIME_STEP_MS, changeTimeOf } from "../arrivals/late_events.ts";
import { isNameAfter, topicOfName } from "../names/name.ts";
import { checkPart } from "../layout.ts";
import type { Waiting } from "../../../internal/async/event_loop.ts";
import { DeadLetterQueue } from "./dead_letter_queue.ts";
import { readPosition } from "./event_source.ts";
import type { GroupPart } from "./group_files.ts";
import { Journal } from "./journal.ts";

/** Whether a work group has yet to finish an event, by its name. */
type IsUnfinished = (name: string) => boolean;

/**
 * Finds out which events the work groups of a bus have not finished.
 *
 * @param bus the directory
 * @param turn is called and awaited for each group, since clients of a server can create thousands
 * @param waiting is called with each promise that is not work of this process, so that the caller can measure the work
 * @returns whether an event is one of them; `undefined` if there are no groups
 * @throws {Error} If a group cannot be read.
 */
export async function unfinishedEvents(
  bus: string,
  turn: () => Promise<void> | undefined,
  waiting: Waiting,
): Promise<IsUnfinished | undefined> {
  if (unlessMissing(() => checkPart(bus, "work")) === undefined) return undefined;
  const groups: IsUnfinished[] = [];
  for (const { name, isDirectory } of Deno.readDirSync(`${bus}/work`)) {
    if (!isDirectory || !isGroupName(name)) continue;
    await turn();
    try {
      const group = await unfinishedBy(bus, `work/${name}`, waiting);
      if (group !== undefined) groups.push(group);
    } catch (error) {
      // It is not a group, or has just been deleted.
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
  }
  return groups.length === 0 ? undefined : (name) => groups.some((isUnfinished) => isUnfinished(name));
}

async function unfinishedBy(bus: string, group: GroupPart, waiting: Waiting): Promise<IsUnfinished | undefined> {
  // The journal would create this file.
  Deno.lstatSync(`${bus}/${group}/jobs`);
  const journal = new Journal(bus, group);
  const dead = new DeadLetterQueue(bus, group);
  try {
    const { definition, position } = await journal.refresh();
    if (definition === undefined) return undefined;
    const matches = compileFilters(definition.filters);
    // Without a position, the group has yet to begin.
    const hasPassed = position === "" ? () => false : passedAt(bus, readPosition(`${bus}/${group}`, position).position);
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

/**
 * Returns whether a position has passed an event. A late one may lie before the position without having become a job.
 */
function passedAt(bus: string, { after, seen, settled }: Position): (name: string) => boolean {
  const known = new Set(seen.map(({ id }) => id));
  const edge = millisecondsOf(settled?.time ?? "") - CLOCK_TOLERANCE_MS - CHANGE_TIME_STEP_MS;
  return (name) => {
    if (known.has(name)) return true;
    if (after === undefined || isNameAfter(name, after.id)) return false;
    return !((changeTimeOf(`${bus}/events/${name}`) ?? 0) > edge);
  };
}

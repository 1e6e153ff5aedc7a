/**
 * Finds the events that have arrived in a directory after a subscriber had passed their place in the order. Their
 * publisher was slow, its clock is behind, or a program has copied them in.
 *
 * A digest of the events that the subscriber has handled shows in which spans of time there are others. Only for the
 * events in those spans, the change time of the file (ctime) is read. It shows when the event arrived: a rename, a link
 * and a copy all set it, and no program can set it back.
 *
 * @module
 */
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { CLOCK_TOLERANCE_MS, type Position } from "../../../bus/position/position.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { millisecondsOf } from "../../../bus/event/time.ts";
import { IdDigest } from "../../../bus/position/id_digest.ts";
import { keyOf } from "../names/lists.ts";

/** Resolution of a file's change time in milliseconds: Deno returns whole seconds. */
export const CHANGE_TIME_STEP_MS = 1000;

/** The events up to a position. */
export interface EventsUpToPosition {
  /** The names of the events that have arrived since, in order. Some may have been removed. */
  readonly late: readonly string[];
  /** A digest of the other events that exist. */
  readonly digest: IdDigest;
}

/**
 * Finds the late events among all events up to a position.
 *
 * @param directory the directory of the event files
 * @param names the names of the matching events up to the position, in order, without those that the position names one
 * by one
 * @param position the position; without `settled`, all events up to it have been handled
 */
export async function findLateEvents(
  directory: string,
  names: readonly string[],
  { after, settled }: Pick<Position, "settled"> & Partial<Pick<Position, "after">>,
): Promise<EventsUpToPosition> {
  const known = settled?.digest === undefined ? undefined : IdDigest.parse(settled.digest);
  const present = known?.emptyCopy() ?? IdDigest.empty();
  for (const name of names) {
    present.add(keyOf(name));
    if (isTurnOver()) await yieldToEventLoop();
  }
  if (settled === undefined) return { late: [], digest: present };

  const differs = known?.differsAt(present);
  const since = millisecondsOf(settled.time) - CLOCK_TOLERANCE_MS - CHANGE_TIME_STEP_MS;
  const late = new Set<string>();
  const removed: string[] = [];
  for (const name of names) {
    if (name === after?.id || differs?.(keyOf(name).time) === false) continue;
    const changed = changeTimeOf(`${directory}/${name}`);
    if (changed === undefined) removed.push(name);
    if (changed === undefined || changed > since) late.add(name);
    if (isTurnOver()) await yieldToEventLoop();
  }
  if (late.size === 0) return { late: [], digest: present };

  const digest = present.emptyCopy();
  for (const name of names) {
    if (!late.has(name)) digest.add(keyOf(name));
    if (isTurnOver()) await yieldToEventLoop();
  }
  // A removed file does not show when its event arrived. The event was late if the subscriber had handled exactly the
  // other events of the same span.
  const stillDiffers = known?.differsAt(digest);
  for (const name of removed) {
    if (stillDiffers?.(keyOf(name).time) !== false) late.delete(name);
    if (isTurnOver()) await yieldToEventLoop();
  }
  return { late: [...late], digest };
}

/**
 * Returns when a file was last changed, renamed or linked, in milliseconds since 1970; `undefined` if it is missing.
 */
export function changeTimeOf(path: string): number | undefined {
  const info = unlessMissing(() => Deno.lstatSync(path));
  // Some systems lack that time, but have the time of creation.
  return info && (info.ctime ?? info.birthtime ?? info.mtime)?.getTime();
}

/**
 * Whether a directory is a bus. A subscriber does not create one, but waits for it.
 *
 * @module
 */
import { wrapError } from "../../platform/errors/bus_error.ts";
import { ignoreNotFound } from "../../platform/files/paths.ts";
import type { PinnedPath } from "../../platform/files/pinned_path.ts";
import { errorReason, tryOrUndefined } from "../../platform/runtime/errors.ts";
import { ensureSubdirectory } from "./layout.ts";

/** The files that show a bus without events. A backup in Git or in object storage drops its empty `events/`. */
const STATE_FILES = ["work/groups.db", "index/events.db", "pruned"];

/** Whether a directory is a bus. */
export function isBusDirectory(path: string): boolean {
  return hasEventsDirectory(path) ||
    STATE_FILES.some((file) => tryOrUndefined(() => Deno.lstatSync(`${path}/${file}`).isFile));
}

/** Whether a directory has `events/`. A bus without it has no events, and its next event creates it. */
export function hasEventsDirectory(path: string): boolean {
  return ignoreNotFound(() => Deno.statSync(`${path}/events`))?.isDirectory === true;
}

/**
 * Creates a bus in a directory, unless there is one.
 *
 * @param bus the directory, which is created if it is missing
 * @throws {BusError} If the bus cannot be created.
 */
export function ensureBusDirectory({ name, path }: PinnedPath): void {
  try {
    if (!hasEventsDirectory(path)) ensureSubdirectory(path, "events");
  } catch (error) {
    throw wrapError(error, `cannot make the bus ${name}: ${errorReason(error, path)}`);
  }
}

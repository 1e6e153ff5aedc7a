/**
 * Whether a directory is a bus. A subscriber does not create one, but waits for it.
 *
 * @module
 */
import { wrapError } from "../../platform/errors/bus_error.ts";
import { ignoreNotFound } from "../../platform/files/paths.ts";
import type { PinnedPath } from "../../platform/files/pinned_path.ts";
import { errorReason } from "../../platform/runtime/errors.ts";
import { ensureSubdirectory } from "./layout.ts";

/** Whether a directory is a bus. */
export function isBusDirectory(path: string): boolean {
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
    if (!isBusDirectory(path)) ensureSubdirectory(path, "events");
  } catch (error) {
    throw wrapError(error, `cannot make the bus ${name}: ${errorReason(error, path)}`);
  }
}

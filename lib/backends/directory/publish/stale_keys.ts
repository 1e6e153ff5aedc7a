/**
 * Removes the files in `DIR/keys/` and `DIR/deliveries/` that no publisher needs any more.
 *
 * @module
 */
import { DEDUPLICATION_WINDOW_SECONDS } from "../../../core/bus/publish/options.ts";
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { openLocked } from "../../../platform/files/locked_file.ts";
import { getParentDirectory, ignoreNotFound } from "../../../platform/files/paths.ts";
import { isSameInode, readRegularFile } from "../../../platform/files/regular_file.ts";
import { createFile, inheritPermissions, syncPath } from "../../../platform/files/writer.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { checkSubdirectory, statEvent } from "../layout.ts";
import { type DeduplicationWindow, isWaiting, KEY_DIRECTORIES, parseSlot, type Slot, SLOT_BYTES } from "./key_file.ts";

/** The form of the time that names a period between two removals of old files. */
const PERIODS = { minutes: "2026-05-08T12:34", days: "2026-05-08T12" } as const;

/** How long a file stays after its window has ended, in milliseconds. The clocks of publishers may differ. */
const EXPIRY_MARGIN_MS = 120_000;

/** Number of stale files that are removed after one sync. */
const REMOVAL_BATCH_SIZE = 1000;

/** Creates a file, unless it exists. Returns whether it is new. */
function tryCreateMarker(path: string): boolean {
  try {
    createFile(path, "", inheritPermissions(Deno.statSync(getParentDirectory(path)), "file")).close();
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.AlreadyExists) return false;
    throw error;
  }
}

/**
 * Removes the files that no publisher needs any more. Of all processes, the first one in each period does so.
 *
 * @param window selects `keys/` or `deliveries/`
 */
export async function removeStaleKeysIfDue(busPath: string, window: DeduplicationWindow): Promise<void> {
  const period = new Date().toISOString().slice(0, PERIODS[window].length);
  try {
    if (tryCreateMarker(`${busPath}/${KEY_DIRECTORIES[window]}/${period}`)) await removeStaleKeys(busPath, window);
  } catch {
    // The event has been published, and prune removes the files, too.
  }
}

/**
 * Removes the files whose window has ended, and those in `deliveries/` whose events have been removed. A file that a
 * publisher has locked stays, and so does one that this user may not remove.
 *
 * @param window selects `keys/` or `deliveries/`
 * @param signal stops early when aborted
 * @returns the number of removed files
 * @throws {Error} If their directory cannot be read, or is a link.
 */
export async function removeStaleKeys(
  busPath: string,
  window: DeduplicationWindow,
  signal?: AbortSignal,
): Promise<number> {
  const part = KEY_DIRECTORIES[window];
  const directory = ignoreNotFound(() => checkSubdirectory(busPath, part));
  if (directory === undefined) return 0;
  const ttlMs = 1000 * DEDUPLICATION_WINDOW_SECONDS[window] + EXPIRY_MARGIN_MS;
  const isStale = (path: string) => {
    const mtimeMs = ignoreNotFound(() => Deno.lstatSync(path))?.mtime?.getTime() ?? Date.now();
    // A time far in the future is from a clock that was wrong.
    const isExpired = Math.abs(Date.now() - mtimeMs) > ttlMs;
    if (!isExpired && window !== "days") return false;
    const slot = readSlot(path);
    if (slot?.isDelayed) return isExpired && !isWaiting(busPath, slot);
    return isExpired || (slot?.isCommitted === true && statEvent(busPath, slot.name) === undefined);
  };
  const stale: string[] = [];
  let removed = 0;
  const flush = async () => {
    // A power cut must not bring back an event without its key.
    if (window === "days" && stale.length > 0) await syncPath(`${busPath}/events`);
    for (const path of stale.splice(0)) {
      if (!isSameInode(checkSubdirectory(busPath, part), directory)) {
        throw new Error(`${busPath}/${part} has been replaced`);
      }
      if (await removeIfStale(path, isStale)) removed++;
      if (isTimeSliceOver()) await yieldToEventLoop();
    }
  };
  for await (const { name } of Deno.readDir(`${busPath}/${part}`)) {
    if (signal?.aborted) break;
    const path = `${busPath}/${part}/${name}`;
    if (isStale(path)) stale.push(path);
    if (stale.length === REMOVAL_BATCH_SIZE) await flush();
    if (isTimeSliceOver()) await yieldToEventLoop();
  }
  await flush();
  return removed;
}

/** Returns `undefined` unless the file is a key that this user may read. Any other is removed when its window ends. */
function readSlot(path: string): Slot | undefined {
  return tryOrUndefined(() => parseSlot(readRegularFile(path, true, SLOT_BYTES)));
}

/**
 * Removes a file, unless a publisher has locked or renewed it. A publisher that waits for the lock creates another
 * file.
 */
async function removeIfStale(path: string, isStale: (path: string) => boolean): Promise<boolean> {
  try {
    // Publishers lock only the keys, and other users may not open the marker of a period.
    using _lock = /\/[0-9a-f]{32}$/.test(path) && Deno.lstatSync(path).isFile ? await openLocked(path, 0) : undefined;
    if (!isStale(path)) return false;
    Deno.removeSync(path);
    return true;
  } catch {
    return false;
  }
}

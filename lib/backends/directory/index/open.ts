/**
 * Chooses the index of a directory: the one that all users who may write to the bus share, or a private one.
 *
 * @module
 */
import { isOnNetworkFileSystem } from "../../../platform/files/network_file_system.ts";
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import type { PinnedPath } from "../../../platform/files/pinned_path.ts";
import { NotRegularFileError, openRegularFile } from "../../../platform/files/regular_file.ts";
import { caller } from "../../../platform/files/trust.ts";
import { createPrivateDirectory } from "../../../platform/files/writer.ts";
import { isOutOfDescriptors, tryOrUndefined, warn } from "../../../platform/runtime/errors.ts";
import { hasPermission } from "../../../platform/runtime/system.ts";
import { isCorrupt, isLocked, isOutOfSpaceError, MAX_DATABASE_PATH_BYTES } from "../../../platform/sqlite/sqlite.ts";
import { UnusableDatabaseError } from "../../../platform/sqlite/unusable_database.ts";
import { resolveDatabasePath, UntrustedFileError } from "../database_file.ts";
import { checkSubdirectory, ensureSubdirectory } from "../layout.ts";
import { IndexDatabase, SHARED_INDEX_FILE } from "./database.ts";
import { EventIndex, INDEX_SCHEMA } from "./event_index.ts";

/** Returns a new index that only this process has. */
export function createMemoryIndex(bus: PinnedPath): EventIndex {
  return new EventIndex(bus, IndexDatabase.createInMemory(INDEX_SCHEMA));
}

/**
 * Opens the private index of a cursor.
 *
 * @param directory the directory of the index, which is created if it is missing
 */
export async function openPrivateIndex(bus: PinnedPath, directory: string): Promise<EventIndex> {
  // Another user could forge a journal there, with which SQLite would remove any file.
  if (!createPrivateDirectory(directory, caller.uid)) {
    throw new Error(`${directory} is a link, or belongs to another user; run as that user, or name another cursor`);
  }
  return new EventIndex(bus, await IndexDatabase.open(directory, "events.db", INDEX_SCHEMA));
}

/**
 * Opens the shared index in `DIR/index/`, or creates it.
 *
 * @param bus the directory of the bus, which has `events/`
 * @returns `undefined` if this process may not write it, or is on a network file system
 * @throws {UntrustedFileError} If a link is in the place of the index or of its files.
 * @throws {UnusableDatabaseError} If the index belongs to another version.
 * @throws {Error} If the index is locked, or the disk is full. Another call may succeed.
 */
export async function openSharedIndex(bus: PinnedPath): Promise<EventIndex | undefined> {
  try {
    const directory = findSharedIndexPath(bus.path);
    if (directory === undefined) return undefined;
    if (ignoreNotFound(() => Deno.lstatSync(directory))?.isDirectory === false) {
      throw new UntrustedFileError(`${directory} is a link, or not a directory`);
    }
    ensureSubdirectory(bus.path, "index");
    // SQLite would open a database that it may only read, and fail later.
    ignoreNotFound(() => openRegularFile(`${directory}/lock`, { write: true }))?.close();
    return new EventIndex(bus, await IndexDatabase.open(directory, SHARED_INDEX_FILE, INDEX_SCHEMA));
  } catch (error) {
    if (isLocked(error) || isOutOfSpaceError(error) || isCorrupt(error) || isOutOfDescriptors(error)) throw error;
    if (error instanceof NotRegularFileError) throw new UntrustedFileError(`the lock of its index is not a plain file`);
    if (error instanceof UntrustedFileError || error instanceof UnusableDatabaseError) throw error;
    return undefined;
  }
}

/** Opens the shared index as {@linkcode openSharedIndex} does, but only warns of a planted link. */
export async function tryOpenSharedIndex(bus: PinnedPath): Promise<EventIndex | undefined> {
  try {
    return await openSharedIndex(bus);
  } catch (error) {
    if (!(error instanceof UntrustedFileError)) throw error;
    warn({ message: `cannot use the index of ${bus.name}: ${error.message}; remove it, and start this program again` });
    return undefined;
  }
}

/** Whether the shared index exists, and this process may write it. */
export function mayWriteSharedIndex(busPath: string): boolean {
  return tryOrUndefined(() => {
    const directory = findSharedIndexPath(busPath);
    if (directory !== undefined) openRegularFile(`${directory}/lock`, { write: true }).close();
    return directory;
  }) !== undefined;
}

/** Returns the directory of the shared index; `undefined` if this process must not have one. */
export function findSharedIndexPath(busPath: string): string | undefined {
  if (!hasPermission("write", busPath)) return undefined;
  if (isOnNetworkFileSystem(busPath, checkSubdirectory(busPath, "events"))) return undefined;
  const directory = `${busPath}/index`;
  const path = new TextEncoder().encode(resolveDatabasePath(directory, SHARED_INDEX_FILE));
  return path.length > MAX_DATABASE_PATH_BYTES ? undefined : directory;
}

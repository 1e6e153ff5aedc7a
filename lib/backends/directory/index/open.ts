/**
 * Chooses the index of a directory: the one that all users who may write to the bus share, or a private one.
 *
 * @module
 */
import { isOnNetwork } from "../../../files/network_file_system.ts";
import { unlessMissing } from "../../../files/paths.ts";
import { NotPlainError, openPlain } from "../../../files/plain_file.ts";
import { isCorrupt, isLocked, lacksRoom } from "../../../files/sqlite.ts";
import { createPrivateDirectory, isGranted } from "../../../files/writer.ts";
import { isOutOfFiles, warn } from "../../../runtime/errors.ts";
import { MAX_DATABASE_PATH_BYTES, PlantedFileError, resolveDatabasePath } from "../database_file.ts";
import { checkPart, makePart } from "../layout.ts";
import { Database, SHARED_FILE } from "./database.ts";
import { EventIndex, SCHEMA } from "./event_index.ts";

/** Returns a new index that only this process has. */
export function indexInMemory(bus: string): EventIndex {
  return new EventIndex(bus, Database.inMemory(SCHEMA));
}

/**
 * Opens the private index of a cursor.
 *
 * @param bus the directory of the bus
 * @param directory where the index is; it is created if it is missing
 */
export async function openPrivateIndex(bus: string, directory: string): Promise<EventIndex> {
  // Another user could forge a journal there, with which SQLite would remove any file.
  if (!createPrivateDirectory(directory)) {
    throw new Error(`${directory} is a link, or another user's; use the cursor as that user, or name another one`);
  }
  return new EventIndex(bus, await Database.open(directory, "events.db", SCHEMA));
}

/**
 * Opens the shared index in `DIR/index/`, or creates it.
 *
 * @param bus the directory of the bus, which has `events/`
 * @returns `undefined` if this process may not write it, or is on a network file system
 * @throws {PlantedFileError} If a link is in the place of the index or of its files.
 * @throws {Error} If it is locked, or the disk is full. Another call may succeed.
 */
export async function openSharedIndex(bus: string): Promise<EventIndex | undefined> {
  try {
    const directory = sharedIndexPath(bus);
    if (directory === undefined) return undefined;
    if (unlessMissing(() => Deno.lstatSync(directory))?.isDirectory === false) {
      throw new PlantedFileError(`${directory} is a link, or not a directory`);
    }
    makePart(bus, "index");
    // SQLite would open a database that it may only read, and fail later.
    unlessMissing(() => openPlain(`${directory}/lock`, { write: true }))?.close();
    return new EventIndex(bus, await Database.open(directory, SHARED_FILE, SCHEMA));
  } catch (error) {
    if (isLocked(error) || lacksRoom(error) || isCorrupt(error) || isOutOfFiles(error)) throw error;
    if (error instanceof NotPlainError) throw new PlantedFileError(`the lock of its index is not a plain file`);
    if (error instanceof PlantedFileError) throw error;
    return undefined;
  }
}

/** Does what {@linkcode openSharedIndex} does, but only warns of a planted link. */
export async function trySharedIndex(bus: string): Promise<EventIndex | undefined> {
  try {
    return await openSharedIndex(bus);
  } catch (error) {
    if (!(error instanceof PlantedFileError)) throw error;
    warn({ message: `cannot use the index of ${bus}: ${error.message}; remove it, and start this program again` });
    return undefined;
  }
}

/** Returns the directory of the shared index; `undefined` if this process must not have one. */
export function sharedIndexPath(bus: string): string | undefined {
  if (!isGranted("write", bus)) return undefined;
  if (isOnNetwork(bus, checkPart(bus, "events"))) return undefined;
  const directory = `${bus}/index`;
  const path = new TextEncoder().encode(resolveDatabasePath(directory, SHARED_FILE));
  return path.length > MAX_DATABASE_PATH_BYTES ? undefined : directory;
}

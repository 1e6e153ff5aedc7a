/**
 * Chooses the index of a directory: the one that the processes of this user share, or a private one.
 *
 * No process opens another user's database. SQLite trusts the files beside it: a forged journal makes it remove any file.
 *
 * @module
 */
import { isOutOfFiles } from "../../../internal/errors.ts";
import { directoryOf, unlessMissing } from "../../../internal/files/paths.ts";
import { isSharedDirectory, NotPlainError, openPlain } from "../../../internal/files/plain_file.ts";
import { warn } from "../../../bus/subscription/subscription.ts";
import { checkPart } from "../layout.ts";
import { isLocked, lacksRoom } from "../../../internal/sqlite.ts";
import { Database, isDamaged, PlantedFileError, withRoom } from "./database.ts";
import { EventIndex, SCHEMA } from "./event_index.ts";

const STICKY = 0o1000;

/** The types of NFS, SMB, CIFS, SMB2, 9P, Ceph, AFS, Lustre and FUSE in statfs(2). */
const NETWORK = [0x6969, 0x517b, 0xff534d42, 0xfe534d42, 0x1021997, 0xc36400, 0x5346414f, 0xbd00bd0, 0x65735546];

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
  makeOwnDirectory(directory, userOf(directoryOf(directory)));
  return new EventIndex(bus, await Database.open(directory, SCHEMA));
}

/**
 * Opens the shared index, or creates it. That is `DIR/index/` for the owner of `events/`, and `DIR/index.UID/` for others.
 *
 * @param bus the directory of the bus, which has `events/`
 * @returns `undefined` if this process may not write it, does not trust it, or is on a network file system
 * @throws {PlantedFileError} If a link is in the place of the index or of its files.
 * @throws {Error} If it is locked, or the disk is full. Another call may succeed.
 */
export async function openSharedIndex(bus: string): Promise<EventIndex | undefined> {
  try {
    const directory = sharedIndexPath(bus);
    if (directory === undefined) return undefined;
    makeOwnDirectory(directory, userOf(bus));
    // SQLite would open a database that it may only read, and fail later.
    unlessMissing(() => openPlain(`${directory}/lock`, { write: true }))?.close();
    return new EventIndex(bus, await Database.open(directory, SCHEMA));
  } catch (error) {
    if (isLocked(error) || lacksRoom(error) || isDamaged(error) || isOutOfFiles(error)) throw error;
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
  // Without this, Deno might ask the user for the permission.
  if (Deno.permissions.querySync({ name: "write", path: bus }).state !== "granted") return undefined;
  const events = checkPart(bus, "events");
  if (isOnNetwork(bus, events)) return undefined;
  const user = userOf(bus);
  const info = Deno.statSync(bus);
  // Another user could replace the directory of the index right after it was checked, and so attack root.
  const isReplaceable = info.uid !== 0 || (isSharedDirectory(info) && ((info.mode ?? 0) & STICKY) === 0);
  if (user === 0 && isReplaceable) return undefined;
  return user === events.uid ? `${bus}/index` : `${bus}/index.${user}`;
}

/** The user of this process, once it is known. */
let knownUser: number | null | undefined;

/** Returns the user of this process, by the owner of a new file. `Deno.uid` would need another permission. */
function userOf(directory: string): number | null {
  if (knownUser !== undefined) return knownUser;
  const index = `${directory}/index`;
  const probe = () => {
    const path = `${directory}/probe.${crypto.randomUUID()}`;
    using file = Deno.openSync(path, { write: true, createNew: true });
    const { uid } = file.statSync();
    Deno.removeSync(path);
    return uid;
  };
  return knownUser = withRoom(unlessMissing(() => Deno.lstatSync(index))?.isDirectory ? index : undefined, probe);
}

/** Creates a directory that only its user can enter, unless it exists. */
function makeOwnDirectory(path: string, user: number | null): void {
  try {
    if (unlessMissing(() => Deno.lstatSync(path)) === undefined) Deno.mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
  }
  const info = Deno.lstatSync(path);
  if (!info.isDirectory) throw new PlantedFileError(`${path} is a link, or not a directory`);
  if (info.uid !== user || isSharedDirectory(info)) throw new PlantedFileError(`another user can write to ${path}`);
}

/** Whether other machines may change a directory. SQLite cannot share memory with them. */
export function isOnNetwork(bus: string, { dev }: Deno.FileInfo): boolean {
  // A disk has a major device number. It takes 28 ms to load node:fs.
  if (Deno.build.os !== "linux" || (dev & 0xfff00) !== 0) return false;
  if (Deno.permissions.querySync({ name: "sys", kind: "statfs" }).state !== "granted") return false;
  return NETWORK.includes(globalThis.process.getBuiltinModule("node:fs").statfsSync(bus).type >>> 0);
}

/**
 * Chooses the index of a directory: the shared one in `DIR/index/`, or a private one.
 *
 * @module
 */
import { isOutOfFiles } from "../../../internal/errors.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { openPlain, setMode } from "../../../internal/files/plain_file.ts";
import { warn } from "../../../bus/subscription/subscription.ts";
import { checkPart } from "../layout.ts";
import { Database, isDamaged, isLocked, lacksRoom, PlantedFileError } from "./database.ts";
import { EventIndex, SCHEMA } from "./event_index.ts";

const STICKY = 0o1000;
const GROUP_WRITE = 0o020;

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
  makeDirectory(directory, 0o700);
  if (!Deno.lstatSync(directory).isDirectory) throw new PlantedFileError(`${directory} is not a directory`);
  return new EventIndex(bus, await Database.open(directory, SCHEMA, 0o600));
}

/**
 * Opens the shared index, or creates it.
 *
 * @param bus the directory of the bus, which has `events/`
 * @returns `undefined` if this process may not write it, does not trust it, or is on a network file system
 * @throws {PlantedFileError} If a link is in the place of the index or of its files.
 * @throws {Error} If it is locked, or the disk is full. Another call may succeed.
 */
export async function openSharedIndex(bus: string): Promise<EventIndex | undefined> {
  const directory = `${bus}/index`;
  // Without this, Deno might ask the user for the permission.
  if (Deno.permissions.querySync({ name: "write", path: directory }).state !== "granted") return undefined;
  const events = checkPart(bus, "events");
  if (isOnNetwork(bus, events)) return undefined;
  // A user who can remove events can also change the index. With the sticky bit, only the owner can.
  const mode = events.mode ?? 0o755;
  const isOfGroup = (mode & (STICKY | GROUP_WRITE)) === GROUP_WRITE;
  try {
    const isNew = makeDirectory(directory, isOfGroup ? 0o2770 : 0o700, events);
    const info = Deno.lstatSync(directory);
    if (!info.isDirectory) throw new PlantedFileError(`${directory} is a link, or not a directory`);
    if (info.uid !== events.uid && !(isOfGroup && info.gid === events.gid)) {
      // The owner of the bus could not use this one.
      if (isNew) Deno.removeSync(directory);
      return undefined;
    }
    // SQLite would open a database that it may only read, and fail later.
    unlessMissing(() => openPlain(`${directory}/lock`, { write: true }))?.close();
    const database = await Database.open(directory, SCHEMA, isOfGroup ? 0o660 : 0o600);
    if (isNew) giveFiles(directory, events);
    return new EventIndex(bus, database);
  } catch (error) {
    if (isLocked(error) || lacksRoom(error) || isDamaged(error) || isOutOfFiles(error)) throw error;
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

/** Creates a directory, with any umask. Returns whether it is new. */
function makeDirectory(path: string, mode: number, owner?: Deno.FileInfo): boolean {
  if (unlessMissing(() => Deno.lstatSync(path)) !== undefined) return false;
  try {
    Deno.mkdirSync(path, { mode });
  } catch (error) {
    if (error instanceof Deno.errors.AlreadyExists) return false;
    throw error;
  }
  const info = Deno.lstatSync(path);
  if (owner !== undefined) give(path, owner);
  if (((info.mode ?? mode) & 0o777) !== (mode & 0o777)) setMode(path, info, mode);
  return true;
}

/** Gives the files that root has created to the owner of the bus. */
function giveFiles(directory: string, owner: Deno.FileInfo): void {
  for (const { name } of Deno.readDirSync(directory)) give(`${directory}/${name}`, owner);
}

function give(path: string, { uid, gid }: Deno.FileInfo): void {
  const info = unlessMissing(() => Deno.lstatSync(path));
  if (info?.uid !== 0 || !uid || gid === null || (info.isFile && info.nlink !== 1)) return;
  globalThis.process.getBuiltinModule("node:fs").lchownSync(path, uid, gid);
}

/** Whether other machines may change a directory. SQLite cannot share memory with them. */
export function isOnNetwork(bus: string, { dev }: Deno.FileInfo): boolean {
  // A disk has a major device number. It takes 28 ms to load node:fs.
  if (Deno.build.os !== "linux" || (dev & 0xfff00) !== 0) return false;
  if (Deno.permissions.querySync({ name: "sys", kind: "statfs" }).state !== "granted") return false;
  return NETWORK.includes(globalThis.process.getBuiltinModule("node:fs").statfsSync(bus).type >>> 0);
}

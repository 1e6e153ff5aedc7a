/**
 * The directories within a bus's directory: `events/`, `tmp/` and those beside them.
 *
 * A user who can write to the bus's directory could replace one of them by a link to another directory. A process with
 * more rights would then publish there, or remove files. So these links are not followed. The bus's directory itself
 * may be a link.
 *
 * @module
 */
import { BusError, locateText } from "../../platform/errors/bus_error.ts";
import { getParentDirectory, ignoreNotFound, lstatIfExists } from "../../platform/files/paths.ts";
import { requestLinkTarget } from "../../platform/files/permission_prompt.ts";
import { isSharedDirectory } from "../../platform/files/regular_file.ts";
import { caller, checkPath, confirmPath, createCheckedDirectories } from "../../platform/files/trust.ts";
import {
  createDirectory,
  createFile,
  distinguishesGroup,
  generateTemporaryPath,
  GROUP_WRITE,
  ignorePrivateGroup,
  inheritPermissions,
  isPublicDirectory,
  OTHERS_WRITE,
  PRIVATE_FILE,
  probeUserId,
  removeQuietly,
  SETGID_BIT,
} from "../../platform/files/writer.ts";
import { BoundedMap } from "../../platform/runtime/bounded_map.ts";
import { hasCode, tryOrUndefined } from "../../platform/runtime/errors.ts";
import { type FileInfo, hasPermission } from "../../platform/runtime/system.ts";
import { checkFence } from "../store/move/fence.ts";

/** A subdirectory of a bus, or `.` for the bus itself. Check a parent before its children. */
export type Subdirectory = "." | "events" | "tmp" | "via" | "headers" | "cursors" | "index" | "work" | "work/workers";

/**
 * Time after a change, in milliseconds, in which another change may leave the modification time the same. Some file
 * systems count in steps of two seconds.
 */
export const MTIME_GRANULARITY_MS = 2000;

/** The reason and the remedy if {@linkcode refusesColons} is true. */
export const NO_COLONS_REASON =
  "its file system allows no colons in file names, and every event's file name contains colons; " +
  'use a SQLite bus there, with an address such as "sqlite:bus.db"';

/** Maximum size of {@linkcode checkedDirectories}. */
const MAX_CHECKED_DIRECTORIES = 1000;

/** The directories whose paths were checked. A bus may appear late, or be removed and created by another user. */
const checkedDirectories = new BoundedMap<string, true>(MAX_CHECKED_DIRECTORIES);

/**
 * Checks that a subdirectory of a bus is a real directory, and returns its metadata.
 *
 * @throws {Deno.errors.NotFound} If the subdirectory is missing.
 * @throws {Error} If the subdirectory is a link or another kind of file, or `checkPath` refuses the bus.
 */
export function checkSubdirectory(busPath: string, subdirectory: Subdirectory): FileInfo {
  const path = `${busPath}/${subdirectory}`;
  const info = Deno.lstatSync(path);
  if (info.isSymlink) {
    throw new Error(`${path} is a symbolic link, which is not followed; link the bus's directory instead`);
  }
  if (!info.isDirectory) {
    checkFence(busPath);
    throw new Deno.errors.NotADirectory(`${path} is not a directory`);
  }
  const key = `${info.ino} ${info.uid} ${info.mode} ${path}`;
  if (!checkedDirectories.has(key)) {
    requestLinkTarget(`use ${busPath}`, busPath);
    confirmPath(busPath);
    // Only root refuses a subdirectory that others can change.
    if (!caller.isConfined && !caller.uid && (info.uid !== 0 || isSharedDirectory(info))) checkPath(path);
    checkedDirectories.set(key, true);
  }
  return info;
}

/**
 * Creates a subdirectory of a bus and the directory of the bus, if they are missing.
 *
 * @throws {Error} If another kind of file is in its place.
 */
export function ensureSubdirectory(busPath: string, subdirectory: Subdirectory): FileInfo {
  const existing = ignoreNotFound(() => checkSubdirectory(busPath, subdirectory));
  if (existing !== undefined) return existing;
  const path = `${busPath}/${subdirectory}`;
  try {
    createCheckedDirectories(busPath);
  } catch (error) {
    if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
    throw new Error(`${path} is not a directory, or its path contains a broken symbolic link`);
  }
  // A delayed event would otherwise be accepted, and fail only when it is due.
  if (subdirectory === "work" && refusesColons(busPath)) {
    throw new BusError("failed", locateText(busPath, (bus) => `cannot use ${bus}: ${NO_COLONS_REASON}`));
  }
  // A user who can open a database can lock it for ever.
  const kind = subdirectory === "index" || subdirectory === "work" ? "writers' directory" : "directory";
  createDirectory(path, inheritPermissions(statForUsers(busPath, getParentDirectory(path)), kind));
  return checkSubdirectory(busPath, subdirectory);
}

/**
 * Returns a directory of a bus with only the permissions of the bus's users. A user who may not enter `events/` must not
 * read headers, the ledger or the names of pruned events either.
 */
export function statForUsers(busPath: string, path = busPath): FileInfo {
  const info = ignorePrivateGroup(Deno.statSync(path));
  const eventsMode = ignoreNotFound(() => Deno.lstatSync(`${busPath}/events`))?.mode ?? chooseNewBusMode(busPath);
  const deniedBits = (~eventsMode & 0o011) * 0o7;
  return { ...info, mode: info.mode && info.mode & ~deniedBits };
}

/**
 * Returns the mode that admits the users of a new bus. `mkdir` and service managers let all users read a directory by
 * default, so that alone shares no bus.
 */
function chooseNewBusMode(busPath: string): number {
  const directory = ignorePrivateGroup(Deno.statSync(busPath));
  const mode = directory.mode ?? 0;
  const has = (bits: number) => (mode & bits) === bits;
  // The users of a directory such as /tmp do not trust each other.
  if (isPublicDirectory(directory)) return 0o700;
  if (has(OTHERS_WRITE) || has(SETGID_BIT | GROUP_WRITE)) return 0o777;
  return has(SETGID_BIT) || distinguishesGroup(mode) ? 0o770 : 0o700;
}

/**
 * Whether the file system of a bus refuses a colon in a name, as FAT, exFAT and some SMB shares do. It creates a file
 * to find out, and returns `false` if this process cannot.
 */
export function refusesColons(busPath: string): boolean {
  const part = (["tmp", "."] as const).find((part) => tryOrUndefined(() => checkSubdirectory(busPath, part)));
  const directory = `${busPath}/${part}`;
  if (part === undefined || !hasPermission("write", directory)) return false;
  const probe = generateTemporaryPath(`${directory}/:`);
  try {
    createFile(probe, "", PRIVATE_FILE).close();
    removeQuietly(probe);
    return false;
  } catch (error) {
    return mayBeRefusedName(error) && tryOrUndefined(() => probeUserId(directory)) !== undefined;
  }
}

/** Whether an error is one that drivers report for a forbidden character: ENOENT in exfat-fuse, EINVAL in Linux. */
export function mayBeRefusedName(error: unknown): boolean {
  return hasCode(error, "ENOENT", "EINVAL");
}

/** Whether a publisher is writing an event under a name, or has done so. The sidecar files of that name are its own. */
export function isNameInUse(busPath: string, name: string): boolean {
  // Most names are in `events/`, and a missing file costs ten times as much as a present one.
  if (statEvent(busPath, name) !== undefined) return true;
  // The publisher may rename the file at any moment. So `events/` must also be checked after `tmp/`.
  return (lstatIfExists(`${busPath}/tmp/${name}`) ?? statEvent(busPath, name)) !== undefined;
}

/** Returns the metadata of an event's file, if it is in `events/`. */
export function statEvent(busPath: string, name: string): FileInfo | undefined {
  return lstatIfExists(`${busPath}/events/${name}`);
}

/**
 * The directories within a bus's directory: `events/`, `tmp/` and those beside them.
 *
 * A user who can write to the bus's directory could replace one of them by a link to another directory. A process with
 * more rights would then publish there, or remove files. So these links are not followed. The bus's directory itself
 * may be a link.
 *
 * @module
 */
import { directoryOf, unlessMissing } from "../../internal/files/paths.ts";
import { setMode } from "../../internal/files/plain_file.ts";

/** A directory within a bus's directory. Check `work` before a directory in it. */
export type Part =
  | "events"
  | "tmp"
  | "via"
  | "headers"
  | "keys"
  | "deliveries"
  | "cursors"
  | "later"
  | "recurring"
  | `recurring/${string}`
  | "work"
  | "work/workers";

/** The beginning of a name in `recurring/` while an event is added or cancelled. A killed process leaves it there. */
export const UNFINISHED = "unfinished-";

/**
 * Size of a directory that {@linkcode fewFilesIn} reads, in bytes: some thousand files, which depends on the file
 * system.
 */
const MAX_DIRECTORY_BYTES = 256 * 1024;

/**
 * Time after a change, in milliseconds, in which another change may leave the modification time the same. Some file
 * systems count in steps of two seconds.
 */
export const SETTLED_MS = 2000;

/** The set-group-ID bit of a directory, and the permission bits of the group. */
const SET_GROUP = 0o2000;
const GROUP_BITS = 0o070;

/**
 * Checks a part of a bus.
 *
 * @param bus the bus's directory
 * @param part the name of the part
 * @throws {Deno.errors.NotFound} If the part is missing.
 * @throws {Error} If it is a link or another kind of file.
 */
export function checkPart(bus: string, part: Part): Deno.FileInfo {
  const path = `${bus}/${part}`;
  const info = Deno.lstatSync(path);
  if (info.isSymlink) {
    throw new Error(`${path} is a symbolic link, which is not followed; link the bus's directory instead`);
  }
  if (!info.isDirectory) throw new Deno.errors.NotADirectory(`${path} is not a directory`);
  return info;
}

/**
 * Reads a directory that has few files, unless another user has put others into it. Reading a hundred thousand files
 * would block the event loop for seconds.
 *
 * @param path a directory of a bus, which has been checked
 * @returns its files; none if there are far too many
 */
export function fewFilesIn(path: string): Deno.DirEntry[] {
  // The size of a directory grows with the number of its files.
  return Deno.statSync(path).size > MAX_DIRECTORY_BYTES ? [] : [...Deno.readDirSync(path)];
}

/**
 * Creates a part of a bus and the directory of the bus, if they are missing.
 *
 * @param bus the bus's directory
 * @param part the name of the part
 * @throws {Error} If another kind of file is in its place.
 */
export function makePart(bus: string, part: Part): void {
  try {
    makeDirectory(`${bus}/${part}`);
  } catch (error) {
    // If the path leads through a link without a target, `mkdir` reports that it exists, and `lstat` that it does not.
    if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
    unlessMissing(() => checkPart(bus, part));
    throw new Error(`${bus}/${part} is not a directory, or is behind a link without a target`);
  }
  checkPart(bus, part);
}

/**
 * Creates a directory and its missing parents. If the parent has the set-group-ID bit, the new directory gives the
 * group the same permissions as the parent, with any umask.
 */
function makeDirectory(path: string): void {
  const parent = directoryOf(path);
  try {
    Deno.mkdirSync(path);
  } catch (error) {
    if (error instanceof Deno.errors.AlreadyExists && isDirectory(path)) return;
    if (!(error instanceof Deno.errors.NotFound) || parent === path) throw error;
    makeAround(parent.length > 1 ? parent.slice(0, -1) : parent, path);
  }
  try {
    inheritGroup(path, parent);
  } catch {
    // This program may not read the parent, or the file system has no permissions. Then the umask decides.
  }
}

/** Creates a directory and its missing parent. */
function makeAround(parent: string, path: string): void {
  try {
    makeDirectory(parent);
  } catch (error) {
    if (!(error instanceof Deno.errors.NotCapable)) throw error;
  }
  // Deno lets a program create the missing parents of a directory that it may write to, but only together with the
  // directory.
  Deno.mkdirSync(path, { recursive: true });
}

/** Copies the group's permissions from the parent to a new directory. */
function inheritGroup(path: string, parent: string): void {
  const made = Deno.lstatSync(path);
  const { mode } = Deno.statSync(parent);
  if (mode === null || made.mode === null || (mode & SET_GROUP) === 0) return;
  const wanted = made.mode | (mode & GROUP_BITS);
  if (made.isDirectory && wanted !== made.mode) setMode(path, made, wanted & 0o7777);
}

function isDirectory(path: string): boolean {
  return unlessMissing(() => Deno.statSync(path))?.isDirectory === true;
}

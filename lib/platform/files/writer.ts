/**
 * Creates each file and directory of a bus, and each cursor. It decides their owner, group and mode, how they appear
 * atomically, and how they reach the disk.
 *
 * A new file inherits its permissions from its directory. The umask and the creating user play no part, so all users
 * who may write to a directory share what is in it. Root gives its files to the owner of the directory.
 *
 * A file survives a power cut once its content is synced, and then the directory with its name. See fsync(2).
 *
 * @module
 */
import { writeAllSync } from "../encoding/bytes.ts";
import { createSystemError, hasCode, isSystemError, tryOrUndefined } from "../runtime/errors.ts";
import { type FileInfo, hasPermission, type OpenFile, system } from "../runtime/system.ts";
import { retryWhileOutOfDescriptors } from "./descriptor_retry.ts";
import { findNameStart, getParentDirectory, ignoreNotFound, lstatIfExists } from "./paths.ts";
import { openRegularFile, useDescriptor } from "./regular_file.ts";

export const SETGID_BIT = 0o2000;
export const STICKY_BIT = 0o1000;
const GROUP_BITS = 0o070;
export const GROUP_WRITE = 0o020;
export const OTHERS_WRITE = 0o002;

/** The mode of a missing parent of a bus, before the umask. The buses of other users may follow in it. */
export const NEW_PARENT_MODE = 0o755;

/** Maximum difference between the times of a new directory, in milliseconds. */
const MAX_MKDIR_MS = 100;

/** The name prefix of a temporary file before its rename. A killed process leaves it behind. */
export const TEMPORARY_FILE_PREFIX = "unfinished-";

/** The owner, group and mode of a new file. `null` keeps the owner or the group that the system chooses. */
export interface Permissions {
  readonly uid: number | null;
  readonly gid: number | null;
  readonly mode: number;
  /** Whether to fail if the file cannot have this owner and group. `@default {false}` */
  readonly isRequired?: boolean;
}

/** The permissions of a file that only its creator may use. */
export const PRIVATE_FILE: Permissions = { uid: null, gid: null, mode: 0o600 };

/**
 * The kinds of files. Each user who can open a file can lock it for ever. So a file that processes lock or change in
 * place is only for the users who may write to its directory.
 */
export type FileKind = "file" | "directory" | "writers' file" | "writers' directory";

/**
 * Returns the permissions of a new file.
 *
 * @param directory the directory that will hold the file
 */
export function inheritPermissions({ uid, gid, mode }: FileInfo, kind: FileKind): Permissions {
  const parent = mode ?? 0o755;
  const writeBits = parent & 0o022;
  // Files that other programs create there, such as SQLite's log, then get the right group.
  const setgidBit = (parent & (SETGID_BIT | GROUP_WRITE)) === 0 ? 0 : SETGID_BIT;
  switch (kind) {
    case "file":
      // Each user who may enter the directory may read it.
      return { uid, gid, mode: 0o600 | (parent & 0o011) << 2 };
    case "directory":
      return { uid, gid, mode: 0o700 | parent & (STICKY_BIT | 0o077) | setgidBit };
    case "writers' file":
      return { uid, gid, mode: 0o600 | writeBits << 1 | writeBits };
    case "writers' directory":
      return { uid, gid, mode: 0o700 | writeBits << 1 | writeBits | writeBits >> 1 | setgidBit };
  }
}

/**
 * Returns a user's directory as a new bus or cursor inherits from it. Many systems give each user a group with the same
 * id, and the umask 002. The resulting mode 775 is not meant to share anything.
 */
export function ignorePrivateGroup(directory: FileInfo): FileInfo {
  const { uid, gid, mode } = directory;
  const isPrivate = gid === uid && gid !== 0 && mode !== null && (mode & 0o7777) === 0o775;
  return isPrivate ? { ...directory, mode: mode & ~GROUP_WRITE } : directory;
}

/** Whether a file has one of some mode bits. Never on Windows, where Deno reports the same bits for all users. */
export function hasModeBit({ mode }: FileInfo, bits: number): boolean {
  return system.build.os !== "windows" && ((mode ?? 0) & bits) !== 0;
}

/** Whether all users may add files to a directory, but not replace those of others, as in `/tmp`. */
export function isPublicDirectory(directory: FileInfo): boolean {
  return hasModeBit(directory, STICKY_BIT) && hasModeBit(directory, OTHERS_WRITE);
}

/** Whether a mode gives the group other rights than all other users. */
export function distinguishesGroup(mode: number): boolean {
  return (mode & GROUP_BITS) >> 3 !== (mode & 0o007);
}

/** Returns the permissions of a file, for another one that replaces or copies it. */
export function copyPermissions({ uid, gid, mode }: FileInfo): Permissions {
  return { uid, gid, mode: (mode ?? 0o600) & 0o666 };
}

/**
 * Gives a new file its permissions, as far as this user and the file system allow.
 *
 * @returns whether anything has changed
 */
function applyPermissions(path: string, created: FileInfo, permissions: Permissions): boolean {
  // On Windows, Deno derives a mode from the read-only attribute, and a file inherits its access control list.
  if (created.mode === null || system.build.os === "windows") return false;
  const { uid, gid, mode, isRequired } = permissions;
  const createdMode = created.mode & 0o7777;
  const needsOwner = created.uid === 0 && uid !== null && uid !== 0;
  const groupMatters = needsOwner || isRequired || distinguishesGroup(mode);
  const needsGroup = gid !== null && created.gid !== gid && groupMatters;
  if (!needsOwner && !needsGroup && createdMode === mode) return false;
  return useDescriptor(path, created, (fs, descriptor) => {
    const hasGroup = !needsGroup || tryChangePermissions(() => fs.fchownSync(descriptor, created.uid ?? 0, gid));
    // The bits of the group must not go to another group.
    const targetMode = hasGroup ? mode : mode & ~(GROUP_BITS | SETGID_BIT) | createdMode & GROUP_BITS;
    const changedMode = targetMode !== createdMode && tryChangePermissions(() => fs.fchmodSync(descriptor, targetMode));
    const group = needsGroup && hasGroup ? gid : created.gid ?? 0;
    const changedOwner = needsOwner && tryChangePermissions(() => fs.fchownSync(descriptor, uid, group));
    return (needsGroup && hasGroup) || changedMode || changedOwner;
  }) ?? false;
}

function checkOwner(file: FileInfo, { uid, gid }: Permissions): void {
  if (file.uid === uid && file.gid === gid) return;
  const reason = `the new file must keep the owner ${uid} and the Unix group ${gid}; run this as that user`;
  throw createSystemError("PermissionDenied", reason);
}

/** Changes permissions. Returns `false` if this user may not, or the file system has none. */
function tryChangePermissions(change: () => void): boolean {
  try {
    change();
    return true;
  } catch (error) {
    if (hasCode(error, "EPERM", "EACCES", "EINVAL", "ENOTSUP", "ENOSYS")) return false;
    throw error;
  }
}

// Files.

/**
 * Creates a file under its final name, and does not sync it. After a failure, no file is left.
 *
 * @param defaults collects the `permissions` that a new file in this directory gets by default. Further files with
 *   those are not checked, since Linux takes longer to write and sync a file after a `stat`.
 * @returns the file, open for reading and for writing at its end
 * @throws {Deno.errors.AlreadyExists} If the name is taken.
 */
export function createFile(
  path: string,
  content: Uint8Array | string,
  permissions: Permissions,
  defaults?: Set<Permissions>,
): OpenFile {
  const file = system.openSync(path, { read: true, write: true, createNew: true, mode: permissions.mode });
  try {
    if (!defaults?.has(permissions) && !applyPermissions(path, file.statSync(), permissions)) {
      defaults?.add(permissions);
    }
    if (permissions.isRequired) checkOwner(file.statSync(), permissions);
    writeAllSync(file, content);
    return file;
  } catch (error) {
    file.close();
    removeQuietly(path);
    throw error;
  }
}

/**
 * Creates or replaces a small file atomically and durably. It blocks while it syncs.
 *
 * @param disposition `"create"` never replaces a file
 * @returns the file, which is locked and open for writing at its end
 * @throws {Deno.errors.AlreadyExists} If the file is to be created, and exists.
 */
export function writeFileAtomically(
  path: string,
  content: string,
  permissions: Permissions,
  disposition: "create" | "replace",
): OpenFile {
  const temporary = generateTemporaryPath(path);
  const file = createFile(temporary, content, permissions);
  try {
    file.tryLockSync?.(true);
    file.syncSync();
    if (disposition === "replace") system.renameSync(temporary, path);
    else placeNewFile(temporary, path);
    removeQuietly(temporary);
    syncParent(path);
    return file;
  } catch (error) {
    removeQuietly(temporary);
    file.close();
    throw error;
  }
}

/**
 * Gives a finished file a name that must be free. The caller removes the temporary name, which may remain.
 *
 * @throws {Deno.errors.AlreadyExists} If the name is taken.
 */
export function placeNewFile(temporary: string, path: string): void {
  try {
    system.linkSync(temporary, path);
  } catch (error) {
    if (!hasCode(error, "EPERM", "ENOSYS", "ENOTSUP")) throw error;
    // FAT has no hard links, and a rename alone would replace the file of a faster process. So an empty file takes the
    // name first. Until the rename, or after a crash before it, other processes refuse that file.
    createFile(path, "", PRIVATE_FILE).close();
    system.renameSync(temporary, path);
  }
}

/**
 * Creates a hard link, which saves creating and syncing a copy.
 *
 * @returns `false` if that fails, for example since the file system has no hard links
 */
export function tryLinkFile(existing: string, path: string): boolean {
  try {
    system.linkSync(existing, path);
    return true;
  } catch {
    return false;
  }
}

/**
 * Whether a file is mounted by itself. No hard link can cross a mount. The device number cannot tell: a bind mount may
 * have that of its directory, and a file of an overlay may have another one.
 */
export function isMountPoint(path: string): boolean {
  // Windows mounts only directories, and may refuse to remove the link while SQLite has the file open.
  if (system.build.os === "windows") return false;
  const probe = generateTemporaryPath(path);
  try {
    // In a directory such as /tmp, only the owner of the file could remove the link.
    const isSticky = ((system.statSync(getParentDirectory(path)).mode ?? 0) & STICKY_BIT) !== 0;
    if (isSticky) system.mkdirSync(probe, { mode: 0o700 });
    system.linkSync(path, isSticky ? `${probe}/link` : probe);
    return false;
  } catch (error) {
    return hasCode(error, "EXDEV");
  } finally {
    removeQuietly(probe);
  }
}

/** Returns an unused path in the directory of a file. Another user cannot predict it, and so cannot plant a link. */
export function generateTemporaryPath(path: string): string {
  const nameStart = findNameStart(path);
  const shortName = path.slice(nameStart, nameStart + 32);
  return `${path.slice(0, nameStart)}${TEMPORARY_FILE_PREFIX}${shortName}-${crypto.randomUUID()}`;
}

/** Removes a file or a directory that is not needed. It ignores a failure, since the caller may have an earlier one. */
export function removeQuietly(path: string): void {
  // The file may be missing. If it stays, it does no harm.
  tryOrUndefined(() => system.removeSync(path, { recursive: true }));
}

// Directories and lock files.

/**
 * Creates a directory durably, unless the name is taken. It never appears with the wrong permissions, even if
 * this process is killed.
 */
export function createDirectory(path: string, permissions: Permissions): void {
  createDirectoryAtomically(path, permissions.mode & ~SETGID_BIT, () => permissions);
}

/** @param choosePermissions returns the permissions for the mode that the directory has after the umask */
function createDirectoryAtomically(path: string, mode: number, choosePermissions: (mode: number) => Permissions): void {
  if (lstatIfExists(path) !== undefined) return;
  const temporary = generateTemporaryPath(path);
  system.mkdirSync(temporary, { mode });
  try {
    const created = system.lstatSync(temporary);
    if (
      !isNewDirectory(created) || !applyPermissions(temporary, created, choosePermissions((created.mode ?? 0) & 0o7777))
    ) {
      // Unlike a rename, this cannot replace the empty directory that another process has just created.
      system.removeSync(temporary);
      system.mkdirSync(path, { mode });
    } else if (lstatIfExists(path) === undefined) {
      system.renameSync(temporary, path);
    }
  } catch (error) {
    if (lstatIfExists(path) === undefined) throw error;
  } finally {
    // Not recursively: another directory may have this name by now.
    tryOrUndefined(() => system.removeSync(temporary));
  }
  syncParent(path);
}

/**
 * Whether a directory is one that was just created. `mkdir` returns no descriptor, so another user can rename a private
 * directory into the place of a new one. That sets its change time, but leaves its other times. WORKAROUND(Deno 2.9.6):
 * Deno rounds the change time down to a second.
 */
function isNewDirectory({ isDirectory, birthtime, mtime, ctime }: FileInfo): boolean {
  return isDirectory && Number(ctime) - Math.min(Number(birthtime) || Infinity, Number(mtime)) <= MAX_MKDIR_MS;
}

/** Creates an empty file for processes to lock, unless the name is taken. It appears with its permissions, too. */
export function createLockFile(path: string, explicitPermissions?: Permissions): void {
  if (lstatIfExists(path) !== undefined) return;
  const permissions = explicitPermissions ??
    inheritPermissions(system.statSync(getParentDirectory(path)), "writers' file");
  const temporary = generateTemporaryPath(path);
  createFile(temporary, "", permissions).close();
  const isLinked = tryLinkFile(temporary, path);
  removeQuietly(temporary);
  if (isLinked) return;
  tryOrUndefined(() => createFile(path, "", permissions).close(), (error) => isSystemError(error, "AlreadyExists"));
}

/**
 * Creates a directory that a user has named, and its missing parents. Only its owner may enter it, and the umask decides
 * who may read the parents. Below a directory with the set-group-ID bit, the group gets the permissions that it has
 * there. Root gives it to the owner of its parent.
 *
 * @param baseMode the mode of the directory before the umask, and without the permissions that the group inherits
 * @throws {Deno.errors.AlreadyExists} If the path contains a dangling symbolic link.
 */
export function createDirectories(userPath: string, baseMode = 0o700): void {
  if (ignoreNotFound(() => system.statSync(userPath)) !== undefined) return;
  const path = userPath.replace(/(?<=.)\/+$/, "");
  const parent = getParentDirectory(path);
  if (hasPermission("read", parent) && hasPermission("write", parent)) {
    createDirectories(parent, NEW_PARENT_MODE);
    const { uid, mode } = system.statSync(parent);
    // Only on Linux does a new directory inherit the set-group-ID bit by itself.
    const groupBits = mode !== null && (mode & SETGID_BIT) !== 0 ? mode & (SETGID_BIT | GROUP_BITS) : 0;
    const owner = ((mode ?? 0) & STICKY_BIT) === 0 ? uid : null;
    const choosePermissions = (created: number) => ({ uid: owner, gid: null, mode: created | groupBits });
    createDirectoryAtomically(path, baseMode | (groupBits & GROUP_BITS), choosePermissions);
  }
  // WORKAROUND(Deno 2.9.6): Deno lets a program create the parents of a directory that it may write to, but only
  // together with the directory.
  system.mkdirSync(path, { mode: baseMode, recursive: true });
}

/**
 * Creates a directory that only this user can enter, unless the name is taken.
 *
 * @param userId the id of this user, if it is known
 * @returns whether the directory belongs to this user alone
 */
export function createPrivateDirectory(path: string, userId = probeUserId(getParentDirectory(path))): boolean {
  createDirectory(path, { ...PRIVATE_FILE, mode: 0o700 });
  const { isDirectory, uid, mode } = system.lstatSync(path);
  return isDirectory && (uid ?? 0) === userId && ((mode ?? 0) & 0o022) === 0;
}

/** Creates a private directory with an unused name beside a path, and returns its path. It does not sync. */
export function createTemporaryDirectory(path: string): string {
  const temporary = generateTemporaryPath(path);
  system.mkdirSync(temporary, { mode: 0o700 });
  return temporary;
}

/**
 * Creates a directory if it is missing, and gives it the owner and the mode of another, as far as this user may.
 *
 * @param to a path whose parents no other user can replace by a link
 */
export function copyDirectory(from: string, to: string): void {
  const source = system.lstatSync(from);
  if (lstatIfExists(to) === undefined) system.mkdirSync(to, { mode: 0o700 });
  const copy = system.lstatSync(to);
  if (!copy.isDirectory) throw new Error(`${to} is a link, or not a directory; remove it`);
  useDescriptor(to, copy, (fs, descriptor) => {
    const trySetOwner = (uid: number | null) =>
      (uid === copy.uid && source.gid === copy.gid) ||
      tryChangePermissions(() => fs.fchownSync(descriptor, uid ?? 0, source.gid ?? 0));
    const hasGroup = trySetOwner(source.uid) || trySetOwner(copy.uid);
    const sourceMode = (source.mode ?? 0o700) & 0o3777;
    // Another group gets only the rights of all users.
    const mode = hasGroup ? sourceMode : sourceMode & 0o1707 | (sourceMode & 0o007) << 3;
    if (tryChangePermissions(() => fs.fchmodSync(descriptor, mode)) || ((copy.mode ?? 0) & ~mode & 0o077) === 0) return;
    throw new Error(`${to} admits more users than ${from}, and you may not change its mode; name a new directory`);
  });
}

/** Gives a directory the modification time of another, if this user may. */
export function copyTime(from: string, to: string): void {
  const time = system.lstatSync(from).mtime ?? new Date();
  useDescriptor(to, system.lstatSync(to), (fs, file) => tryChangePermissions(() => fs.futimesSync(file, time, time)));
}

/** Returns the owner of a file that this process creates in a directory. `Deno.uid` needs another permission. */
export function probeUserId(directory: string): number {
  const probe = generateTemporaryPath(`${directory}/probe`);
  const file = createFile(probe, "", PRIVATE_FILE);
  try {
    removeQuietly(probe);
    return file.statSync().uid ?? 0;
  } finally {
    file.close();
  }
}

// Syncs.

/** The last sync of each path, and whether it has yet to begin. */
const lastSyncByPath = new Map<string, { readonly done: Promise<void>; isWaiting: boolean }>();

/**
 * Resolves when the content of a file, or the names in a directory, would survive a power cut. This is a group commit:
 * all calls that come during one sync of a path share the next one. It does not block the event loop.
 *
 * @throws {NotRegularFileError} If the path is a link to a file, a pipe, a socket or a device.
 */
export function syncPath(path: string): Promise<void> {
  const last = lastSyncByPath.get(path);
  if (last?.isWaiting) return last.done;
  const run = async () => {
    next.isWaiting = false;
    let file: OpenFile | undefined;
    try {
      file = await retryWhileOutOfDescriptors(() => Promise.resolve(openToSync(path)));
      await file.sync();
    } catch (error) {
      if (!file?.statSync().isDirectory) throw error;
      ignoreUnsupported(error);
    } finally {
      file?.close();
      if (lastSyncByPath.get(path) === next) lastSyncByPath.delete(path);
    }
  };
  const next = { done: (last?.done ?? Promise.resolve()).then(run, run), isWaiting: true };
  lastSyncByPath.set(path, next);
  return next.done;
}

/** Syncs a file or a directory, unless it is missing or this process may not read it. */
export async function syncIfReadable(path: string): Promise<void> {
  if (hasPermission("read", path)) await syncPath(path).catch(ignoreUnreadable);
}

/** Syncs the name of a file, if this process may read its directory. It blocks, so it is for rare changes. */
export function syncParent(path: string): void {
  const directory = getParentDirectory(path);
  if (!hasPermission("read", directory)) return;
  let file: OpenFile | undefined;
  try {
    file = openToSync(directory);
    file.syncSync();
  } catch (error) {
    if (!isSystemError(error, "PermissionDenied")) ignoreUnsupported(error);
  } finally {
    file?.close();
  }
}

function openToSync(path: string): OpenFile {
  return system.statSync(path).isDirectory ? system.openSync(path) : openRegularFile(path);
}

/**
 * Ignores the error of a file system that cannot sync a directory. The servers of such network file systems store each
 * name at once.
 */
function ignoreUnsupported(error: unknown): void {
  if (!hasCode(error, "EINVAL", "ENOTSUP")) throw error;
}

function ignoreUnreadable(error: unknown): void {
  if (!(isSystemError(error, "NotFound") || isSystemError(error, "PermissionDenied"))) throw error;
}

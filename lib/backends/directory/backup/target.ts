/**
 * Checks and prepares the directory of a backup. A backup removes files there, so it must be sure what that is.
 *
 * @module
 */
import { ignoreNotFound, lstatIfExists } from "../../../platform/files/paths.ts";
import { useDescriptor } from "../../../platform/files/regular_file.ts";
import { createCheckedDirectories } from "../../../platform/files/trust.ts";
import { TEMPORARY_FILE_PREFIX, tryChangePermissions } from "../../../platform/files/writer.ts";
import { createRefusal } from "../../store/backup_refusal.ts";
import { isDatabaseUnused } from "../database_file.ts";
import { hasIdentity, readOrCreateIdentity } from "../identity.ts";
import { SHARED_INDEX_FILE } from "../index/database.ts";
import { checkSubdirectory, statEvent } from "../layout.ts";
import { DATABASE_FILE } from "../work/database.ts";
import { isUnusedBackup } from "./mark.ts";

/** The databases of a bus. The positions in `work/` refer to the index, so that must not be the older of the two. */
export const DATABASES = { work: `work/${DATABASE_FILE}`, index: `index/${SHARED_INDEX_FILE}` } as const;

const IN_USE_REASON = "a program or another backup has it open, or it is read-only; stop that, or name another one";

/**
 * Creates the directory of a backup if it is missing, checks it, and locks it until the result is disposed.
 *
 * @param busPath the bus, without symbolic links
 * @param path the directory, without symbolic links
 */
export async function claimTarget(busPath: string, path: string): Promise<Disposable> {
  if (`${busPath}/`.startsWith(`${path}/`) || path.startsWith(`${busPath}/`)) {
    throw createRefusal("that is the bus, lies in it, or contains it; name a directory beside it");
  }
  if (lstatIfExists(path)?.isDirectory === false) throw createRefusal("that is not a directory; name a new one");
  createCheckedDirectories(path);
  using resources = new DisposableStack();
  // A reader without the shared index has a shared lock there.
  const lock = resources.use(Deno.openSync(path));
  if (!lock.tryLockSync(true)) throw createRefusal(IN_USE_REASON);
  resources.defer(() => lock.unlockSync());
  if (hasIdentity(path)) await checkEarlierBackup(busPath, path);
  else checkEmpty(path);
  checkUnused(path);
  return resources.move();
}

/** Refuses a backup whose databases a program has open. */
export function checkUnused(path: string): void {
  for (const part of ["work", "index"] as const) {
    if (ignoreNotFound(() => checkSubdirectory(path, part)) === undefined) continue;
    if (!isDatabaseUnused(`${path}/${DATABASES[part]}`)) throw createRefusal(IN_USE_REASON);
  }
}

/** A backup gets its identity first. So a directory without one is another bus, unless it has no files. */
function checkEmpty(path: string): void {
  for (const { name, isDirectory } of Deno.readDirSync(path)) {
    if (name === "lost+found" || name.startsWith(TEMPORARY_FILE_PREFIX)) continue;
    if (isDirectory && name === "events" && Deno.readDirSync(`${path}/events`).next().done) continue;
    throw createRefusal(`it has other files, such as ${name}; name a new directory`);
  }
}

/**
 * Refuses to replace events that the bus never had. After the loss of a bus, a publisher begins a new one at its
 * address. And a user may swap the bus with its backup.
 */
async function checkEarlierBackup(busPath: string, path: string): Promise<void> {
  const remedy = "name another directory, or remove it if you do not need it";
  if (!hasIdentity(busPath) || readOrCreateIdentity(path) !== readOrCreateIdentity(busPath)) {
    throw createRefusal(`that is another bus, or its backup; ${remedy}`);
  }
  if (ignoreNotFound(() => checkSubdirectory(path, "events")) === undefined) return;
  if ((isUnusedBackup(busPath) && !isUnusedBackup(path)) || await hasLaterEvent(busPath, path)) {
    throw createRefusal(`that directory is newer than the bus; check which of the two is the backup, ${remedy}`);
  }
  if (lstatIfExists(`${path}/${DATABASES.work}`) && !lstatIfExists(`${busPath}/${DATABASES.work}`)) {
    throw createRefusal("the bus has lost its work/; restore that from the backup, or remove it there, too");
  }
}

/** Whether a directory has an event that was written after the last change of the bus, and so was never pruned there. */
async function hasLaterEvent(busPath: string, path: string): Promise<boolean> {
  const changedAt = Number(checkSubdirectory(busPath, "events").mtime);
  if (Number(checkSubdirectory(path, "events").mtime) <= changedAt) return false;
  for await (const { name } of Deno.readDir(`${path}/events`)) {
    if (Number(statEvent(path, name)?.mtime) > changedAt && statEvent(busPath, name) === undefined) return true;
  }
  return false;
}

/**
 * Creates a directory if it is missing, and gives it the owner and the mode of another, as far as this user may.
 *
 * @param to the backup, or a directory directly in it. A deeper path could lead through a link of another user
 */
export function copyDirectory(from: string, to: string): void {
  const source = Deno.lstatSync(from);
  if (lstatIfExists(to) === undefined) Deno.mkdirSync(to, { mode: 0o700 });
  const copy = Deno.lstatSync(to);
  if (!copy.isDirectory) throw createRefusal(`${to} is a link, or not a directory; remove it`);
  useDescriptor(to, copy, (fs, descriptor) => {
    const trySetOwner = (uid: number | null) =>
      (uid === copy.uid && source.gid === copy.gid) ||
      tryChangePermissions(() => fs.fchownSync(descriptor, uid ?? 0, source.gid ?? 0));
    const hasGroup = trySetOwner(source.uid) || trySetOwner(copy.uid);
    const sourceMode = (source.mode ?? 0o700) & 0o3777;
    // Another group gets only the rights of all users.
    const mode = hasGroup ? sourceMode : sourceMode & 0o1707 | (sourceMode & 0o007) << 3;
    if (tryChangePermissions(() => fs.fchmodSync(descriptor, mode)) || ((copy.mode ?? 0) & ~mode & 0o077) === 0) return;
    throw createRefusal(`${to} admits more users than the bus, and you may not change its mode; name a new directory`);
  });
}

/** Gives a directory the modification time of another, if this user may. */
export function copyTime(from: string, to: string): void {
  const time = Deno.lstatSync(from).mtime ?? new Date();
  useDescriptor(to, Deno.lstatSync(to), (fs, file) => tryChangePermissions(() => fs.futimesSync(file, time, time)));
}

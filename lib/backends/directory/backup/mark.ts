/**
 * The file `DIR/is-backup`, which keeps the readers of a backup from publishing its due events. It counts while it has
 * the modification time of `events/`. So each publisher ends it without knowing of it, also a script.
 *
 * @module
 */
import { lstatIfExists } from "../../../platform/files/paths.ts";
import { createFile, inheritPermissions } from "../../../platform/files/writer.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";

const MARK_FILE = "is-backup";

/** Whether a directory is a backup that no publisher, worker or server has used. */
export function isUnusedBackup(busPath: string): boolean {
  const readTime = (name: string) => Deno.lstatSync(`${busPath}/${name}`).mtime?.getTime();
  return tryOrUndefined(() => readTime(MARK_FILE) === readTime("events")) ?? false;
}

/** Whether a directory has the file, even if it does not count. An interrupted backup leaves it so. */
export function hasBackupMark(busPath: string): boolean {
  return lstatIfExists(`${busPath}/${MARK_FILE}`) !== undefined;
}

/** Marks a directory as a backup, with the events that it has now. */
export function markBackup(busPath: string): void {
  unmarkBackup(busPath);
  using file = createFile(`${busPath}/${MARK_FILE}`, "", inheritPermissions(Deno.statSync(busPath), "file"));
  const time = Deno.lstatSync(`${busPath}/events`).mtime ?? new Date();
  file.utimeSync(time, time);
  file.syncSync();
}

/** Removes the mark, if this user may. Returns whether there was one. */
export function unmarkBackup(busPath: string): boolean {
  // Deno would ask for the permission, although most buses have no mark.
  if (!tryOrUndefined(() => hasBackupMark(busPath))) return false;
  return tryOrUndefined(() => Deno.removeSync(`${busPath}/${MARK_FILE}`) ?? true) ?? false;
}

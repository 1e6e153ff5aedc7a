/**
 * The file `DIR/is-backup`, which keeps the readers of a backup from publishing its due events. It counts while it has
 * the modification time of `events/`. So each publisher ends it without knowing of it, also a script. It holds the time
 * at which the last run began. Until a run has ended, both of its times are 0, and it counts whatever `events/` has.
 *
 * @module
 */
import { lstatIfExists } from "../../../platform/files/paths.ts";
import { readRegularTextFile } from "../../../platform/files/regular_file.ts";
import { createFile, generateTemporaryPath, inheritPermissions } from "../../../platform/files/writer.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import { realTime } from "../../../platform/time/clock.ts";

const MARK_FILE = "is-backup";
const MAX_MARK_BYTES = 32;

function readTime(path: string): number | undefined {
  return tryOrUndefined(() => lstatIfExists(path))?.mtime?.getTime();
}

/** Whether a directory is a backup that no publisher, worker or server has used. */
export function isUnusedBackup(busPath: string): boolean {
  const time = readTime(`${busPath}/${MARK_FILE}`);
  return time !== undefined && (time === 0 || time === readTime(`${busPath}/events`));
}

/** Returns when the run began that has left a backup as it is, in milliseconds since 1970; 0 if that is unknown. */
export function readLastRun(busPath: string): number {
  const time = isUnusedBackup(busPath) ? Number(readRegularTextFile(`${busPath}/${MARK_FILE}`, MAX_MARK_BYTES)) : 0;
  // The clock may have been set back.
  return time <= realTime.dateNow() ? time : 0;
}

/**
 * Marks a directory as a backup. The caller syncs the directory.
 *
 * @param startedAt when the run began, once it has ended; otherwise 0
 */
export function markBackup(busPath: string, startedAt: number): void {
  const path = `${busPath}/${MARK_FILE}`;
  const temporary = generateTemporaryPath(path);
  using file = createFile(temporary, `${startedAt}\n`, inheritPermissions(Deno.statSync(busPath), "file"));
  const time = new Date(startedAt && (readTime(`${busPath}/events`) ?? 0));
  file.utimeSync(time, time);
  file.syncSync();
  Deno.renameSync(temporary, path);
}

/** Removes the mark, if this user may. Returns whether there was one. */
export function unmarkBackup(busPath: string): boolean {
  const path = `${busPath}/${MARK_FILE}`;
  return readTime(path) !== undefined && (tryOrUndefined(() => Deno.removeSync(path) ?? true) ?? false);
}

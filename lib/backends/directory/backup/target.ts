/**
 * Checks and prepares the directory of a backup. A backup removes files there, so it must be sure what that is.
 *
 * @module
 */
import { isExpired } from "../../../core/event/headers.ts";
import { ignoreNotFound, lstatIfExists } from "../../../platform/files/paths.ts";
import { createCheckedDirectories, isWithin } from "../../../platform/files/trust.ts";
import { TEMPORARY_FILE_PREFIX } from "../../../platform/files/writer.ts";
import { createNewerTargetRefusal, createOtherBusRefusal, createRefusal } from "../../store/backup_refusal.ts";
import { isEventName, parseNameTime } from "../../store/event_name.ts";
import { isDatabaseUnused } from "../database_file.ts";
import { hasIdentity, readOrCreateIdentity } from "../identity.ts";
import { SHARED_INDEX_FILE } from "../index/database.ts";
import { parsePrunedNames, readPrunedFile } from "../index/last_pruned.ts";
import { checkSubdirectory, statEvent } from "../layout.ts";
import { readSidecars } from "../sidecars.ts";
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
  if (isWithin(busPath, path) || isWithin(path, busPath)) {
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

/** Refuses to replace events, jobs or schedules that the bus never had. */
async function checkEarlierBackup(busPath: string, path: string): Promise<void> {
  if (!hasIdentity(busPath) || readOrCreateIdentity(path) !== readOrCreateIdentity(busPath)) {
    throw createOtherBusRefusal();
  }
  if (ignoreNotFound(() => checkSubdirectory(path, "events")) === undefined) return;
  if ((isUnusedBackup(busPath) && !isUnusedBackup(path)) || await hasOwnEvent(busPath, path)) {
    throw createNewerTargetRefusal();
  }
  if (lstatIfExists(`${path}/${DATABASES.work}`) && !lstatIfExists(`${busPath}/${DATABASES.work}`)) {
    throw createRefusal("the bus has lost its work/; restore that from the backup, or remove it there, too");
  }
}

/** Whether a directory has an event that the bus never had, since no prune, expiry or removal by age explains it. */
async function hasOwnEvent(busPath: string, path: string): Promise<boolean> {
  const [busTime, time] = [busPath, path].map((path) => Number(checkSubdirectory(path, "events").mtime));
  // The usual run saves the listings.
  if (isUnusedBackup(path) && time <= busTime) return false;
  let lastMissing = "";
  for await (const { name } of Deno.readDir(`${path}/events`)) {
    const time = parseNameTime(name);
    if (time <= lastMissing || statEvent(busPath, name) !== undefined) continue;
    if (!isExpired({ time, headers: readSidecars(path, name).headers })) lastMissing = time;
  }
  // Prune records an event before it removes it, so this file is read afterwards.
  const pruned = parsePrunedNames(readPrunedFile(busPath));
  if (lastMissing === "" || pruned.some(({ name }) => parseNameTime(name) >= lastMissing)) return false;
  // A removal by age leaves only later events.
  let hasLaterEvent = false;
  for await (const { name } of Deno.readDir(`${busPath}/events`)) {
    if (!isEventName(name)) continue;
    if (parseNameTime(name) <= lastMissing) return true;
    hasLaterEvent = true;
  }
  return !hasLaterEvent;
}

/**
 * The files in `DIR/cursors/`: the paths of the cursors that subscribers have used with this bus. A cursor can be
 * anywhere on the machine. `ollie stat` shows them, so that an operator knows which subscribers may still need old
 * events.
 *
 * No subscription depends on these files. They can be removed at any time, and errors are ignored.
 *
 * @module
 */
import type { RecordedCursor } from "../../core/bus/catalog.ts";
import { computeHashPair } from "../../platform/encoding/hash.ts";
import { ignoreNotFound } from "../../platform/files/paths.ts";
import { readRegularTextFile } from "../../platform/files/regular_file.ts";
import { createFile, inheritPermissions } from "../../platform/files/writer.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { hasPermission } from "../../platform/runtime/system.ts";
import { formatEpochMs, realTime } from "../../platform/time/clock.ts";
import { checkSubdirectory, ensureSubdirectory } from "./layout.ts";

/** Maximum bytes of a file: the length of the longest path that Linux takes. */
const MAX_PATH_BYTES = 4096;

/** Maximum number of files that are read. Another user may have created any number. */
const MAX_CURSORS = 1000;

/**
 * Size of `cursors/` beyond which it is not listed, in bytes: some thousand files. Listing a hundred thousand would
 * block the event loop for seconds.
 */
const MAX_DIRECTORY_BYTES = 256 * 1024;

/** Time after which the file of a missing cursor is removed, in milliseconds. The cursor may be on another machine. */
const MISSING_CURSOR_TTL_MS = 30 * 86_400_000;

/**
 * Records a cursor, if this process may write to the bus.
 *
 * @param cursor the path of an existing cursor
 */
export function recordCursor(busPath: string, cursor: string): void {
  if (!hasPermission("write", busPath)) return;
  try {
    // A subscriber does not create the bus.
    checkSubdirectory(busPath, "events");
    const path = Deno.realPathSync(cursor);
    const name = computeHashPair(path).map((hash) => (hash >>> 0).toString(16).padStart(8, "0")).join("");
    const file = `${busPath}/cursors/${name}`;
    const permissions = inheritPermissions(ensureSubdirectory(busPath, "cursors"), "file");
    if (readCursorPath(file) === path) return;
    // A power cut may have left it empty.
    ignoreNotFound(() => Deno.removeSync(file));
    removeExpiredRecords(busPath);
    createFile(file, path, permissions).close();
  } catch {
    // Another user may own the directory.
  }
}

/** Returns the recorded cursors that exist on this machine, sorted by path. */
export function listRecordedCursors(busPath: string): RecordedCursor[] {
  const cursors: RecordedCursor[] = [];
  for (const file of listRecordFiles(busPath)) {
    const path = readCursorPath(file);
    const changed = path === undefined ? undefined : readMtime(path);
    if (path !== undefined && changed !== undefined) cursors.push({ path, changed: formatEpochMs(changed) });
  }
  return cursors.sort((a, b) => a.path < b.path ? -1 : 1);
}

function removeExpiredRecords(busPath: string): void {
  for (const file of listRecordFiles(busPath)) {
    const path = readCursorPath(file);
    const isOld = realTime.dateNow() - (readMtime(file) ?? Infinity) > MISSING_CURSOR_TTL_MS;
    if (isOld && (path === undefined || readMtime(path) === undefined)) ignoreNotFound(() => Deno.removeSync(file));
  }
}

function listRecordFiles(busPath: string): string[] {
  if (ignoreNotFound(() => checkSubdirectory(busPath, "cursors")) === undefined) return [];
  const directory = `${busPath}/cursors`;
  if (Deno.statSync(directory).size > MAX_DIRECTORY_BYTES) return [];
  return [...Deno.readDirSync(directory)].slice(0, MAX_CURSORS).map(({ name }) => `${directory}/${name}`);
}

/** Returns the path that is written in a file; `undefined` if there is none, or the file cannot be read. */
function readCursorPath(file: string): string | undefined {
  const path = tryOrUndefined(() => readRegularTextFile(file, MAX_PATH_BYTES));
  return path?.startsWith("/") ? path : undefined;
}

/** Returns when a file was last changed, in milliseconds since 1970; `undefined` if this process finds none. */
function readMtime(path: string): number | undefined {
  return tryOrUndefined(() => Deno.lstatSync(path).mtime?.getTime());
}

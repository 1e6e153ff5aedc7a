/**
 * The files in `DIR/cursors/`: the paths of the cursors that subscribers have used with this bus. A cursor can be
 * anywhere on the machine. `ollie stat` shows them, so that an operator knows which subscribers may still need old
 * events.
 *
 * No subscription depends on these files. They can be removed at any time, and errors are ignored.
 *
 * @module
 */
import { hashesOf } from "../../encoding/hash.ts";
import { unlessMissing } from "../../files/paths.ts";
import { readPlainText } from "../../files/plain_file.ts";
import { createFile, inheritPermissions, isGranted } from "../../files/writer.ts";
import { unlessThrown } from "../../runtime/errors.ts";
import { timeAt } from "../../time/clock.ts";
import { checkPart, fewFilesIn, makePart } from "./layout.ts";

/** Maximum bytes of a file: the length of the longest path that Linux takes. */
const MAX_PATH_BYTES = 4096;

/** Maximum number of files that are read. Another user may have created any number. */
const MAX_CURSORS = 1000;

/** Time after which the file of a missing cursor is removed, in milliseconds. The cursor may be on another machine. */
const KEEP_MS = 30 * 86_400_000;

/** A cursor of a subscriber. */
export interface KnownCursor {
  /** The absolute path of its file. */
  readonly path: string;
  /** When the subscriber last acknowledged an event, or began: ISO 8601, UTC. */
  readonly changed: string;
}

/**
 * Records a cursor, if this process may write to the bus.
 *
 * @param bus the directory of the bus
 * @param cursor the path of the cursor, which exists
 */
export function recordCursor(bus: string, cursor: string): void {
  if (!isGranted("write", bus)) return;
  try {
    // A subscriber does not create the bus.
    checkPart(bus, "events");
    const path = Deno.realPathSync(cursor);
    const name = hashesOf(path, 0).map((hash) => (hash >>> 0).toString(16).padStart(8, "0")).join("");
    const file = `${bus}/cursors/${name}`;
    const permissions = inheritPermissions(makePart(bus, "cursors"), "file");
    if (pathIn(file) === path) return;
    // A power cut may have left it empty.
    unlessMissing(() => Deno.removeSync(file));
    removeOldFiles(bus);
    createFile(file, path, permissions).close();
  } catch {
    // Another user may own the directory.
  }
}

/**
 * Returns the recorded cursors that exist on this machine, sorted by path.
 *
 * @param bus the directory of the bus
 */
export function knownCursors(bus: string): KnownCursor[] {
  const cursors: KnownCursor[] = [];
  for (const file of filesIn(bus)) {
    const path = pathIn(file);
    const changed = path === undefined ? undefined : changeOf(path);
    if (path !== undefined && changed !== undefined) cursors.push({ path, changed: timeAt(changed) });
  }
  return cursors.sort((a, b) => a.path < b.path ? -1 : 1);
}

function removeOldFiles(bus: string): void {
  for (const file of filesIn(bus)) {
    const path = pathIn(file);
    const isOld = Date.now() - (changeOf(file) ?? Infinity) > KEEP_MS;
    if (isOld && (path === undefined || changeOf(path) === undefined)) unlessMissing(() => Deno.removeSync(file));
  }
}

function filesIn(bus: string): string[] {
  if (unlessMissing(() => checkPart(bus, "cursors")) === undefined) return [];
  return fewFilesIn(`${bus}/cursors`).slice(0, MAX_CURSORS).map(({ name }) => `${bus}/cursors/${name}`);
}

/** Returns the path that is written in a file; `undefined` if there is none, or the file cannot be read. */
function pathIn(file: string): string | undefined {
  const path = unlessThrown(() => readPlainText(file, MAX_PATH_BYTES));
  return path?.startsWith("/") ? path : undefined;
}

/** Returns when a file was last changed, in milliseconds since 1970; `undefined` if this process finds none. */
function changeOf(path: string): number | undefined {
  return unlessThrown(() => Deno.lstatSync(path).mtime?.getTime());
}

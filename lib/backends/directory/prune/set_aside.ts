/**
 * Removes events while the disk is full. There is no room for a record in `DIR/pruned`, so the record is the event file
 * itself, which is renamed to `DIR/pruned.<time>_<topic>`. A new name takes neither a block nor an inode. The file is
 * then truncated, and the new `DIR/pruned` is written into it, which takes no inode either.
 *
 * @module
 */
import { unlessMissing } from "../../../internal/files/paths.ts";
import { openPlain } from "../../../internal/files/plain_file.ts";
import { parseName } from "../names/name.ts";
import { fewFilesIn } from "../layout.ts";

const PREFIX = "pruned.";

/** Maximum length of a file name in bytes. */
const MAX_NAME_BYTES = 255;

/** Returns the path of an event that is set aside. */
export function asidePath(bus: string, name: string): string {
  return `${bus}/${PREFIX}${name}`;
}

/**
 * Sets an event aside. From then on it counts as removed.
 *
 * @param bus the directory
 * @param name the name of the event
 * @returns its file, which the caller may truncate and write to; `undefined` if it cannot be set aside
 */
export function setAside(bus: string, name: string): Deno.FsFile | undefined {
  if (new TextEncoder().encode(name).length > MAX_NAME_BYTES - PREFIX.length) return undefined;
  let file: Deno.FsFile | undefined;
  try {
    file = openPlain(`${bus}/events/${name}`, { read: true, write: true });
    // Truncating the file would also truncate it under its other names.
    if (file.statSync().nlink === 1) {
      move(`${bus}/events/${name}`, asidePath(bus, name));
      return file;
    }
  } catch {
    // The file may be missing, another user's or not a plain file, or there is no room for another name.
  }
  file?.close();
  return undefined;
}

function move(event: string, aside: string): void {
  try {
    Deno.linkSync(event, aside);
  } catch {
    // A disk in memory counts a second name as an inode. Renaming is the second choice: a watch takes it for a new
    // event.
    return Deno.renameSync(event, aside);
  }
  try {
    Deno.removeSync(event);
  } catch (error) {
    Deno.removeSync(aside);
    throw error;
  }
}

/**
 * Returns the events that are set aside. One that is still in `events/`, too, does not count as removed.
 *
 * @param bus the directory
 */
export function namesAside(bus: string): string[] {
  return unlessMissing(() => {
    const names: string[] = [];
    for (const { name } of fewFilesIn(bus)) {
      const event = name.startsWith(PREFIX) ? name.slice(PREFIX.length) : "";
      if (parseName(event) !== undefined) names.push(event);
    }
    return names;
  }) ?? [];
}

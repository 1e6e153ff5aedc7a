/**
 * Finds and opens the files of a work group. Other users may be able to write to the directory of the bus, and to
 * replace a directory in it by a link. So the directories are checked again before a file in them is created or
 * removed.
 *
 * @module
 */
import { unlessMissing } from "../../../internal/files/paths.ts";
import { isOutOfFiles } from "../../../internal/errors.ts";
import { openPlain } from "../../../internal/files/plain_file.ts";
import { checkPart, shareAsEvents } from "../layout.ts";

/** The directory of a work group, or one in it. */
export type GroupPart = `work/${string}`;

const READ_AND_WRITE = { read: true, write: true } as const;

/**
 * Checks a directory of a group, and those that it is in. Call it immediately before you create or remove a file there.
 *
 * @param bus the directory of the bus
 * @param part the directory
 * @returns its path
 * @throws {Error} If one of them is missing, a link or another kind of file.
 */
export function checkedPath(bus: string, part: GroupPart): string {
  checkPart(bus, "work");
  for (let end = part.indexOf("/", "work/".length); end > 0; end = part.indexOf("/", end + 1)) {
    checkPart(bus, `work/${part.slice("work/".length, end)}`);
  }
  checkPart(bus, part);
  return `${bus}/${part}`;
}

/**
 * Opens a file that all workers of a group write to, or creates it.
 *
 * @param bus the directory of the bus
 * @param path the file
 * @param create creates the file `@default {with the permissions of events/}`
 * @returns the file, open for reading and writing
 */
export function openShared(bus: string, path: string, create = () => createShared(bus, path)): Deno.FsFile {
  const there = unlessMissing(() => openPlain(path, READ_AND_WRITE));
  if (there !== undefined) return there;
  try {
    return create();
  } catch (error) {
    // Another process has created it meanwhile.
    if (error instanceof Deno.errors.AlreadyExists) return openPlain(path, READ_AND_WRITE);
    throw error;
  }
}

function createShared(bus: string, path: string): Deno.FsFile {
  const file = Deno.openSync(path, { ...READ_AND_WRITE, createNew: true });
  shareAsEvents(bus, { path, file });
  return file;
}

/**
 * Opens a file for reading and writing, or only for reading if this user or this disk allows no more. An operator can
 * then still look at the jobs.
 */
export function openToUse(path: string): Deno.FsFile {
  try {
    return openPlain(path, READ_AND_WRITE);
  } catch (error) {
    // Another process may create the file at this moment, or this one get a file descriptor. The call below would then
    // open it only for reading.
    if (error instanceof Deno.errors.NotFound || isOutOfFiles(error)) throw error;
    return openPlain(path);
  }
}

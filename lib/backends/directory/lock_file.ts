/**
 * Files that processes lock. Each user who can open a file can lock it, also one who may only read it, and can keep it
 * locked for ever. So only the users who can write to its directory can open such a file.
 *
 * @module
 */
import { openLocked } from "../../internal/files/locked_file.ts";
import { directoryOf } from "../../internal/files/paths.ts";
import { setMode } from "../../internal/files/plain_file.ts";

/** The permissions of the owner, and the bits of the group and of others that let them write. */
const OWNER_BITS = 0o600;
const WRITE_BITS = 0o022;

/**
 * Creates a file to lock.
 *
 * @param path the file, in a directory that has been checked
 * @returns the file, open for reading and writing
 * @throws {Deno.errors.AlreadyExists} If it exists.
 */
export function createLockFile(path: string): Deno.FsFile {
  const { mode } = Deno.statSync(directoryOf(path));
  const file = Deno.openSync(path, { read: true, write: true, createNew: true, mode: OWNER_BITS });
  const writers = (mode ?? 0) & WRITE_BITS;
  try {
    if (writers !== 0) setMode(path, file.statSync(), OWNER_BITS | writers | writers << 1);
    return file;
  } catch (error) {
    file.close();
    throw error;
  }
}

/**
 * Opens and locks a file, which is created if it is missing.
 *
 * @param path the file, in a directory that has been checked
 * @returns the file, which closing unlocks
 * @throws {Deno.errors.Busy} If another process has locked it.
 */
export async function openLockFile(path: string): Promise<Deno.FsFile> {
  for (;;) {
    const file = await openLocked(path);
    if (file !== undefined) return file;
    try {
      createLockFile(path).close();
    } catch (error) {
      if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
    }
  }
}

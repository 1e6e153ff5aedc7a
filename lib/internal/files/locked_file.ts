/**
 * A small file that one process at a time may change. Readers never see a part of a change: the process locks the file,
 * writes another one, locks that, too, and renames it.
 *
 * @module
 */
import { writeAllSync } from "../bytes.ts";
import { unlessMissing } from "./paths.ts";
import { isSame, openPlain } from "./plain_file.ts";

/** Maximum time to wait for another process to unlock a file, in milliseconds. */
const LOCK_WAIT_MS = 500;

/** Maximum time between two tries to lock a file, in milliseconds. */
const MAX_RETRY_MS = 100;

/**
 * Opens and locks a file.
 *
 * @param path the file
 * @returns the file, which closing unlocks; `undefined` if it is missing
 * @throws {Deno.errors.Busy} If another process has locked it.
 * @throws {NotPlainError} If it is a link or another kind of file.
 */
export async function openLocked(path: string): Promise<Deno.FsFile | undefined> {
  for (;;) {
    const file = unlessMissing(() => openPlain(path, { read: true, write: true }));
    if (file === undefined) return undefined;
    if (!await lockSoon(file)) {
      file.close();
      throw inUse();
    }
    const there = unlessMissing(() => Deno.lstatSync(path));
    if (there !== undefined && isSame(file.statSync(), there)) return file;
    // Another process has replaced the file since it was opened.
    file.close();
  }
}

/** Reads a file that this process has locked. */
export function readLocked(file: Deno.FsFile): string {
  const { size } = file.statSync();
  file.seekSync(0, Deno.SeekMode.Start);
  const bytes = new Uint8Array(size);
  let done = 0;
  for (let count; done < bytes.length && (count = file.readSync(bytes.subarray(done))) !== null;) done += count;
  return new TextDecoder().decode(bytes.subarray(0, done));
}

/**
 * Replaces a file that this process has locked. The new file gives no user more permissions than the old one. Its
 * temporary name cannot be predicted, so another user cannot create a link with that name.
 *
 * @param path the file
 * @param text the new content
 * @param put renames the new file; pass {@linkcode moveWhereNoneIs} if there must not be an old one
 * @returns the new file, which is locked and open for writing at its end
 */
export function replaceLocked(
  path: string,
  text: string,
  put: (from: string, to: string) => void = Deno.renameSync,
): Deno.FsFile {
  // Only this user may use a first file. Another user who may read it could lock it for ever.
  const mode = unlessMissing(() => Deno.lstatSync(path))?.mode ?? 0o600;
  const temporary = `${path}.${crypto.randomUUID().replaceAll("-", "").slice(0, 16)}`;
  const file = Deno.openSync(temporary, { read: true, write: true, createNew: true, mode: mode & 0o666 });
  try {
    writeAllSync(file, text);
    file.lockSync(true);
    // After a power cut, an empty file must not have replaced the old one.
    file.syncSync();
    put(temporary, path);
    return file;
  } catch (error) {
    file.close();
    unlessMissing(() => Deno.removeSync(temporary));
    throw error;
  }
}

/**
 * Renames a file, but never replaces another.
 *
 * @throws {Deno.errors.Busy} If the new name exists.
 */
export function moveWhereNoneIs(from: string, to: string): void {
  try {
    Deno.linkSync(from, to);
  } catch (error) {
    if (error instanceof Deno.errors.AlreadyExists) throw inUse();
    throw error;
  }
  Deno.removeSync(from);
}

function inUse(): Error {
  return new Deno.errors.Busy("another process is using it");
}

/**
 * Locks a file, and retries while another process has locked it.
 *
 * A wait in the system's queue cannot be cancelled. It also takes longer: the lock would go to a process that has yet
 * to be woken, while others that run could use it.
 *
 * @returns whether it is locked now
 */
async function lockSoon(file: Deno.FsFile): Promise<boolean> {
  const end = performance.now() + LOCK_WAIT_MS;
  for (let tries = 0; !file.tryLockSync(true); tries++) {
    if (performance.now() >= end) return false;
    await new Promise((resolve) => setTimeout(resolve, Math.random() * Math.min(MAX_RETRY_MS, 2 ** tries)));
  }
  return true;
}

/**
 * A small file that one process at a time may change. Readers never see a part of a change: the process locks the file,
 * writes another one, locks that, too, and renames it.
 *
 * @module
 */
import { waitAtMost } from "../async/timeout.ts";
import { writeAllSync } from "./bytes.ts";
import { unlessMissing } from "./missing_file.ts";
import { isSame, openPlain, TooLargeError } from "./plain_file.ts";

/** Maximum time to wait for another process to unlock a file, in milliseconds. */
const LOCK_WAIT_MS = 500;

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

/**
 * Locks a directory. Use it when a file is missing and only one process may create it.
 *
 * @param path the directory
 * @returns the directory, which closing unlocks
 * @throws {Deno.errors.Busy} If another process has locked it.
 */
export async function lockDirectory(path: string): Promise<Deno.FsFile> {
  const directory = Deno.openSync(path);
  if (await lockSoon(directory)) return directory;
  directory.close();
  throw inUse();
}

/**
 * Reads a file that this process has locked.
 *
 * @param file the file
 * @param maxBytes maximum size in bytes
 * @throws {TooLargeError} If the file is larger.
 */
export function readLocked(file: Deno.FsFile, maxBytes = Infinity): string {
  const { size } = file.statSync();
  if (size > maxBytes) throw new TooLargeError(size);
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
  const replacement = createReplacement(path, text);
  try {
    replacement.file.lockSync(true);
    // After a power cut, an empty file must not have replaced the old one.
    replacement.file.syncSync();
    put(replacement.path, path);
  } catch (error) {
    discard(replacement);
    throw error;
  }
  return replacement.file;
}

/** A new file that will replace another. */
export interface Replacement {
  /** Its temporary path. */
  readonly path: string;
  /** The file, open for reading and writing. */
  readonly file: Deno.FsFile;
}

/**
 * Creates a file that will replace another. It gives no user more permissions than the other file. If there is none, only
 * this user may use the new file: another one who may read it could lock it for ever.
 *
 * @param path the file to replace
 * @param text the new content
 * @param beside the start of the temporary path; a random part is added
 */
export function createReplacement(path: string, text: string, beside: string = path): Replacement {
  const mode = unlessMissing(() => Deno.lstatSync(path))?.mode ?? 0o600;
  const temporary = `${beside}.${crypto.randomUUID().replaceAll("-", "").slice(0, 16)}`;
  const file = Deno.openSync(temporary, { read: true, write: true, createNew: true, mode: mode & 0o666 });
  const replacement = { path: temporary, file };
  try {
    writeAllSync(file, text);
  } catch (error) {
    discard(replacement);
    throw error;
  }
  return replacement;
}

/** Removes a file that has not replaced another. */
export function discard({ path, file }: Replacement): void {
  file.close();
  unlessMissing(() => Deno.removeSync(path));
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
 * Files that a thread still waits to lock after the caller has given up. Each has a promise that resolves when the wait
 * ends. Such a thread cannot be stopped, so there is only one for each file. Otherwise there could be thousands, since
 * another process may keep the file locked for days, and this process tries again every second.
 */
const abandoned = new Map<string, Promise<void>>();

/** The method of the same name. Deno 2.4 does not have it, and its types do not, either. */
const tryLockSync: ((this: Deno.FsFile, exclusive: boolean) => boolean) | undefined = Reflect.get(
  Deno.FsFile.prototype,
  "tryLockSync",
);

/** Whether this release of Deno can try to lock a file without waiting. */
export const canTryLock: boolean = tryLockSync !== undefined;

/**
 * Locks a file if no other process has locked it, without waiting. Call it only where {@linkcode canTryLock} is true.
 *
 * @param file the file, open for writing
 * @returns whether it is locked now
 */
export function lockAtOnce(file: Deno.FsFile): boolean {
  return tryLockSync?.call(file, true) ?? false;
}

/**
 * Locks a file if no other process has locked it. If {@linkcode canTryLock} is false, a failure takes half a second.
 *
 * @param file the file, open for writing
 * @returns whether it is locked now
 */
export async function tryLock(file: Deno.FsFile): Promise<boolean> {
  return canTryLock ? lockAtOnce(file) : await lockSoon(file);
}

/** Locks a file unless another process has. Not every supported release can lock a file without waiting. */
async function lockSoon(file: Deno.FsFile): Promise<boolean> {
  const { dev, ino } = file.statSync();
  const name = `${dev} ${ino}`;
  const earlier = abandoned.get(name);
  if (earlier !== undefined && !await endsSoon(earlier)) return false;
  const locking = file.lock(true);
  if (await endsSoon(locking)) return true;
  abandoned.set(name, locking.catch(() => {}).finally(() => abandoned.delete(name)));
  return false;
}

/** Whether a promise resolves within {@linkcode LOCK_WAIT_MS}. */
async function endsSoon(promise: Promise<void>): Promise<boolean> {
  let hasEnded = false;
  await waitAtMost(LOCK_WAIT_MS, promise.then(() => hasEnded = true));
  return hasEnded;
}

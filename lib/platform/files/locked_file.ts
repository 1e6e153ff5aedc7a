/**
 * A small file that one process at a time may change. Readers never see a part of a change: the process locks the file,
 * writes another one, locks that, too, and renames it.
 *
 * @module
 */
import { computeBackoffMs, sleep } from "../async/timers.ts";
import { createSystemError, isSystemError } from "../runtime/errors.ts";
import { hasPermission, isDeno, type OpenFile, SEEK, system } from "../runtime/system.ts";
import { realTime } from "../time/clock.ts";
import { ignoreNotFound, lstatIfExists } from "./paths.ts";
import { isSameInode, openRegularFile, readExactly } from "./regular_file.ts";
import { copyPermissions, createLockFile, type Permissions, writeFileAtomically } from "./writer.ts";

/** Default time to wait for another process to unlock a file, in milliseconds. */
const LOCK_TIMEOUT_MS = 500;

/** First and longest time between two tries to lock a file, in milliseconds. */
const RETRY_RANGE_MS = [0.5, 64] as const;

/**
 * Opens and locks a file.
 *
 * @param timeoutMs maximum time to wait for another process, in milliseconds
 * @returns the file, whose lock is released when it is closed; `undefined` if the file is missing
 * @throws {Deno.errors.Busy} If another process has locked it.
 * @throws {NotRegularFileError} If the path is a link or another kind of file.
 */
export async function openLocked(path: string, timeoutMs = LOCK_TIMEOUT_MS): Promise<OpenFile | undefined> {
  for (;;) {
    const file = ignoreNotFound(() => openRegularFile(path, { read: true, write: true }));
    if (file === undefined) return undefined;
    if (!await lockWithTimeout(() => file.tryLockSync?.(true) ?? true, timeoutMs)) {
      file.close();
      throw createBusyError();
    }
    // The process that held the lock may have replaced or removed the file.
    const current = ignoreNotFound(() => system.lstatSync(path));
    if (current !== undefined && isSameInode(file.statSync(), current)) return file;
    file.close();
  }
}

/**
 * Locks `PATH.lock`, which Node and Bun create since they cannot lock the file itself. Call it before
 * {@linkcode openLocked}.
 *
 * @returns the lock; `undefined` in Deno if no other runtime has used the file
 * @throws {Deno.errors.Busy} If another process has locked it.
 */
export async function lockForAllRuntimes(path: string): Promise<Disposable | undefined> {
  const lockPath = `${path}.lock`;
  if (!isDeno) createLockFile(lockPath);
  if (!hasPermission("write", lockPath) || lstatIfExists(lockPath) === undefined) return undefined;
  const { FileLock } = await import("../sqlite/file_lock.ts");
  using resources = new DisposableStack();
  const lock = resources.use(new FileLock(lockPath));
  if (!await lockWithTimeout(() => lock.tryLock("exclusive"), LOCK_TIMEOUT_MS)) throw createBusyError();
  return resources.move();
}

/** Reads a file that this process has locked, or its first `maxBytes`. A crash may have left any bytes in it. */
export function readLocked(file: OpenFile, maxBytes = Infinity): string {
  file.seekSync(0, SEEK.start);
  const size = Math.min(file.statSync().size, maxBytes);
  return new TextDecoder().decode(readExactly(size, (bytes) => file.readSync(bytes)));
}

/**
 * Opens and locks a file, which is created if it is missing. Only the users who may write to its directory can open it.
 *
 * @param path the file, in a directory that has been checked
 * @param timeoutMs maximum time to wait for another process, in milliseconds
 * @returns the file, whose lock is released when it is closed
 * @throws {Deno.errors.Busy} If another process has locked it.
 */
export async function openLockFile(path: string, timeoutMs: number): Promise<OpenFile> {
  for (;;) {
    const file = await openLocked(path, timeoutMs);
    if (file !== undefined) return file;
    createLockFile(path);
  }
}

/**
 * Replaces a file that this process has locked, or creates the first one. The change survives a power cut.
 *
 * @param mode `"create"` if there was no file to lock
 * @returns the new file, which is locked and open for writing at its end
 * @throws {Deno.errors.Busy} If another process has created the file meanwhile.
 */
export function writeLocked(
  path: string,
  text: string,
  permissions: Permissions,
  mode: "create" | "replace",
): OpenFile {
  try {
    return writeFileAtomically(path, text, permissions, mode);
  } catch (error) {
    throw isSystemError(error, "AlreadyExists") ? createBusyError() : error;
  }
}

/**
 * Replaces a locked file by a copy if it has another name, as after `cp -al`. Call it before a change in place.
 *
 * @returns the file that has the path now, which is locked. The other one is closed
 */
export function breakHardLink(path: string, file: OpenFile): OpenFile {
  const info = file.statSync();
  // A new lock file is empty, and has a second name for a moment.
  if ((info.nlink ?? 1) <= 1 || info.size === 0) return file;
  using shared = file;
  return writeLocked(path, readLocked(shared), copyPermissions(info), "replace");
}

/** Returns the error for a file that another process has locked. */
function createBusyError(): Error {
  return createSystemError("Busy", "another process is using it");
}

/**
 * Locks a file, and retries while another process has locked it.
 *
 * A wait in the system's queue cannot be cancelled. It also takes longer: the lock would go to a process that has yet
 * to be woken, while others that run could use it.
 *
 * @returns whether the lock was acquired
 */
async function lockWithTimeout(tryLock: () => boolean, timeoutMs: number): Promise<boolean> {
  const deadline = realTime.now() + timeoutMs;
  for (let tries = 0; !tryLock(); tries++) {
    if (realTime.now() >= deadline) return false;
    await sleep(computeBackoffMs(tries, ...RETRY_RANGE_MS));
  }
  return true;
}

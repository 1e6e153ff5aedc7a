/**
 * Stops the writes to a database after a failed sync, and recovers it once no connection has it open.
 *
 * A failed sync cannot be retried. Linux counts the unwritten pages as clean, so the next sync succeeds without them.
 * Even if they are written again, ext4 may leave their extent marked as unwritten, and return zeros after the next
 * mount. A second checkpoint would so seem to succeed, and discard the write-ahead log (WAL) with the only good copy.
 *
 * As long as nothing is written, the file and its WAL still hold each synced commit, in the cache and on the disk. So a
 * marker stops all processes, and the recovery copies both into new files, whose syncs can be trusted.
 *
 * SQLite runs a checkpoint when its last connection closes, unless that can only read. So the owner of a stopped
 * connection must close it before a reading one, also at exit, where the runtime would close them in any order.
 *
 * @see https://wiki.postgresql.org/wiki/Fsync_Errors
 * @module
 */
import { writeAllSync } from "../encoding/bytes.ts";
import { getParentDirectory, ignoreNotFound, lstatIfExists } from "../files/paths.ts";
import { openRegularFile } from "../files/regular_file.ts";
import {
  copyPermissions,
  createFile,
  createLockFile,
  distinguishesGroup,
  removeQuietly,
  syncParent,
} from "../files/writer.ts";
import { createSystemError, errorReason, isWriteRefused, tryOrUndefined } from "../runtime/errors.ts";
import { type OpenFile, SEEK, system } from "../runtime/system.ts";
import { realTime } from "../time/clock.ts";
import { FileLock } from "./file_lock.ts";
import { FAILED_SYNC, isCorrupt, runIfUnused } from "./sqlite.ts";
import { DatabaseInUseError, UnusableDatabaseError } from "./unusable_database.ts";

/** Time after which the marker is opened again by its name, in milliseconds. */
const MARKER_REOPEN_MS = 100;

const COPY_CHUNK_BYTES = 1024 * 1024;

/** The remedy for a connection that has stopped. */
export const FAILED_SYNC_REMEDY = "check the disk and its space, then start all programs of the bus again";

/** A client can meet each error of this file after the same failure, so it receives one reason for all. */
const ERROR_OPTIONS = { publicReason: FAILED_SYNC };

/** The error of a connection that was open when a sync failed. */
export class FailedSyncError extends UnusableDatabaseError {
  constructor() {
    super("unavailable", `${FAILED_SYNC}, which has stopped the database`, FAILED_SYNC_REMEDY, ERROR_OPTIONS);
  }
}

/** One connection's view of the file that has a byte from a failed sync until the recovery. It may be missing. */
export class FailureMarker {
  readonly #getPath: () => string;
  /** Stays set after a recovery, which replaces the files of this connection. */
  #wasSet = false;
  #isClosed = false;
  /** WORKAROUND(Deno 2.9.6): The file stays open, since each commit reads it and Deno takes long to resolve a path. */
  #opened: { readonly file: OpenFile; readonly expiresAt: number } | undefined;

  constructor(getPath: () => string) {
    this.#getPath = getPath;
  }

  get isSet(): boolean {
    return this.#wasSet ||= !this.#isClosed && this.#readSize() > 0;
  }

  set(): void {
    this.#wasSet = true;
    // The process may have no other descriptor left.
    this.#closeFile();
    // A disk that refuses this has usually become read-only, and so needs a new mount.
    tryOrUndefined(() => resizeMarker(this.#getPath(), 1));
  }

  close(): void {
    this.#isClosed = true;
    this.#closeFile();
  }

  #closeFile(): void {
    this.#opened?.file.close();
    this.#opened = undefined;
  }

  #readSize(): number {
    if (this.#opened && realTime.now() < this.#opened.expiresAt) return this.#opened.file.seekSync(0, SEEK.end);
    this.#closeFile();
    const info = ignoreNotFound(() => system.lstatSync(this.#getPath()));
    // A process that fails replaces a marker which has a second name.
    const file = info?.nlink === 1 ? tryOrUndefined(() => openRegularFile(this.#getPath())) : undefined;
    this.#opened = file && { file, expiresAt: realTime.now() + MARKER_REOPEN_MS };
    return info?.size ?? 0;
  }
}

/** An empty file is faster to check than a missing one, and grows by a hole even on a full disk. */
function resizeMarker(path: string, size: 0 | 1): void {
  // The marker may be a hard link to that of a backup, or to another user's file.
  if (lstatIfExists(path)?.nlink !== 1) removeQuietly(path);
  createLockFile(path);
  using file = openRegularFile(path, { write: true });
  if (file.statSync().nlink === 1) file.truncateSync(size);
}

/**
 * Recovers a database if its marker is set, and this process may write. Call it before opening a connection. An
 * interrupted recovery does no harm, since the copies have the same content.
 *
 * @throws {DatabaseInUseError} If a connection has the database open.
 * @throws {UnusableDatabaseError} If the files cannot be copied.
 */
export function recoverFromFailedSync(path: string, markerPath: string): void {
  if (!needsRecovery(markerPath)) return;
  const failure = `${FAILED_SYNC}, and the database cannot be recovered`;
  try {
    if (tryRecover(path, markerPath)) return;
  } catch (error) {
    if (isCorrupt(error)) throw error;
    const remedy = isWriteRefused(error)
      ? "run ollie doctor on the bus as its owner, or else as root"
      : `check the disk and make room for a copy of ${path}, or restart the machine and only then remove ${markerPath}`;
    throw new UnusableDatabaseError("unavailable", `${failure} (${errorReason(error)})`, remedy, ERROR_OPTIONS);
  }
  throw new DatabaseInUseError("unavailable", `${failure} while a program has it open`, path, ERROR_OPTIONS);
}

/** Returns `false` if the database is in use, or another process is recovering it. */
function tryRecover(path: string, markerPath: string): boolean {
  // The lock on the database does not cover its copy, which a second recovery could otherwise replace again.
  const lockPath = `${getParentDirectory(markerPath)}/recovery`;
  createLockFile(lockPath);
  using lock = new FileLock(lockPath);
  if (!lock.tryLock("exclusive")) return false;
  if (!needsRecovery(markerPath)) return true;
  const isCopied = runIfUnused(path, () => {
    // Windows cannot replace an open file. The database comes last, since closing it releases its lock.
    if (system.build.os !== "windows") [`${path}-wal`, path].filter(lstatIfExists).forEach(replaceWithCopy);
    return true;
  });
  if (!isCopied) return false;
  resizeMarker(markerPath, 0);
  return true;
}

function needsRecovery(markerPath: string): boolean {
  return tryOrUndefined(() => {
    using marker = openRegularFile(markerPath, { write: true });
    return marker.statSync().size > 0;
  }) ?? false;
}

/** It reads and writes each byte, since `copyFile` may share the blocks of the original. */
function replaceWithCopy(path: string): void {
  // With a fixed name, the copies of killed processes cannot fill the disk.
  const temporary = `${path}-unfinished-recovery`;
  const removeTemporary = () => ignoreNotFound(() => system.removeSync(temporary));
  removeTemporary();
  using original = openRegularFile(path);
  try {
    const permissions = copyPermissions(original.statSync());
    using copy = createFile(temporary, "", permissions);
    if (distinguishesGroup(permissions.mode) && copy.statSync().gid !== permissions.gid) {
      throw createSystemError("PermissionDenied", `the recovered file must keep the Unix group ${permissions.gid}`);
    }
    const buffer = new Uint8Array(COPY_CHUNK_BYTES);
    for (let bytes; (bytes = original.readSync(buffer));) writeAllSync(copy, buffer.subarray(0, bytes));
    copy.syncSync();
    system.renameSync(temporary, path);
  } catch (error) {
    removeTemporary();
    throw error;
  }
  syncParent(path);
}

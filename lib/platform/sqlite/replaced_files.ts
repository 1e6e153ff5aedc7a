/**
 * Detects that an open database or its write-ahead log (WAL) has lost its name. SQLite does not notice that.
 *
 * @module
 */
import type { ErrorCode } from "../errors/bus_error.ts";
import { ignoreNotFound, lstatIfExists } from "../files/paths.ts";
import { isSameInode } from "../files/regular_file.ts";
import { errorReason } from "../runtime/errors.ts";
import { type FileInfo, system } from "../runtime/system.ts";

/** The error for an open database whose files were removed, replaced or overwritten. A commit would be lost. */
export class ReplacedFilesError extends Error {
  override name = "ReplacedFilesError";

  /** @param lost `"wal"` if the database is still in place */
  constructor(lost: "database" | "wal") {
    super(
      lost === "wal"
        ? "its write-ahead log was removed or replaced while it was open, so its last events may be lost; this " +
          "process has probably also opened the file by other means, as with better-sqlite3 or to copy it; " +
          "open the file only with node:sqlite or from another process, and start this program again"
        : "its files were removed or replaced while they were open; start this program again",
    );
  }
}

/**
 * Returns the error for changes that the database may or may not have stored. The caller wraps it in a `BusError`,
 * which names the database and keeps the code `unknown-outcome`.
 */
export function createUnknownOutcomeError(reason: string, cause: unknown): Error {
  return Object.assign(new Error(reason, { cause }), { code: "unknown-outcome" satisfies ErrorCode });
}

/**
 * Checks the files after a commit, before its answer. A commit into a WAL that has lost its name succeeds, and is lost.
 *
 * @throws {Error} With the code `unknown-outcome`: the program that has removed the WAL may have applied it first.
 */
export function confirmCommit(checkFiles: () => void): void {
  try {
    checkFiles();
  } catch (error) {
    throw createUnknownOutcomeError(errorReason(error), error);
  }
}

/** The files of an open database, as `lstat` reports them. */
export interface DatabaseFiles {
  readonly file: FileInfo;
  readonly wal: FileInfo;
}

/**
 * Checks that a database and its WAL still have their names, and returns their state.
 *
 * @throws {ReplacedFilesError} If one of them is not the file that was opened.
 */
export function checkFilesInPlace(path: string, opened: DatabaseFiles): DatabaseFiles {
  const file = checkDatabaseInPlace(path, opened);
  const wal = lstatIfExists(`${path}-wal`);
  if (wal === undefined || !isSameInode(wal, opened.wal)) throw new ReplacedFilesError("wal");
  return { file, wal };
}

function checkDatabaseInPlace(path: string, opened: DatabaseFiles): FileInfo {
  const file = lstatIfExists(path);
  if (!file?.size || !isSameInode(file, opened.file)) throw new ReplacedFilesError("database");
  return file;
}

/** The files of this thread's connections that may write. */
const openFiles = new Set<DatabaseFiles>();

/** The files of a connection that may write. Dispose of it with the connection. */
export class WriterFiles implements Disposable {
  readonly #path: string;
  readonly #opened: DatabaseFiles;
  /** The shared memory, which has the index of the WAL. */
  readonly #shm: FileInfo;

  /**
   * Records the files of a connection that has read its database, and has yet to write. The connections of a process
   * share one index of the WAL. So while one has a lost WAL, a new one would write with that index into the next WAL.
   *
   * @throws {ReplacedFilesError} If this process still has a lost WAL open.
   */
  constructor(path: string, opened: DatabaseFiles) {
    const hasOtherWal = ({ file, wal }: DatabaseFiles) =>
      isSameInode(file, opened.file) && !isSameInode(wal, opened.wal);
    const shm = lstatIfExists(`${path}-shm`);
    // If the old connection is in another thread, the file of the index stays empty.
    if (openFiles.values().some(hasOtherWal) || !shm?.size) throw new ReplacedFilesError("wal");
    this.#path = path;
    this.#opened = opened;
    this.#shm = shm;
    openFiles.add(opened);
  }

  /**
   * Checks that the files still have their names, and returns the state of the database's.
   *
   * It suits each commit, since it does not stat the WAL. From Linux 6.13 on, the write after a stat changes the times
   * of a file, and its sync then takes half as long again. SQLite removes the shared memory before it removes a WAL, so
   * that file shows whether the WAL is a new one.
   *
   * @throws {ReplacedFilesError} If one of them was removed or replaced.
   */
  check(): FileInfo {
    const file = checkDatabaseInPlace(this.#path, this.#opened);
    const hasWal = ignoreNotFound(() => system.realPathSync(`${this.#path}-wal`)) !== undefined;
    const shm = lstatIfExists(`${this.#path}-shm`);
    if (!hasWal || shm === undefined || !isSameInode(shm, this.#shm)) throw new ReplacedFilesError("wal");
    return file;
  }

  [Symbol.dispose](): void {
    openFiles.delete(this.#opened);
  }
}

/**
 * The SQLite database of a directory's work groups, in `DIR/work/`. Unlike the index, it cannot be rebuilt. So it is
 * never replaced, and all users who may write to `work/` share it.
 *
 * @module
 */
import { openLockFile } from "../../../platform/files/locked_file.ts";
import { isOnNetworkFileSystem } from "../../../platform/files/network_file_system.ts";
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { isSameInode, openRegularFile } from "../../../platform/files/regular_file.ts";
import { createLockFile, inheritPermissions, writeFileAtomically } from "../../../platform/files/writer.ts";
import { DurableSqlite, resizeReserve } from "../../../platform/sqlite/durable_sqlite.ts";
import { CommitQueue } from "../../../platform/sqlite/group_commit.ts";
import { isOutOfSpaceError, retryWhileLocked, Sqlite } from "../../../platform/sqlite/sqlite.ts";
import type { GroupDatabase } from "../../store/work/group_host.ts";
import { WriteRetrier } from "../../store/work/job_client.ts";
import { JOB_SCHEMA } from "../../store/work/job_store.ts";
import { checkConnection, checkDatabaseFiles, claimDatabase, resolveDatabasePath } from "../database_file.ts";
import { checkSubdirectory } from "../layout.ts";

const DATABASE_FILE = "groups.db";

/**
 * Size of `DIR/work/reserve` in bytes, and of the steps in which it shrinks. Publishers may fill the disk. If
 * workers could then not record which jobs are done, prune would keep all events, and there would never be space again.
 */
const RESERVE_BYTES = 1024 * 1024;
const RESERVE_STEP_BYTES = 16 * 1024;

/** Time between two attempts to fill the reserve, in milliseconds. */
const DISK_FULL_RETRY_MS = 500;

/** Time after which a process reports that it waits for the lock, in milliseconds. */
const LOCK_WARNING_DELAY_MS = 5000;

/** Size of the WAL in bytes at which it is recycled. */
const MAX_WAL_BYTES = 1024 * 1024;

/** The database of one directory. */
export class DirectoryGroupDatabase implements GroupDatabase, Disposable {
  readonly sql: DurableSqlite;
  readonly #path: string;
  readonly #file: Deno.FileInfo;
  readonly #reserve: DiskReserve;
  readonly #queue = new CommitQueue(async (changes) => {
    const sync = changes.some(({ sync }) => sync);
    await this.#runWithReserve(() => this.sql.commit(() => changes.forEach(({ apply }) => apply()), sync));
    this.sql.recycleWal();
    this.#reserve.fill();
  });
  #isClosed = false;

  private constructor(busPath: string, path: string, file: Deno.FileInfo) {
    this.#path = path;
    this.#file = file;
    this.#reserve = new DiskReserve(busPath);
    const getFailureMarker = () => {
      checkSubdirectory(busPath, "work");
      return `${busPath}/work/failed`;
    };
    try {
      this.sql = checkConnection(new DurableSqlite(path, { getFailureMarker, maxWalBytes: MAX_WAL_BYTES }), path);
    } catch (error) {
      throw explainOpenError(error, busPath, path, file);
    }
  }

  /**
   * Opens the database.
   *
   * @param create whether to create a missing one. Then `work/` must exist
   * @throws {Deno.errors.NotFound} If it is missing.
   */
  static async open(busPath: string, create = false): Promise<DirectoryGroupDatabase> {
    const workDirectory = checkSubdirectory(busPath, "work");
    const path = resolveDatabasePath(`${busPath}/work`, DATABASE_FILE);
    if (!create) Deno.lstatSync(path);
    if (isOnNetworkFileSystem(busPath, workDirectory)) {
      throw new Error(
        "it is on a network file system, where SQLite cannot share them; " +
          "run ollie hub on the machine that has the disk and let the workers use its URL, or use NATS",
      );
    }
    if (create && checkDatabaseFiles(path)[0] === undefined) {
      using _lock = await openLockFile(`${busPath}/work/lock`, LOCK_WARNING_DELAY_MS);
      // Its readers can lock it, and can read the output of jobs.
      const permissions = inheritPermissions(workDirectory, "writers' file");
      if (checkDatabaseFiles(path)[0] === undefined) writeFileAtomically(path, "", permissions, "replace").close();
    }
    const file = checkDatabaseFiles(path)[0] ?? Deno.lstatSync(path);
    if (!claimDatabase(path)) {
      throw new Error(
        "their database is a hard link to that of another bus; stop the programs of both, " +
          `and run this in ${busPath}: cp -a work work.new && rm -r work && mv work.new work`,
      );
    }
    const database = new DirectoryGroupDatabase(busPath, path, file);
    try {
      const prepare = () => database.#runWithReserve(() => database.#prepare());
      await (create ? new WriteRetrier(busPath).write(prepare) : prepare());
      return database;
    } catch (error) {
      database.sql.close();
      throw error;
    }
  }

  #prepare(): void {
    const { sql } = this;
    if (sql.readSchema() === "") {
      // Small pages, since each job changes several of them. The switch to WAL cannot use a journal file.
      if (!sql.usesWal) {
        sql.exec("PRAGMA page_size = 1024; PRAGMA journal_mode = MEMORY; PRAGMA journal_mode = WAL");
      }
      sql.commit(() => sql.readSchema() === "" && sql.exec(JOB_SCHEMA.join(";")));
    }
    // Another user may have added a trigger or a view that never ends.
    if (sql.readSchema() !== JOB_SCHEMA.toSorted().join()) {
      throw new Error("their database has other tables than Ollie writes; remove work/, and with it all groups");
    }
  }

  /** Whether its file has been removed or replaced. */
  get isRemoved(): boolean {
    const file = ignoreNotFound(() => Deno.lstatSync(this.#path));
    return file === undefined || !isSameInode(file, this.#file);
  }

  get isLowOnSpace(): boolean {
    return this.#reserve.isLow;
  }

  changeJobs<Result>(change: () => Result, sync: boolean): Promise<Result> {
    return this.#queue.run(change, { kind: "work", sync });
  }

  /** Repeats a step on a full disk, with more of the reserve each time. */
  async #runWithReserve<Result>(operation: () => Result): Promise<Result> {
    for (let isFull = false;; isFull = true) {
      try {
        return await retryWhileLocked(() => {
          if (this.#isClosed) throw new Error("the bus was closed");
          // Otherwise the WAL would consume the whole reserve.
          if (isFull && !this.sql.checkpoint("RESTART")) throw new Deno.errors.Busy();
          return operation();
        }, { timeoutMs: LOCK_WARNING_DELAY_MS });
      } catch (error) {
        if (!isOutOfSpaceError(error) || (isFull && !this.#reserve.release())) throw error;
      }
    }
  }

  /** Closes the database. Its side files stay, since a full or read-only disk could not have new ones. */
  [Symbol.dispose](): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    let readOnlyConnection: Sqlite | undefined;
    try {
      // The last connection removes these files, unless it can only read.
      if (!this.isRemoved) (readOnlyConnection = new Sqlite(this.#path, { readOnly: true })).readSchema();
    } catch {
      // The next process creates them again.
    }
    this.sql.close();
    readOnlyConnection?.close();
  }
}

/** A file that reserves disk space for the database. */
class DiskReserve {
  /** Whether less than half of it is left. */
  isLow = false;
  readonly #busPath: string;
  /** Earliest time of the next refill, on the clock of `performance.now()`. */
  #nextFillAt = 0;

  constructor(busPath: string) {
    this.#busPath = busPath;
  }

  /** Frees only one step, since publishers consume all free space. Returns `false` if the reserve was empty. */
  release(): boolean {
    this.#nextFillAt = performance.now() + DISK_FULL_RETRY_MS;
    try {
      using file = this.#open();
      const { size } = file.statSync();
      file.truncateSync(Math.max(0, size - RESERVE_STEP_BYTES));
      this.isLow = size < RESERVE_BYTES / 2;
      return size > 0;
    } catch {
      return false;
    }
  }

  /** Grows the file to its full size, as far as the disk allows. */
  fill(): void {
    if (performance.now() < this.#nextFillAt) return;
    this.#nextFillAt = performance.now() + DISK_FULL_RETRY_MS;
    try {
      using file = this.#open();
      resizeReserve(file, RESERVE_BYTES, Infinity, RESERVE_STEP_BYTES);
      this.isLow = false;
    } catch {
      // The disk is full, or the file is another user's.
    }
  }

  #open(): Deno.FsFile {
    checkSubdirectory(this.#busPath, "work");
    const path = `${this.#busPath}/work/reserve`;
    createLockFile(path);
    return openRegularFile(path, { read: true, write: true });
  }
}

/** Finds out why SQLite cannot open a file, since it names no reason. */
function explainOpenError(error: unknown, busPath: string, path: string, { uid }: Deno.FileInfo): unknown {
  try {
    openRegularFile(path).close();
    return error;
  } catch (cause) {
    if (!(cause instanceof Deno.errors.PermissionDenied)) return cause;
    const remedy = `run this as that user, or see ollie doctor ${busPath}`;
    return new Error(`their database belongs to the user ${uid}; ${remedy}`, { cause });
  }
}

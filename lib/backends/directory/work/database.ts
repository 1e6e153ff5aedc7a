/**
 * The SQLite database of a directory's work groups and its ledger, in `DIR/work/`. Unlike the index, it cannot be
 * rebuilt. So it is never discarded, and all users who may write to `work/` share it.
 *
 * @module
 */
import { SingleFlight } from "../../../platform/async/single_flight.ts";
import { BusError, wrapError } from "../../../platform/errors/bus_error.ts";
import { openLockFile } from "../../../platform/files/locked_file.ts";
import { describeNetworkFileSystem, isOnNetworkFileSystem } from "../../../platform/files/network_file_system.ts";
import { findExistingPath, lstatIfExists } from "../../../platform/files/paths.ts";
import type { PinnedPath } from "../../../platform/files/pinned_path.ts";
import { isSameInode, openRegularFile } from "../../../platform/files/regular_file.ts";
import {
  createFile,
  createLockFile,
  generateTemporaryPath,
  inheritPermissions,
  syncParent,
} from "../../../platform/files/writer.ts";
import { type Log, logToConsole } from "../../../platform/runtime/callbacks.ts";
import {
  errorMessage,
  errorReason,
  ignoreIf,
  isOutOfDescriptors,
  tryOrUndefined,
} from "../../../platform/runtime/errors.ts";
import {
  type FileInfo,
  hasPermission,
  onExit,
  onUncaughtError,
  type OpenFile,
} from "../../../platform/runtime/system.ts";
import { DurableSqlite, resizeReserve } from "../../../platform/sqlite/durable_sqlite.ts";
import { FailedSyncError, recoverFromFailedSync } from "../../../platform/sqlite/failed_sync.ts";
import { CommitQueue } from "../../../platform/sqlite/group_commit.ts";
import { confirmCommit, ReplacedFilesError, WriterFiles } from "../../../platform/sqlite/replaced_files.ts";
import {
  CorruptDatabaseError,
  DISK_ERROR_REMEDY,
  isCorrupt,
  isFailedOpen,
  isLocked,
  isOutOfSpaceError,
  isReadOnly,
  retryWhileLocked,
  Sqlite,
  suggestDiskRemedy,
} from "../../../platform/sqlite/sqlite.ts";
import { retryWhileInUse, UnusableDatabaseError } from "../../../platform/sqlite/unusable_database.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { FORMAT, FORMAT_VIEW, migrate } from "../../store/format.ts";
import { LEDGER_SCHEMA } from "../../store/ledger.ts";
import { checkFence } from "../../store/move/fence.ts";
import { SESSION_SCHEMA } from "../../store/session_tables.ts";
import type { GroupDatabase } from "../../store/work/group_host.ts";
import { JOB_SCHEMA } from "../../store/work/job_tables.ts";
import { isUnusedBackup, unmarkBackup } from "../backup/mark.ts";
import { checkConnection, checkDatabaseFiles, claimDatabase, resolveDatabasePath } from "../database_file.ts";
import { checkSubdirectory, ensureSubdirectory } from "../layout.ts";

/** The name of the database in `DIR/work/`. */
export const DATABASE_FILE = "groups.db";

/** The tables. Each change needs a step in `store/format.ts`. `publish/staged_events.ts` explains `staged`. */
const SCHEMA = [
  ...JOB_SCHEMA,
  ...SESSION_SCHEMA,
  ...LEDGER_SCHEMA,
  "CREATE TABLE staged (id INTEGER PRIMARY KEY AUTOINCREMENT, sync INTEGER NOT NULL, files TEXT NOT NULL) STRICT",
  FORMAT_VIEW,
];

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

/** Options of a {@linkcode SharedDatabase}. */
interface SharedDatabaseOptions {
  /** Only a move may open the database of a bus that has moved. `@default {"bus"}` */
  readonly purpose?: "bus" | "move";
  /** Receives the report of a migration. */
  readonly log?: Log;
}

/** The database of a bus, for all its parts. It opens at its first use, and again once it is replaced or stopped. */
export class SharedDatabase implements AsyncDisposable {
  readonly bus: PinnedPath;
  /** The open database, if there is one. */
  current: DirectoryDatabase | undefined;
  /** Opens and closes the database one call at a time. */
  readonly #openCloseQueue = new SingleFlight();
  readonly #purpose: "bus" | "move";
  readonly #log: Log;
  #isOnNetwork: boolean | undefined;
  /** Whether the bus may have the mark of a backup, which the first worker, server or change of the ledger removes. */
  #mayBeBackup = true;

  constructor(bus: PinnedPath, { purpose = "bus", log = logToConsole }: SharedDatabaseOptions = {}) {
    this.bus = bus;
    this.#purpose = purpose;
    this.#log = log;
  }

  /** Whether the directory is on a network file system, or will be once it is created. It then has no database. */
  get isOnNetwork(): boolean {
    return this.#isOnNetwork ??= tryOrUndefined(() => {
      const path = findExistingPath(this.bus.path) || ".";
      return hasPermission("read", path) && isOnNetworkFileSystem(path, Deno.statSync(path));
    }) ?? false;
  }

  /** Returns the database; `undefined` if there is none. */
  async open(): Promise<DirectoryDatabase | undefined> {
    return await this.#open(false).catch(ignoreIf((error) => error instanceof Deno.errors.NotFound));
  }

  /** Returns the database, which is created with the bus if it is missing. */
  create(): Promise<DirectoryDatabase> {
    return this.#open(true);
  }

  #open(create: boolean): Promise<DirectoryDatabase> {
    return this.#openCloseQueue.runExclusive(async () => {
      if (this.current?.isRemoved || this.current?.sql.isStopped) this.#close();
      if (create && this.#mayBeBackup) {
        this.#mayBeBackup = false;
        unmarkBackup(this.bus.path);
      }
      if (this.current !== undefined) return this.current;
      this.#checkFence();
      checkOrphanedWal(this.bus.path);
      if (!create) Deno.lstatSync(`${this.bus.path}/work/${DATABASE_FILE}`);
      if (this.isOnNetwork) {
        throw Object.assign(new Error(describeNetworkFileSystem(this.bus.name)), { code: "unsupported" });
      }
      if (create) {
        for (const part of ["events", "work"] as const) ensureSubdirectory(this.bus.path, part);
        // A script that publishes to a new server's or worker's bus needs it. They may lack the right, and do without.
        tryOrUndefined(() => ensureSubdirectory(this.bus.path, "tmp"));
      }
      using resources = new DisposableStack();
      const database = resources.use(await retryWhileInUse(() => DirectoryDatabase.open(this.bus, create, this.#log)));
      // A move sets its fence, and then waits for the open connections. This one may have come too late for that.
      this.#checkFence();
      resources.move();
      return this.current = database;
    });
  }

  #checkFence(): void {
    if (this.#purpose !== "move") checkFence(this.bus.path);
  }

  /** Returns the reason of an error of the database, with a remedy if there is one. */
  describeError(error: unknown): string {
    const reason = errorReason(error, this.bus.path);
    if (isLocked(error)) return "another process holds the lock of work/; if it is stopped, continue or kill it";
    if (error instanceof Deno.errors.PermissionDenied) return `${reason}; ollie doctor checks the permissions of a bus`;
    if (isReadOnly(error)) return "work/ is read-only; correct its permissions, and start this program again";
    if (isOutOfSpaceError(error)) return `${reason}; ${suggestDiskRemedy(error)}`;
    if (!isCorrupt(error)) return reason;
    return `${reason}; ${DISK_ERROR_REMEDY}; ` +
      `otherwise restore ${this.bus.name}/work from a backup, or remove it with all groups, keys and schedules, ` +
      "and start each worker with --new, so that no finished job runs again";
  }

  /** Returns the error for a caller. `action` completes "cannot". */
  toBusError(action: string, error: unknown): BusError {
    return error instanceof BusError ? error : wrapError(error, `cannot ${action}: ${this.describeError(error)}`);
  }

  #close(): void {
    this.current?.[Symbol.dispose]();
    this.current = undefined;
  }

  /** Closes the database. The next use opens it again. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.#openCloseQueue.runExclusive(() => Promise.resolve(this.#close()));
  }
}

/** An open database. */
export class DirectoryDatabase implements GroupDatabase, Disposable {
  readonly sql: DurableSqlite;
  readonly #busPath: string;
  readonly #path: string;
  readonly #file: FileInfo;
  /** The files, once the tables exist. */
  #files: WriterFiles | undefined;
  /** Closes last. The last connection runs a checkpoint and removes the side files, unless it can only read. */
  #readOnlySql: Sqlite | undefined;
  readonly #reserve: DiskReserve;
  readonly #queue = new CommitQueue<"publish" | "work">(async (changes) => {
    const sync = changes.some(({ sync }) => sync);
    const commit = () => this.sql.commit(() => changes.forEach(({ apply }) => apply()), sync);
    await this.#retry(commit, changes.every(({ kind }) => kind === "work"));
    confirmCommit(() => this.#files?.check());
    this.sql.recycleWal();
    this.#reserve.fill();
  });
  /** The error that has shown the file to be damaged. */
  #damage: unknown;
  #isWritable = false;
  readonly #resources = new DisposableStack();

  private constructor(bus: PinnedPath, path: string, file: FileInfo) {
    const busPath = this.#busPath = bus.path;
    this.#path = path;
    this.#file = file;
    this.#reserve = new DiskReserve(busPath);
    const options = { getFailureMarker: () => getFailureMarker(busPath), maxWalBytes: MAX_WAL_BYTES };
    try {
      this.sql = checkConnection(new DurableSqlite(path, options), path);
    } catch (error) {
      throw explainOpenError(error, bus, file);
    }
    // A program may exit without closing its bus.
    this.#resources.use(onExit(() => this[Symbol.dispose]()));
    this.#resources.use(onUncaughtError(() => tryOrUndefined(() => this.sql.isStopped) && this[Symbol.dispose]()));
  }

  /**
   * Opens the database, and migrates it if it has an older format.
   *
   * @param create whether to create the database if it is missing; `work/` must then exist
   * @throws {Deno.errors.NotFound} If the database is missing.
   */
  static async open(bus: PinnedPath, create: boolean, log: Log): Promise<DirectoryDatabase> {
    const busPath = bus.path;
    const workDirectory = checkSubdirectory(busPath, "work");
    const path = resolveDatabasePath(`${busPath}/work`, DATABASE_FILE);
    if (create && checkDatabaseFiles(path)[0] === undefined) {
      using _lock = await openLockFile(`${busPath}/work/lock`, LOCK_WARNING_DELAY_MS);
      if (checkDatabaseFiles(path)[0] === undefined) createEmptyDatabase(path, workDirectory);
    }
    checkDatabaseFiles(path);
    if (!claimDatabase(path)) {
      throw new Error(
        "the database in work/ is a hard link to that of another bus; stop the programs of both, " +
          `and run this in ${bus.name}: cp -a work work.new && rm -r work && mv work.new work`,
      );
    }
    const marker = getFailureMarker(busPath);
    // When a sync fails, the disk may have no inode left.
    tryOrUndefined(() => createLockFile(marker));
    recoverFromFailedSync(path, marker);
    const database = new DirectoryDatabase(bus, path, Deno.lstatSync(path));
    try {
      await database.#retry(() => database.#prepare(log), true);
      return database;
    } catch (error) {
      database[Symbol.dispose]();
      throw error;
    }
  }

  #prepare(log: Log): void {
    const { sql } = this;
    // Small pages, since each job changes several of them. The switch to WAL cannot use a journal file.
    if (!sql.usesWal) sql.exec("PRAGMA page_size = 1024; PRAGMA journal_mode = MEMORY; PRAGMA journal_mode = WAL");
    if (sql.readSchema() === "") {
      sql.commit(() => sql.readSchema() === "" && sql.exec(`${SCHEMA.join(";")}; PRAGMA user_version = ${FORMAT}`));
    }
    migrate(sql, { store: "directory", path: this.#path, log, hasCurrentSchema });
    if (!hasCurrentSchema(sql)) {
      const remedy = "if another program has changed the tables, undo that; otherwise restore work/ from a backup";
      throw new UnusableDatabaseError("failed", "the database in work/ has other tables than Ollie writes", remedy);
    }
    const files = { file: this.#file, wal: Deno.lstatSync(`${this.#path}-wal`) };
    this.#files = this.#resources.use(new WriterFiles(this.#path, files));
    // At the end, the process may have no descriptor left.
    this.#openReadOnly();
  }

  #openReadOnly(): void {
    tryOrUndefined(() => {
      if (!isSameInode(Deno.lstatSync(this.#path), this.#file)) return;
      (this.#readOnlySql ??= new Sqlite(this.#path, { readOnly: true })).readPragma("schema_version");
    });
  }

  /** Whether the database's file or its WAL has been removed or replaced. */
  get isRemoved(): boolean {
    try {
      this.#files?.check();
      return false;
    } catch (error) {
      if (error instanceof ReplacedFilesError) return true;
      throw error;
    }
  }

  /** Checks that a publisher can read and write its tables, and that no change has met damage elsewhere. */
  async checkHealth(): Promise<void> {
    if (this.#damage !== undefined) throw this.#damage;
    for (const table of ["keys", "producers", "schedules", "staged"]) {
      await this.#retry(() => this.sql.get(`SELECT 1 FROM ${table} NOT INDEXED LIMIT 1`), false);
    }
    if (this.#isWritable) return;
    // SQLite opens a file that it may only read without an error.
    tryOrUndefined(() => this.sql.exec("DELETE FROM staged WHERE false"), isLocked);
    this.#isWritable = true;
  }

  checkSyncs(): void {
    this.sql.checkSyncs();
  }

  get isBackup(): boolean {
    return isUnusedBackup(this.#busPath);
  }

  get isLowOnSpace(): boolean {
    return this.#reserve.isLow;
  }

  changeJobs<Result>(change: () => Result, sync: boolean): Promise<Result> {
    return this.#queue.run(change, { kind: "work", sync });
  }

  /** Runs the change of a publisher's batch. It leaves the reserve to the workers. */
  changeLedger<Result>(change: () => Result, sync: boolean): Promise<Result> {
    return this.#queue.run(change, { kind: "publish", sync, isAlone: true });
  }

  /** Repeats a step while the database is locked. On a full disk, it may take more of the reserve each time. */
  async #retry<Result>(operation: () => Result, usesReserve: boolean): Promise<Result> {
    for (let isFull = false;; isFull = true) {
      try {
        return await retryWhileLocked(() => {
          if (this.#resources.disposed) {
            // Another part of the bus closes the database once it finds the files removed.
            if (!this.sql.isStopped) this.#files?.check();
            throw this.sql.isStopped ? new FailedSyncError() : new Error("the bus was closed");
          }
          // Otherwise the WAL would consume the whole reserve.
          if (isFull && !this.sql.checkpoint("RESTART")) throw new Deno.errors.Busy();
          return operation();
        }, { timeoutMs: LOCK_WARNING_DELAY_MS });
      } catch (error) {
        if (isCorrupt(error)) this.#damage = error;
        if (!isOutOfSpaceError(error) || (isFull && !(usesReserve && this.#reserve.release()))) throw error;
      }
    }
  }

  /** Closes the database. Its side files stay, since a full or read-only disk could not have new ones. */
  [Symbol.dispose](): void {
    if (this.#resources.disposed) return;
    this.#resources.dispose();
    this.#openReadOnly();
    this.sql.close();
    this.#readOnlySql?.close();
  }
}

/** A file that reserves disk space for the database. */
class DiskReserve {
  /** Whether less than half of the reserve is left. */
  isLow = false;
  readonly #busPath: string;
  /** Earliest time of the next refill, on the clock of `realTime.now()`. */
  #nextFillAt = 0;

  constructor(busPath: string) {
    this.#busPath = busPath;
  }

  /** Frees only one step, since publishers consume all free space. Returns `false` if the reserve was empty. */
  release(): boolean {
    this.#nextFillAt = realTime.now() + DISK_FULL_RETRY_MS;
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
    if (realTime.now() < this.#nextFillAt) return;
    this.#nextFillAt = realTime.now() + DISK_FULL_RETRY_MS;
    try {
      using file = this.#open();
      resizeReserve(file, RESERVE_BYTES, Infinity, RESERVE_STEP_BYTES);
      this.isLow = false;
    } catch {
      // The disk is full, or the file is another user's.
    }
  }

  #open(): OpenFile {
    checkSubdirectory(this.#busPath, "work");
    const path = `${this.#busPath}/work/reserve`;
    createLockFile(path);
    return openRegularFile(path, { read: true, write: true });
  }
}

function getFailureMarker(busPath: string): string {
  checkSubdirectory(busPath, "work");
  return `${busPath}/work/failed`;
}

/** Whether a database has only the tables of this version. Another user may have added a trigger that never ends. */
function hasCurrentSchema(sql: Sqlite): boolean {
  return sql.readSchema() === SCHEMA.toSorted().join();
}

/** Refuses a WAL without its database, as an incomplete copy leaves it. SQLite would delete it, and begin anew. */
function checkOrphanedWal(busPath: string): void {
  const path = `${busPath}/work/${DATABASE_FILE}`;
  // Check the WAL first, since another process may create both files meanwhile. The opening reports other errors.
  if (!tryOrUndefined(() => lstatIfExists(`${path}-wal`))?.isFile) return;
  const file = lstatIfExists(path);
  if (file !== undefined && (file.size > 0 || !file.isFile)) return;
  throw new CorruptDatabaseError(`work/${DATABASE_FILE} is ${file ? "empty" : "missing"}, but its WAL exists`);
}

/** Creates the file, and closes it before it has its name. Another thread may lock it from then on. */
function createEmptyDatabase(path: string, workDirectory: FileInfo): void {
  const temporary = generateTemporaryPath(path);
  // A user who can read the database can lock it, and can read the output of jobs.
  createFile(temporary, "", inheritPermissions(workDirectory, "writers' file")).close();
  Deno.renameSync(temporary, path);
  syncParent(path);
}

/** Finds out why SQLite cannot open a file, since it names no reason. A trial open could release locks. */
function explainOpenError(error: unknown, bus: PinnedPath, { uid }: FileInfo): unknown {
  if (!isFailedOpen(error)) return error;
  try {
    // This fails if the process has too many open files.
    Deno.openSync(`${bus.path}/events`).close();
  } catch (cause) {
    if (isOutOfDescriptors(cause)) return cause;
  }
  const remedy = `run this as that user, or see ollie doctor ${bus.name}`;
  const cause = new Deno.errors.PermissionDenied(errorMessage(error));
  return new Error(`the database in work/ belongs to the user ${uid}; ${remedy}`, { cause });
}

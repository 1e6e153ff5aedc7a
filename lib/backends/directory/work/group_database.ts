/**
 * The SQLite database of a directory's work groups, in `DIR/work/`. Unlike the index, it cannot be rebuilt. So it is
 * never replaced, and all users who may write to `work/` share it.
 *
 * @module
 */
import { sleep } from "../../../async/timers.ts";
import { writeAllSync } from "../../../encoding/bytes.ts";
import { openLockFile } from "../../../files/locked_file.ts";
import { isOnNetwork } from "../../../files/network_file_system.ts";
import { unlessMissing } from "../../../files/paths.ts";
import { isSame, openPlain } from "../../../files/plain_file.ts";
import { isLocked, lacksRoom, Sqlite } from "../../../files/sqlite.ts";
import { createLockFile, inheritPermissions, putFile, syncIfReadable } from "../../../files/writer.ts";
import { warn } from "../../../runtime/errors.ts";
import type { GroupDatabase } from "../../../work/group_host.ts";
import { JOB_SCHEMA } from "../../../work/job_store.ts";
import { checkConnection, checkDatabaseFiles, padDatabaseName, resolveDatabasePath } from "../database_file.ts";
import { checkPart } from "../layout.ts";

const FILE = padDatabaseName("groups");

/**
 * Size of `DIR/work/reserve` in bytes, and of the steps in which it shrinks. Publishers may fill the disk. If
 * workers could then not record which jobs are done, prune would keep all events, and there would never be space again.
 */
const RESERVE_BYTES = 1024 * 1024;
const SLICE_BYTES = 16 * 1024;

/** Time between two attempts to fill the reserve, and to write to a full disk, in milliseconds. */
const ROOM_MS = 500;

/** Time after which a process reports that it waits for the lock, in milliseconds. */
const LOCKED_MS = 5000;

/** The database of one directory. */
export class DirectoryGroupDatabase implements GroupDatabase, Disposable {
  readonly sql: Sqlite;
  readonly #bus: string;
  readonly #path: string;
  readonly #file: Deno.FileInfo;
  readonly #reserve: Reserve;
  #isClosed = false;

  private constructor(bus: string, path: string, file: Deno.FileInfo) {
    this.#bus = bus;
    this.#path = path;
    this.#file = file;
    this.#reserve = new Reserve(bus);
    try {
      this.sql = checkConnection(new Sqlite(path), path);
    } catch (error) {
      throw explained(error, bus, path, file);
    }
  }

  /**
   * Opens the database.
   *
   * @param bus the directory of the bus
   * @param create whether to create a missing one. Then `work/` must exist
   * @throws {Deno.errors.NotFound} If it is missing.
   */
  static async open(bus: string, create = false): Promise<DirectoryGroupDatabase> {
    const work = checkPart(bus, "work");
    const path = resolveDatabasePath(`${bus}/work`, FILE);
    if (!create) Deno.lstatSync(path);
    if (isOnNetwork(bus, work)) {
      throw new Error(
        "it is on a network file system, where SQLite cannot share them; " +
          "run ollie hub on the machine that has the disk and let the workers use its URL, or use NATS",
      );
    }
    if (create && checkDatabaseFiles(path)[0] === undefined) {
      using _lock = await openLockFile(`${bus}/work/lock`, LOCKED_MS);
      // Its readers can lock it, and can read the output of jobs.
      const permissions = inheritPermissions(work, "writers' file");
      if (checkDatabaseFiles(path)[0] === undefined) putFile(path, "", permissions, "replace").close();
    }
    const file = checkDatabaseFiles(path)[0] ?? Deno.lstatSync(path);
    const database = new DirectoryGroupDatabase(bus, path, file);
    try {
      await database.#retried(() => database.#prepare(), create);
      return database;
    } catch (error) {
      database.sql.close();
      throw error;
    }
  }

  #prepare(): void {
    const { sql } = this;
    sql.exec("PRAGMA synchronous = NORMAL; PRAGMA journal_size_limit = 4000000");
    if (sql.schema() === "") {
      // Small pages, since each job changes several of them. The switch to WAL cannot use a journal file.
      if (sql.get<{ journal_mode: string }>("PRAGMA journal_mode")?.journal_mode !== "wal") {
        sql.exec("PRAGMA page_size = 1024; PRAGMA journal_mode = MEMORY; PRAGMA journal_mode = WAL");
      }
      sql.transaction(() => sql.schema() === "" && sql.exec(JOB_SCHEMA.join(";")));
    }
    // Another user may have added a trigger or a view that never ends.
    if (sql.schema() !== JOB_SCHEMA.toSorted().join()) {
      throw new Error("their database has other tables than Ollie writes");
    }
  }

  /** Whether its file has been removed or replaced. */
  get isRemoved(): boolean {
    const file = unlessMissing(() => Deno.lstatSync(this.#path));
    return file === undefined || !isSame(file, this.#file);
  }

  get lacksRoom(): boolean {
    return this.#reserve.isLow;
  }

  /** SQLite itself would block the event loop while it syncs. It holds no lock on its WAL, so opening that file is safe. */
  sync(): Promise<void> {
    return syncIfReadable(`${this.#path}-wal`);
  }

  write<Result>(change: () => Result): Promise<Result> {
    return this.#retried(() => {
      const result = this.sql.transaction(change);
      this.#reserve.fill();
      return result;
    }, true);
  }

  /** Repeats a step until no other process has the lock, and the disk has space. */
  async #retried<Result>(step: () => Result, waitsForRoom: boolean): Promise<Result> {
    const began = performance.now();
    let hasWarned = false;
    const wait = (milliseconds: number, reason: string | undefined) => {
      if (reason !== undefined && !hasWarned) warn({ message: `the work groups of ${this.#bus} wait: ${reason}` });
      hasWarned ||= reason !== undefined;
      return sleep(milliseconds);
    };
    for (let isFull = false;;) {
      if (this.#isClosed) throw new Error("the bus was closed");
      try {
        if (isFull) this.#restartLog();
        return step();
      } catch (error) {
        if (isLocked(error)) {
          const waited = performance.now() - began;
          const reason = "another process holds their lock; if that process is stopped, continue or kill it";
          await wait(Math.min(waited / 10, 100), waited > LOCKED_MS ? reason : undefined);
        } else if (!lacksRoom(error)) {
          throw error;
        } else if (!isFull) {
          isFull = true;
        } else if (!this.#reserve.release()) {
          if (!waitsForRoom) throw error;
          await wait(ROOM_MS, "their database cannot be written; if the disk is full, make room with ollie prune");
        }
      }
    }
  }

  /** Checkpoints and restarts the WAL. Otherwise it would consume the whole reserve. */
  #restartLog(): void {
    if (this.sql.get<{ busy: number }>("PRAGMA wal_checkpoint(RESTART)")?.busy) throw new Deno.errors.Busy();
  }

  /** Closes the database. Its side files stay, since a full or read-only disk could not have new ones. */
  [Symbol.dispose](): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    let last: Sqlite | undefined;
    try {
      // The last connection removes these files, unless it can only read.
      if (!this.isRemoved) (last = new Sqlite(this.#path, { readOnly: true })).schema();
    } catch {
      // The next process creates them again.
    }
    this.sql.close();
    last?.close();
  }
}

/** A file that reserves disk space for the database. */
class Reserve {
  /** Whether less than half of it is left. */
  isLow = false;
  readonly #bus: string;
  /** Earliest time of the next refill, on the clock of `performance.now()`. */
  #lookAt = 0;

  constructor(bus: string) {
    this.#bus = bus;
  }

  /** Frees only one step, since publishers consume all free space. Returns `false` if the reserve was empty. */
  release(): boolean {
    this.#lookAt = performance.now() + ROOM_MS;
    try {
      using file = this.#open();
      const { size } = file.statSync();
      file.truncateSync(Math.max(0, size - SLICE_BYTES));
      this.isLow = size < RESERVE_BYTES / 2;
      return size > 0;
    } catch {
      return false;
    }
  }

  /** Grows the file to its full size, as far as the disk allows. */
  fill(): void {
    if (performance.now() < this.#lookAt) return;
    this.#lookAt = performance.now() + ROOM_MS;
    try {
      using file = this.#open();
      for (let size = file.seekSync(0, Deno.SeekMode.End); size < RESERVE_BYTES; size += SLICE_BYTES) {
        // Random bytes, since some file systems allocate no blocks for zeros.
        writeAllSync(file, crypto.getRandomValues(new Uint8Array(SLICE_BYTES)));
      }
      this.isLow = false;
    } catch {
      // The disk is full, or the file is another user's.
    }
  }

  #open(): Deno.FsFile {
    checkPart(this.#bus, "work");
    const path = `${this.#bus}/work/reserve`;
    createLockFile(path);
    return openPlain(path, { read: true, write: true });
  }
}

/** Finds out why SQLite cannot open a file, since it names no reason. */
function explained(error: unknown, bus: string, path: string, { uid }: Deno.FileInfo): unknown {
  try {
    openPlain(path).close();
    return error;
  } catch (cause) {
    if (!(cause instanceof Deno.errors.PermissionDenied)) return cause;
    const remedy = `run this as that user, or see ollie doctor ${bus}`;
    return new Error(`their database belongs to the user ${uid}; ${remedy}`, { cause });
  }
}

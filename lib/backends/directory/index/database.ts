/**
 * The SQLite database of an index: who may use it, its transactions, and what happens when it is damaged or its disk is
 * full.
 *
 * @module
 */
import { isDiskFull } from "../../../internal/errors.ts";
import { directoryOf, unlessMissing } from "../../../internal/files/paths.ts";
import { isSame } from "../../../internal/files/plain_file.ts";
import { isCorrupt, lacksRoom, Sqlite } from "../../../internal/sqlite.ts";
import { openLockFile } from "../lock_file.ts";

const FILE = "events.db";

/** Time for which a check of the files holds, in milliseconds. One event takes several statements. */
const VERIFY_MS = 0.5;

/** The endings of the database and of the files that SQLite keeps beside it. */
const ENDINGS = ["", "-wal", "-shm", "-journal"];

/**
 * Files that hold room on the disk. Once two of them are removed, the side files have their inodes and some blocks.
 * Prune has its own, since publishers take the room that readers have released.
 */
const RESERVES = { readers: ["reserve.1", "reserve.2"], prune: ["reserve.3", "reserve.4"] };
const RESERVE_BYTES = 64 * 1024;

/** The reason and the remedy if an index stays locked. */
export const LOCKED = "another process holds the lock of its index; if that process is stopped, continue or kill it";

/** Whether the files are not those of an index any more. */
export function isDamaged(error: unknown): boolean {
  return error instanceof DamagedIndexError || isCorrupt(error);
}

/** The files of an index were removed or changed by another program. */
export class DamagedIndexError extends Error {
  override name = "DamagedIndexError";
}

/** One of the files of an index is a link, or another kind of file that must not be opened. */
export class PlantedFileError extends Error {
  override name = "PlantedFileError";
}

/** The open database of an index. */
export class Database extends Sqlite {
  /** Its directory; `undefined` if it is in memory. */
  readonly directory: string | undefined;
  /** Whether it was created in the place of a damaged one. */
  wasDamaged = false;
  /** The database and its side files, as they were last seen. */
  #files: (Deno.FileInfo | undefined)[] = [];
  #verifiedAt = -Infinity;
  #isClosed = false;

  private constructor(directory: string | undefined, location: string) {
    super(location);
    this.directory = directory;
  }

  /** Creates a database in memory. */
  static inMemory(schema: readonly string[]): Database {
    const database = new Database(undefined, ":memory:");
    database.exec(schema.join(";"));
    return database;
  }

  /**
   * Opens the database in a directory. Replaces one that is missing, damaged or has another schema.
   *
   * @param directory exists, and is not a link
   * @param schema the statements that create the tables
   * @throws {PlantedFileError} If one of the files is not a plain one.
   */
  static async open(directory: string, schema: readonly string[]): Promise<Database> {
    const attempt = () => withRoom(directory, () => Database.#openExisting(directory, schema));
    const existing = attempt();
    if (existing !== undefined) return existing;
    using _lock = await openLockFile(`${directory}/lock`);
    return attempt() ?? Database.#create(directory, schema);
  }

  static #openExisting(directory: string, schema: readonly string[]): Database | undefined {
    if (!lookAt(directory)[0]?.size) return undefined;
    const database = Database.#connect(directory);
    try {
      database.#configure();
      // Another user may have added a trigger or a view that never ends.
      const found = database.schema();
      database.#files = lookAt(directory);
      if (found === schema.join()) return database;
    } catch (error) {
      if (!isDamaged(error)) {
        database.close();
        throw error;
      }
    }
    database.close();
    return undefined;
  }

  static #create(directory: string, schema: readonly string[]): Database {
    const wasDamaged = lookAt(directory)[0] !== undefined;
    removeDatabase(directory);
    // Build it under another name, so that no process opens a database without tables.
    const path = `${directory}/${FILE}.new`;
    unlessMissing(() => Deno.removeSync(path));
    Deno.writeFileSync(path, new Uint8Array(), { createNew: true, mode: 0o600 });
    const database = Database.#connect(directory, `${FILE}.new`);
    try {
      // Small pages, since each event changes several of them.
      database.exec(`PRAGMA page_size = 2048; PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF;
        BEGIN; ${schema.join(";")}; COMMIT; PRAGMA journal_mode = WAL`);
    } finally {
      database.close();
    }
    Deno.renameSync(path, `${directory}/${FILE}`);
    fillReserve(directory);
    const opened = withRoom(directory, () => Database.#openExisting(directory, schema));
    if (opened === undefined) throw new DamagedIndexError("it was changed while it was created");
    opened.wasDamaged = wasDamaged;
    return opened;
  }

  static #connect(directory: string, file = FILE): Database {
    const parent = Deno.realPathSync(directoryOf(directory)).replace(/\/$/, "");
    const path = `${parent}/${directory.slice(directory.lastIndexOf("/") + 1)}/${file}`;
    const database = new Database(directory, path);
    // SQLite follows a link that was planted since the last look.
    if (database.path === path) return database;
    database.close();
    throw new PlantedFileError(`${directory}/${file} is behind a symbolic link`);
  }

  #configure(): void {
    this.exec("PRAGMA synchronous = NORMAL; PRAGMA cache_size = -16000; PRAGMA journal_size_limit = 16000000");
    // Each checkpoint waits for the disk twice.
    this.exec("PRAGMA wal_autocheckpoint = 4000");
  }

  /**
   * Checks that the files are still those that were opened. Call it before each use: to touch the shared memory of a
   * truncated side file kills the process.
   *
   * @throws {DamagedIndexError} If one of them was removed, replaced or truncated.
   */
  verify(): void {
    if (this.#isClosed) throw new DamagedIndexError("it has been closed");
    const now = performance.now();
    if (now - this.#verifiedAt < VERIFY_MS) return;
    // A journal exists only if it was planted.
    this.#files = this.#files.slice(0, 3).map((before, at) => {
      const info = unlessMissing(() => Deno.lstatSync(`${this.directory}/${FILE}${ENDINGS[at]}`));
      // SQLite itself shortens the log, but only a long one.
      const size = ENDINGS[at] === "-wal" ? Math.min(before?.size ?? 0, 1) : before?.size ?? 0;
      if (before === undefined || (info !== undefined && isSame(info, before) && info.size >= size)) return info;
      throw new DamagedIndexError("its files were removed or changed");
    });
    this.#verifiedAt = now;
  }

  /**
   * Runs a transaction that writes.
   *
   * @param change may be called twice, if the disk is full
   */
  write<Result>(change: () => Result): Result {
    this.verify();
    return withRoom(this.directory, () => {
      try {
        return this.transaction(change);
      } catch (error) {
        // The log then begins at its start again, and needs no more room.
        if (lacksRoom(error)) this.attempt("PRAGMA wal_checkpoint(RESTART)");
        throw error;
      }
    });
  }

  override snapshot(): Disposable {
    this.verify();
    return super.snapshot();
  }

  /** Removes the files, unless another process has replaced them already, and closes the database. */
  discard(): void {
    const [mine] = this.#files;
    try {
      const now = unlessMissing(() => Deno.lstatSync(`${this.directory}/${FILE}`));
      if (this.directory !== undefined && mine && now && isSame(mine, now)) removeDatabase(this.directory);
    } finally {
      this.#files = [];
      this.close();
    }
  }

  override close(): void {
    if (this.#isClosed) return;
    try {
      this.#verifiedAt = -Infinity;
      this.verify();
    } catch {
      // Otherwise SQLite would write the log into damaged files.
      return this.discard();
    }
    this.#isClosed = true;
    super.close();
  }
}

/** Returns the database and its side files, as far as they exist. */
function lookAt(directory: string): (Deno.FileInfo | undefined)[] {
  return ENDINGS.map((ending) => {
    const path = `${directory}/${FILE}${ending}`;
    const info = unlessMissing(() => Deno.lstatSync(path));
    if (info === undefined || (info.isFile && (info.nlink ?? 1) <= 1)) return info;
    throw new PlantedFileError(`${path} is a link, or not a plain file`);
  });
}

/** Removes a database. The processes that use it notice that, and make a new one. */
export function removeDatabase(directory: string): void {
  for (const ending of ENDINGS) unlessMissing(() => Deno.removeSync(`${directory}/${FILE}${ending}`));
}

/** Runs an action. If the disk is full, gives up the reserve and runs it again. */
export function withRoom<Result>(directory: string | undefined, action: () => Result): Result {
  try {
    return action();
  } catch (error) {
    if (directory === undefined || !lacksRoom(error)) throw error;
    releaseReserve(directory, "readers");
    return action();
  }
}

/** Whether a disk is full indeed. SQLite reports some other errors in the same words. */
export function isFull(directory: string): boolean {
  const probe = `${directory}/probe.${crypto.randomUUID()}`;
  try {
    Deno.writeFileSync(probe, new Uint8Array(16 * RESERVE_BYTES), { createNew: true });
    return false;
  } catch (error) {
    return isDiskFull(error);
  } finally {
    unlessMissing(() => Deno.removeSync(probe));
  }
}

/** Gives up room on a full disk. */
export function releaseReserve(directory: string, whose: keyof typeof RESERVES): void {
  for (const name of RESERVES[whose]) unlessMissing(() => Deno.removeSync(`${directory}/${name}`));
}

/** Takes the room that an index needs on a full disk, as far as there is any. */
export function fillReserve(directory: string): void {
  for (const name of [...RESERVES.prune, ...RESERVES.readers]) {
    const path = `${directory}/${name}`;
    try {
      if (unlessMissing(() => Deno.lstatSync(path))?.size === RESERVE_BYTES) continue;
      unlessMissing(() => Deno.removeSync(path));
      // Some file systems need no room for zeros.
      Deno.writeFileSync(path, crypto.getRandomValues(new Uint8Array(RESERVE_BYTES)), { createNew: true });
    } catch {
      // The next prune tries again.
    }
  }
}

/**
 * An open database, whose transactions wait for the lock, for the disk and for checkpoints without blocking the event
 * loop. SQLite commits to its write-ahead log (WAL) without a sync. {@linkcode Connection.sync} then syncs the WAL in
 * another thread.
 *
 * On a full disk, even a removal needs space in the WAL, and a checkpoint needs space in the file. So each transaction
 * first reserves that space.
 *
 * @module
 */
import { SingleFlight } from "../../async/single_flight.ts";
import { sleep } from "../../async/timers.ts";
import { writeAllSync } from "../../encoding/bytes.ts";
import type { ErrorCode } from "../../errors/error_code.ts";
import { isSameInode, openRegularFile } from "../../files/regular_file.ts";
import { isCorrupt, isLocked, isOutOfSpaceError, retryWhileLocked, Sqlite } from "../../files/sqlite.ts";
import { errorReason, hasCode, tryOrUndefined, warn } from "../../runtime/errors.ts";
import type { GroupDatabase } from "../../work/group_host.ts";
import { Checkpointer, MAX_WAL_BYTES, WRITER_PRAGMAS } from "./checkpointer.ts";
import { checkSchema, describeError, lstatIfExists, prepareFiles, prepareRunDirectory } from "./files.ts";
import { DatabaseTable, PAGE_BYTES } from "./schema.ts";

/**
 * The reserved bytes that each kind of transaction must leave for the kinds listed after it. Prune can only remove
 * events whose jobs have ended.
 */
const HEADROOM_BYTES = { publish: 1024 * 1024, work: 512 * 1024, prune: 0 } as const;

/** Bytes by which the reserve grows at once. */
const RESERVE_STEP_BYTES = 64 * 1024;

/** Time between two attempts of a worker on a full disk, in milliseconds. */
const DISK_FULL_RETRY_MS = 500;

/**
 * Number of retries of prune on a full disk. Its checkpoint does nothing while a refused publisher runs another one.
 */
const PRUNE_RETRIES = 8;

/** Time for which the disk counts as full after a failed transaction, in milliseconds. */
const DISK_FULL_WINDOW_MS = 5000;

/** The open files of a connection that may write. SQLite holds no lock on any of them. */
type SideFiles = Readonly<Record<"wal" | "commit" | "lock" | "reserve", Deno.FsFile>>;

/** A connection to one database. Its methods throw the errors of SQLite and of the system. */
export class Connection implements GroupDatabase, Disposable {
  /** The path of the file, without symbolic links. */
  readonly path: string;
  readonly sql: Sqlite;
  readonly table: DatabaseTable;
  /** Whether this process may only read the files. */
  readonly isReadOnly: boolean;
  readonly #file: Deno.FileInfo;
  readonly #wal: Deno.FileInfo;
  readonly #resources: DisposableStack;
  readonly #checkpointer: Checkpointer;
  readonly #syncs = new SingleFlight();
  /** The files, or the reason why this connection may not write. */
  #writeAccess: SideFiles | Error;
  /** The size of the WAL after the last checkpoint. It is over the limit if a reader has prevented that. */
  #walBytesAfterCheckpoint = 0;
  /** When a worker or prune last found the disk full, on the clock of `performance.now()`. */
  #diskFullAt = -Infinity;

  /** @param create whether to create a missing database */
  static open(path: string, create: boolean): Promise<Connection> {
    return retryWhileLocked(() => new Connection(prepareFiles(path, create)));
  }

  private constructor(path: string) {
    using resources = new DisposableStack();
    const connect = (readOnly: boolean) => resources.adopt(new Sqlite(path, { readOnly }), (sql) => sql.close());
    this.path = path;
    this.#file = Deno.lstatSync(path);
    // SQLite names no reason if it cannot open a file.
    this.#wal = resources.use(openRegularFile(`${path}-wal`)).statSync();
    // This connection cannot change a file that is refused. It closes last, so SQLite does not remove the side files.
    const reader = connect(true);
    checkSchema(reader);
    this.#writeAccess = openSideFiles(path, resources);
    this.isReadOnly = this.#writeAccess instanceof Error;
    this.sql = this.isReadOnly ? reader : connect(false);
    if (this.sql !== reader) {
      // A copy by VACUUM INTO has another mode.
      this.sql.exec(`PRAGMA journal_mode = WAL; ${WRITER_PRAGMAS}`);
      checkSchema(reader);
    }
    this.sql.exec("PRAGMA cache_size = -16000; PRAGMA temp_store = MEMORY");
    this.table = new DatabaseTable(this.sql);
    this.#checkpointer = resources.use(new Checkpointer(path));
    // A program may exit without closing its bus.
    const close = () => this[Symbol.dispose]();
    globalThis.addEventListener("unload", close);
    resources.defer(() => globalThis.removeEventListener("unload", close));
    this.#resources = resources.move();
  }

  /** Why this connection may not write; otherwise `undefined`. */
  get writeError(): Error | undefined {
    return this.#writeAccess instanceof Error ? this.#writeAccess : undefined;
  }

  get isLowOnSpace(): boolean {
    return performance.now() - this.#diskFullAt < DISK_FULL_WINDOW_MS;
  }

  /** Stops all writes if an error shows that the file is damaged, also the checkpoint at the end. */
  stopWritesIfCorrupt(error: unknown): void {
    if (isCorrupt(error) && error instanceof Error) this.#writeAccess = error;
  }

  get #sideFiles(): SideFiles {
    if (this.#writeAccess instanceof Error) throw this.#writeAccess;
    return this.#writeAccess;
  }

  /** Whether the file or its WAL has been removed or replaced. */
  get isRemoved(): boolean {
    return tryOrUndefined(() => this.checkFiles()) === undefined;
  }

  /**
   * Returns the sizes of the file and its WAL.
   *
   * @throws {Error} If one of them has been removed or replaced. A commit would then be lost.
   */
  checkFiles(): { readonly fileBytes: number; readonly walBytes: number } {
    const [file, wal] = [lstatIfExists(this.path), lstatIfExists(`${this.path}-wal`)];
    if (file?.size && isSameInode(file, this.#file) && wal && isSameInode(wal, this.#wal)) {
      return { fileBytes: file.size, walBytes: wal.size };
    }
    throw new Error("its files were removed or replaced while they were open; start this program again");
  }

  /**
   * Runs a transaction. It fails if the database stays locked, or the disk is full.
   *
   * @param change may be called several times
   */
  async transact<Result>(kind: keyof typeof HEADROOM_BYTES, change: () => Result): Promise<Result> {
    for (let retries = 0;; retries++) {
      try {
        return await retryWhileLocked(() => this.#commit(kind, change, retries > 0));
      } catch (error) {
        if (!isOutOfSpaceError(error) || retries === (kind === "prune" ? PRUNE_RETRIES : 1)) throw error;
        if (kind !== "publish") this.#diskFullAt = performance.now();
        if (retries > 0) await sleep(retries);
        await this.reclaimSpace(kind);
      }
    }
  }

  /** Runs a transaction of the work groups. It waits for as long as it takes, since a lost result repeats a job. */
  async write<Result>(change: () => Result): Promise<Result> {
    for (let attempt = 1;; attempt++) {
      try {
        return await this.transact("work", change);
      } catch (error) {
        if (!isLocked(error) && !isOutOfSpaceError(error)) throw error;
        if (attempt === 1) warn({ message: `the work groups of sqlite:${this.path} wait: ${describeError(error)}` });
        await sleep(DISK_FULL_RETRY_MS);
      }
    }
  }

  async #commit<Result>(kind: keyof typeof HEADROOM_BYTES, change: () => Result, isFull: boolean): Promise<Result> {
    await this.#checkpointer.running;
    const { reserve } = this.#sideFiles;
    const { fileBytes, walBytes } = this.checkFiles();
    if (
      walBytes > MAX_WAL_BYTES &&
      (walBytes < this.#walBytesAfterCheckpoint || walBytes > 1.25 * this.#walBytesAfterCheckpoint)
    ) {
      await this.#restartWal();
      return await this.#commit(kind, change, isFull);
    }
    const commit = () =>
      this.sql.transaction(() => {
        const result = change();
        const growth = Math.max(0, this.sql.readPragma("page_count") * PAGE_BYTES - fileBytes);
        growReserve(reserve, growth + HEADROOM_BYTES[kind]);
        // Publishers refill the reserve, but not while this transaction holds the lock.
        if (isFull) shrinkReserve(reserve, growth + HEADROOM_BYTES[kind]);
        return result;
      });
    try {
      return kind === "work" || this.table.hasEpoch ? commit() : this.sql.withFullSync(commit);
    } catch (error) {
      this.stopWritesIfCorrupt(error);
      throw error;
    }
  }

  async #restartWal(): Promise<void> {
    await this.#checkpointer.run("RESTART");
    const { walBytes } = this.checkFiles();
    const isOversized = (bytes: number) => bytes > 4 * MAX_WAL_BYTES;
    if (isOversized(walBytes) && !isOversized(this.#walBytesAfterCheckpoint)) {
      warn({ message: `${this.path}-wal grows: another program keeps a transaction open; end it, or let it finish` });
    }
    this.#walBytesAfterCheckpoint = walBytes > MAX_WAL_BYTES ? walBytes : 0;
    if (this.#walBytesAfterCheckpoint === 0) shrinkReserve(this.#sideFiles.reserve, MAX_WAL_BYTES);
  }

  /**
   * Checkpoints and truncates the WAL. Also frees the part of the reserve that a kind of transaction may use.
   */
  async reclaimSpace(kind: keyof typeof HEADROOM_BYTES): Promise<void> {
    await this.#checkpointer.running;
    shrinkReserve(this.#sideFiles.reserve, HEADROOM_BYTES[kind]);
    const { hasFailed } = await this.#checkpointer.run("TRUNCATE");
    if (!hasFailed) return;
    // Another writer has taken the released space. The next transaction refills the reserve from the space of the WAL.
    shrinkReserve(this.#sideFiles.reserve, 0);
    await this.#checkpointer.run("TRUNCATE");
  }

  /** Resolves when the transactions so far would survive a power cut. Calls during one sync share the next one. */
  sync(): Promise<void> {
    return this.#syncs.runShared("", async () => {
      await this.#sideFiles.wal.syncData().catch((cause) => {
        // The system may have dropped a part of the WAL. No later commit could then be recovered.
        const reason = `the disk has failed to sync (${
          errorReason(cause)
        }), so the last events may or may not be stored`;
        this.#writeAccess = new Error(`${reason}; check the disk, and start this program again`, { cause });
        // The caller wraps it in a `BusError`, which names the database and keeps this code.
        throw Object.assign(this.#writeAccess, { code: "unknown-outcome" satisfies ErrorCode });
      });
    });
  }

  /** Wakes the subscribers of other processes. A watch of the WAL would report a commit before they can see it. */
  notifySubscribers(): void {
    // A failure only delays subscribers, since they also poll.
    tryOrUndefined(() => this.#sideFiles.commit.truncateSync());
  }

  /** Closes the connection. The last one empties the WAL, so that the file alone holds the bus. */
  [Symbol.dispose](): void {
    using _resources = this.#resources;
    const files = this.#writeAccess;
    this.#writeAccess = new Error("the bus was closed");
    if (files instanceof Error || this.isRemoved) return;
    files.lock.unlockSync();
    if (!files.lock.tryLockSync(true)) return;
    shrinkReserve(files.reserve, HEADROOM_BYTES.publish);
    this.sql.tryExec("PRAGMA wal_checkpoint(TRUNCATE)");
  }
}

/** Returns the files of a writer, or the reason why this process may only read. */
function openSideFiles(path: string, resources: DisposableStack): SideFiles | Error {
  const open = (suffix: string) => resources.use(openRegularFile(path + suffix, { read: true, write: true }));
  try {
    const wal = open("-wal");
    prepareRunDirectory(path);
    const lock = open("-run/lock");
    if (!lock.tryLockSync(false)) throw new Deno.errors.Busy();
    return { wal, lock, commit: open("-run/commit"), reserve: open("-run/reserve") };
  } catch (error) {
    const isRefused = error instanceof Deno.errors.PermissionDenied || error instanceof Deno.errors.NotCapable;
    if (error instanceof Error && (isRefused || hasCode(error, "EROFS"))) return error;
    throw error;
  }
}

function growReserve(file: Deno.FsFile, bytes: number): void {
  for (let size = file.seekSync(0, Deno.SeekMode.End); size < bytes; size += RESERVE_STEP_BYTES) {
    // Random bytes, since some file systems allocate no blocks for zeros.
    writeAllSync(file, crypto.getRandomValues(new Uint8Array(RESERVE_STEP_BYTES)));
  }
}

function shrinkReserve(file: Deno.FsFile, bytes: number): void {
  if (file.statSync().size > bytes) file.truncateSync(bytes);
}

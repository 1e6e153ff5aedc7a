/**
 * An open database. It reads in the caller's thread, and hands each transaction to a writer (`writer.ts`).
 *
 * @module
 */
import { isSameInode, openRegularFile } from "../../platform/files/regular_file.ts";
import { hasCode, tryOrUndefined, warn } from "../../platform/runtime/errors.ts";
import { CommitQueue, type Outcome, type Transaction } from "../../platform/sqlite/group_commit.ts";
import { isCorrupt, retryWhileLocked, Sqlite } from "../../platform/sqlite/sqlite.ts";
import type { GroupDatabase } from "../store/work/group_host.ts";
import { WriterHandle } from "../store/writer_handle.ts";
import type { Batch } from "./batch.ts";
import { CommitSignal } from "./commit_signal.ts";
import { checkSchema, lstatIfExists, prepareFiles, prepareRunDirectory } from "./files.ts";
import type { Removals } from "./removals.ts";
import { DatabaseTable } from "./schema.ts";
import { StampChecker, verifyIfUnused } from "./stamp.ts";
import { DatabaseWriter, MAX_WAL_BYTES, openWriter, type TransactionKind } from "./writer.ts";

/** Time in which the check after one commit is also the check before the next, in milliseconds. */
const RECHECK_MS = 5;

/** The files of an open database were removed, replaced or overwritten. A commit would be lost. */
export class ReplacedFilesError extends Error {
  override name = "ReplacedFilesError";

  constructor() {
    super("its files were removed or replaced while they were open; start this program again");
  }
}

/** A connection to one database. Its methods throw the errors of SQLite and of the system. */
export class Connection implements GroupDatabase, AsyncDisposable {
  /** The path of the file, without symbolic links. */
  readonly path: string;
  /** Can only read. It closes after the writer, so SQLite does not remove the side files. */
  readonly sql: Sqlite;
  readonly table: DatabaseTable;
  readonly commitSignal: CommitSignal;
  readonly removals: CommitQueue<Removals> = new CommitQueue((transaction) => this.commit("remove", transaction));
  /** The queue in which the bus of this connection publishes. */
  events: CommitQueue<Batch> | undefined;
  readonly #writer: WriterHandle<DatabaseWriter>;
  readonly #file: Deno.FileInfo;
  readonly #wal: Deno.FileInfo;
  #stamps: StampChecker | undefined;
  /** `FILE-run/lock`, or the reason why this process may only read. */
  readonly #lock: Deno.FsFile | Error;
  readonly #resources: DisposableStack;
  /** The error that has shown the file to be damaged. */
  #damage: Error | undefined;
  #isWalOversized = false;
  /** When the last commit was checked, on the clock of `performance.now()`. */
  #committedAt = -Infinity;

  /** @param purpose A bus creates a missing database, and completes the commit of a killed process. */
  static open(path: string, purpose: "bus" | "maintenance"): Promise<Connection> {
    return retryWhileLocked(() => new Connection(prepareFiles(path, purpose === "bus"), purpose === "bus"));
  }

  private constructor(path: string, recovers: boolean) {
    using resources = new DisposableStack();
    this.path = path;
    // On an overlay file system, this gives the WAL its final inode.
    tryOrUndefined(() => openRegularFile(`${path}-wal`, { write: true }).close());
    this.#file = Deno.lstatSync(path);
    // SQLite names no reason if it cannot open a file.
    this.#wal = resources.use(openRegularFile(`${path}-wal`)).statSync();
    const isWorker = "postMessage" in globalThis;
    if (!isWorker) this.detectOverwrites();
    if (!(this.#stamps?.verify() ?? verifyIfUnused(path))) {
      throw new Error(
        "the file was replaced, but the log of the old one is left; " +
          `stop all programs that use it, then move ${path}-wal away; ` +
          "it has the last events of the old file, so to read them, put both into another directory",
      );
    }
    this.sql = resources.adopt(new Sqlite(path, { readOnly: true }), (sql) => sql.close());
    checkSchema(this.sql);
    this.sql.exec("PRAGMA cache_size = -8000; PRAGMA temp_store = MEMORY");
    this.table = new DatabaseTable(this.sql);
    this.#writer = new WriterHandle({ kind: "bus", openWriter, path, probePath: `${path}-wal` });
    this.#lock = openLock(path, resources);
    const commitFile = this.#lock instanceof Error ? undefined : openRegularFile(`${path}-run/commit`, { write: true });
    this.commitSignal = new CommitSignal(path, resources.use(commitFile));
    if (!(this.#lock instanceof Error)) {
      // SQLite recovers the commit of a process that was killed before its sync. No subscriber may see that unsynced.
      const needsRecovery = recovers && this.#wal.size > 0 && this.#lock.tryLockSync(true);
      if (needsRecovery || !this.sql.usesWal) {
        this.#checkpoint();
        checkSchema(this.sql);
      }
      if (needsRecovery) this.#lock.unlockSync();
      if (!this.#lock.tryLockSync(false)) throw new Deno.errors.Busy();
    }
    // A program may exit without closing its bus.
    const release = () => {
      this.#writer.closeSync();
      this.#release();
    };
    globalThis.addEventListener("unload", release);
    resources.defer(() => globalThis.removeEventListener("unload", release));
    this.#resources = resources.move();
  }

  /**
   * Makes {@linkcode checkFiles} read the file, too. The thread must last as long as its process: the end of a Worker
   * would close the file, and so release the locks of all threads.
   */
  detectOverwrites(): void {
    this.#stamps ??= new StampChecker(this.path);
  }

  /** Why this connection may not write; otherwise `undefined`. */
  get writeError(): Error | undefined {
    return this.#lock instanceof Error ? this.#lock : this.#damage;
  }

  /** Stops all writes if an error shows that the file is damaged, also the checkpoint at the end. */
  stopWritesIfCorrupt(error: unknown): void {
    if (isCorrupt(error) && error instanceof Error) this.#damage = error;
  }

  /** Whether the file or its WAL has been removed, replaced or overwritten. */
  get isRemoved(): boolean {
    return tryOrUndefined(() => this.checkFiles()) === undefined;
  }

  /**
   * Returns the size of the WAL.
   *
   * @throws {ReplacedFilesError} If the file or its WAL is no longer the one that was opened.
   */
  checkFiles(): { readonly walBytes: number } {
    if (this.#resources.disposed) throw new Error("the bus was closed");
    const [file, wal] = [lstatIfExists(this.path), lstatIfExists(`${this.path}-wal`)];
    const isInPlace = file?.size && isSameInode(file, this.#file) && wal && isSameInode(wal, this.#wal);
    if (!isInPlace || this.#stamps?.verify() === false) throw new ReplacedFilesError();
    return { walBytes: wal.size };
  }

  /** Checks the files, and that no damage has stopped the writes. */
  checkHealth(): void {
    this.checkFiles();
    if (this.#damage !== undefined) throw this.#damage;
  }

  /** Runs a transaction. It fails if the database stays locked, or the disk is full. */
  async commit(kind: TransactionKind, transaction: Transaction): Promise<Outcome[]> {
    if (this.writeError !== undefined) throw this.writeError;
    if (performance.now() - this.#committedAt > RECHECK_MS) this.checkFiles();
    const outcomes = await this.#writer.call("commit", kind, transaction).catch((error) => {
      this.stopWritesIfCorrupt(error);
      if (!hasCode(error, "unknown-outcome")) this.checkFiles();
      throw error;
    });
    if (kind === "publish") this.commitSignal.send();
    // Check again, since the writer may have waited for seconds.
    const isWalOversized = this.checkFiles().walBytes > 4 * MAX_WAL_BYTES;
    if (isWalOversized && !this.#isWalOversized) {
      warn({ message: `${this.path}-wal grows: another program keeps a transaction open; end it, or let it finish` });
    }
    this.#isWalOversized = isWalOversized;
    this.#committedAt = performance.now();
    return outcomes;
  }

  /** While events are being published, the changes join their next transaction. */
  async commitJobs({ commands, sync }: Transaction): Promise<Outcome[]> {
    const shared = this.events?.running && this.events.run("applyJobs", [commands], { sync });
    // By themselves, they may use more of a full disk.
    return await shared?.catch(() => undefined) ?? await this.commit("work", { commands, sync });
  }

  /** Whether a worker or a removal of this connection has lately found the disk full. */
  isLowOnSpace(): Promise<boolean> {
    return this.#writer.call("isLowOnSpace");
  }

  /** Returns the space of the WAL to the file system, and most of the reserve. */
  reclaimSpace(): Promise<void> {
    return this.#writer.call("reclaimSpace", "publish");
  }

  /** Empties the WAL in the caller's thread, so that the file alone holds the bus. */
  #checkpoint(): void {
    using writer = new DatabaseWriter(this.path);
    // Reading joins a new WAL. Otherwise the writer would be its last connection, and remove it.
    this.table.head();
    writer.reclaimSpace("publish");
  }

  /** Closes the connection. The last one empties the WAL. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.#writer.close();
    this.#release();
  }

  #release(): void {
    if (this.#resources.disposed) return;
    using _resources = this.#resources;
    if (this.#lock instanceof Error) return;
    this.#lock.unlockSync();
    if (!this.#lock.tryLockSync(true)) return;
    // After a failure, the WAL stays for the next process.
    if (this.#damage === undefined) tryOrUndefined(() => this.checkFiles().walBytes > 0 && this.#checkpoint());
    this.#stamps?.closeFile();
  }
}

/** Opens the lock of the connections that may write. Returns the reason if this process may only read. */
function openLock(path: string, resources: DisposableStack): Deno.FsFile | Error {
  try {
    openRegularFile(`${path}-wal`, { read: true, write: true }).close();
    prepareRunDirectory(path);
    return resources.use(openRegularFile(`${path}-run/lock`, { read: true, write: true }));
  } catch (error) {
    const isRefused = error instanceof Deno.errors.PermissionDenied || error instanceof Deno.errors.NotCapable;
    if (error instanceof Error && (isRefused || hasCode(error, "EROFS"))) return error;
    throw error;
  }
}

/**
 * A connection that writes to a database which holds the truth. SQLite syncs a transaction before any reader can see
 * it, and rolls it back if the sync fails.
 *
 * After a failed sync, Linux counts the unwritten pages as clean. The write-ahead log (WAL) can then have a hole on the
 * disk, at which recovery would stop: in an earlier commit without a sync, or in the failed one, which the next process
 * recovers from the page cache. So no process appends to that WAL: a checkpoint comes first.
 *
 * @see https://sqlite.org/wal.html
 * @module
 */
import { ignoreNotFound } from "../files/paths.ts";
import { openRegularFile } from "../files/regular_file.ts";
import { createLockFile, removeQuietly } from "../files/writer.ts";
import { tryOrUndefined } from "../runtime/errors.ts";
import { isIoError, Sqlite } from "./sqlite.ts";

/** Maximum time for which a checkpoint waits for the transactions of other connections, in milliseconds. */
const CHECKPOINT_TIMEOUT_MS = 100;

/** Options of a {@linkcode DurableSqlite}. */
export interface DurableSqliteOptions {
  /** Returns the path of the file that has a byte from an I/O error until the next checkpoint. It may be missing. */
  getFailureMarker(): string;
  /** Size of the WAL in bytes from which on a checkpoint precedes a commit. */
  readonly maxWalBytes: number;
}

/** An open database. Its methods block while they sync. */
export class DurableSqlite extends Sqlite {
  readonly #walPath: string;
  readonly #options: DurableSqliteOptions;
  /** The current setting; `undefined` before the first write. */
  #sync: boolean | undefined;
  /** Stands in for the marker, which a full disk may refuse. */
  #hasFailed = false;
  /** The size of the WAL when a reader last prevented a checkpoint. */
  #blockedWalBytes = 0;

  constructor(path: string, options: DurableSqliteOptions) {
    super(path);
    this.#walPath = `${path}-wal`;
    this.#options = options;
  }

  /**
   * Runs a transaction that writes.
   *
   * @param sync With `false`, a power cut can undo it.
   */
  commit<Result>(change: () => Result, sync = true): Result {
    this.#configure(sync);
    if (this.#hasFailed || this.#isMarked) {
      if (!this.checkpoint("TRUNCATE")) throw new Deno.errors.Busy();
    }
    this.#limitWal();
    return this.#recordIoError(() => this.transaction(change));
  }

  /**
   * Copies the WAL into the file. Returns `false` if a transaction of another connection has prevented that.
   *
   * @param mode `TRUNCATE` also frees the WAL's disk space. Syncs are faster in a file that keeps its blocks.
   */
  checkpoint(mode: "RESTART" | "TRUNCATE"): boolean {
    this.#configure(this.#sync ?? true);
    this.exec(`PRAGMA busy_timeout = ${CHECKPOINT_TIMEOUT_MS}`);
    try {
      if (this.#recordIoError(() => this.get<{ busy: number }>(`PRAGMA wal_checkpoint(${mode})`))?.busy) return false;
    } finally {
      this.exec("PRAGMA busy_timeout = 0");
    }
    if (mode === "TRUNCATE") {
      this.#hasFailed = false;
      if (this.#isMarked) tryOrUndefined(() => this.#setMarker(false));
    }
    return true;
  }

  get #isMarked(): boolean {
    return Boolean(ignoreNotFound(() => Deno.lstatSync(this.#options.getFailureMarker()))?.size);
  }

  /** An empty file is faster to check than a missing one, and grows by a hole even on a full disk. */
  #setMarker(hasFailed: boolean): void {
    const path = this.#options.getFailureMarker();
    // It may be a hard link to that of a backup, or to another user's file.
    if (ignoreNotFound(() => Deno.lstatSync(path))?.nlink !== 1) removeQuietly(path);
    createLockFile(path);
    using file = openRegularFile(path, { write: true });
    if (file.statSync().nlink === 1) file.truncateSync(Number(hasFailed));
  }

  #configure(sync: boolean): void {
    if (sync === this.#sync) return;
    // On macOS, only `fullfsync` empties the drive's cache. An automatic checkpoint would hide its I/O errors.
    this.exec(`PRAGMA synchronous = ${sync ? "FULL" : "NORMAL"}; PRAGMA fullfsync = ON;
      PRAGMA wal_autocheckpoint = 0; PRAGMA journal_size_limit = ${this.#options.maxWalBytes}`);
    this.#sync = sync;
  }

  #limitWal(): void {
    const walBytes = ignoreNotFound(() => Deno.lstatSync(this.#walPath))?.size ?? 0;
    if (walBytes < this.#blockedWalBytes) this.#blockedWalBytes = 0;
    // Back off, since each attempt waits for the reader.
    if (walBytes <= Math.max(this.#options.maxWalBytes, 1.25 * this.#blockedWalBytes)) return;
    if (!this.checkpoint("RESTART")) this.#blockedWalBytes = walBytes;
  }

  #recordIoError<Result>(write: () => Result): Result {
    try {
      return write();
    } catch (error) {
      if (isIoError(error)) {
        this.#hasFailed = true;
        tryOrUndefined(() => this.#setMarker(true));
      }
      throw error;
    }
  }
}

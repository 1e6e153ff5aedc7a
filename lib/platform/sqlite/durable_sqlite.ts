/**
 * A connection that writes to a database which holds the truth. SQLite syncs a transaction before any reader can see
 * it, and rolls it back if the sync fails.
 *
 * After a failed sync, Linux counts the unwritten pages as clean. The write-ahead log (WAL) can then have a hole on the
 * disk, at which recovery would stop: in an earlier commit without a sync, or in the failed one, which the next process
 * recovers from the page cache. So no process appends to that WAL: a checkpoint comes first.
 *
 * Linux may also evict those pages, and a checkpoint would copy the hole into the file. So it verifies the WAL first. If
 * a commit is lost, nothing is written until all processes have ended. SQLite then recovers as after a power cut.
 *
 * @see https://sqlite.org/wal.html
 * @module
 */
import { writeAllSync } from "../encoding/bytes.ts";
import { ignoreNotFound } from "../files/paths.ts";
import { openRegularFile } from "../files/regular_file.ts";
import { createLockFile, removeQuietly } from "../files/writer.ts";
import { createSystemError, tryOrUndefined } from "../runtime/errors.ts";
import { type OpenFile, SEEK, system } from "../runtime/system.ts";
import { realTime } from "../time/clock.ts";
import { isIoError, isLocked, Sqlite } from "./sqlite.ts";
import { FRAME_HEADER, readAt, readUint32, rewriteWal, WAL_HEADER } from "./wal.ts";

/** Size in bytes to which a WAL is truncated when it is recycled. Only a long transaction makes it larger. */
export const MAX_KEPT_WAL_BYTES = 16 * 1024 * 1024;

/** Factor by which a WAL grows before the next checkpoint, if a transaction of another connection has prevented one. */
const CHECKPOINT_BACKOFF = 1.25;

/** Time after which the failure marker is opened again by its name, in milliseconds. */
const MARKER_REOPEN_MS = 100;

/** The first version of SQLite 3 with `wal_checkpoint(NOOP)`. An earlier one would run a passive checkpoint instead. */
const NOOP_CHECKPOINT_MINOR_VERSION = 51;

/** Options of a {@linkcode DurableSqlite}. */
export interface DurableSqliteOptions {
  /** Returns the path of the file that has a byte from an I/O error until the next checkpoint. It may be missing. */
  getFailureMarker(): string;
  /** Throws if the files were replaced. A repair would change the WAL of their successor. */
  checkFiles(): void;
  /** Size of the WAL in bytes at which it is recycled. */
  readonly maxWalBytes: number;
}

/** An open database. Its methods block while they sync, but never wait for a lock. */
export class DurableSqlite extends Sqlite {
  /**
   * Whether an I/O error of this connection may have left a commit in the WAL, which the next process recovers. It also
   * stands in for the marker, which a full disk may refuse.
   */
  hasFailed = false;
  readonly #walPath: string;
  readonly #options: DurableSqliteOptions;
  /** The current sync setting; `undefined` before the first write. */
  #sync: boolean | undefined;
  #isClosed = false;
  /**
   * The open failure marker. It stays open, as does the WAL, since each commit reads them and Deno takes long to
   * resolve a path.
   */
  #marker: { readonly file: OpenFile; readonly expiresAt: number } | undefined;
  #wal: OpenFile | undefined;
  /** The salt of the last WAL that was full, and the size at which it is full again. */
  #fullWal: { readonly salt: number; readonly bytes: number } | undefined;

  constructor(path: string, options: DurableSqliteOptions) {
    super(path);
    this.#walPath = `${path}-wal`;
    this.#options = options;
  }

  /**
   * Runs a transaction that writes.
   *
   * @param sync whether to sync; without it, a power cut can undo the transaction
   */
  commit<Result>(change: () => Result, sync = true): Result {
    this.#configure(sync);
    if (this.#mayHaveHoles) {
      if (!this.checkpoint("TRUNCATE")) throw createSystemError("Busy");
    }
    return this.#recordIoError(() => this.transaction(change));
  }

  /**
   * Copies the WAL into the file. Returns `false` if a transaction of another connection has prevented that.
   *
   * @param mode `TRUNCATE` also frees the WAL's disk space. Syncs are faster in a file that keeps its blocks.
   */
  checkpoint(mode: "RESTART" | "TRUNCATE"): boolean {
    this.#configure(this.#sync ?? true);
    if (this.#mayHaveHoles && !this.#repairWal()) return false;
    if (this.#recordIoError(() => this.get<{ busy: number }>(`PRAGMA wal_checkpoint(${mode})`))?.busy) return false;
    if (mode === "TRUNCATE") {
      this.hasFailed = false;
      if (this.#isMarked) tryOrUndefined(() => this.#setMarker(false));
    }
    return true;
  }

  /**
   * Runs a checkpoint if the WAL is full, so that the next commit overwrites it from its start. Call it right after a
   * commit, when other writers are unlikely to have the lock. It does not throw, since that commit has succeeded.
   *
   * @param prepare called before a checkpoint, which it can prevent by throwing
   * @returns whether it has run a checkpoint
   */
  recycleWal(prepare?: () => void): boolean {
    return tryOrUndefined(() => {
      const wal = this.#wal ??= openRegularFile(this.#walPath);
      const header = readAt(wal, 0, WAL_HEADER.bytes);
      const salt = readUint32(header, WAL_HEADER.salt);
      const bytes = this.#fullWal?.salt === salt ? this.#fullWal.bytes : this.#options.maxWalBytes;
      // A recycled file keeps its size. It is full once its last frame has the salt of its header.
      const frameBytes = FRAME_HEADER.bytes + readUint32(header, WAL_HEADER.pageSize);
      const frame = readAt(wal, WAL_HEADER.bytes + bytes - bytes % frameBytes, FRAME_HEADER.bytes);
      if (readUint32(frame, 0) === 0 || readUint32(frame, FRAME_HEADER.salt) !== salt) return false;
      this.#fullWal = { salt, bytes: Math.ceil(CHECKPOINT_BACKOFF * bytes) };
      prepare?.();
      this.checkpoint("RESTART");
      return true;
    }) ?? false;
  }

  /** Closes the connection, unless it is closed already. */
  override close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#marker?.file.close();
    this.#wal?.close();
    super.close();
  }

  /**
   * Makes the commits in the WAL dirty again, so that Linux keeps them, and the next sync fills their holes, or fails.
   * Only a complete WAL can repair the file after an interrupted checkpoint. It also removes a failed commit, since a
   * recovery fails at a page that cannot be read.
   *
   * @returns `false` if another connection is writing
   */
  #repairWal(): boolean {
    try {
      const version = this.readVersion();
      // SQLite does not count them in a transaction.
      const frames = this.#countCommittedFrames();
      return this.transaction(() => {
        if (this.readVersion() !== version) return false;
        this.#options.checkFiles();
        rewriteWal(this.#walPath, this.readPragma("page_size"), frames);
        return true;
      });
    } catch (error) {
      if (isLocked(error)) return false;
      throw error;
    }
  }

  /** Counts the frames that the index of the WAL knows; `undefined` if this SQLite cannot tell. */
  #countCommittedFrames(): number | undefined {
    const minorVersion = this.get<{ version: string }>("SELECT sqlite_version() AS version")?.version.split(".")[1];
    if (Number(minorVersion) < NOOP_CHECKPOINT_MINOR_VERSION) return undefined;
    const result = this.get<{ busy: number; log: number }>("PRAGMA wal_checkpoint(NOOP)");
    if (result?.busy !== 0) throw createSystemError("Busy");
    return result.log;
  }

  /** Whether any connection has had an I/O error since the WAL was last emptied. */
  get #mayHaveHoles(): boolean {
    return this.hasFailed || this.#isMarked;
  }

  get #isMarked(): boolean {
    const marker = this.#marker;
    if (marker && realTime.now() < marker.expiresAt) return marker.file.seekSync(0, SEEK.end) > 0;
    marker?.file.close();
    this.#marker = undefined;
    const info = ignoreNotFound(() => system.lstatSync(this.#options.getFailureMarker()));
    // A process that fails replaces a marker which has a second name.
    const file = info?.nlink === 1
      ? tryOrUndefined(() => openRegularFile(this.#options.getFailureMarker()))
      : undefined;
    this.#marker = file && { file, expiresAt: realTime.now() + MARKER_REOPEN_MS };
    return Boolean(info?.size);
  }

  /**
   * Sets or clears the failure marker. An empty file is faster to check than a missing one, and grows by a hole even on
   * a full disk.
   */
  #setMarker(hasFailed: boolean): void {
    const path = this.#options.getFailureMarker();
    // The marker may be a hard link to that of a backup, or to another user's file.
    if (ignoreNotFound(() => system.lstatSync(path))?.nlink !== 1) removeQuietly(path);
    createLockFile(path);
    using file = openRegularFile(path, { write: true });
    if (file.statSync().nlink === 1) file.truncateSync(Number(hasFailed));
  }

  #configure(sync: boolean): void {
    if (sync === this.#sync) return;
    // Set the others only once: each change of `fullfsync` makes SQLite compile all statements again.
    if (this.#sync === undefined) {
      // On macOS, only `fullfsync` empties the drive's cache. An automatic checkpoint would hide its I/O errors.
      this.exec(`PRAGMA fullfsync = ON; PRAGMA wal_autocheckpoint = 0;
        PRAGMA journal_size_limit = ${MAX_KEPT_WAL_BYTES}`);
    }
    this.exec(`PRAGMA synchronous = ${sync ? "FULL" : "NORMAL"}`);
    this.#sync = sync;
  }

  #recordIoError<Result>(write: () => Result): Result {
    try {
      return write();
    } catch (error) {
      if (isIoError(error)) {
        this.hasFailed = true;
        tryOrUndefined(() => this.#setMarker(true));
        tryOrUndefined(() => this.#repairWal());
      }
      throw error;
    }
  }
}

/** Grows or shrinks a file that reserves disk space, so that its size is within two bounds. */
export function resizeReserve(file: OpenFile, minBytes: number, maxBytes: number, stepBytes = 64 * 1024): void {
  let size = file.seekSync(0, SEEK.end);
  // Random bytes, since some file systems allocate no blocks for zeros.
  for (; size < minBytes; size += stepBytes) writeAllSync(file, crypto.getRandomValues(new Uint8Array(stepBytes)));
  if (size > maxBytes) file.truncateSync(maxBytes);
}

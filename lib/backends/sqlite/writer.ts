/**
 * Commits the transactions of a database. It blocks while SQLite syncs, so it usually runs in the writer thread.
 *
 * On a full disk, even a removal needs space in the write-ahead log (WAL), and a checkpoint needs space in the file. So
 * each transaction first reserves that space.
 *
 * @module
 */
import { sleep } from "../../platform/async/timers.ts";
import { writeAllSync } from "../../platform/encoding/bytes.ts";
import type { ErrorCode } from "../../platform/errors/error_code.ts";
import { openRegularFile } from "../../platform/files/regular_file.ts";
import { DurableSqlite } from "../../platform/sqlite/durable_sqlite.ts";
import { applyCommands, type Command, type Outcome, type Transaction } from "../../platform/sqlite/group_commit.ts";
import { isFailedSync, isOutOfSpaceError, retryWhileLocked } from "../../platform/sqlite/sqlite.ts";
import { JobStore } from "../store/work/job_store.ts";
import { Batch } from "./batch.ts";
import { Removals } from "./removals.ts";
import { DatabaseTable, PAGE_BYTES } from "./schema.ts";
import { identifyFiles, type Inodes, writeStamp } from "./stamp.ts";

/** Size of the WAL in bytes from which on a writer runs a checkpoint. */
export const MAX_WAL_BYTES = 16 * 1024 * 1024;

/** The kinds of transactions. Their commands call a `Batch`, a `JobStore` and `Removals`. */
export type TransactionKind = "publish" | "work" | "remove";

/**
 * The reserved bytes that each kind of transaction must leave for the kinds listed after it. Prune can only remove
 * events whose jobs have ended.
 */
const HEADROOM_BYTES = { publish: 1024 * 1024, work: 512 * 1024, remove: 0 } as const;

/** Bytes by which the reserve grows at once. */
const RESERVE_STEP_BYTES = 64 * 1024;

/** Number of retries of a removal on a full disk. Its checkpoint fails while a refused publisher runs another one. */
const REMOVAL_RETRIES = 8;

/** Time for which the disk counts as full after a failed transaction, in milliseconds. */
const DISK_FULL_WINDOW_MS = 5000;

/** Opens a database that a `Connection` has checked, and keeps open. */
export function openWriter(path: string): Promise<DatabaseWriter> {
  return retryWhileLocked(() => new DatabaseWriter(path));
}

/** The writing connection to one database. Its methods throw the errors of SQLite and of the system. */
export class DatabaseWriter implements Disposable {
  readonly #path: string;
  readonly #inodes: Inodes;
  readonly #sql: DurableSqlite;
  readonly #table: DatabaseTable;
  readonly #jobs: JobStore;
  readonly #reserve: Deno.FsFile;
  readonly #resources: DisposableStack;
  /** When a worker or prune last found the disk full, on the clock of `performance.now()`. */
  #diskFullAt = -Infinity;

  constructor(path: string) {
    using resources = new DisposableStack();
    this.#path = path;
    this.#inodes = identifyFiles(path);
    this.#reserve = resources.use(openRegularFile(`${path}-run/reserve`, { read: true, write: true }));
    const options = { getFailureMarker: () => `${path}-run/failed`, maxWalBytes: MAX_WAL_BYTES };
    const sql = this.#sql = resources.adopt(new DurableSqlite(path, options), (sql) => sql.close());
    // A copy by VACUUM INTO has another journal mode.
    sql.exec(
      "PRAGMA fullfsync = ON; PRAGMA journal_mode = WAL; PRAGMA cache_size = -8000; PRAGMA temp_store = MEMORY",
    );
    const table = this.#table = new DatabaseTable(sql);
    this.#jobs = new JobStore(sql, {
      isLowOnSpace: () => this.isLowOnSpace(),
      isStored: (id) => table.has(id),
      read: (_group, id) => table.load(table.find(id)),
    });
    this.#resources = resources.move();
  }

  isLowOnSpace(): boolean {
    return performance.now() - this.#diskFullAt < DISK_FULL_WINDOW_MS;
  }

  /** Runs a transaction. It fails if the database stays locked, or the disk is full. */
  async commit(kind: TransactionKind, transaction: Transaction): Promise<Outcome[]> {
    let failedSync: unknown;
    for (let retries = 0;; retries++) {
      try {
        return await retryWhileLocked(() => this.#commitOnce(kind, transaction, retries > 0));
      } catch (error) {
        if (isFailedSync(error)) failedSync = error;
        if (!isOutOfSpaceError(error) || retries === (kind === "remove" ? REMOVAL_RETRIES : 1)) {
          throw kind === "publish" && failedSync !== undefined ? toUnknownOutcome(failedSync) : error;
        }
        if (kind !== "publish") this.#diskFullAt = performance.now();
        if (retries > 0) await sleep(retries);
        this.reclaimSpace(kind);
      }
    }
  }

  #commitOnce(kind: TransactionKind, { commands, sync }: Transaction, isFull: boolean): Outcome[] {
    if (this.#resources.disposed) throw new Error("the bus was closed");
    const sql = this.#sql;
    const beginsEpoch = kind !== "work" && !this.#table.hasEpoch;
    return sql.commit(() => {
      const changesBefore = kind === "work" ? sql.countChanges() : undefined;
      const outcomes = this.#apply(kind, commands, beginsEpoch);
      // An idle worker must not write. A repeated event must, so that SQLite syncs an original that had `sync: false`.
      if (kind === "work" && sql.countChanges() === changesBefore) return outcomes;
      writeStamp(sql, this.#inodes);
      const growth = Math.max(0, sql.readPragma("page_count") * PAGE_BYTES - Deno.lstatSync(this.#path).size);
      const neededBytes = growth + HEADROOM_BYTES[kind];
      // Publishers refill the reserve, but not while this transaction holds the lock.
      resizeReserve(this.#reserve, neededBytes, isFull ? neededBytes : neededBytes + MAX_WAL_BYTES);
      return outcomes;
    }, sync || beginsEpoch);
  }

  #apply(kind: TransactionKind, commands: readonly Command[], beginsEpoch: boolean): Outcome[] {
    if (kind === "work") return this.#jobs.apply(commands);
    if (kind === "remove") return applyCommands(new Removals(this.#table), commands);
    const batch = new Batch(this.#table, this.#jobs, !beginsEpoch);
    const outcomes = applyCommands(batch, commands);
    batch.finish();
    return outcomes;
  }

  /** Tries to empty the WAL. Also frees the part of the reserve that a kind of transaction may use. */
  reclaimSpace(kind: TransactionKind): void {
    // Another writer may take the released space. The next transaction refills the reserve from the space of the WAL.
    for (const reserveBytes of [HEADROOM_BYTES[kind], 0]) {
      resizeReserve(this.#reserve, 0, reserveBytes);
      try {
        this.#sql.checkpoint("TRUNCATE");
        return;
      } catch (error) {
        if (!isOutOfSpaceError(error)) return;
      }
    }
  }

  close(): void {
    this.#resources.dispose();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}

/** SQLite has rolled the transaction back, but the next process may recover it from the WAL. */
function toUnknownOutcome(cause: unknown): Error {
  const message = "the disk has failed to sync, so the event may or may not be stored; check the disk and its space";
  // The caller wraps it in a `BusError`, which names the database and keeps this code.
  return Object.assign(new Error(message, { cause }), { code: "unknown-outcome" satisfies ErrorCode });
}

function resizeReserve(file: Deno.FsFile, minBytes: number, maxBytes: number): void {
  let size = file.seekSync(0, Deno.SeekMode.End);
  for (; size < minBytes; size += RESERVE_STEP_BYTES) {
    // Random bytes, since some file systems allocate no blocks for zeros.
    writeAllSync(file, crypto.getRandomValues(new Uint8Array(RESERVE_STEP_BYTES)));
  }
  if (size > maxBytes) file.truncateSync(maxBytes);
}

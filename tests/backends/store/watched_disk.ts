/**
 * Watches what the stores of this process sync, and makes their commits and syncs fail. It runs no sync of a file, and
 * infers those of SQLite. `tests/system` shows on a real disk that both have their effect.
 */
import { basename, dirname } from "node:path";
import { setImmediate } from "node:timers/promises";
import { DurableSqlite } from "../../../lib/platform/sqlite/durable_sqlite.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { replaceMethod } from "../../support/replace.ts";
import { exists } from "../../support/temporary.ts";

/** The value of `PRAGMA synchronous` from which SQLite syncs each commit that writes. */
export const SYNCHRONOUS_FULL = 2;

/** Bytes at the start of the shared memory that change with each commit which writes. */
const WAL_INDEX_HEADER_BYTES = 48;

/** The result code `SQLITE_IOERR_FSYNC`. */
const FAILED_SYNC = 1034;

/** The ways in which a commit fails. The next process may recover a commit whose sync has failed. */
const COMMIT_FAULTS = {
  "locked": { message: "database is locked", errcode: 5, isStored: false },
  "full disk": { message: "database or disk is full", errcode: 13, isStored: false },
  "no memory": { message: "out of memory", errcode: 7, isStored: false },
  "damage": { message: "database disk image is malformed", errcode: 11, isStored: false },
  "lost sync": { message: "disk I/O error", errcode: FAILED_SYNC, isStored: false },
  "recovered sync": { message: "disk I/O error", errcode: FAILED_SYNC, isStored: true },
} as const;

/** A way in which a commit fails, or the insertion of a row before it, or the sync or the rename of a file. */
export type Fault = keyof typeof COMMIT_FAULTS | "insertion" | "file sync" | "rename";

function isCommitFault(fault: Fault | undefined): fault is keyof typeof COMMIT_FAULTS {
  return fault !== undefined && fault in COMMIT_FAULTS;
}

/** Returns the error with which SQLite reports a fault. */
export function createSqliteError(fault: keyof typeof COMMIT_FAULTS): Error {
  const { message, errcode } = COMMIT_FAULTS[fault];
  return Object.assign(new Error(message), { code: "ERR_SQLITE_ERROR", errcode });
}

/** The disk of this process, until the end of the block. */
export class WatchedDisk implements Disposable {
  /** Whether each commit that has written was synced, in their order. */
  readonly commits: ("synced" | "not synced")[] = [];
  /** The ids and the payloads of the events and the schedules that a synced commit has covered. */
  readonly #syncedRows = new Set<string>();
  /** The paths of the files whose content is synced, and of those whose name is synced. */
  readonly #syncedFiles = new Set<string>();
  readonly #syncedNames = new Set<string>();
  /** The file whose content a hard link shares, by the path of the link. */
  readonly #linkedFiles = new Map<string, string>();
  /** The keys and the producers as of the last synced commit. */
  #syncedLedger = "";
  #plan: { readonly fault: Fault; readonly outcomes: boolean[] } | undefined;
  readonly #replacements = new DisposableStack();

  /** @param countTurns returns the turns of the event loop that the next sync of a file takes */
  constructor(countTurns = () => 0) {
    this.#watchFiles(countTurns);
    this.#watchCommits();
  }

  /** Lets the next operations that a fault concerns fail, each if its entry is `true`. Later ones succeed. */
  plan(fault: Fault, failures: readonly boolean[]): void {
    this.#plan = { fault, outcomes: [...failures] };
  }

  /** Ends the planned failures. */
  repair(): void {
    this.#plan = undefined;
  }

  /** Whether a database has synced the event or the schedule with an id or a payload. */
  hasSyncedRow(idOrPayload: string): boolean {
    return this.#syncedRows.has(idOrPayload);
  }

  /** Whether a database has synced a key or a producer that leads to an event. */
  hasSyncedReceipt(id: string): boolean {
    return this.#syncedLedger.includes(id);
  }

  /** Whether the content and the name of a file are synced. A missing file needs no sync. */
  hasSyncedFile(path: string): boolean {
    const hasSyncedContent = this.#syncedFiles.has(path) || this.#syncedFiles.has(this.#linkedFiles.get(path) ?? path);
    return !exists(path) || (hasSyncedContent && this.#syncedNames.has(path));
  }

  #isFailing(fault: Fault): boolean {
    return this.#plan?.fault === fault && this.#plan.outcomes.shift() === true;
  }

  #watchFiles(countTurns: () => number): void {
    const { linkSync, openSync, renameSync } = Deno;
    this.#replacements.use(replaceMethod(Deno, "openSync", (name, options) => {
      const file = openSync(name, options);
      file.sync = () => this.#syncFile(file, String(name), countTurns());
      return file;
    }));
    this.#replacements.use(replaceMethod(Deno, "linkSync", (file, link) => {
      linkSync(file, link);
      this.#linkedFiles.set(link, file);
    }));
    this.#replacements.use(replaceMethod(Deno, "renameSync", (from, to) => {
      if (basename(dirname(String(to))) === "events" && this.#isFailing("rename")) {
        throw new Error("the disk has failed");
      }
      renameSync(from, to);
      if (this.#syncedFiles.delete(String(from))) this.#syncedFiles.add(String(to));
    }));
  }

  async #syncFile(file: Deno.FsFile, path: string, turns: number): Promise<void> {
    // A sync covers only the names that its directory has at its start.
    const entries = file.statSync().isDirectory ? [...Deno.readDirSync(path)] : [];
    for (let turn = 0; turn <= turns; turn++) await setImmediate();
    if (this.#isFailing("file sync")) throw new Error("the disk has failed");
    this.#syncedFiles.add(path);
    for (const { name } of entries) this.#syncedNames.add(`${path}/${name}`);
  }

  #watchCommits(): void {
    const { run } = Sqlite.prototype;
    const isInsertionFailing = () => this.#isFailing("insertion");
    const commit = (sql: Sqlite) => this.#commit(sql, () => run.call(sql, "COMMIT"));
    this.#replacements.use(replaceMethod(Sqlite.prototype, "run", function (this: Sqlite, statement, ...values) {
      if (this instanceof DurableSqlite) {
        if (statement === "COMMIT") return commit(this);
        if (statement.startsWith("INSERT") && isInsertionFailing()) throw createSqliteError("full disk");
      }
      return run.call(this, statement, ...values);
    }));
  }

  #commit(sql: Sqlite, runCommit: () => number): number {
    const isSynced = sql.readPragma("synchronous") >= SYNCHRONOUS_FULL;
    const fault = this.#plan?.fault;
    if (isCommitFault(fault)) {
      const { errcode, isStored } = COMMIT_FAULTS[fault];
      if ((isSynced || errcode !== FAILED_SYNC) && this.#isFailing(fault)) {
        if (isStored) runCommit();
        throw createSqliteError(fault);
      }
    }
    const before = readWalIndex(sql);
    const changes = runCommit();
    // A commit that writes nothing syncs nothing. One that writes also syncs those of all connections before it.
    if (readWalIndex(sql) === before) return changes;
    this.commits.push(isSynced ? "synced" : "not synced");
    if (isSynced) this.#recordRows(sql);
    return changes;
  }

  #recordRows(sql: Sqlite): void {
    const readTexts = (query: string) => sql.allArrays<string[]>(query).flat();
    const isBus = sql.get("SELECT 1 FROM sqlite_schema WHERE name = 'events'") !== undefined;
    for (const table of isBus ? ["events", "schedules"] : ["schedules"]) {
      for (const text of readTexts(`SELECT id, CAST(payload AS TEXT) FROM ${table}`)) this.#syncedRows.add(text);
    }
    this.#syncedLedger = readTexts("SELECT id FROM keys UNION ALL SELECT progress FROM producers").join();
  }

  [Symbol.dispose](): void {
    this.#replacements.dispose();
  }
}

/** To close the file releases the locks that this process has on it. So no other process may use the database. */
function readWalIndex(sql: Sqlite): string {
  if (!exists(`${sql.path}-shm`)) return "";
  using file = Deno.openSync(`${sql.path}-shm`);
  const header = new Uint8Array(WAL_INDEX_HEADER_BYTES);
  file.readSync(header);
  return header.join();
}

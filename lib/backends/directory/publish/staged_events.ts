/**
 * Joins the event files of a directory to its ledger, so that both change or neither does.
 *
 * The files of a batch are synced in `tmp/`. One transaction then changes the ledger, and lists the files that it has
 * accepted in the table `staged`. From then on any process may do their renames. So a process calls
 * {@linkcode StagedEvents.finish} before it removes another process's file from `tmp/`. Neither an event nor a repeat
 * of it is acknowledged before its rename.
 *
 * @module
 */
import type { Published, PublishResult } from "../../../core/bus/bus.ts";
import { toUnacknowledgedError } from "../../../platform/errors/bus_error.ts";
import { ignoreNotFound, lstatIfExists } from "../../../platform/files/paths.ts";
import { syncPath } from "../../../platform/files/writer.ts";
import { errorReason, tryOrUndefined } from "../../../platform/runtime/errors.ts";
import type { FileInfo } from "../../../platform/runtime/system.ts";
import { catchRefusal } from "../../../platform/sqlite/group_commit.ts";
import type { Sqlite } from "../../../platform/sqlite/sqlite.ts";
import { type Clock, systemClock, toEpochMs } from "../../../platform/time/clock.ts";
import { findOriginal, isCopy, recordOrigin } from "../../store/copies.ts";
import { isEventName, parseNameTime, parseNameTopic } from "../../store/event_name.ts";
import { Ledger } from "../../store/ledger.ts";
import { Producers } from "../../store/producers.ts";
import { checkSubdirectory, statEvent } from "../layout.ts";
import type { DirectoryDatabase, SharedDatabase } from "../work/database.ts";
import {
  type BatchLedger,
  type Decision,
  type Failure,
  isBeingWritten,
  type StagedWrite,
  toPublished,
} from "./event_writer.ts";
import { openStoredEvents } from "./stored_events.ts";

/** A file in `tmp/`. A copy of an event may use its name again, so it has its size and its time in seconds, too. */
type StagedFile = [name: string, version: string];

/** The files of one batch: a list of {@linkcode StagedFile} as JSON. */
interface StagedRow {
  readonly id: number;
  readonly sync: number;
  readonly files: string;
}

/** The staged events of one directory. */
export class StagedEvents implements BatchLedger {
  readonly #database: SharedDatabase;
  readonly #clock: Clock;
  /** The files of a batch that needs no check: this process has seen them renamed, or is about to rename them. */
  #finishedFiles: string | undefined;
  /** The files that the last {@linkcode finish} could not rename. */
  #remaining: ReadonlyMap<string, Failure> = new Map();

  constructor(database: SharedDatabase, clock: Clock = systemClock) {
    this.#database = database;
    this.#clock = clock;
  }

  async decide(writes: readonly StagedWrite[], filesSynced: Promise<void>): Promise<(Decision | undefined)[]> {
    const { bus } = this.#database;
    const sync = writes.some(({ event }) => event.sync !== false);
    let database: DirectoryDatabase | undefined;
    let decisions: Decision[] = [];
    let isCommitted = false;
    let earlierIoErrors = 0;
    try {
      const { sql } = database = await this.#database.create();
      earlierIoErrors = sql.ioErrors;
      const { finished } = this.#renameAll(sql);
      // The rows of earlier batches may go once their renames are on the disk.
      const eventsSynced = finished.some((row) => sync || row.sync) && syncPath(`${bus.path}/events`);
      const tmpSynced = sync && writes.some(({ file }) => file !== undefined) && syncPath(`${bus.path}/tmp`);
      await Promise.all([filesSynced, eventsSynced, tmpSynced]);
      const { id, files } = await database.changeLedger(() => {
        for (const { id } of finished) sql.run("DELETE FROM staged WHERE id = ?", id);
        const staged: StagedFile[] = [];
        decisions = this.#decideAll(sql, writes, staged);
        // A batch of repeats writes a row, too. Its commit then syncs an original that had `sync: false`.
        const files = JSON.stringify(staged);
        return { id: sql.insert("INSERT INTO staged VALUES (NULL, ?, ?)", Number(sync), files), files };
      }, sync);
      isCommitted = true;
      // Events appear in the order of their commits, and the original of a repeat is there when that is answered.
      const { remaining } = this.#renameAll(sql, id);
      this.#finishedFiles = files;
      return decisions.map((decision) => {
        const { result, isStaged } = decision;
        return isStaged || result instanceof Error
          ? decision
          : { ...decision, originalFailure: remaining.get(result.id) };
      });
    } catch (error) {
      const failure = this.#database.toBusError(`publish to ${bus.name}`, error);
      if (isCommitted) return decisions.map(({ isStaged }) => ({ result: toUnacknowledgedError(failure), isStaged }));
      // The next process may recover a commit whose sync has failed, so its files must stay.
      const mayBeCommitted = decisions.length > 0 && database?.sql.ioErrors !== earlierIoErrors;
      const result = mayBeCommitted ? toUnacknowledgedError(failure) : failure;
      return writes.map(({ event }) => event.entry && { result, isStaged: mayBeCommitted });
    }
  }

  /** Asks the ledger about each event. Plain events are staged, too, so that the whole batch keeps its order. */
  #decideAll(sql: Sqlite, writes: readonly StagedWrite[], staged: StagedFile[]): Decision[] {
    const producers = new Producers(sql);
    const ledger = new Ledger(sql, this.#clock, parseNameTime, producers);
    const stored = openStoredEvents(
      this.#database.bus.path,
      (id) => [...staged, ...listStagedFiles(sql)].some(([name]) => name === id),
    );
    const decisions = writes.map(({ event: { entry }, name, file }) => {
      const count = staged.length;
      const append = (): Published => {
        if (file !== undefined && entry !== undefined && isCopy(entry) && parseNameTime(name) !== entry.time) {
          // Another process, or this batch, may have added the copy since its publisher looked for it.
          const original = findOriginal(entry, [], stored, sql);
          if (original !== undefined) return original;
          recordOrigin(sql, entry, name);
        }
        const info = file?.statSync();
        // Prune takes the file of a process that has been stopped for an hour.
        if (info?.nlink === 0) throw new Error(`tmp/${name} has been removed; publish the event again`);
        if (info !== undefined) staged.push([name, formatVersion(info)]);
        return toPublished({ name, file });
      };
      const result: PublishResult = entry ? catchRefusal(() => ledger.publish(entry, append)) : append();
      return { result, isStaged: staged.length > count };
    });
    producers.save(toEpochMs(this.#clock()));
    return decisions;
  }

  recordFailedRename(): void {
    this.#finishedFiles = undefined;
  }

  /**
   * Does the renames that killed processes have left.
   *
   * @returns the staged files that this process cannot rename, by name
   */
  async finish(): Promise<ReadonlyMap<string, Failure>> {
    const database = await this.#database.open();
    if (database === undefined) return new Map();
    const { hasRenamed, remaining } = this.#renameAll(database.sql);
    if (hasRenamed) await syncPath(`${this.#database.bus.path}/events`);
    return this.#remaining = remaining;
  }

  /** @throws {Error} If {@linkcode finish} has left a file in `tmp/` that its writer has given up. */
  checkFinished(): void {
    for (const [name, { error }] of this.#remaining) {
      const path = `${this.#database.bus.path}/tmp/${name}`;
      if (lstatIfExists(path) === undefined || isBeingWritten(path)) continue;
      throw new Error(`tmp/${name} cannot be moved into events/: ${errorReason(error)}`, { cause: error });
    }
  }

  /** Returns the topics of the accepted files that wait for their rename. */
  listTopics(sql: Sqlite): string[] {
    const { path } = this.#database.bus;
    const isWaiting = (name: string) => !statEvent(path, name) && lstatIfExists(`${path}/tmp/${name}`);
    return listStagedFiles(sql).flatMap(([name]) => isWaiting(name) ? parseNameTopic(name) : []);
  }

  /** Renames the files of the batches before one. Returns the rows that have no file left, and the other files. */
  #renameAll(sql: Sqlite, beforeId = Number.MAX_SAFE_INTEGER) {
    const finished: StagedRow[] = [];
    const remaining = new Map<string, Failure>();
    let hasRenamed = false;
    for (const row of sql.all<StagedRow>("SELECT id, sync, files FROM staged WHERE id < ? ORDER BY id", beforeId)) {
      const countBefore = remaining.size;
      for (const [name, version] of row.files === this.#finishedFiles ? [] : parseFiles(row.files)) {
        try {
          hasRenamed = this.#rename(name, version) || hasRenamed;
        } catch (error) {
          // The disk is full, or only its owner may move the file.
          remaining.set(name, { error });
        }
      }
      if (remaining.size > countBefore) continue;
      finished.push(row);
      this.#finishedFiles = row.files;
    }
    return { finished, remaining, hasRenamed };
  }

  /** Publishes a staged file. Returns `false` if it is gone. Another user may have written the row. */
  #rename(name: string, version: string): boolean {
    const busPath = this.#database.bus.path;
    const temporary = `${busPath}/tmp/${name}`;
    const info = lstatIfExists(temporary);
    if (!info?.isFile || statEvent(busPath, name)) return false;
    // A copy of the bus may have kept no times. Another event with the same name has a writer, or another size.
    const isCopied = () => info.size === parseInt(version) && !isBeingWritten(temporary);
    if (formatVersion(info) !== version && !isCopied()) return false;
    for (const subdirectory of ["tmp", "events"] as const) checkSubdirectory(busPath, subdirectory);
    return ignoreNotFound(() => Deno.renameSync(temporary, `${busPath}/events/${name}`) ?? true) ?? false;
  }
}

/** Identifies the content of a file. */
function formatVersion({ size, mtime }: FileInfo): string {
  return `${size} ${Math.floor((mtime?.getTime() ?? 0) / 1000)}`;
}

function listStagedFiles(sql: Sqlite): StagedFile[] {
  return sql.allArrays<[string]>("SELECT files FROM staged").flat().flatMap(parseFiles);
}

/** Parses the column `files`. A name that is not an event's could lead out of the directory. */
function parseFiles(text: string): StagedFile[] {
  return tryOrUndefined(() => JSON.parse(text).filter(([name]: StagedFile) => isEventName(name))) ?? [];
}

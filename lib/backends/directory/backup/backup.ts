/**
 * Brings the backup of a directory up to date, while the bus is in use.
 *
 * 1. Take snapshots of the databases. The next step then misses none of their events, unless prune removes it.
 * 2. Copy the new files. So far, the backup has only gained events.
 * 3. Replace the databases by the snapshots.
 * 4. Remove the files that the bus no longer has.
 *
 * Each step is durable before the next. So after a kill or a power cut, the backup opens. It has the last state of the
 * bus or the present one, and perhaps further events.
 *
 * @module
 */
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { wrapError } from "../../../platform/errors/bus_error.ts";
import { LOCAL_MARKER } from "../../../platform/files/network_file_system.ts";
import { getParentDirectory, ignoreNotFound } from "../../../platform/files/paths.ts";
import type { PinnedPath } from "../../../platform/files/pinned_path.ts";
import { checkPath } from "../../../platform/files/trust.ts";
import {
  copyDirectory,
  copyPermissions,
  copyTime,
  createFile,
  createTemporaryDirectory,
  removeQuietly,
  syncPath,
  TEMPORARY_FILE_PREFIX,
} from "../../../platform/files/writer.ts";
import { errorReason } from "../../../platform/runtime/errors.ts";
import { copyDatabase } from "../../../platform/sqlite/snapshot.ts";
import { DISK_ERROR_REMEDY, isCorrupt } from "../../../platform/sqlite/sqlite.ts";
import { realTime } from "../../../platform/time/clock.ts";
import { createRefusal } from "../../store/backup_refusal.ts";
import { isEventName, mayHaveHeaders } from "../../store/event_name.ts";
import { announceReader } from "../../store/move/exclusion.ts";
import { checkFence } from "../../store/move/fence.ts";
import { checkDatabaseFiles } from "../database_file.ts";
import { readOrCreateIdentity } from "../identity.ts";
import { removeDatabase } from "../index/database.ts";
import { NameSet } from "../index/name_set.ts";
import { checkSubdirectory, isNameInUse, MTIME_GRANULARITY_MS, statEvent, type Subdirectory } from "../layout.ts";
import { hasEventsDirectory } from "../presence.ts";
import { FileCopier } from "./file_copier.ts";
import { markBackup, readLastRun } from "./mark.ts";
import { checkUnused, claimTarget, DATABASES } from "./target.ts";

const SIDECAR_DIRECTORIES = ["headers", "via"] as const;

/** Receives the number of the files that a step has passed. */
type BackupProgress = (phase: "copying" | "cleaning", done: number) => void;

/**
 * Implements `backup` of a directory.
 *
 * @throws {BusError} If the bus cannot be read, or the copy cannot be written. An earlier backup stays usable.
 */
export async function backUpDirectory(bus: PinnedPath, userPath: string, onProgress?: BackupProgress): Promise<void> {
  try {
    if (!hasEventsDirectory(bus.path)) throw createRefusal("the bus has no events/; check the address, or restore it");
    checkSubdirectory(bus.path, "events");
    using _reader = announceReader(bus.path);
    checkFence(bus.path);
    const [from, to] = [Deno.realPathSync(bus.path), checkPath(userPath).path];
    using _lock = await claimTarget(from, to);
    await using backup = new DirectoryBackup(from, to, onProgress);
    await backup.run();
  } catch (error) {
    const reason = isCorrupt(error)
      ? `its work/ is damaged (${errorReason(error)}); ${DISK_ERROR_REMEDY}; otherwise restore work/ from the backup`
      : errorReason(error);
    throw wrapError(error, `cannot back up ${bus.name} to ${userPath}: ${reason}`);
  }
}

/** One run, from a bus into a directory that it has claimed. */
class DirectoryBackup implements AsyncDisposable {
  readonly #from: string;
  readonly #to: string;
  /** A private directory in the backup, for the files that have no name yet. */
  readonly #staging: string;
  readonly #copier: FileCopier;
  readonly #onProgress: BackupProgress | undefined;
  /** The subdirectories that this run has given to the backup. */
  readonly #prepared = new Set<Subdirectory>();
  /** The subdirectories whose databases get a snapshot, in the order in which those are to be installed. */
  readonly #snapshots: Promise<keyof typeof DATABASES | undefined>[] = [];
  readonly #counts = { copying: 0, cleaning: 0 };

  constructor(from: string, to: string, onProgress: BackupProgress | undefined) {
    this.#from = from;
    this.#to = to;
    this.#onProgress = onProgress;
    // A killed run has left them.
    for (const { name } of Deno.readDirSync(to)) {
      if (name.startsWith(TEMPORARY_FILE_PREFIX)) removeQuietly(`${to}/${name}`);
    }
    this.#staging = createTemporaryDirectory(`${to}/backup`);
    this.#copier = new FileCopier(from, to, this.#staging);
  }

  async run(): Promise<void> {
    const [startedAt, lastRunAt] = [realTime.dateNow(), readLastRun(this.#to)];
    await this.#begin();
    await this.#beginSnapshots();
    for (const path of ["pruned", "clock-steps", LOCAL_MARKER]) await this.#copier.copy(path);
    // A reader takes the right to write this file for the right to write the index.
    if (this.#prepare("index")) await this.#copier.copy("index/lock");
    const listings = new Map<Subdirectory, NameSet>();
    // An event moves from `tmp/` to `events/`, and the ledger may have accepted it in the first.
    for (const part of ["cursors", ...SIDECAR_DIRECTORIES, "tmp", "events"] as const) {
      listings.set(part, await this.#copyFiles(part, lastRunAt));
    }
    await this.#copier.commit();
    await this.#installSnapshots();
    for (const [part, names] of [...listings].reverse()) {
      await this.#removeStaleFiles(part, names);
      if (names.unmarkedCount === 0 || lastRunAt === 0 || part === "tmp") continue;
      // The backup has lost an old file, or the clock has made a new one seem old.
      await this.#copyFiles(part, 0);
      await this.#copier.commit();
    }
    // The time tells a restored bus when its last event arrived, and the next backup that this one has not gone on.
    copyTime(`${this.#from}/events`, `${this.#to}/events`);
    markBackup(this.#to, startedAt);
    await Promise.all([syncPath(`${this.#to}/events`), syncPath(this.#to)]);
  }

  /** Makes the directory a backup of this bus, which opens even if it has no events yet. */
  async #begin(): Promise<void> {
    copyDirectory(this.#from, this.#to);
    readOrCreateIdentity(this.#from);
    await this.#copier.copy("id");
    await this.#copier.commit();
    markBackup(this.#to, 0);
    for (const part of ["events", "tmp"] as const) this.#prepare(part);
    await syncPath(this.#to);
  }

  /** Gives a subdirectory of the bus to the backup. Returns whether the bus has it. */
  #prepare(part: Subdirectory): boolean {
    if (this.#prepared.has(part)) return true;
    if (ignoreNotFound(() => checkSubdirectory(this.#from, part)) === undefined) return false;
    copyDirectory(`${this.#from}/${part}`, `${this.#to}/${part}`);
    this.#prepared.add(part);
    return true;
  }

  /** Resolves when the snapshots have begun. Their threads then run beside the copying of the files. */
  async #beginSnapshots(): Promise<void> {
    for (const part of ["work", "index"] as const) {
      const path = `${this.#from}/${DATABASES[part]}`;
      const [file] = this.#prepare(part) ? checkDatabaseFiles(path) : [];
      if (!file?.size) continue;
      createFile(`${this.#staging}/${part}`, "", copyPermissions(file)).close();
      const begun = Promise.withResolvers<void>();
      const snapshot = copyDatabase(path, `${this.#staging}/${part}`, { onBegin: begun.resolve }).then(
        () => part,
        // The next reader rebuilds a damaged index, so that must not keep the events from their backup.
        (error) => part === "index" && isCorrupt(error) ? undefined : Promise.reject(error),
      );
      this.#snapshots.unshift(snapshot);
      await Promise.race([begun.promise, snapshot]);
    }
  }

  /**
   * Copies the new and the changed files of a subdirectory, and returns the names of all its files.
   *
   * @param since the files that have not changed since this time are taken to be in the backup, without a look there
   */
  async #copyFiles(part: Subdirectory, since: number): Promise<NameSet> {
    const names = new NameSet();
    if (!this.#prepare(part)) return names;
    const hasEvents = part === "tmp" || part === "events";
    for await (const { name } of Deno.readDir(`${this.#from}/${part}`)) {
      if (this.#countStep("copying")) await yieldToEventLoop();
      const path = `${part}/${name}`;
      const file = part === "tmp" && !isEventName(name) ? undefined : this.#copier.statSource(path);
      if (file === undefined) continue;
      names.add(name);
      if (Number(file.ctime) + MTIME_GRANULARITY_MS < since || !this.#copier.isOutdated(path, file)) continue;
      // Prune removes an event before its headers. So if the event is still there after this, so were they.
      for (const sidecar of hasEvents && mayHaveHeaders(name) ? SIDECAR_DIRECTORIES : []) {
        const sidecarPath = `${sidecar}/${name}`;
        if (this.#prepare(sidecar) && this.#copier.isOutdated(sidecarPath)) await this.#copier.copy(sidecarPath);
      }
      await this.#copier.copy(path);
      if (this.#copier.isFull) await this.#copier.commit();
    }
    return names;
  }

  async #installSnapshots(): Promise<void> {
    const parts = (await Promise.all(this.#snapshots)).filter((part) => part !== undefined);
    // The subdirectories that came late must not vanish under their files.
    await syncPath(this.#to);
    checkUnused(this.#to);
    // An earlier index would be older than `work/`, and may name erased topics.
    if (!parts.includes("index")) removeDatabase(`${this.#to}/${DATABASES.index}`);
    for (const part of parts) {
      const path = `${this.#to}/${DATABASES[part]}`;
      // A program that has read the backup has left them, and SQLite would apply the log to the new file.
      for (const suffix of ["-wal", "-shm"]) ignoreNotFound(() => Deno.removeSync(path + suffix));
      await syncPath(getParentDirectory(path));
      Deno.renameSync(`${this.#staging}/${part}`, path);
      await syncPath(getParentDirectory(path));
    }
  }

  /** @param names the files of the bus. It marks those that the backup has */
  async #removeStaleFiles(part: Subdirectory, names: NameSet): Promise<void> {
    if (ignoreNotFound(() => checkSubdirectory(this.#to, part)) === undefined) return;
    const isSidecar = part === "headers" || part === "via";
    const isStale = (name: string) =>
      names.mark(name) === "missing"
        ? !(isSidecar && isNameInUse(this.#to, name))
        : part === "tmp" && statEvent(this.#to, name) !== undefined;
    for await (const { name, isDirectory } of Deno.readDir(`${this.#to}/${part}`)) {
      if (this.#countStep("cleaning")) await yieldToEventLoop();
      if (!isDirectory && isStale(name)) ignoreNotFound(() => Deno.removeSync(`${this.#to}/${part}/${name}`));
    }
    // A power cut must not bring back an event without its headers.
    await syncPath(`${this.#to}/${part}`);
  }

  /** Reports one more file, and returns whether it is time to let other work run. */
  #countStep(phase: Parameters<BackupProgress>[0]): boolean {
    this.#onProgress?.(phase, ++this.#counts[phase]);
    return isTimeSliceOver();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.allSettled(this.#snapshots);
    this.#copier[Symbol.dispose]();
    removeQuietly(this.#staging);
  }
}

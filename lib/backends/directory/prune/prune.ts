/**
 * Removes old events from a directory, so that it can be used for years.
 *
 * An event is indexed before its file is removed. So a subscriber that has yet to receive it detects the gap, even
 * if this process is killed before it records the removal. Other indexes detect it from `DIR/pruned`. Several
 * processes may prune at once.
 *
 * @module
 */
import { BusError } from "../../../errors/bus_error.ts";
import { toErrorCode } from "../../../errors/error_code.ts";
import { openLockFile } from "../../../files/locked_file.ts";
import { unlessMissing } from "../../../files/paths.ts";
import { isSame } from "../../../files/plain_file.ts";
import { isCorrupt, isLocked, lacksRoom } from "../../../files/sqlite.ts";
import { syncPath, UNFINISHED } from "../../../files/writer.ts";
import { isDiskFull, messageOf, reasonOf, warn } from "../../../runtime/errors.ts";
import type { EventTable, Row } from "../../../store/event_table.ts";
import {
  type Pruned,
  type PruneOptions,
  type PruneRun,
  Pruning,
  type RunOptions,
} from "../../../store/retention/pruning.ts";
import { listRules, type Rule } from "../../../store/retention/rules.ts";
import { compileUnfinished } from "../../../store/work/unfinished_events.ts";
import {
  fillReserve,
  isFull,
  LOCK_WAIT_MS,
  LOCKED,
  releaseReserve,
  removeDatabase,
  SHARED_FILE,
} from "../index/database.ts";
import type { EventIndex } from "../index/event_index.ts";
import { recordPruned, type Removal } from "../index/last_pruned.ts";
import { refresh, whenUnlocked } from "../index/listing.ts";
import { indexInMemory, sharedIndexPath, trySharedIndex } from "../index/open.ts";
import { checkPart, isNameInUse, type Part } from "../layout.ts";
import { isLinked, mayHaveHeaders } from "../name.ts";
import { removeStaleKeys, type Window } from "../publish/idempotency_key.ts";
import { DirectoryGroupDatabase } from "../work/group_database.ts";

/** Pause for each removed file, in milliseconds. A watch takes as long to handle the removal. */
const REMOVING_REST_MS = 0.06;

/** Age at which a file without an event counts as abandoned by its writer, in milliseconds. */
const ORPHAN_MS = 3_600_000;

/** The name of a temporary file. A user's own files may be beside the subdirectories of a bus. */
const TEMPORARY = new RegExp(`^${UNFINISHED}.*-[0-9a-f-]{36}$`);

/**
 * Removes old events from a directory, as `ollie prune` does, and the files that killed publishers have left in it.
 *
 * @param directory the path of the bus
 * @param options the limits, or rules with limits; without any, all events stay
 * @returns the counts of removed events and bytes
 * @throws {BusError} If there is no bus, or a file cannot be removed. The message counts the events removed before.
 * @throws {RangeError} If a rule can never apply, since earlier rules match all of its events.
 *
 * @example
 * ```ts
 * import { DirectoryBus, prune } from "@ollie/ollie/directory";
 * import assert from "node:assert/strict";
 *
 * const path = Deno.makeTempDirSync();
 * await using bus = new DirectoryBus(path);
 * for (const color of ["red", "green", "blue"]) await bus.publish("color", color);
 * const { events, bytes } = await prune(path, { keep: 1 });
 * assert.deepEqual([events, bytes], [2, 8]);
 *
 * // Alerts stay, and of all other events the newest one.
 * for (const topic of ["alerts.fire", "size"]) await bus.publish(topic, "large");
 * assert.equal((await prune(path, { rules: [{ filter: "alerts.>" }, { keep: 1 }] })).events, 1);
 * ```
 */
export async function prune(directory: string, options: PruneOptions): Promise<Pruned> {
  const { removed } = await pruneOnce(directory, listRules(options), options);
  if (options.dryRun) return removed;
  for (const window of ["minutes", "days"] as const) await pruneKeys(directory, window, options.signal);
  return removed;
}

/** Keeps the shared index open between runs. */
export interface KeptIndex {
  index?: EventIndex;
  /** Whether a run has warned that it cannot record its removals. */
  hasWarned?: boolean;
}

/**
 * Does what {@linkcode prune} does, except for the keys, for a caller that prunes repeatedly.
 *
 * @param bus the directory
 * @param rules the limits
 * @param options how to prune
 * @param kept holds the shared index between runs, since each opening that writes takes an epoch; the caller closes it
 * @throws {BusError} as {@linkcode prune} does
 */
export async function pruneOnce(
  bus: string,
  rules: readonly Rule[],
  options: RunOptions,
  kept?: KeptIndex,
): Promise<PruneRun> {
  const pruning = new DirectoryPruning(bus, options);
  try {
    if (unlessMissing(() => Deno.statSync(bus)) === undefined) throw new Error("there is no such directory");
    if (unlessMissing(() => checkPart(bus, "events")) === undefined) {
      throw new Error("it is not a bus, since it has no events/");
    }
    // Remove the orphans first. They may take the space that the index needs.
    if (!options.isQuick) {
      await pruning.removeOrphans();
      // The delayed events stay, but killed publishers may have left files beside them.
      if (unlessMissing(() => checkPart(bus, "later")) !== undefined) {
        await new DirectoryPruning(`${bus}/later`, options).removeOrphans();
      }
    }
    await pruning.removeEvents(rules, kept);
  } catch (error) {
    pruning.fail(bus, isLocked(error) ? LOCKED : reasonOf(error, bus), error);
  }
  return pruning;
}

/**
 * Removes the expired idempotency keys of one window.
 *
 * @returns the number of removed files
 * @throws {BusError} If their directory cannot be read.
 */
export async function pruneKeys(bus: string, window: Window, signal?: AbortSignal): Promise<number> {
  try {
    return await removeStaleKeys(bus, window, signal);
  } catch (error) {
    throw new BusError(toErrorCode(error), `cannot prune ${bus}: ${reasonOf(error, bus)}`, { cause: error });
  }
}

/** One run over one directory. */
class DirectoryPruning extends Pruning {
  /** The shared index, which records the removals. */
  #shared: EventIndex | undefined;
  /** Whether the shared index is to be created as soon as there is space for it. */
  #lacksIndex = false;
  /** Why some removals are not in `DIR/pruned`; otherwise `undefined`. */
  #unrecorded: string | undefined;
  readonly #bus: string;
  /** The directories from which files were removed, as they were at the first removal. */
  readonly #parts = new Map<Part, Deno.FileInfo>();

  constructor(bus: string, options: RunOptions) {
    super(options);
    this.#bus = bus;
  }

  /** Removes the files that killed writers have left, and the sidecar files of events that were removed by hand. */
  async removeOrphans(): Promise<void> {
    const before = this.timeSlice.worked;
    this.removed.orphans = await this.#removeOrphansIn("tmp", () => true);
    await this.#removeOrphansIn(".", (name) => TEMPORARY.test(name));
    await this.#removeOrphansIn("recurring", (name) => name.startsWith(UNFINISHED));
    for (const part of ["via", "headers"] as const) {
      await this.#removeOrphansIn(part, (name) => {
        return unlessMissing(() => Deno.lstatSync(`${this.#bus}/events/${name}`)) === undefined;
      });
    }
    this.removing += this.timeSlice.worked - before;
  }

  async #removeOrphansIn(part: Part, isOrphan: (name: string) => boolean): Promise<number> {
    const directory = `${this.#bus}/${part}`;
    if (unlessMissing(() => checkPart(this.#bus, part)) === undefined) return 0;
    let count = 0;
    for await (const { name, isFile } of Deno.readDir(directory)) {
      await this.step();
      const mayRemove = (isFile || name.startsWith(UNFINISHED)) && isOrphan(name);
      const info = mayRemove ? unlessMissing(() => Deno.lstatSync(`${directory}/${name}`)) : undefined;
      // A time far in the future is from a clock that was wrong.
      if (!info?.mtime || Math.abs(Date.now() - info.mtime.getTime()) < ORPHAN_MS) continue;
      this.#remove(part, name);
      count++;
    }
    return count;
  }

  async removeEvents(rules: readonly Rule[], kept: KeptIndex | undefined): Promise<void> {
    this.#shared = kept?.index;
    let index: EventIndex | undefined;
    try {
      index = await this.timeSlice.waiting(this.#freshIndex());
      await this.applyRules(index, rules);
      if (this.#unrecorded !== undefined && !kept?.hasWarned) {
        if (kept !== undefined) kept.hasWarned = true;
        warn({
          message: `cannot write ${this.#bus}/pruned: ${this.#unrecorded}; ` +
            "subscribers without the shared index get no gap error for events that they have not seen",
        });
      }
      if (this.#shared?.database.directory === undefined || this.options.dryRun) return;
      fillReserve(this.#shared.database.directory);
      const forgetTopics = (shared: EventIndex) => shared.database.write(() => shared.forgetOldTopics());
      while (this.#shared.hasOldTopics && await this.#record(forgetTopics)) await this.step();
    } catch (error) {
      if (!isCorrupt(error)) throw error;
      this.#giveUpIndex();
      throw new Error("its index was damaged, and has been removed; prune again", { cause: error });
    } finally {
      if (index !== this.#shared) index?.database.close();
      if (kept === undefined) this.#shared?.database.close();
      else kept.index = this.#shared;
    }
  }

  /** Returns an index that has all events. If the shared one has no space for them, it is one in memory. */
  async #freshIndex(): Promise<EventIndex> {
    const { signal, onProgress } = this.options;
    const refreshed = async (index: EventIndex) => {
      await refresh(index, { signal, onProgress: (_, done, total) => onProgress?.({ doing: "looking", done, total }) });
      return index;
    };
    for (const attempt of ["first", "with the reserve"]) {
      try {
        this.#shared ??= await trySharedIndex(this.#bus);
        if (this.#shared !== undefined) return await refreshed(this.#shared);
        break;
      } catch (error) {
        if (isCorrupt(error)) this.#giveUpIndex();
        else if (!lacksRoom(error)) throw error;
        else if (attempt === "first" && !this.options.dryRun) this.#releaseReserve();
        else if (this.#shared === undefined && isFull(this.#bus)) this.#giveUpIndex();
        else if (this.#shared === undefined) throw error;
        // Indexing all events would use the disk space that the tombstones need.
        if (this.#shared !== undefined) break;
      }
    }
    return await refreshed(indexInMemory(this.#bus));
  }

  /** The directory of the shared index, if there is one. */
  get #indexPath(): string | undefined {
    try {
      const path = sharedIndexPath(this.#bus);
      return path !== undefined && Deno.lstatSync(path).isDirectory ? path : undefined;
    } catch {
      // It is missing.
      return undefined;
    }
  }

  #releaseReserve(): void {
    const path = this.#indexPath;
    if (path !== undefined) releaseReserve(path, "prune");
  }

  /** Removes a shared index that cannot record the removals. Subscribers then detect that their positions are lost. */
  #giveUpIndex(): void {
    if (this.options.dryRun) return;
    const path = this.#indexPath;
    if (this.#shared !== undefined) this.#shared.database.discard();
    else if (path !== undefined) removeDatabase(`${path}/${SHARED_FILE}`);
    this.#shared = undefined;
    this.#lacksIndex = true;
  }

  protected async findUnfinished(index: EventTable, opened: DisposableStack): Promise<(row: Row) => boolean> {
    try {
      const { sql } = opened.use(await DirectoryGroupDatabase.open(this.#bus));
      return compileUnfinished(sql, this.#shared ?? index);
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return () => false;
      throw new Error(`cannot read its work groups: ${messageOf(error)}`, { cause: error });
    }
  }

  /** Indexes some events, removes their files, and writes their tombstones. On a full disk, it does so with fewer at a time. */
  protected async removeSlice(slice: readonly Row[], index: EventTable, total: number | undefined): Promise<void> {
    const { signal, onProgress } = this.options;
    const names = slice.map(({ id }) => id);
    if (index !== this.#shared && !await this.#record((shared) => shared.add(names))) {
      this.#releaseReserve();
      if (slice.length > 1) {
        await this.removeSlice(slice.slice(0, slice.length >> 1), index, total);
        return await this.removeSlice(slice.slice(slice.length >> 1), index, total);
      }
      if (this.#shared !== undefined && !isFull(this.#bus)) throw new Error("its index cannot be written");
      if (this.#shared !== undefined) this.#giveUpIndex();
    }
    const before = this.timeSlice.worked;
    const removals = this.options.dryRun ? [] : slice.flatMap(({ id: name, seq }) => {
      const info = unlessMissing(() => Deno.lstatSync(`${this.#bus}/events/${name}`));
      return info === undefined ? [] : { name, seq, time: info.ctime?.getTime() ?? 0 };
    });
    const obstacle = await this.#recordPruned(removals, index);
    const removed: string[] = [];
    let sinceRest = 0;
    try {
      for (const { id: name, bytes } of slice) {
        signal?.throwIfAborted();
        onProgress?.({ doing: "removing", done: this.removed.events, total });
        if (!this.#remove("events", name)) continue;
        removed.push(name);
        this.removed.events++;
        this.removed.bytes += bytes;
        const rest = this.timeSlice.turn(++sinceRest * REMOVING_REST_MS);
        if (rest === undefined) continue;
        sinceRest = 0;
        await rest;
      }
    } finally {
      await this.#removeSidecars(removed);
      // On a full disk, there may be space now.
      if (obstacle !== undefined) this.#unrecorded = await this.#recordPruned(removals, index);
      // If there is no space for the record, the next listing adds the tombstones.
      if (this.#shared !== undefined) await this.#record((shared) => shared.remove(names));
      this.removing += this.timeSlice.worked - before;
    }
  }

  /** Records removals in `DIR/pruned`. Returns the reason if the disk is full, or this user may not write the file. */
  async #recordPruned(removals: readonly Removal[], index: EventTable): Promise<string | undefined> {
    if (removals.length === 0) return undefined;
    const directory = this.#shared?.database.directory;
    try {
      // Another prune must not replace this record by an older one.
      using _lock = directory === undefined ? undefined : await openLockFile(`${directory}/lock`, LOCK_WAIT_MS);
      await this.timeSlice.waiting(recordPruned(this.#bus, removals, (name) => index.findSeq(name)));
    } catch (error) {
      if (!isDiskFull(error) && !(error instanceof Deno.errors.PermissionDenied)) throw error;
      return reasonOf(error, this.#bus);
    }
  }

  /** Removes the sidecar files of removed events. A power cut must not bring back an event without them. */
  async #removeSidecars(removed: readonly string[]): Promise<void> {
    const names = removed.filter(mayHaveHeaders);
    if (names.length === 0 || this.options.dryRun) return;
    await this.timeSlice.waiting(syncPath(`${this.#bus}/events`));
    for (const name of names) {
      // A link may have copied the event again meanwhile.
      if (isNameInUse(this.#bus, name)) continue;
      if (isLinked(name)) this.#remove("via", name);
      this.#remove("headers", name);
      await this.timeSlice.turn();
    }
  }

  /** Changes the shared index. Returns whether there was space for that. */
  async #record(change: (shared: EventIndex) => void): Promise<boolean> {
    try {
      if (this.#lacksIndex) this.#shared ??= await trySharedIndex(this.#bus);
      this.#lacksIndex = false;
      const shared = this.#shared;
      if (shared !== undefined && !this.options.dryRun) await whenUnlocked(shared, () => change(shared));
      return true;
    } catch (error) {
      if (lacksRoom(error)) return false;
      throw error;
    }
  }

  /** Removes a file, unless it is missing. Returns whether it was there. */
  #remove(part: Part, name: string): boolean {
    if (this.options.dryRun) return true;
    return unlessMissing(() => {
      // Check immediately before the removal. The files in another directory must not be removed.
      const info = checkPart(this.#bus, part);
      const first = this.#parts.get(part) ?? info;
      if (!isSame(info, first)) throw new Error(`${this.#bus}/${part} has been replaced by another directory`);
      this.#parts.set(part, info);
      Deno.removeSync(`${this.#bus}/${part}/${name}`, { recursive: name.startsWith(UNFINISHED) });
      return true;
    }) ?? false;
  }
}

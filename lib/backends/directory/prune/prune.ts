/**
 * Removes old events from a directory, so that it can be used for years.
 *
 * An event is numbered before its file is removed. So a subscriber that has yet to receive it learns of the gap, even if
 * this process is killed before it records the removal. Other indexes learn of it from `DIR/pruned`. Several
 * processes may prune at once.
 *
 * @module
 */
import { BusError } from "../../../bus/errors.ts";
import { timeAt } from "../../../bus/event/time.ts";
import { warn } from "../../../bus/subscription/subscription.ts";
import { TimeSlice } from "../../../internal/async/event_loop.ts";
import { isDiskFull, reasonOf } from "../../../internal/errors.ts";
import { openLockFile } from "../../../internal/files/locked_file.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { isSame } from "../../../internal/files/plain_file.ts";
import { syncPath, UNFINISHED } from "../../../internal/files/writer.ts";
import { isLocked, lacksRoom } from "../../../internal/sqlite.ts";
import {
  fillReserve,
  isDamaged,
  isFull,
  LOCK_WAIT_MS,
  LOCKED,
  releaseReserve,
  removeDatabase,
  SHARED_FILE,
} from "../index/database.ts";
import type { EventIndex, Row } from "../index/event_index.ts";
import { recordPruned, type Removal } from "../index/last_pruned.ts";
import { refresh, whenUnlocked } from "../index/listing.ts";
import { indexInMemory, sharedIndexPath, trySharedIndex } from "../index/open.ts";
import { checkPart, isNameInUse, type Part } from "../layout.ts";
import { isLinked, keyBefore, mayHaveHeaders } from "../name.ts";
import { unfinishedEvents } from "../work/unfinished_events.ts";

/** Limits of a directory. An event over any of them is removed, unless it is the retained one of its topic. */
export interface PruneLimits {
  /**
   * Maximum age of an event in milliseconds. Both the date in its name and the time of the last write to its file must
   * be older. So a new event of a publisher whose clock is behind stays.
   */
  readonly olderThanMs?: number;
  /** Maximum number of events. The newest stay. */
  readonly keep?: number;
  /** Maximum bytes of all payloads together. The newest events stay. */
  readonly maxBytes?: number;
  /** Whether the last event of each topic stays, even beyond the limits. `@default {false}` */
  readonly keepLatest?: boolean;
}

/** Limits and options of {@linkcode prune}. */
export interface PruneOptions extends PruneLimits {
  /**
   * Whether to remove events that a work group has not finished, too. Their jobs are then dead.
   *
   * @default {false}
   */
  readonly force?: boolean;
  /**
   * Whether to count the events that exceed the limits, and remove none.
   *
   * @default {false}
   */
  readonly dryRun?: boolean;
  /** Stops early when aborted. The result counts what was removed before. */
  readonly signal?: AbortSignal;
  /** Receives the progress, once for each file. */
  readonly onProgress?: (progress: PruneProgress) => void;
}

/** Progress of a run. */
export interface PruneProgress {
  /** The current phase. */
  readonly doing: "looking" | "removing";
  /** Number of files that this phase has handled. */
  readonly done: number;
  /** Number of files in this phase, if known. */
  readonly total: number | undefined;
}

/** The events that were removed, or would be with `dryRun`. */
export interface Pruned {
  /** Number of events. */
  readonly events: number;
  /** Bytes of their payloads. */
  readonly bytes: number;
  /** Number of files in `tmp/` that killed writers have left. */
  readonly orphans: number;
  /** Number of events that are dated in the future. They stay until their time has come. */
  readonly ahead: number;
  /** Number of events beyond the limits that stay, since a work group has not finished them. */
  readonly unfinished: number;
  /** Number of events beyond the limits that stay, since they are the retained ones of their topics. */
  readonly retained: number;
}

/** Number of events that are read from the index and removed at once. */
const SLICE = 256;

const ALL = Number.MAX_SAFE_INTEGER;

/** Rest for each removed file, in milliseconds. A watch takes as long to handle the removal. */
const REMOVING_REST_MS = 0.06;

/** Minimum age of a file without an event, in milliseconds, for its writer not to need it any more. */
const ORPHAN_MS = 3_600_000;

/**
 * Removes old events from a directory, as `ollie prune` does, and the files that killed publishers have left in it.
 *
 * @param directory the path of the bus
 * @param options the limits; without any, all events stay
 * @returns what has been removed
 * @throws {BusError} If there is no bus, or a file cannot be removed. The message counts the events removed before.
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
 * ```
 */
export async function prune(directory: string, options: PruneOptions): Promise<Pruned> {
  const { events, bytes, orphans, ahead, unfinished, retained } = await pruneOnce(directory, options);
  return { events, bytes, orphans, ahead, unfinished, retained };
}

/** The shared index, while no run uses it. */
export interface KeptIndex {
  index?: EventIndex;
  /** Whether a run has warned that it cannot record its removals. */
  hasWarned?: boolean;
}

/** The result of a run, and its cost. */
export interface PruneRun extends Pruned {
  /** Number of events that are left, without those dated in the future. */
  readonly left: number;
  /** Time that this process has worked, in milliseconds, without the removing itself. */
  readonly looked: number;
}

/**
 * Does what {@linkcode prune} does, for a caller that prunes again and again.
 *
 * @param bus the directory
 * @param options the limits, and how to prune
 * @param kept holds the shared index between runs, since each opening that writes takes an epoch; the caller closes it
 * @throws {BusError} as {@linkcode prune} does
 */
export async function pruneOnce(bus: string, options: PruneOptions, kept?: KeptIndex): Promise<PruneRun> {
  const pruning = new Pruning(bus, options);
  try {
    if (unlessMissing(() => Deno.statSync(bus)) === undefined) throw new Error("there is no such directory");
    if (unlessMissing(() => checkPart(bus, "events")) === undefined) {
      throw new Error("it is not a bus, since it has no events/");
    }
    // Remove the orphans first. They may take the room that the index needs.
    await pruning.removeOrphans();
    // The delayed events stay, but killed publishers may have left files beside them.
    if (unlessMissing(() => checkPart(bus, "later")) !== undefined) {
      await new Pruning(`${bus}/later`, options).removeOrphans();
    }
    await pruning.removeEvents(kept);
  } catch (error) {
    if (!options.signal?.aborted) {
      const { events } = pruning.removed;
      const before = events === 0 ? "" : `; ${events} events were removed before that`;
      const reason = isLocked(error) ? LOCKED : reasonOf(error, bus);
      throw new BusError(`cannot prune ${bus}: ${reason}${before}`, { cause: error });
    }
  }
  const { removed, total, looked } = pruning;
  return { ...removed, left: total - removed.events, looked };
}

/** One run over one directory. */
class Pruning {
  /** The counts so far. */
  readonly removed = { events: 0, bytes: 0, orphans: 0, ahead: 0, unfinished: 0, retained: 0 };
  /** Number of events before the run, without those dated in the future. */
  total = 0;
  /** The shared index, which records the removals. */
  #shared: EventIndex | undefined;
  /** Whether the shared index is to be created as soon as there is room for it. */
  #lacksIndex = false;
  /** Why some removals are not in `DIR/pruned`, if that is so. */
  #unrecorded: string | undefined;
  readonly #bus: string;
  readonly #options: PruneOptions;
  readonly #timeSlice = new TimeSlice();
  /** Time spent on removing, in milliseconds. */
  #removing = 0;
  /** The directories from which files were removed, as they were at the first removal. */
  readonly #parts = new Map<Part, Deno.FileInfo>();
  #looks = 0;

  constructor(bus: string, options: PruneOptions) {
    this.#bus = bus;
    this.#options = options;
  }

  /** Time that this process has worked, in milliseconds, without the removing itself. */
  get looked(): number {
    return this.#timeSlice.worked - this.#removing;
  }

  /**
   * Removes the files that killed writers have left, old keys, and files that accompanied events which were removed by
   * hand.
   */
  async removeOrphans(): Promise<void> {
    this.removed.orphans = await this.#removeOrphansIn("tmp", () => true);
    await this.#removeOrphansIn("keys", () => true);
    await this.#removeOrphansIn("recurring", (name) => name.startsWith(UNFINISHED));
    for (const part of ["via", "headers"] as const) {
      await this.#removeOrphansIn(part, (name) => {
        return unlessMissing(() => Deno.lstatSync(`${this.#bus}/events/${name}`)) === undefined;
      });
    }
  }

  async #removeOrphansIn(part: Part, isOrphan: (name: string) => boolean): Promise<number> {
    const directory = `${this.#bus}/${part}`;
    if (unlessMissing(() => checkPart(this.#bus, part)) === undefined) return 0;
    let count = 0;
    for await (const { name, isFile } of Deno.readDir(directory)) {
      await this.#looked();
      const mayRemove = (isFile || part === "recurring") && isOrphan(name);
      const info = mayRemove ? unlessMissing(() => Deno.lstatSync(`${directory}/${name}`)) : undefined;
      if (info === undefined || Date.now() - (info.mtime?.getTime() ?? Infinity) < ORPHAN_MS) continue;
      this.#remove(part, name);
      count++;
    }
    return count;
  }

  async removeEvents(kept: KeptIndex | undefined): Promise<void> {
    this.#shared = kept?.index;
    let index: EventIndex | undefined;
    try {
      index = await this.#timeSlice.waiting(this.#freshIndex());
      await this.#removeFrom(index);
      if (this.#unrecorded !== undefined && !kept?.hasWarned) {
        if (kept !== undefined) kept.hasWarned = true;
        warn({
          message: `cannot write ${this.#bus}/pruned: ${this.#unrecorded}; ` +
            "subscribers without the shared index get no gap error for events that they have not seen",
        });
      }
      if (this.#shared?.database.directory === undefined || this.#options.dryRun) return;
      fillReserve(this.#shared.database.directory);
      await this.#record((shared) => shared.forgetOldTopics());
    } catch (error) {
      if (!isDamaged(error)) throw error;
      this.#giveUpIndex();
      throw new Error("its index was damaged, and has been removed; prune again", { cause: error });
    } finally {
      if (index !== this.#shared) index?.database.close();
      if (kept === undefined) this.#shared?.database.close();
      else kept.index = this.#shared;
    }
  }

  /** Returns an index that has all events. If the shared one has no room for them, it is one in memory. */
  async #freshIndex(): Promise<EventIndex> {
    const { signal, onProgress } = this.#options;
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
        if (isDamaged(error)) this.#giveUpIndex();
        else if (!lacksRoom(error)) throw error;
        else if (attempt === "first" && !this.#options.dryRun) this.#releaseReserve();
        else if (this.#shared === undefined && isFull(this.#bus)) this.#giveUpIndex();
        else if (this.#shared === undefined) throw error;
        // To number all events would take the room that the records of the removals need.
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

  /** Removes a shared index that cannot record the removals. Subscribers then learn that their positions are lost. */
  #giveUpIndex(): void {
    if (this.#options.dryRun) return;
    const path = this.#indexPath;
    if (this.#shared !== undefined) this.#shared.database.discard();
    else if (path !== undefined) removeDatabase(`${path}/${SHARED_FILE}`);
    this.#shared = undefined;
    this.#lacksIndex = true;
  }

  /** Finds the key of the last event that is over `keep` or `maxBytes`, among those dated before a key. */
  async #findExcess(index: EventIndex, now: string): Promise<{ readonly lastOver: string; readonly upTo: number }> {
    const { keep = Infinity, maxBytes = Infinity } = this.#options;
    // The totals and the rows must agree. Otherwise the events that another prune removes meanwhile would count twice.
    using _snapshot = index.database.snapshot();
    let { events, bytes, upTo } = index.totals();
    for (const rows of pagesOf(index, now, upTo)) {
      this.removed.ahead += rows.length;
      for (const row of rows) bytes -= row.bytes;
      await this.#looked();
    }
    this.total = events -= this.removed.ahead;
    let lastOver = "";
    for (const rows of pagesOf(index, "", upTo)) {
      for (const row of rows) {
        if (row.key >= now || (events <= keep && bytes <= maxBytes)) return { lastOver, upTo };
        lastOver = row.key;
        events--;
        bytes -= row.bytes;
      }
      await this.#looked();
    }
    return { lastOver, upTo };
  }

  async #removeFrom(index: EventIndex): Promise<void> {
    const { olderThanMs, keep = Infinity, maxBytes = Infinity, keepLatest, force } = this.#options;
    const oldest = olderThanMs === undefined ? 0 : Math.max(0, Date.now() - olderThanMs);
    const oldestKey = keyBefore(timeAt(oldest));
    // If the events of a clock that is ahead counted as the newest, those of all other publishers would be removed.
    const now = keyBefore(timeAt(Date.now() + 1));
    const { lastOver, upTo } = await this.#findExcess(index, now);
    const excess = olderThanMs === undefined && maxBytes === Infinity ? this.total - keep : undefined;

    using opened = new DisposableStack();
    let stays: ((row: Row) => "unfinished" | "latest" | undefined) | undefined;
    for (const rows of pagesOf(index, "", upTo)) {
      const slice: Row[] = [];
      let isDone = false;
      for (const row of rows) {
        const isOver = row.key <= lastOver;
        if ((isDone = row.key >= now || (!isOver && row.key >= oldestKey))) break;
        if (!isOver && this.#isWrittenSince(row.name, oldest)) continue;
        if (row.isRetained) {
          // An event that clears a topic may go once the earlier ones are gone.
          if (row.bytes === 0 && slice.length > 0) await this.#removeSlice(slice.splice(0), index, excess);
          if (index.isInForce(row)) {
            this.removed.retained++;
            continue;
          }
        }
        if (stays === undefined) {
          const unfinished = opened.use(force ? undefined : await unfinishedEvents(this.#shared ?? index));
          stays = (row) =>
            keepLatest && index.isLatest(row) ? "latest" : unfinished?.has(row.name) ? "unfinished" : undefined;
        }
        const reason = stays(row);
        if (reason === "unfinished") this.removed.unfinished++;
        else if (reason === undefined) slice.push(row);
      }
      if (slice.length > 0) await this.#removeSlice(slice, index, excess);
      if (isDone) return;
      await this.#looked();
    }
  }

  #isWrittenSince(name: string, time: number): boolean {
    return (unlessMissing(() => Deno.lstatSync(`${this.#bus}/events/${name}`))?.mtime?.getTime() ?? 0) >= time;
  }

  /** Numbers some events, removes them, and records that. On a full disk, it does so with fewer at a time. */
  async #removeSlice(slice: readonly Row[], index: EventIndex, total: number | undefined): Promise<void> {
    const { signal, onProgress } = this.#options;
    const names = slice.map(({ name }) => name);
    if (index !== this.#shared && !await this.#record((shared) => shared.add(names))) {
      this.#releaseReserve();
      if (slice.length > 1) {
        await this.#removeSlice(slice.slice(0, slice.length >> 1), index, total);
        return await this.#removeSlice(slice.slice(slice.length >> 1), index, total);
      }
      if (this.#shared !== undefined && !isFull(this.#bus)) throw new Error("its index cannot be written");
      if (this.#shared !== undefined) this.#giveUpIndex();
    }
    const before = this.#timeSlice.worked;
    const removals = this.#options.dryRun ? [] : slice.flatMap(({ name, seq }) => {
      const info = unlessMissing(() => Deno.lstatSync(`${this.#bus}/events/${name}`));
      return info === undefined ? [] : { name, seq, time: info.ctime?.getTime() ?? 0 };
    });
    const obstacle = await this.#recordPruned(removals, index);
    const removed: string[] = [];
    let sinceRest = 0;
    try {
      for (const { name, bytes } of slice) {
        signal?.throwIfAborted();
        onProgress?.({ doing: "removing", done: this.removed.events, total });
        if (!this.#remove("events", name)) continue;
        removed.push(name);
        this.removed.events++;
        this.removed.bytes += bytes;
        const rest = this.#timeSlice.turn(++sinceRest * REMOVING_REST_MS);
        if (rest === undefined) continue;
        sinceRest = 0;
        await rest;
      }
    } finally {
      await this.#removeSidecars(removed);
      // On a full disk, there may be room now.
      if (obstacle !== undefined) this.#unrecorded = await this.#recordPruned(removals, index);
      // If there is no room for the record, the next listing makes up for it.
      if (this.#shared !== undefined) await this.#record((shared) => shared.remove(names));
      this.#removing += this.#timeSlice.worked - before;
    }
  }

  /** Records removals in `DIR/pruned`. Returns the reason if the disk is full, or this user may not write the file. */
  async #recordPruned(removals: readonly Removal[], index: EventIndex): Promise<string | undefined> {
    if (removals.length === 0) return undefined;
    const directory = this.#shared?.database.directory;
    try {
      // Another prune must not replace this record by an older one.
      using _lock = directory === undefined ? undefined : await openLockFile(`${directory}/lock`, LOCK_WAIT_MS);
      await this.#timeSlice.waiting(recordPruned(this.#bus, removals, (name) => index.seqOf(name)));
    } catch (error) {
      if (!isDiskFull(error) && !(error instanceof Deno.errors.PermissionDenied)) throw error;
      return reasonOf(error, this.#bus);
    }
  }

  /** Removes the sidecar files of removed events. A power cut must not bring back an event without them. */
  async #removeSidecars(removed: readonly string[]): Promise<void> {
    const names = removed.filter(mayHaveHeaders);
    if (names.length === 0 || this.#options.dryRun) return;
    await this.#timeSlice.waiting(syncPath(`${this.#bus}/events`));
    for (const name of names) {
      // A link may have copied the event again meanwhile.
      if (isNameInUse(this.#bus, name)) continue;
      if (isLinked(name)) this.#remove("via", name);
      this.#remove("headers", name);
      await this.#timeSlice.turn();
    }
  }

  /** Changes the shared index. Returns whether there was room for that. */
  async #record(change: (shared: EventIndex) => void): Promise<boolean> {
    try {
      if (this.#lacksIndex) this.#shared ??= await trySharedIndex(this.#bus);
      this.#lacksIndex = false;
      const shared = this.#shared;
      if (shared !== undefined && !this.#options.dryRun) await whenUnlocked(shared, () => change(shared));
      return true;
    } catch (error) {
      if (lacksRoom(error)) return false;
      throw error;
    }
  }

  /** Removes a file, unless it is missing. Returns whether it was there. */
  #remove(part: Part, name: string): boolean {
    if (this.#options.dryRun) return true;
    return unlessMissing(() => {
      // Check immediately before the removal. The files in another directory must not be removed.
      const info = checkPart(this.#bus, part);
      const first = this.#parts.get(part) ?? info;
      if (!isSame(info, first)) throw new Error(`${this.#bus}/${part} has been replaced by another directory`);
      this.#parts.set(part, info);
      Deno.removeSync(`${this.#bus}/${part}/${name}`, { recursive: part === "recurring" });
      return true;
    }) ?? false;
  }

  /** Counts one more file, and rests if the time slice is over. */
  #looked(): Promise<void> | undefined {
    const { signal, onProgress } = this.#options;
    signal?.throwIfAborted();
    onProgress?.({ doing: "looking", done: ++this.#looks, total: undefined });
    return this.#timeSlice.turn();
  }
}

/** Returns the stored events after a key and up to a number, by date. */
function* pagesOf(index: EventIndex, key: string, upTo: number): Generator<Row[]> {
  for (let after: string | undefined = key; after !== undefined;) {
    const rows: Row[] = index.afterKey(after, { filters: [">"], upTo, removedAfter: ALL, limit: SLICE });
    yield rows;
    after = rows[SLICE - 1]?.key;
  }
}

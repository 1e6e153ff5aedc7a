/**
 * Removes old events from a directory, so that it can be used for years.
 *
 * Before an event is removed, `DIR/pruned` records it. So a subscriber that resumes from before the event learns of the
 * gap, even if this process is killed in between. Subscribers that keep up notice nothing.
 *
 * @module
 */
import { BusError } from "../../../bus/errors.ts";
import { reasonOf } from "../../../internal/errors.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { isSame } from "../../../internal/files/plain_file.ts";
import { isLinked, mayHaveHeaders } from "../names/name.ts";
import { type PruneCandidate, PruneCandidates, type PruneLimits } from "./candidates.ts";
import { TimeSlice, type Waiting } from "../../../internal/async/event_loop.ts";
import { checkPart, type Part } from "../layout.ts";
import { TombstonesWriter } from "./tombstones_file.ts";
import { unfinishedEvents } from "../work/unfinished_events.ts";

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
}

/** Options of {@linkcode pruneOnce}. */
export interface PruneRunOptions extends PruneOptions {
  /**
   * Whether the caller will soon prune again. Then prune does not write `DIR/pruned` once more at the end, and does not
   * count the bytes.
   */
  readonly isRepeated?: boolean;
}

/** Maximum number of events that are recorded at once before they are removed. With long names, 5000 take 30 ms. */
const SLICE = 5000;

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
 * @throws {BusError} If there is no bus, or a file cannot be removed. The message counts the events removed before. If
 * another process prunes the directory, the cause is a `Deno.errors.Busy`.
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
  const { events, bytes, orphans, ahead, unfinished } = await pruneOnce(directory, options);
  return { events, bytes, orphans, ahead, unfinished };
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
 * @throws {BusError} as {@linkcode prune} does
 */
export async function pruneOnce(bus: string, options: PruneRunOptions): Promise<PruneRun> {
  const candidates = new PruneCandidates(bus, options, options.isRepeated);
  const pruning = new Pruning(bus, options);
  try {
    if (unlessMissing(() => Deno.statSync(bus)) === undefined) throw new Error("there is no such directory");
    if (unlessMissing(() => checkPart(bus, "events")) === undefined) {
      throw new Error("it is not a bus, since it has no events/");
    }
    // Remove the orphans first. They may take the room that the record of the events needs.
    await pruning.removeOrphans();
    // The delayed events stay, but killed publishers may have left files beside them.
    if (unlessMissing(() => checkPart(bus, "later")) !== undefined) {
      await new Pruning(`${bus}/later`, options).removeOrphans();
    }
    await pruning.removeEvents(candidates);
  } catch (error) {
    if (!options.signal?.aborted) {
      const { events } = pruning.removed;
      const before = events === 0 ? "" : `; ${events} events were removed before that`;
      throw new BusError(`cannot prune ${bus}: ${reasonOf(error, bus)}${before}`, { cause: error });
    }
  }
  const { removed, looked } = pruning;
  return { ...removed, ahead: candidates.ahead, left: candidates.total - removed.events, looked };
}

/** One run over one directory. */
class Pruning {
  /** The counts so far. */
  readonly removed = { events: 0, bytes: 0, orphans: 0, unfinished: 0 };
  readonly #bus: string;
  readonly #options: PruneRunOptions;
  readonly #timeSlice = new TimeSlice();
  /** Time spent on removing, in milliseconds. */
  #removing = 0;
  /** The directories from which files were removed, as they were at the first removal. */
  readonly #parts = new Map<Part, Deno.FileInfo>();
  #looks = 0;

  constructor(bus: string, options: PruneRunOptions) {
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
      const info = isFile && isOrphan(name) ? unlessMissing(() => Deno.lstatSync(`${directory}/${name}`)) : undefined;
      if (info === undefined || Date.now() - (info.mtime?.getTime() ?? Infinity) < ORPHAN_MS) continue;
      this.#remove(part, name);
      count++;
    }
    return count;
  }

  async removeEvents(candidates: PruneCandidates): Promise<void> {
    const waiting: Waiting = (promise) => this.#timeSlice.waiting(promise);
    const names = await candidates.find(() => this.#looked(), waiting);
    if (names.length === 0) return;
    const isUnfinished = this.#options.force
      ? undefined
      : await unfinishedEvents(this.#bus, () => this.#timeSlice.turn(), waiting);
    using writer = this.#options.dryRun ? undefined : await waiting(TombstonesWriter.open(this.#bus));
    try {
      for (let at = 0; at < names.length; at += SLICE) {
        const slice: PruneCandidate[] = [];
        for (const name of names.slice(at, at + SLICE)) {
          const event = candidates.check(name);
          if (event !== undefined && isUnfinished?.(name)) this.removed.unfinished++;
          else if (event !== undefined) slice.push(event);
          await this.#timeSlice.turn();
        }
        if (slice.length > 0) await this.#removeSlice(slice, writer, names.length);
      }
    } finally {
      if (!this.#options.isRepeated) await writer?.finish(this.#timeSlice);
    }
  }

  /** Records some events, then removes them. On a full disk that takes several rounds. */
  async #removeSlice(
    slice: readonly PruneCandidate[],
    writer: TombstonesWriter | undefined,
    total: number,
  ): Promise<void> {
    for (let at = 0; at < slice.length;) {
      const rest = slice.slice(at);
      const { count, removed } = await writer?.announce(rest.map(({ name }) => name), this.#timeSlice) ??
        { count: rest.length, removed: [] };
      const gone = new Set(removed);
      for (const event of rest.slice(0, count)) {
        if (gone.has(event.name)) this.#count(event);
      }
      await this.#removeAnnounced(rest.slice(0, count).filter(({ name }) => !gone.has(name)), writer, total);
      at += count;
    }
  }

  async #removeAnnounced(
    slice: readonly PruneCandidate[],
    writer: TombstonesWriter | undefined,
    total: number,
  ): Promise<void> {
    const { signal, onProgress } = this.#options;
    const gone: string[] = [];
    const before = this.#timeSlice.worked;
    let sinceRest = 0;
    try {
      for (const event of slice) {
        const { name } = event;
        signal?.throwIfAborted();
        onProgress?.({ doing: "removing", done: this.removed.events, total });
        this.#remove("events", name);
        gone.push(name);
        this.#count(event);
        const rest = this.#timeSlice.turn(++sinceRest * REMOVING_REST_MS);
        if (rest === undefined) continue;
        sinceRest = 0;
        await rest;
      }
    } finally {
      this.#removing += this.#timeSlice.worked - before;
      writer?.removed(gone);
    }
  }

  #count({ name, bytes }: PruneCandidate): void {
    // These files accompany the event. To remove the file of the event does not remove them.
    if (isLinked(name)) this.#remove("via", name);
    if (mayHaveHeaders(name)) this.#remove("headers", name);
    this.removed.events++;
    this.removed.bytes += bytes;
  }

  /** Removes a file, unless it is missing. */
  #remove(part: Part, name: string): void {
    if (this.#options.dryRun) return;
    unlessMissing(() => {
      // Check immediately before the removal. The files in another directory must not be removed.
      const info = checkPart(this.#bus, part);
      const first = this.#parts.get(part) ?? info;
      if (!isSame(info, first)) throw new Error(`${this.#bus}/${part} has been replaced by another directory`);
      this.#parts.set(part, info);
      Deno.removeSync(`${this.#bus}/${part}/${name}`);
    });
  }

  /** Counts one more file, and rests if the time slice is over. */
  #looked(): Promise<void> | undefined {
    const { signal, onProgress } = this.#options;
    signal?.throwIfAborted();
    onProgress?.({ doing: "looking", done: ++this.#looks, total: undefined });
    return this.#timeSlice.turn();
  }
}

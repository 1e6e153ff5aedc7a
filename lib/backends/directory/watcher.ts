/**
 * Watches `events/` with `Deno.watchFs`, and queues the files that arrive, in order.
 *
 * A watcher closes itself as soon as it may have missed a file, so that no later file overtakes that one. There are
 * three signs:
 *
 * - Deno sets a flag when its own queue has dropped watch events.
 * - The process was suspended. WORKAROUND(Deno 2.9.6): The kernel's queue of 16,384 may have overflowed meanwhile,
 *   which Deno does not report.
 * - A barrier does not pass: the watcher creates a marker file, and the watch event for that file does not come.
 *
 * The kernel's queue can also overflow without these signs. So the watcher asks for a listing after many watch events,
 * after a late one, and when the directory has changed after the last one.
 *
 * Outside Linux, a watch can drop any event without a sign. A barrier would prove nothing, so there is none.
 *
 * @module
 */
import { estimateQueuedBytes } from "../../core/bus/subscription/subscription.ts";
import type { RawEvent } from "../../core/event/event.ts";
import { queueMacrotask } from "../../platform/async/event_loop.ts";
import { startPoll, Wakeup } from "../../platform/async/timers.ts";
import { copyString } from "../../platform/encoding/bytes.ts";
import { isSameInode } from "../../platform/files/regular_file.ts";
import { IS_WATCH_RELIABLE, watchDirectories } from "../../platform/files/watch_directory.ts";
import { createDirectory, createFile, inheritPermissions, PRIVATE_FILE } from "../../platform/files/writer.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import type { FileInfo } from "../../platform/runtime/system.ts";
import { realTime } from "../../platform/time/clock.ts";
import { isEventName, parseNameTime } from "../store/event_name.ts";

/** Time after which a barrier counts as dropped, in milliseconds. */
const BARRIER_TIMEOUT_MS = 1000;

/** Typical latency of a watch event, in milliseconds. This wait replaces a barrier whose file cannot be created. */
const WATCH_LATENCY_MS = 10;

/** The name of a file in the directory of the barriers begins with this if it asks each watcher for a barrier. */
const REQUEST_PREFIX = "request-";

/** Number of watch events after which the kernel's queue may have overflowed. Deno passes on only some of them. */
const OVERFLOW_SUSPECT_EVENTS = 1024;

/** Delay of a watch event after which the kernel's queue may have overflowed behind it, in milliseconds. */
const OVERFLOW_SUSPECT_DELAY_MS = 50;

/** Time between two heartbeats, in milliseconds. */
const HEARTBEAT_INTERVAL_MS = 250;

/** Time without a heartbeat after which the process counts as suspended, in milliseconds. */
const SUSPENSION_THRESHOLD_MS = 1250;

/** Time since the last batch after which a file is not part of a burst, in milliseconds. */
const IDLE_THRESHOLD_MS = 4;

/** Maximum bytes of this process's events that a batch keeps in memory, and that a follower keeps afterwards. */
export const MAX_OWN_EVENT_BYTES = 4 * 1024 * 1024;

/** A file that may be new in `events/`. */
export interface AddedFile {
  readonly name: string;
  /** The acknowledgement of the event, if this process has published it. It includes the sync of the name. */
  readonly stored?: Promise<unknown>;
  /** The event, if this process has published it and the batch has room for it. */
  readonly event?: RawEvent;
}

/** Watches one directory until it is closed. */
export class DirectoryWatcher {
  /** Whether the watch reports no removals, as in a directory that other users can write to. */
  readonly missesRemovals: boolean;
  /**
   * Resolves when the watcher is closed and Deno has released the watch. WORKAROUND(Deno 2.9.6): An earlier new watch
   * may receive nothing.
   */
  readonly released: Promise<unknown>;
  /** The directory as it was when the watch began. */
  readonly #directory: FileInfo;
  readonly #stop = new AbortController();
  readonly #barrierNeeded = new Wakeup();
  readonly #dropSuspected = new Wakeup();
  readonly #removedNames: string[] = [];
  /** The version of the directory before the last barrier; empty if that has failed, or another is requested. */
  #confirmedVersion = "";
  /** The next batch, and the bytes of this process's events in it. */
  #batch: { readonly files: AddedFile[]; bytes: number } = { files: [], bytes: 0 };
  readonly #batchReady = new Wakeup();
  #isReaderWaiting = false;
  #onDrained: (() => void) | undefined;
  /** The events of this process whose watch events have yet to come, each with the time of its arrival. */
  readonly #ownNames = new Map<string, number>();
  /** Files that were created in place or linked, and have not been closed. */
  readonly #unclosedNames = new Set<string>();
  /**
   * The directory of the barriers. WORKAROUND(Deno 2.9.6): It has no watch of its own, since Deno opens a changed file
   * once for each watch.
   */
  readonly #barrierPath: string | undefined;
  #barrier: { readonly name: string; hasPassed: boolean; readonly ended: Wakeup } | undefined;
  #heartbeatAt = realTime.now();
  #watchEventCount = 0;
  /** The time up to which changes of the directory have been reported or suspected, in milliseconds since 1970. */
  #noticedAt = realTime.dateNow();

  /**
   * Starts watching a directory.
   *
   * @param path the path of `directory`; its subdirectories are not watched
   * @param indexPath the directory of the index, if it has one
   * @throws {Error} If the system provides no watch. It limits their number for each user.
   */
  constructor(path: string, directory: FileInfo, indexPath: string | undefined) {
    this.#directory = directory;
    // If the disk is full, or the system's limit allows only one more directory, there are no barriers.
    const barrierPath = indexPath && tryOrUndefined(() => createBarrierDirectory(indexPath));
    const watchOfBoth = barrierPath ? tryOrUndefined(() => this.#watch([path, barrierPath])) : undefined;
    this.#barrierPath = watchOfBoth && barrierPath;
    const watch = watchOfBoth ?? this.#watch([path]);
    this.missesRemovals = watch.missesRemovals;
    const stopHeartbeat = startPoll(() => {
      this.#closeIfSuspended();
      this.#detectUnreportedChange(path);
    }, HEARTBEAT_INTERVAL_MS);
    this.released = watch.ended.then(stopHeartbeat);
  }

  /** Aborts when the watcher closes. */
  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  /** Whether the watcher is open, and the reader of its batches has handled each file so far. */
  get isDrained(): boolean {
    return this.#isReaderWaiting && this.#batch.files.length === 0 && !this.signal.aborted;
  }

  /** Whether a directory is the watched one, rather than a new one with its name. */
  isWatching(directory: FileInfo): boolean {
    // WORKAROUND(Deno 2.9.6): Deno drops the removal of a directory that is created again at once, and the new one may
    // get the same inode.
    return isSameInode(directory, this.#directory) && Number(directory.birthtime) === Number(this.#directory.birthtime);
  }

  /** Queues an event that this process has just renamed into the directory, in place of its watch event. */
  addOwnEvent(event: RawEvent, stored: Promise<unknown>): void {
    if (this.signal.aborted) return;
    this.#ownNames.set(event.id, realTime.dateNow());
    this.#batch.bytes += estimateQueuedBytes(event);
    this.#addFile({ name: event.id, stored, event: this.#batch.bytes <= MAX_OWN_EVENT_BYTES ? event : undefined });
  }

  /** Records that a file may have been removed. */
  suspectRemoval(name: string): void {
    this.#removedNames.push(name);
  }

  /** Returns the names of the files that may have been removed since the last call. */
  takeRemovedNames(): string[] {
    return this.#removedNames.splice(0);
  }

  /** Resolves when a linked file or another reader needs a barrier, the watcher closes, or the time is up. */
  waitUntilBarrierNeeded(timeoutMs: number): Promise<void> {
    return this.#barrierNeeded.wait(timeoutMs);
  }

  /** Resolves when watch events may have been dropped without notice, the watcher closes, or the time is up. */
  waitUntilDropSuspected(timeoutMs: number): Promise<void> {
    return this.#dropSuspected.wait(timeoutMs);
  }

  /** Whether the last barrier covers the directory in this version, and no reader has requested another. */
  hasConfirmed(version: string): boolean {
    return version !== "" && version === this.#confirmedVersion;
  }

  /** Yields all files that have arrived since the last batch, until the watcher closes. For one reader. */
  async *readBatches(): AsyncGenerator<readonly AddedFile[]> {
    for (let takenAt = -Infinity; !this.signal.aborted;) {
      this.#isReaderWaiting = true;
      await this.#batchReady.wait();
      this.#isReaderWaiting = false;
      // In a burst, all watch events of one macrotask share a batch.
      if (realTime.now() - takenAt < IDLE_THRESHOLD_MS) await new Promise<void>(queueMacrotask);
      takenAt = realTime.now();
      this.#closeIfSuspended();
      if (this.signal.aborted) return;
      const [{ files }, onDrained] = [this.#batch, this.#onDrained];
      this.#batch = { files: [], bytes: 0 };
      if (files.length > 0) yield files;
      onDrained?.();
    }
  }

  /** Resolves when the reader has handled the files that are queued now, or the watcher closes. One call at a time. */
  async drain(): Promise<void> {
    if (this.signal.aborted) return;
    this.#batchReady.notify();
    await new Promise<void>((resolve) => this.#onDrained = resolve);
  }

  /**
   * Resolves when the watch has reported all changes up to now, or the watcher closes. One call at a time.
   *
   * @param version the version of the directory before this call; empty if it is unknown
   * @returns whether that is certain; without a marker file, a short wait replaces the barrier
   */
  async awaitBarrier(version: string): Promise<boolean> {
    // This comes first, so that a request which arrives during the wait gets a barrier of its own.
    this.#confirmedVersion = version;
    const barrier = this.#barrier = { name: crypto.randomUUID(), hasPassed: false, ended: new Wakeup() };
    using marker = createMarker(this.#barrierPath, barrier.name);
    await barrier.ended.wait(marker ? BARRIER_TIMEOUT_MS : WATCH_LATENCY_MS);
    if (!barrier.hasPassed) this.#confirmedVersion = "";
    if (marker && !barrier.hasPassed) this.close();
    // A file that is linked into the directory is never closed there.
    for (const name of this.#unclosedNames) this.#addFile({ name });
    this.#unclosedNames.clear();
    return barrier.hasPassed;
  }

  /** Stops watching. No batch follows. */
  close(): void {
    this.#stop.abort();
    this.#batchReady.notify();
    this.#barrierNeeded.notify();
    this.#dropSuspected.notify();
    this.#barrier?.ended.notify();
    this.#onDrained?.();
  }

  #closeIfSuspended(): void {
    const now = realTime.now();
    if (now - this.#heartbeatAt > SUSPENSION_THRESHOLD_MS) this.close();
    this.#heartbeatAt = now;
  }

  #detectUnreportedChange(path: string): void {
    // The follower reports a directory that cannot be read.
    const changedAt = tryOrUndefined(() => Deno.statSync(path).mtime?.getTime()) ?? 0;
    if (changedAt <= this.#noticedAt) return;
    this.#noticedAt = realTime.dateNow();
    this.#dropSuspected.notify();
  }

  #detectLateEvent(name: string): void {
    const arrivedAt = this.#ownNames.get(name) ?? Date.parse(parseNameTime(name));
    if (realTime.dateNow() - arrivedAt > OVERFLOW_SUSPECT_DELAY_MS) this.#dropSuspected.notify();
  }

  #addFile(file: AddedFile): void {
    if (this.#batch.files.push(file) === 1) this.#batchReady.notify();
  }

  #handleWatchEvent({ kind, paths, flag }: Deno.FsEvent): void {
    if (flag === "rescan") return this.close();
    if (++this.#watchEventCount % OVERFLOW_SUSPECT_EVENTS === 0) this.#dropSuspected.notify();
    for (const name of paths.map(copyBasename)) {
      if (name === this.#barrier?.name) {
        this.#barrier.hasPassed = true;
        this.#barrier.ended.notify();
      }
      if (kind === "create" && name.startsWith(REQUEST_PREFIX)) {
        this.#confirmedVersion = "";
        this.#barrierNeeded.notify();
      }
      if (!isEventName(name)) continue;
      this.#noticedAt = realTime.dateNow();
      // This watch hides the events of files that are gone, so their number says little about the queue.
      if (this.missesRemovals) this.#detectLateEvent(name);
      // Deno reports "access" when a writer closes a file. A file that was copied in place is complete only then.
      if ((kind === "rename" || kind === "access") && !this.#ownNames.delete(name)) this.#addFile({ name });
      if (kind === "remove") {
        // WORKAROUND(Deno 2.9.6): Deno reports the arrival of a file as a removal, too, if the file is gone by then.
        this.#ownNames.delete(name);
        this.#removedNames.push(name);
      }
      if (kind === "create") {
        this.#unclosedNames.add(name);
        this.#barrierNeeded.notify();
      } else if (kind !== "modify") this.#unclosedNames.delete(name);
    }
  }

  /** Watches some directories, or throws at once. The end of the watch closes the watcher. */
  #watch(directories: readonly string[]): { readonly ended: Promise<void>; readonly missesRemovals: boolean } {
    const { watcher, paths } = watchDirectories(directories);
    // A watch may have closed itself.
    this.signal.addEventListener("abort", () => tryOrUndefined(() => watcher.close()));
    const read = async () => {
      for await (const event of watcher) {
        // A new directory with the same name may get the same inode, but this watch does not follow it.
        if (event.kind === "remove" && paths.some((path) => event.paths.includes(path))) return;
        this.#handleWatchEvent(event);
      }
    };
    return { ended: read().catch(() => {}).then(() => this.close()), missesRemovals: paths[0] !== directories[0] };
  }
}

/** Asks the followers of an index to record soon that it is complete. Dispose of the result after the wait for that. */
export function requestBarrier(indexPath: string | undefined): Disposable | undefined {
  const barrierPath = indexPath && tryOrUndefined(() => createBarrierDirectory(indexPath));
  return createMarker(barrierPath, `${REQUEST_PREFIX}${crypto.randomUUID()}`);
}

/**
 * Creates an empty file, if that is possible. It stays until the result is disposed of: a watch that misses removals
 * also misses the creation of a file that is gone by then.
 */
function createMarker(directory: string | undefined, name: string): Disposable | undefined {
  if (directory === undefined) return undefined;
  const path = `${directory}/${name}`;
  return tryOrUndefined(() => {
    createFile(path, "", PRIVATE_FILE).close();
    return { [Symbol.dispose]: () => tryOrUndefined(() => Deno.removeSync(path)) };
  });
}

/** Returns the directory for the barriers, which is in that of the index; `undefined` if there can be none. */
function createBarrierDirectory(indexPath: string): string | undefined {
  if (!IS_WATCH_RELIABLE) return undefined;
  // WORKAROUND(Deno 2.9.6): Deno opens each file that changes in a watched directory. That would release the locks on
  // the database.
  const path = `${indexPath}/barriers`;
  createDirectory(path, inheritPermissions(Deno.statSync(indexPath), "directory"));
  return Deno.lstatSync(path).isDirectory ? path : undefined;
}

/** Returns the name at the end of a path. A sliced string would keep the path's 4 KB buffer alive. */
function copyBasename(path: string): string {
  return copyString(path.slice(path.lastIndexOf("/") + 1));
}

/**
 * Watches a directory with `Deno.watchFs`, and reports when that may have dropped watch events.
 *
 * Deno sets a flag when its own queue drops some. But the kernel's queue of 16,384 overflows without notice. A barrier
 * detects that: the watcher creates a marker file, whose watch event then comes late or never.
 *
 * @module
 */
import { waitAtMost } from "../../platform/async/timers.ts";
import { copyString } from "../../platform/encoding/bytes.ts";
import { watchDirectory } from "../../platform/files/watch_directory.ts";
import { createDirectory, createFile, inheritPermissions, PRIVATE_FILE } from "../../platform/files/writer.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { parseName } from "./name.ts";

/** Time after which a barrier counts as dropped, in milliseconds. */
const BARRIER_TIMEOUT_MS = 1000;

/** Typical latency of a watch event, in milliseconds. This wait replaces a barrier whose file cannot be created. */
const WATCH_LATENCY_MS = 10;

/** Callbacks of a {@linkcode DirectoryWatcher}. */
export interface WatchListener {
  /** An event's file was renamed into the directory or out of it, or was written there and closed. */
  onFileAdded(name: string): void;
  /** An event's file was removed. */
  onFileRemoved(name: string): void;
  /** Something in the directory has changed. */
  onChange(): void;
  /** Watch events may have been dropped. */
  onOverflow(): void;
  /** No more watch events follow. */
  onEnd(): void;
}

/** Watches one directory until it is closed. */
export class DirectoryWatcher {
  /** Whether watch events may have been dropped since {@linkcode clearOverflow}. */
  hasOverflowed = false;
  /** Whether the last barrier has passed through the watch. Otherwise a short wait has replaced it. */
  usedBarrierFile = false;
  readonly #listener: WatchListener;
  readonly #watchers: Deno.FsWatcher[] = [];
  /** The directory of the barriers. All watches of a process share one queue in the kernel. */
  #barrierDirectory: string | undefined;
  #pendingBarrier: { readonly name: string; readonly pass: () => void } | undefined;
  /** Files that were created in place or linked, and have not been closed. */
  readonly #unclosedFiles = new Set<string>();
  #isClosed = false;

  /**
   * Starts watching.
   *
   * @param directory the directory; its subdirectories are not watched
   * @param indexDirectory the directory of the index, if it has one
   * @param listener receives the watch events
   * @throws {Error} If the system provides no watch. It limits their number for each user.
   */
  constructor(directory: string, indexDirectory: string | undefined, listener: WatchListener) {
    this.#listener = listener;
    this.#watch(directory, (event) => this.#handleWatchEvent(event));
    if (indexDirectory === undefined) return;
    try {
      // Deno opens each file that changes in a watched directory. That would release the locks on the database.
      const barrierDirectory = `${indexDirectory}/barriers`;
      createDirectory(barrierDirectory, inheritPermissions(Deno.statSync(indexDirectory), "directory"));
      if (!Deno.lstatSync(barrierDirectory).isDirectory) return;
      this.#watch(
        barrierDirectory,
        ({ paths }) =>
          paths.some((path) => copyBasename(path) === this.#pendingBarrier?.name) && this.#pendingBarrier?.pass(),
      );
      this.#barrierDirectory = barrierDirectory;
    } catch {
      // The disk is full, or there are no more watches.
    }
  }

  /** Records that a listing begins, which finds the events of dropped watch events. */
  clearOverflow(): void {
    this.hasOverflowed = false;
  }

  /** Records that watch events may have been dropped. */
  reportOverflow(): void {
    this.hasOverflowed = true;
    this.#listener.onOverflow();
  }

  /** Resolves when all changes up to now have been reported, or reported as dropped. One call at a time. */
  async awaitBarrier(): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    let hasPassed = false;
    const name = crypto.randomUUID();
    this.#pendingBarrier = { name, pass: () => (hasPassed = true, resolve()) };
    this.usedBarrierFile = this.#touchBarrierFile(name);
    await waitAtMost(this.usedBarrierFile ? BARRIER_TIMEOUT_MS : WATCH_LATENCY_MS, promise);
    // The other watch has a queue of its own in Deno, which may be read later in this iteration of the event loop.
    await new Promise((resolve) => setTimeout(resolve));
    if (this.#isClosed) return;
    // The watch has dropped it, or receives nothing at all.
    if (this.usedBarrierFile && !hasPassed) return this.#listener.onEnd();
    // A file that is linked into the directory is never closed there.
    for (const created of this.#unclosedFiles) this.#listener.onFileAdded(created);
    this.#unclosedFiles.clear();
  }

  #touchBarrierFile(name: string): boolean {
    if (this.#barrierDirectory === undefined) return false;
    try {
      createFile(`${this.#barrierDirectory}/${name}`, "", PRIVATE_FILE).close();
      Deno.removeSync(`${this.#barrierDirectory}/${name}`);
      return true;
    } catch {
      return false;
    }
  }

  /** Stops watching. No callback follows. */
  close(): void {
    this.#isClosed = true;
    this.#pendingBarrier?.pass();
    // A watcher may have closed itself.
    for (const watcher of this.#watchers) tryOrUndefined(() => watcher.close());
  }

  #watch(directory: string, onEvent: (event: Deno.FsEvent) => void): void {
    const { watcher, path } = watchDirectory(directory);
    this.#watchers.push(watcher);
    this.#readWatchEvents(watcher, path, onEvent);
  }

  async #readWatchEvents(watcher: Deno.FsWatcher, path: string, onEvent: (event: Deno.FsEvent) => void): Promise<void> {
    const events = watcher[Symbol.asyncIterator]();
    for (;;) {
      const { value } = await events.next().catch(() => ({ value: undefined }));
      // A watch event that was under way still arrives after close().
      if (this.#isClosed) return;
      // A new directory with the same name may get the same inode, but this watch does not follow it.
      if (value === undefined || (value.kind === "remove" && value.paths.includes(path))) return this.#listener.onEnd();
      onEvent(value);
    }
  }

  #handleWatchEvent({ kind, paths, flag }: Deno.FsEvent): void {
    if (flag === "rescan") return this.reportOverflow();
    for (const name of paths.map(copyBasename)) {
      if (parseName(name) === undefined) continue;
      // Deno reports "access" when a writer closes a file. A file that was copied in place is complete only then.
      if (kind === "rename" || kind === "access") this.#listener.onFileAdded(name);
      else if (kind === "remove") this.#listener.onFileRemoved(name);
      if (kind === "create") this.#unclosedFiles.add(name);
      else if (kind !== "modify") this.#unclosedFiles.delete(name);
    }
    this.#listener.onChange();
  }
}

/** Returns the name at the end of a path. A sliced string would keep the path's 4 KB buffer alive. */
function copyBasename(path: string): string {
  return copyString(path.slice(path.lastIndexOf("/") + 1));
}

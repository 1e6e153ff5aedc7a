/**
 * The directory `events/` of a bus, as a follower sees it: it may be missing, and it may be removed and made again.
 *
 * A directory on a network file system changes without a watch event. So its modification time is compared, too.
 *
 * @module
 */
import type { Timer } from "../../../bus/event/time.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { isOutOfFiles } from "../../../internal/errors.ts";
import { checkPart } from "../layout.ts";
import { DirectoryWatcher, type WatchListener } from "./watcher.ts";

/** Time between two looks at the directory, in milliseconds: with a watch, and without one. */
const LOOK_MS = 1000;
const LOOK_WITHOUT_WATCH_MS = 50;

/**
 * Time after a change, in milliseconds, in which another change may leave the modification time the same. Some file
 * systems count in steps of two seconds.
 */
export const SETTLED_MS = 2000;

/** Callbacks of a {@linkcode FollowedDirectory}. */
export interface FollowedDirectoryListener extends Omit<WatchListener, "ended"> {
  /** The directory cannot be read. */
  failed(error: unknown): void;
}

/** The modification time of the directory when a listing began. */
export interface ModificationTime {
  /** Milliseconds since 1970; -1 if the directory was missing. */
  readonly time: number;
  /** Whether the listing shows all changes up to this time. */
  readonly isSettled: boolean;
}

/** One directory, which is watched while it exists. */
export class FollowedDirectory {
  /** Its path. */
  readonly path: string;
  readonly #bus: string;
  readonly #listener: FollowedDirectoryListener;
  #watcher: DirectoryWatcher | undefined;
  /** The device and inode of the directory. Its path may later lead to another one. */
  #identity: string | undefined;
  /** Whether there is no watch because this process had too many open files. The next look tries again. */
  #lacksFiles = false;
  #listed: ModificationTime | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  /**
   * @param bus the directory that holds it
   * @param listener receives its changes
   */
  constructor(bus: string, listener: FollowedDirectoryListener) {
    this.path = `${bus}/events`;
    this.#bus = bus;
    this.#listener = listener;
  }

  /** The watch; `undefined` if the directory is missing, or the system provides none. */
  get watcher(): DirectoryWatcher | undefined {
    return this.#watcher;
  }

  /**
   * Looks at the directory, and watches the one that its path leads to now.
   *
   * @returns whether it can be listed
   * @throws {Error} If it cannot be read, or is not a directory.
   */
  find(): boolean {
    // A watch that began now would never be closed.
    if (this.#isClosed) return false;
    const info = this.#stat();
    if (info === undefined) {
      this.#unwatch();
      return false;
    }
    const identity = `${info.dev}:${info.ino}`;
    const isKnown = identity === this.#identity;
    if (isKnown && !this.#lacksFiles) return true;
    if (this.#watcher !== undefined) {
      this.#unwatch();
      // A watch receives nothing if it begins in the turn in which the previous one was closed.
      this.#listener.changed();
      return false;
    }
    try {
      // Events may have come into a new directory before the watch began. Their watch events count as dropped, so that
      // the follower reports these events first.
      this.#watcher = this.#watch(this.#listed !== undefined);
      this.#lacksFiles = false;
    } catch (error) {
      if (error instanceof Deno.errors.NotFound) return false;
      // The system provides no watch. Frequent looks replace it.
      this.#lacksFiles = isOutOfFiles(error);
      if (isKnown) return true;
    }
    this.#identity = identity;
    if (this.#listed !== undefined) this.#listed = { ...this.#listed, isSettled: false };
    return true;
  }

  /** Whether there may be events that the last listing did not show. */
  mayHaveChanged(): boolean {
    const listed = this.#listed;
    return listed === undefined || !listed.isSettled || this.#stat()?.mtime?.getTime() !== listed.time;
  }

  /** Returns the modification time for a listing that begins now. */
  modificationTime(): ModificationTime {
    const time = this.#stat()?.mtime?.getTime() ?? -1;
    return { time, isSettled: time >= 0 && Date.now() - time > SETTLED_MS };
  }

  /** Records that a listing has ended. */
  listed(modified: ModificationTime): void {
    this.#listed = modified;
  }

  /** Looks at the directory from time to time, until it is closed. */
  keepLooking(): void {
    if (this.#isClosed) return;
    this.#timer = setTimeout(() => {
      try {
        if (this.find() && this.mayHaveChanged()) this.#listener.changed();
        this.keepLooking();
      } catch (error) {
        this.#listener.failed(error);
      }
    }, this.#watcher === undefined ? LOOK_WITHOUT_WATCH_MS : LOOK_MS);
  }

  /** Stops watching and looking. */
  close(): void {
    this.#isClosed = true;
    this.#unwatch();
    clearTimeout(this.#timer);
  }

  #watch(mayLack: boolean): DirectoryWatcher {
    const listener = this.#listener;
    return new DirectoryWatcher(this.path, {
      appeared: (name) => listener.appeared(name),
      changed: () => listener.changed(),
      knowsDropped: () => listener.knowsDropped(),
      caughtUp: () => listener.caughtUp(),
      ended: () => {
        this.#unwatch();
        listener.changed();
      },
    }, mayLack);
  }

  #unwatch(): void {
    this.#watcher?.close();
    this.#watcher = undefined;
    this.#identity = undefined;
  }

  #stat(): Deno.FileInfo | undefined {
    return unlessMissing(() => checkPart(this.#bus, "events"));
  }
}

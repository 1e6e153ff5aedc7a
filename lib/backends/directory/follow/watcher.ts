/**
 * Watches a directory with `Deno.watchFs`, and knows whether that may have dropped watch events.
 *
 * Deno sets a flag when its own queue drops some. But the kernel's queue of 16,384 overflows without notice. So it may
 * have dropped some once it has received as many watch events as it holds, unless it was empty in between.
 *
 * @module
 */
import type { Timer } from "../../../bus/event/time.ts";
import { watchDirectory } from "../../../internal/files/watch_directory.ts";
import { ownText } from "../../../internal/text/own_text.ts";

/**
 * Number of watch events after which the kernel's queue may have overflowed. That queue also holds notifications that
 * Deno filters out, so this is only a part of its length.
 */
const KERNEL_QUEUE = 4096;

/** Number of turns of the event loop without a watch event after which the queue counts as empty. */
export const IDLE_TURNS = 2;

/** Callbacks of a {@linkcode DirectoryWatcher}. */
export interface WatchListener {
  /** A file with this name was renamed into the directory or within it, or was written there and closed. */
  appeared(name: string): void;
  /** Something in the directory has changed. Follows {@linkcode appeared} if both apply. */
  changed(): void;
  /**
   * The queue is empty, but may have dropped watch events. Returns whether the listener knows the files that they were
   * about.
   */
  knowsDropped(): boolean;
  /**
   * The queue is empty, and each file that has appeared is known: from a watch event, a listing or
   * {@linkcode knowsDropped}.
   */
  caughtUp(): void;
  /** No more watch events follow. */
  ended(): void;
}

/** Watches one directory until it is closed. */
export class DirectoryWatcher {
  readonly #directory: string;
  readonly #watcher: Deno.FsWatcher;
  readonly #listener: WatchListener;
  /** Number of watch events since the queue was last known to be empty, or since the last complete listing began. */
  #count = 0;
  /** Number of watch events since the current listing began. It replaces `#count` when the listing ends. */
  #listingCount = 0;
  #total = 0;
  #idleTimer: Timer | undefined;
  #closed = false;

  /**
   * Starts watching.
   *
   * @param directory the directory; its subdirectories are not watched
   * @param listener receives the watch events
   * @param mayLack whether files may have appeared before: they then count as dropped watch events
   * @throws {Deno.errors.NotFound} If the directory does not exist.
   * @throws {Error} If the system provides no watch. It limits their number for each user.
   */
  constructor(directory: string, listener: WatchListener, mayLack = false) {
    ({ watcher: this.#watcher, path: this.#directory } = watchDirectory(directory));
    if (mayLack) this.#count = KERNEL_QUEUE;
    this.#listener = listener;
    this.#follow();
  }

  /** Whether no watch event can have been dropped since the last listing began. */
  get isComplete(): boolean {
    return this.#count < KERNEL_QUEUE;
  }

  /** Records that a listing begins. */
  listingBegan(): void {
    this.#listingCount = 0;
  }

  /**
   * Records that the listing has ended. Only now does it make up for watch events that were dropped before it began. A
   * watch event that comes during the listing may be later than the dropped ones, and must not be reported before them.
   */
  listingEnded(): void {
    this.#count = Math.min(this.#count, this.#listingCount);
    this.awaitIdle();
  }

  /**
   * Waits until the queue is empty. Then calls {@linkcode WatchListener.caughtUp}, unless a watch event may have been
   * dropped.
   */
  awaitIdle(): void {
    if (this.#idleTimer === undefined && !this.#closed) this.#countIdleTurns(0);
  }

  /** Stops watching. No callback follows. */
  close(): void {
    this.#closed = true;
    clearTimeout(this.#idleTimer);
    try {
      this.#watcher.close();
    } catch {
      // The watcher has already closed itself.
    }
  }

  async #follow(): Promise<void> {
    const events = this.#watcher[Symbol.asyncIterator]();
    for (;;) {
      const event = await events.next().catch(() => ({ done: true as const, value: undefined }));
      if (event.done) break;
      this.#take(event.value);
    }
    if (!this.#closed) this.#listener.ended();
  }

  #take({ kind, paths, flag }: Deno.FsEvent): void {
    // A watch event that was under way still arrives after close().
    if (this.#closed) return;
    this.#total++;
    const hasDropped = flag === "rescan";
    this.#count = hasDropped ? KERNEL_QUEUE : this.#count + 1;
    this.#listingCount = hasDropped ? KERNEL_QUEUE : this.#listingCount + 1;
    this.awaitIdle();
    // Deno reports "access" when a writer closes a file. A file that was copied in place is complete only then.
    if (kind === "rename" || kind === "access") {
      for (const path of paths) this.#listener.appeared(nameIn(path));
    }
    if (kind === "remove") {
      // A new directory with the same name may get the same inode, but this watch does not follow it.
      if (paths.includes(this.#directory)) this.#listener.ended();
      // A removed file adds nothing. But its watch event may have taken the place of a dropped one.
      else if (this.isComplete) return;
    }
    this.#listener.changed();
  }

  /** Calls back once the event loop has had enough turns without a watch event. */
  #countIdleTurns(turns: number): void {
    if (turns === IDLE_TURNS) {
      this.#idleTimer = undefined;
      if (this.#listingCount < KERNEL_QUEUE) this.#listingCount = 0;
      if (!this.isComplete && !this.#listener.knowsDropped()) return;
      this.#count = 0;
      this.#listingCount = 0;
      this.#listener.caughtUp();
      return;
    }
    const total = this.#total;
    this.#idleTimer = setTimeout(() => this.#countIdleTurns(total === this.#total ? turns + 1 : 0));
  }
}

/** Returns the name at the end of a path. A part of the path would keep its 4 KB in memory. */
function nameIn(path: string): string {
  return ownText(path.slice(path.lastIndexOf("/") + 1));
}

/**
 * Wakes the subscribers of other connections after a commit. A publisher changes a file in a directory that they watch.
 * WORKAROUND(Deno 2.9.6): Deno opens each file that changes, so it must not watch those of SQLite.
 *
 * A hub would spend a seventh of its time on its own signals. So one connection that both publishes and subscribes
 * becomes the leader: it signals in `followers/`, which it does not watch. The others signal in `all/`.
 *
 * @module
 */
import { sleep } from "../../platform/async/timers.ts";
import { watchForChanges } from "../../platform/files/watch_directory.ts";
import { createFile, generateTemporaryPath, PRIVATE_FILE } from "../../platform/files/writer.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { type OpenFile, system } from "../../platform/runtime/system.ts";
import { FileLock } from "../../platform/sqlite/file_lock.ts";

/**
 * Time before a watch begins, in milliseconds. WORKAROUND(Deno 2.9.6): It would receive nothing while Deno releases a
 * previous one.
 */
const WATCH_DELAY_MS = 20;

/** Number of signals between two attempts to become the leader. */
const SIGNALS_PER_ELECTION = 256;

/** The files named `commit` in the two directories. */
export type SignalFiles = Readonly<Record<"all" | "followers", OpenFile>>;

/** The watch of a connection with subscribers. */
interface Watch {
  readonly onCommit: () => void;
  /** Ends the watch of `followers/`. */
  readonly followers: AbortController;
  /** `FILE-run/leader`, if this connection is the leader. */
  leaderLock?: FileLock;
  signals: number;
}

/** The signal of one connection. Its failures only delay subscribers, since they also poll. */
export class CommitSignal {
  readonly #path: string;
  readonly #files: SignalFiles | undefined;
  #watch: Watch | undefined;

  /** @param files the signal files; `undefined` if the connection is read-only */
  constructor(databasePath: string, files: SignalFiles | undefined) {
    this.#files = files;
    this.#path = `${databasePath}-run`;
  }

  /** Reports a commit of events. */
  send(): void {
    const watch = this.#watch;
    if (watch !== undefined && watch.leaderLock === undefined && watch.signals++ % SIGNALS_PER_ELECTION === 0) {
      tryOrUndefined(() => this.#tryLead(watch));
    }
    tryOrUndefined(() => this.#changeDirectory(watch?.leaderLock === undefined ? "all" : "followers"));
  }

  #changeDirectory(directory: keyof SignalFiles): void {
    if (system.build.os !== "darwin") return this.#files?.[directory].truncateSync();
    // Within a second, macOS reports only the first of several equal changes of a file. It reports each new name.
    const path = generateTemporaryPath(`${this.#path}/${directory}/commit`);
    createFile(path, "", PRIVATE_FILE).close();
    system.removeSync(path);
  }

  #tryLead(watch: Watch): void {
    using resources = new DisposableStack();
    const lock = resources.use(new FileLock(`${this.#path}/leader`));
    if (!lock.tryLock("exclusive")) return;
    resources.move();
    watch.leaderLock = lock;
    watch.followers.abort();
    // The last signal of the previous leader may not have arrived.
    watch.onCommit();
  }

  /** Calls a function after each commit of another connection, and at some other times, until the signal is aborted. */
  async watch(onCommit: () => void, signal: AbortSignal): Promise<void> {
    await sleep(WATCH_DELAY_MS, signal);
    if (signal.aborted) return;
    const watch: Watch = this.#watch = { onCommit, followers: new AbortController(), signals: 0 };
    signal.addEventListener("abort", () => {
      watch.followers.abort();
      watch.leaderLock?.[Symbol.dispose]();
      this.#watch = undefined;
    });
    watchForChanges(`${this.#path}/all`, onCommit, signal);
    watchForChanges(`${this.#path}/followers`, onCommit, watch.followers.signal);
    onCommit();
  }
}

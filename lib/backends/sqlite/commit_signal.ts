/**
 * Wakes the subscribers of other connections after a commit. They watch `FILE-run`, where a publisher changes a file.
 * Deno opens each file that changes, so it must not watch those of SQLite.
 *
 * A hub is often the only watcher, and would spend a seventh of its time on its own signals. So each watcher has a
 * shared lock on the directory, and sends no signal if it can make that lock exclusive.
 *
 * @module
 */
import { sleep } from "../../platform/async/timers.ts";
import { watchDirectory } from "../../platform/files/watch_directory.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";

/** Time before a watch begins, in milliseconds. It would receive nothing while Deno releases a previous one. */
const WATCH_DELAY_MS = 20;

/** Time between two attempts to take the shared lock, in milliseconds. */
const LOCK_RETRY_MS = 5;

/** The signal of one connection. Its failures only delay subscribers, since they also poll. */
export class CommitSignal {
  readonly #path: string;
  readonly #file: Deno.FsFile | undefined;
  /** Is open during a watch, on the systems that can open a directory. */
  #directory: Deno.FsFile | undefined;

  /** @param file `FILE-run/commit`, if the connection may write */
  constructor(databasePath: string, file: Deno.FsFile | undefined) {
    this.#path = `${databasePath}-run`;
    this.#file = file;
  }

  /** Reports a commit of events. */
  send(): void {
    if (!(this.#tryLock("exclusive") && this.#tryLock("shared"))) tryOrUndefined(() => this.#file?.truncateSync());
  }

  /** Calls a function after each commit of another connection, and at some other times, until the signal is aborted. */
  async watch(onCommit: () => void, signal: AbortSignal): Promise<void> {
    await sleep(WATCH_DELAY_MS, signal);
    if (signal.aborted) return;
    const { watcher } = watchDirectory(this.#path);
    this.#directory = tryOrUndefined(() => Deno.openSync(this.#path));
    signal.addEventListener("abort", () => {
      tryOrUndefined(() => watcher.close());
      this.#directory?.close();
      this.#directory = undefined;
    });
    const changes = watcher[Symbol.asyncIterator]();
    do {
      // A lock that `send` has failed to make exclusive is lost: flock(2).
      while (!signal.aborted && this.#tryLock("shared") === false) {
        onCommit();
        await sleep(LOCK_RETRY_MS, signal);
      }
      onCommit();
    } while (!(await changes.next()).done);
  }

  #tryLock(mode: "shared" | "exclusive"): boolean | undefined {
    return tryOrUndefined(() => this.#directory?.tryLockSync(mode === "exclusive"));
  }
}

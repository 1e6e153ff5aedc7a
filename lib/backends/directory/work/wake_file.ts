/**
 * The file `DIR/work/GROUP/wake`. A process changes it when it has added jobs, so that the workers of other processes
 * look for them.
 *
 * @module
 */
import type { Timer } from "../../../bus/event/time.ts";
import { directoryOf } from "../../../internal/files/paths.ts";
import { isSharedDirectory } from "../../../internal/files/plain_file.ts";
import { watchDirectory } from "../../../internal/files/watch_directory.ts";
import { openShared } from "./group_files.ts";

/** Time between two looks for new jobs if the system allows no more watches, in milliseconds. */
const LOOK_MS = 20;

/** The file, as one process uses it. */
export class WakeFile implements Disposable {
  readonly #bus: string;
  readonly #path: string;
  #opened: Deno.FsFile | undefined;
  #watcher: Deno.FsWatcher | undefined;
  #timer: Timer | undefined;

  /**
   * @param bus the directory of the bus
   * @param path the file
   */
  constructor(bus: string, path: string) {
    this.#bus = bus;
    this.#path = path;
  }

  /** Changes the file. */
  change(): void {
    this.#opened ??= openShared(this.#bus, this.#path);
    // The file is empty, so this changes only its time. Only the owner of the file may set that time directly.
    this.#opened.truncateSync(0);
  }

  /** Calls a function after each change by any process. */
  watch(onChange: () => void): void {
    this.change();
    try {
      // If another user can put a pipe in the place of the file, watch the whole directory: Deno would wait for the
      // pipe.
      const directory = directoryOf(this.#path).slice(0, -1);
      this.#watcher = isSharedDirectory(Deno.statSync(directory))
        ? watchDirectory(directory).watcher
        : Deno.watchFs(this.#path);
    } catch {
      this.#timer = setInterval(onChange, LOOK_MS);
      return;
    }
    this.#follow(this.#watcher, onChange);
  }

  async #follow(watcher: Deno.FsWatcher, onChange: () => void): Promise<void> {
    for await (const { kind } of watcher) if (kind !== "access") onChange();
  }

  [Symbol.dispose](): void {
    this.#watcher?.close();
    clearInterval(this.#timer);
    this.#opened?.close();
  }
}

/**
 * Removes files from the subdirectories of a bus, many at a time.
 *
 * Removing the last name of a file can wait for the disk: up to 1 ms beside a publisher, on ext4 with `discard`. So the
 * files move into a private trash directory in `tmp/`, which another thread removes. They still disappear in order. A
 * trash directory that stays is an orphan, like any temporary file.
 *
 * @module
 */
import { ignoreNotFound } from "../../../platform/files/paths.ts";
import { isSameInode, isSharedDirectory } from "../../../platform/files/regular_file.ts";
import { caller } from "../../../platform/files/trust.ts";
import { createTemporaryDirectory, TEMPORARY_FILE_PREFIX } from "../../../platform/files/writer.ts";
import { tryOrUndefined } from "../../../platform/runtime/errors.ts";
import type { FileInfo } from "../../../platform/runtime/system.ts";
import type { Row } from "../../store/event_table.ts";
import { DirectoryClock } from "../clock_steps.ts";
import { checkSubdirectory, type Subdirectory } from "../layout.ts";

/** Removes the files of one run of prune. */
export class FileRemover {
  readonly #busPath: string;
  readonly #clock: DirectoryClock;
  /** The directories from which files were removed, as they were at the first removal. */
  readonly #subdirectories = new Map<Subdirectory, FileInfo>();
  /** The removals of trash directories, which run on other threads. */
  readonly #freeing: Promise<void>[] = [];

  constructor(busPath: string) {
    this.#busPath = busPath;
    this.#clock = new DirectoryClock({ path: busPath, name: busPath });
  }

  /** Removes one file, or a temporary directory, on this thread. Returns whether it was there. */
  remove(subdirectory: Subdirectory, name: string): boolean {
    return ignoreNotFound(() => {
      this.#checkUnchanged(subdirectory);
      const recursive = name.startsWith(TEMPORARY_FILE_PREFIX);
      Deno.removeSync(`${this.#busPath}/${subdirectory}/${name}`, { recursive });
      return true;
    }) ?? false;
  }

  /**
   * Removes the files of some events, in order. It checks the directories once, or for each file if other users can
   * replace them.
   *
   * @param onRemoved receives each event whose file was there
   */
  removeAll(subdirectory: Subdirectory, rows: Iterable<Row>, onRemoved?: (row: Row) => void): void {
    const directory = ignoreNotFound(() => this.#checkUnchanged(subdirectory));
    if (directory === undefined) return;
    if (subdirectory === "events") this.#clock.detectStep();
    // On a full disk, there is no room for a trash directory.
    const trash = tryOrUndefined(() => this.#createTrash(directory));
    try {
      for (const row of rows) {
        const isMoved = trash !== undefined && this.#tryMove(subdirectory, row.id, trash);
        if (isMoved || this.remove(subdirectory, row.id)) onRemoved?.(row);
      }
    } finally {
      if (trash !== undefined) this.#freeing.push(Deno.remove(trash, { recursive: true }).catch(() => {}));
    }
  }

  /** Resolves when the space of the removed files is free. */
  async awaitFreed(): Promise<void> {
    await Promise.all(this.#freeing.splice(0));
  }

  /**
   * Creates a trash directory, unless other users can change the bus. They could give a directory the name of an event,
   * which would then be removed with all its content.
   */
  #createTrash(source: FileInfo): string | undefined {
    const directories = [source, checkSubdirectory(this.#busPath, "tmp"), Deno.statSync(this.#busPath)];
    // Landlock does not bind the other threads.
    if (caller.isConfined || directories.some(isSharedDirectory)) return undefined;
    return createTemporaryDirectory(`${this.#busPath}/tmp/removed`);
  }

  /** Moves a file into the trash. Returns `false` if that fails, for any reason: {@linkcode remove} reports it. */
  #tryMove(subdirectory: Subdirectory, name: string, trash: string): boolean {
    return tryOrUndefined(() => {
      Deno.renameSync(`${this.#busPath}/${subdirectory}/${name}`, `${trash}/${name}`);
      return true;
    }) ?? false;
  }

  /** Checks a directory immediately before a removal. The files in another directory must not be removed. */
  #checkUnchanged(subdirectory: Subdirectory): FileInfo {
    const info = checkSubdirectory(this.#busPath, subdirectory);
    if (!isSameInode(info, this.#subdirectories.get(subdirectory) ?? info)) {
      throw new Error(`${this.#busPath}/${subdirectory} has been replaced by another directory`);
    }
    this.#subdirectories.set(subdirectory, info);
    return info;
  }
}

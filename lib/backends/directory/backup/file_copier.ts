/**
 * Copies files into a backup, with their owners, modes and times. A file gets its name only once it is synced, so neither
 * a kill nor a power cut leaves a part of one.
 *
 * It opens files with synchronous calls only, since Landlock binds no other thread.
 *
 * @module
 */
import { isTimeSliceOver, yieldToEventLoop } from "../../../platform/async/event_loop.ts";
import { writeAllSync } from "../../../platform/encoding/bytes.ts";
import { ignoreNotFound, lstatIfExists } from "../../../platform/files/paths.ts";
import { openRegularFile } from "../../../platform/files/regular_file.ts";
import { copyPermissions, createFile, syncPath } from "../../../platform/files/writer.ts";
import type { FileInfo, OpenFile } from "../../../platform/runtime/system.ts";

/** Number of files that share their syncs. Each keeps a descriptor until then. */
const BATCH_FILES = 128;

const CHUNK_BYTES = 256 * 1024;

/** A copy that is not synced yet. */
interface PendingFile {
  readonly file: OpenFile;
  readonly temporary: string;
}

/** Copies the files of one run. Each has the same relative path in both directories. */
export class FileCopier implements Disposable {
  readonly #from: string;
  readonly #to: string;
  readonly #staging: string;
  readonly #pending = new Map<string, PendingFile>();
  readonly #chunk = new Uint8Array(CHUNK_BYTES);

  /** @param staging an empty directory on the file system of the backup */
  constructor(from: string, to: string, staging: string) {
    this.#from = from;
    this.#to = to;
    this.#staging = staging;
  }

  /** Returns a file of the bus; `undefined` if it is gone, or is not a regular file. */
  statSource(path: string): FileInfo | undefined {
    const source = lstatIfExists(`${this.#from}/${path}`);
    // WORKAROUND(Deno 2.9.6): Deno replaces invalid UTF-8 in a name, and then cannot open that file.
    if (source === undefined && path.includes("\ufffd")) throw new Error(`the name of ${path} is not UTF-8; rename it`);
    return source?.isFile ? source : undefined;
  }

  /** Whether the backup lacks a file of the bus, or has another version of it. */
  isOutdated(path: string, source = this.statSource(path)): boolean {
    if (source === undefined || this.#pending.has(path)) return false;
    const copy = lstatIfExists(`${this.#to}/${path}`);
    return copy === undefined || !isSameVersion(source, copy);
  }

  /** Copies a file, unless it is gone. {@linkcode commit} gives it its name. */
  async copy(path: string): Promise<void> {
    using source = ignoreNotFound(() => openRegularFile(`${this.#from}/${path}`));
    if (source === undefined) return;
    const info = source.statSync();
    const temporary = `${this.#staging}/${this.#pending.size}`;
    const file = createFile(temporary, "", copyPermissions(info));
    this.#pending.set(path, { file, temporary });
    for (let bytes; (bytes = source.readSync(this.#chunk)) !== null;) {
      writeAllSync(file, this.#chunk.subarray(0, bytes));
      if (isTimeSliceOver()) await yieldToEventLoop();
    }
    if (info.mtime !== null) file.utimeSync(info.mtime, info.mtime);
  }

  /** Whether it is time for {@linkcode commit}. */
  get isFull(): boolean {
    return this.#pending.size >= BATCH_FILES;
  }

  /** Gives the copied files their names. Those of events come last, once their headers would survive a power cut. */
  async commit(): Promise<void> {
    const syncs = await Promise.allSettled(this.#pending.values().map(({ file }) => file.sync()));
    for (const sync of syncs) if (sync.status === "rejected") throw sync.reason;
    const { events = [], others = [] } = Object.groupBy(
      this.#pending,
      ([path]) => /^(events|tmp)\//.test(path) ? "events" : "others",
    );
    for (const files of [others, events]) {
      for (const [path, { temporary }] of files) Deno.renameSync(temporary, `${this.#to}/${path}`);
      const directories = new Set(files.map(([path]) => path.slice(0, path.indexOf("/") + 1)));
      await Promise.all(directories.values().map((directory) => syncPath(`${this.#to}/${directory}`)));
    }
    this[Symbol.dispose]();
  }

  /** Closes the files that have no name yet. */
  [Symbol.dispose](): void {
    for (const { file } of this.#pending.values()) file.close();
    this.#pending.clear();
  }
}

function isSameVersion(source: FileInfo, copy: FileInfo): boolean {
  // Some file systems keep only whole seconds.
  const [sourceTime, copyTime] = [source, copy].map(({ mtime }) => Math.floor(Number(mtime) / 1000));
  if (!copy.isFile || source.size !== copy.size || sourceTime !== copyTime) return false;
  // A user who cannot give a copy its owner must not copy it again on each run.
  const hasSameAccess = source.mode === copy.mode && source.uid === copy.uid && source.gid === copy.gid;
  return hasSameAccess || Number(source.ctime) < Number(copy.ctime);
}

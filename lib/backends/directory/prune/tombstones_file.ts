/**
 * The file `DIR/pruned`, which holds the tombstones of a directory. Shell scripts ignore it. If it is missing, no event
 * has been removed.
 *
 * It is written before events are removed. If the disk is too full for that, the first events make room for it: see
 * `set_aside.ts`.
 *
 * One process at a time writes it. That process locks another file, `DIR/pruning`. If it locked `DIR/pruned` itself,
 * each user who may read that file could lock it, too, and keep all others from pruning.
 *
 * @module
 */
import { BusError } from "../../../bus/errors.ts";
import { writeAllSync } from "../../../internal/bytes.ts";
import { createReplacement, discard, lockDirectory } from "../../../internal/files/locked_file.ts";
import { isDiskFull, reasonOf } from "../../../internal/errors.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { NotPlainError, readPlainText, TooLargeError } from "../../../internal/files/plain_file.ts";
import { createLockFile, openLockFile } from "../lock_file.ts";
import type { TimeSlice } from "../../../internal/async/event_loop.ts";
import { makePart, shareAsEvents } from "../layout.ts";
import { Tombstones } from "./tombstones.ts";
import { TombstonesError } from "./tombstones_record.ts";
import { asidePath, namesAside, setAside } from "./set_aside.ts";

/**
 * On a full disk, the record of removed events takes the place of an event. That makes room to record this number of
 * further events.
 */
const FULL_DISK_SLICE = 64;

/** Minimum size of a file that is not empty, in bytes, on most disks. */
const BLOCK_BYTES = 4096;

/** Maximum bytes of the file. Ollie writes about 25 MB at most, but another user may have written any number. */
const MAX_BYTES = 64 * 1024 * 1024;

/** Reads the file again each time that it has changed. */
export class TombstonesReader {
  readonly #bus: string;
  readonly #path: string;
  #read: { readonly version: string; readonly tombstones: Tombstones } | undefined;
  /** The tombstones at the last call of {@linkcode news}. */
  #known: Tombstones | undefined;

  /** @param bus the directory */
  constructor(bus: string) {
    this.#bus = bus;
    this.#path = pathIn(bus);
  }

  /**
   * Returns the tombstones.
   *
   * @throws {BusError} If the file cannot be read.
   */
  read(): Tombstones {
    try {
      // List these before reading the file. A prune removes them when the file has recorded them.
      const aside = namesAside(this.#bus);
      const tombstones = this.#readFile();
      return aside.length === 0 ? tombstones : tombstones.withAnnounced([...tombstones.announced, ...aside]);
    } catch (error) {
      throw unreadable(this.#path, error);
    }
  }

  /**
   * Returns the last event that has been removed. Announced events that still exist do not count.
   *
   * @throws {BusError} If the file cannot be read.
   */
  last(): string | undefined {
    return this.read().lastRemoved((name) => isThere(`${this.#bus}/events/${name}`));
  }

  /**
   * Returns the events that have been removed or announced since the last call, as {@linkcode Tombstones.since} does.
   *
   * @throws {BusError} If the file cannot be read.
   */
  news(): readonly string[] {
    const known = this.#known;
    const tombstones = this.#known = this.read();
    return known === undefined || tombstones === known ? [] : tombstones.since(known);
  }

  #readFile(): Tombstones {
    const version = versionOf(this.#path);
    if (version === undefined) return Tombstones.NONE;
    if (this.#read?.version !== version) {
      this.#read = { version, tombstones: Tombstones.parse(readPlainText(this.#path, MAX_BYTES)) };
    }
    return this.#read.tombstones;
  }
}

/** Writes the file. Only one process at a time has a writer. */
export class TombstonesWriter implements Disposable {
  readonly #bus: string;
  readonly #path: string;
  #lock: Deno.FsFile | undefined;
  #tombstones = Tombstones.NONE;
  /** The file that this process has read or written last. */
  #version: string | undefined;
  /** Events that are set aside and not yet recorded in the file. */
  #aside: string[] = [];

  private constructor(bus: string) {
    this.#bus = bus;
    this.#path = pathIn(bus);
  }

  /**
   * Keeps other processes from pruning, and reads the file.
   *
   * @param bus the directory, which has an `events/`
   * @throws {BusError} If the file is damaged.
   * @throws {Deno.errors.Busy} If another process has it open.
   * @throws {Error} If this process may not write to the directory.
   */
  static async open(bus: string): Promise<TombstonesWriter> {
    const writer = new TombstonesWriter(bus);
    writer.#lock = await lockPruning(bus);
    try {
      writer.#load();
      writer.#loadAside();
    } catch (error) {
      writer[Symbol.dispose]();
      throw error;
    }
    return writer;
  }

  /**
   * Records events that are about to be removed. The caller may remove them afterwards.
   *
   * @param names the events, in order
   * @param timeSlice does not count waiting for the disk as work
   * @returns the number of events that were recorded, from the first on, and those of them that were already removed to
   * make room
   */
  async announce(
    names: readonly string[],
    timeSlice: TimeSlice,
  ): Promise<{ readonly count: number; readonly removed: readonly string[] }> {
    try {
      await this.#replace(this.#tombstones.withAnnounced(names), timeSlice);
      return { count: names.length, removed: [] };
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      return this.#announceInTheirRoom(names, error);
    }
  }

  /** Records that announced events have been removed. The next announcement or {@linkcode finish} writes it. */
  removed(names: readonly string[]): void {
    this.#tombstones = this.#tombstones.withRemoved(names);
  }

  /** Writes the tombstones. On a full disk, the last announcement suffices: `events/` shows which events are gone. */
  async finish(timeSlice: TimeSlice): Promise<void> {
    try {
      await this.#replace(this.#tombstones, timeSlice);
    } catch (error) {
      if (!isDiskFull(error) || !isThere(this.#path)) throw error;
    }
  }

  /** Lets other processes prune. */
  [Symbol.dispose](): void {
    if (this.#lock === undefined) return;
    try {
      // Remove the file while it is locked. A process that waits for it then looks for another one.
      if (this.#lock.statSync().isFile) Deno.removeSync(lockPathIn(this.#bus));
    } catch {
      // The disk may be read-only by now. The next prune locks this file again.
    }
    this.#lock.close();
    this.#lock = undefined;
  }

  /** Reads the file. A killed process may have removed some of the events that it had announced. */
  #load(): void {
    try {
      this.#version = versionOf(this.#path);
      const text = unlessMissing(() => readPlainText(this.#path, MAX_BYTES));
      if (text === undefined) return;
      const tombstones = Tombstones.parse(text);
      this.#tombstones = tombstones.withRemoved(tombstones.announced.filter((name) => !this.#hasEvent(name)));
    } catch (error) {
      throw unreadable(this.#path, error);
    }
  }

  /** Records the events that a killed process had set aside. */
  #loadAside(): void {
    this.#aside = namesAside(this.#bus);
    if (this.#aside.length > 0) this.removed(this.#aside.filter((name) => !this.#hasEvent(name)));
  }

  #hasEvent(name: string): boolean {
    return isThere(`${this.#bus}/events/${name}`);
  }

  async #replace(tombstones: Tombstones, timeSlice: TimeSlice): Promise<void> {
    // In tmp/, because prune removes what a killed process leaves there.
    makePart(this.#bus, "tmp");
    const replacement = createReplacement(this.#path, tombstones.text, `${this.#bus}/tmp/pruned`);
    try {
      // After a power cut, an empty file must not have replaced the old one. A server does other work during the sync.
      await timeSlice.waiting(replacement.file.sync());
      shareAsEvents(this.#bus, replacement);
      this.#put(replacement.path);
    } catch (error) {
      discard(replacement);
      throw error;
    }
    replacement.file.close();
    this.#replaced();
  }

  /**
   * Replaces the file.
   *
   * @throws {Deno.errors.Busy} If another process has done so. While the disk was full, this one locked only `events/`.
   */
  #put(path: string): void {
    if (versionOf(this.#path) !== this.#version) throw inUse();
    Deno.renameSync(path, this.#path);
    this.#version = versionOf(this.#path);
  }

  /** Removes the events that are set aside, once the file records them. */
  #replaced(): void {
    for (const name of this.#aside) unlessMissing(() => Deno.removeSync(asidePath(this.#bus, name)));
    this.#aside = [];
    if (this.#lock?.statSync().isDirectory) this.#replaceLock();
  }

  /** Creates the usual lock once there is room for it. From then on, other processes look only for that one. */
  #replaceLock(): void {
    try {
      const lock = createLockFile(lockPathIn(this.#bus));
      this.#lock?.close();
      this.#lock = lock;
      lock.lockSync(true);
    } catch (error) {
      if (error instanceof Deno.errors.AlreadyExists) throw inUse();
      if (!isDiskFull(error)) throw error;
    }
  }

  /** Sets some events aside, and writes the file into the first of them. */
  #announceInTheirRoom(
    names: readonly string[],
    full: unknown,
  ): { readonly count: number; readonly removed: readonly string[] } {
    const removed: string[] = [];
    let target: { readonly path: string; readonly file: Deno.FsFile } | undefined;
    let freed = 0;
    let needed = 0;
    try {
      for (const [i, name] of names.entries()) {
        const bytes = unlessMissing(() => Deno.lstatSync(`${this.#bus}/events/${name}`))?.size ?? 0;
        const file = setAside(this.#bus, name);
        if (file === undefined) continue;
        removed.push(name);
        this.#aside.push(name);
        if (target === undefined) target = { path: asidePath(this.#bus, name), file };
        file.truncateSync();
        if (target.file !== file) file.close();
        freed += Math.ceil(bytes / BLOCK_BYTES) * BLOCK_BYTES;
        if (freed < needed) continue;
        const count = Math.min(names.length, i + 1 + FULL_DISK_SLICE);
        const { text } = this.#tombstones.withRemoved(removed).withAnnounced(names.slice(i + 1, count));
        if (this.#writeInto(target, text)) return { count, removed };
        // Other programs may take the room meanwhile, or the disk may count otherwise. So the need grows step by step.
        needed = Math.max(text.length, freed + BLOCK_BYTES, freed * 1.2);
      }
    } finally {
      target?.file.close();
      this.removed(removed);
    }
    throw full;
  }

  /** Writes the tombstones into the file of an event, and renames that. Returns whether there was room. */
  #writeInto({ path, file }: { readonly path: string; readonly file: Deno.FsFile }, text: string): boolean {
    try {
      file.truncateSync();
      file.seekSync(0, Deno.SeekMode.Start);
      writeAllSync(file, text);
      file.syncSync();
      this.#makeReadable(path, file);
      // Renamed, not linked: a disk in memory counts another link as an inode.
      this.#put(path);
    } catch (error) {
      if (isDiskFull(error)) return false;
      throw error;
    }
    this.#replaced();
    return true;
  }

  #makeReadable(path: string, file: Deno.FsFile): void {
    try {
      shareAsEvents(this.#bus, { path, file });
    } catch {
      // The event was another user's. The file keeps its permissions.
    }
  }
}

function pathIn(bus: string): string {
  return `${bus}/pruned`;
}

function lockPathIn(bus: string): string {
  return `${bus}/pruning`;
}

/** Keeps other processes from pruning until the result is closed. */
async function lockPruning(bus: string): Promise<Deno.FsFile> {
  try {
    return await openLockFile(lockPathIn(bus));
  } catch (error) {
    if (!isDiskFull(error)) throw error;
    // There is no room for the file. Two processes that prune a full disk still find this lock.
    return await lockDirectory(`${bus}/events`);
  }
}

/** Returns a text that changes when another file takes the path; `undefined` if there is no file. */
function versionOf(path: string): string | undefined {
  const info = unlessMissing(() => Deno.lstatSync(path));
  // The file is replaced, never changed. Some file systems soon reuse an inode, so the time counts, too.
  return info && `${info.ino} ${info.size} ${info.mtime?.getTime()}`;
}

function inUse(): Error {
  return new Deno.errors.Busy("another process is using it");
}

function isThere(path: string): boolean {
  return unlessMissing(() => Deno.lstatSync(path)) !== undefined;
}

function unreadable(path: string, error: unknown): BusError {
  const isDamaged = [NotPlainError, TombstonesError, TooLargeError].some((kind) => error instanceof kind);
  const remedy = isDamaged ? "; remove it to continue, and subscribers get no gap for earlier removals" : "";
  return new BusError(`cannot read the removed events from ${path}: ${reasonOf(error)}${remedy}`, { cause: error });
}

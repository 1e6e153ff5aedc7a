/**
 * The files in `DIR/recent/`: the names of the events that Ollie's publishers have published in the last minutes, in
 * order, one file a minute.
 *
 * A subscriber receives a watch event for each new event, but the system drops some in a burst. A listing finds those,
 * but takes seconds for a million events. These files show them at once: the subscriber reads on from where it was.
 *
 * No event depends on these files. A publisher may omit them, as a shell script does. A listing then finds its events.
 * So they can be removed at any time, and errors are ignored. A killed publisher may leave a part of a line, which is
 * not the name of an event.
 *
 * @module
 */
import { writeAllSync } from "../../../internal/bytes.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { isSame } from "../../../internal/files/plain_file.ts";
import type { Timer } from "../../../bus/event/time.ts";
import { fewFilesIn, makePart } from "../layout.ts";

/** Length of the minute at the start of an event's name. A file in `DIR/recent/` is named after its minute. */
const MINUTE_LENGTH = "2026-05-08T12:34".length;

/**
 * Maximum number of names that a publisher collects before it writes them. Publishing an event takes ten times as long
 * as such a write.
 */
const MAX_GATHERED = 32;

/** Time after a write in which further names are collected, in milliseconds. */
const GATHER_MS = 2;

/**
 * Time after its last change until a file is removed, in milliseconds. Subscribers read on within a fraction of a
 * second.
 */
const KEEP_MS = 150_000;

/**
 * Maximum number of users with files of their own, because they may not write to each other's. Each has one file a
 * minute. All but the first user add `~N` to the file's name.
 */
export const MAX_USERS = 8;

/** Writes the names of the events that one publisher has published. */
export class RecentNamesWriter {
  readonly #bus: string;
  readonly #directory: string;
  #gathered: string[] = [];
  #timer: Timer | undefined;
  #minute = "";
  #written = -Infinity;
  #file: Deno.FsFile | undefined;

  /** @param bus the directory of the bus */
  constructor(bus: string) {
    this.#bus = bus;
    this.#directory = `${bus}/recent`;
  }

  /**
   * Adds the name of an event. The first one is written at once. Others that follow soon are written together.
   *
   * @param name the name
   * @param minute text that begins with the present minute, such as the name of an event that is not a copy of an old
   * one
   */
  add(name: string, minute = name): void {
    if (!minute.startsWith(this.#minute) || this.#minute === "") this.#begin(minute.slice(0, MINUTE_LENGTH));
    this.#gathered.push(name);
    if (this.#timer !== undefined) {
      if (this.#gathered.length >= MAX_GATHERED) this.#write();
    } else if (performance.now() - this.#written < GATHER_MS) {
      // A single event does not start a timer: the first timer of a process costs some milliseconds.
      this.#timer = setTimeout(() => this.#turn());
    } else {
      this.close();
    }
  }

  /** Writes the collected names. After a turn of the event loop without any, closes the file. */
  #turn(): void {
    this.#timer = undefined;
    if (this.#gathered.length === 0) return this.close();
    this.#write();
    this.#timer = setTimeout(() => this.#turn());
  }

  #write(): void {
    if (this.#gathered.length === 0) return;
    // The first newline ends a line that a killed publisher may have begun.
    const text = `\n${this.#gathered.join("\n")}\n`;
    this.#gathered = [];
    this.#written = performance.now();
    ignoringErrors(() => {
      this.#file ??= this.#open();
      if (this.#file !== undefined) writeAllSync(this.#file, text);
    });
  }

  /** Writes the collected names and closes the file. */
  close(): void {
    // The first call of clearTimeout also costs some milliseconds.
    if (this.#timer !== undefined) clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#write();
    this.#file?.close();
    this.#file = undefined;
    this.#minute = "";
  }

  #begin(minute: string): void {
    this.close();
    this.#minute = minute;
  }

  /** Opens a file of the current minute that this user may write to, or creates one. */
  #open(): Deno.FsFile | undefined {
    for (let user = 0; user < MAX_USERS; user++) {
      try {
        return this.#openAs(`${this.#directory}/${this.#minute}${user === 0 ? "" : `~${user}`}`);
      } catch (error) {
        // The file belongs to another user, whose umask keeps others from writing.
        if (!(error instanceof Deno.errors.PermissionDenied)) throw error;
      }
    }
  }

  /** Opens a file, or creates it. Ignores a link in its place, which another user may have created. */
  #openAs(path: string): Deno.FsFile | undefined {
    const there = unlessMissing(() => Deno.lstatSync(path));
    if (there === undefined) return this.#create(path);
    if (!there.isFile || (there.nlink ?? 1) > 1) return undefined;
    // With `read`, opening a named pipe that has replaced the file does not block.
    const file = Deno.openSync(path, { read: true, append: true });
    if (isSame(file.statSync(), there)) return file;
    file.close();
    return undefined;
  }

  #create(path: string): Deno.FsFile | undefined {
    makePart(this.#bus, "recent");
    const file = Deno.openSync(path, { append: true, createNew: true });
    ignoringErrors(() => removeOldFiles(this.#directory));
    return file;
  }
}

/** Removes files that no subscriber needs any more. */
function removeOldFiles(directory: string): void {
  for (const { name, isFile } of fewFilesIn(directory)) {
    const path = `${directory}/${name}`;
    const modified = isFile ? unlessMissing(() => Deno.lstatSync(path))?.mtime?.getTime() : undefined;
    if (modified !== undefined && Date.now() - modified > KEEP_MS) unlessMissing(() => Deno.removeSync(path));
  }
}

/** Runs an action that may fail. */
export function ignoringErrors(action: () => void): void {
  try {
    action();
  } catch {
    // A listing finds the events.
  }
}

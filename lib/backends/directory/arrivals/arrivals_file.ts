/**
 * The files in `DIR/arrivals/`: the names of the events that a server has found, in the order in which its clients
 * received them.
 *
 * A client of a server resumes after the last event that it received. While the server runs, it knows which events came
 * before that one (`recent_arrivals.ts`). After a restart, only these files show it (`past_arrivals.ts`). So the client
 * receives no event twice, and learns exactly which ones were removed before it received them.
 *
 * No subscription depends on these files. Without them, a client receives the events of the last seconds again. They
 * can be removed at any time, and errors are ignored.
 *
 * @module
 */
import { writeAllSync } from "../../../internal/bytes.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { isOutOfFiles } from "../../../internal/errors.ts";
import { checkPart, fewFilesIn, makePart } from "../layout.ts";

/** Number of lines of a full file. A server keeps the file that it writes and the one before: about 8 MB each. */
export const MAX_LINES = 131_072;

/**
 * Maximum number of files, and their maximum size together, in bytes. A server that begins to follow the directory
 * removes the oldest files beyond these limits. It follows the directory only while it has subscribers. Other users may
 * have added any number of files, so servers read no more than these limits allow.
 */
const MAX_FILES = 64;
const MAX_TOTAL_BYTES = 64 * 1024 * 1024;

/** The name of a file: the server, which is a random number, and the number of the file. */
const FILE_NAME = /^([0-9a-f]{16})\.(\d+)$/;

/** The first character of a line that has a moment, not the name of an event. No such name starts with it. */
export const MOMENT = "=";

/** Writes the arrivals at one server. */
export class ArrivalsWriter implements Disposable {
  readonly #bus: string;
  readonly #server = crypto.randomUUID().replaceAll("-", "").slice(0, 16);
  #gathered: string[] = [];
  /** Whether these will be written at the end of this turn. */
  #isDue = false;
  #file: Deno.FsFile | undefined;
  #number = 0;
  #lines = 0;
  /** Whether this process may not create files there. */
  #isRefused = false;

  /** @param bus the directory of the bus */
  constructor(bus: string) {
    this.#bus = bus;
  }

  /** Adds an event that has arrived. It is written before a subscriber can receive it. */
  add(name: string): void {
    // A name with a newline would look like two lines.
    if (this.#isRefused || name.includes("\n")) return;
    this.#gathered.push(name);
    // All that arrive in one turn share a write, as far as the file has room.
    if (this.#lines + this.#gathered.length === MAX_LINES) this.#write();
    else if (!this.#isDue) {
      this.#isDue = true;
      queueMicrotask(() => this.#write());
    }
  }

  /** Adds a moment: each event that arrived before it has been added. ISO 8601, UTC. */
  settled(moment: string): void {
    this.add(`${MOMENT}${moment}`);
  }

  #write(): void {
    this.#isDue = false;
    const lines = this.#gathered;
    if (lines.length === 0) return;
    this.#gathered = [];
    try {
      this.#file ??= this.#create();
      writeAllSync(this.#file, `${lines.join("\n")}\n`);
    } catch (error) {
      // The next event is then written together with these.
      if (isOutOfFiles(error) && lines.length < MAX_LINES) return void (this.#gathered = lines);
      // The disk may be full, or another user own the directory.
      this.#isRefused = this.#file === undefined;
    }
    this.#lines += lines.length;
    if (this.#lines === MAX_LINES) this.#close();
  }

  #create(): Deno.FsFile {
    makePart(this.#bus, "arrivals");
    const path = `${this.#bus}/arrivals/${this.#server}`;
    if (this.#number === 0) removeOldFiles(this.#bus);
    else unlessMissing(() => Deno.removeSync(`${path}.${this.#number - 2}`));
    return Deno.openSync(`${path}.${this.#number}`, { append: true, createNew: true });
  }

  #close(): void {
    this.#file?.close();
    this.#file = undefined;
    this.#number++;
    this.#lines = 0;
  }

  /** Writes what was added, and closes the file. */
  [Symbol.dispose](): void {
    this.#write();
    this.#close();
  }
}

/** A file. */
export interface ArrivalsFile {
  readonly path: string;
  /** The server that has written it. */
  readonly server: string;
  readonly number: number;
  /** Size in bytes. */
  readonly size: number;
}

/** Returns the files of a bus, as many as servers keep, those of each server in order. */
export function arrivalsFilesIn(bus: string): ArrivalsFile[] {
  return withinLimits(filesIn(bus), MAX_FILES).sort((a, b) => a.number - b.number);
}

/** Removes the files that were changed first, so that there is room for those of another server. */
function removeOldFiles(bus: string): void {
  const files = filesIn(bus);
  for (const { path } of files.slice(withinLimits(files, MAX_FILES - 2).length)) {
    unlessMissing(() => Deno.removeSync(path));
  }
}

/** Returns the files of a bus. Those that were changed last come first. */
function filesIn(bus: string): ArrivalsFile[] {
  try {
    checkPart(bus, "arrivals");
    return fewFilesIn(`${bus}/arrivals`).flatMap(({ name }) => {
      const [, server, number] = FILE_NAME.exec(name) ?? [];
      const path = `${bus}/arrivals/${name}`;
      const info = server === undefined ? undefined : unlessMissing(() => Deno.lstatSync(path));
      if (info === undefined) return [];
      return [{ path, server, number: Number(number), size: info.size, changed: info.mtime?.getTime() ?? 0 }];
    }).slice(0, 4 * MAX_FILES).sort((a, b) => b.changed - a.changed);
  } catch {
    return [];
  }
}

/** Returns the first files up to a number and {@linkcode MAX_TOTAL_BYTES}. */
function withinLimits(files: readonly ArrivalsFile[], count: number): ArrivalsFile[] {
  let bytes = 0;
  return files.slice(0, count).filter(({ size }) => (bytes += size) <= MAX_TOTAL_BYTES);
}

/**
 * Reads the files in `DIR/recent/`, which `recent_names.ts` describes.
 *
 * @module
 */
import type { Timer } from "../../../bus/event/time.ts";
import { isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { unlessMissing } from "../../../internal/files/paths.ts";
import { openPlain, readPlainText } from "../../../internal/files/plain_file.ts";
import { checkPart, fewFilesIn } from "../layout.ts";
import { filterInSlices } from "../names/lists.ts";
import { parseName } from "../names/name.ts";
import { ignoringErrors, MAX_USERS } from "./recent_names.ts";

/** Maximum number of files that are read, the newest ones. Another user may have created thousands. */
const MAX_FILES = 4 * MAX_USERS;

/** The name of a file. */
const FILE_NAME = /^\d{4}-\d\d-\d\dT\d\d:\d\d(?:~\d)?$/;

/** Maximum bytes of one read. */
const CHUNK_BYTES = 64 * 1024;

/** Maximum number of reads before other work has its turn. They return about 4,000 names. */
const MAX_CHUNKS = 4;

/**
 * Maximum bytes of the files that {@linkcode recentNamesSince} reads: some 100,000 names, which take a tenth of a
 * second.
 */
const MAX_BYTES = 8 * 1024 * 1024;

/** Maximum length of a line in characters. A file name has 255 bytes at most. */
const MAX_LINE = 1000;

/** A file that is being read. */
interface ReadFile {
  readonly file: Deno.FsFile;
  readonly utf8: TextDecoder;
  /** The text after the last newline. */
  rest: string;
}

/** Reads the names that publishers add. */
export class RecentNamesReader implements Disposable {
  readonly #bus: string;
  readonly #directory: string;
  readonly #files = new Map<string, ReadFile>();
  readonly #chunk = new Uint8Array(CHUNK_BYTES);
  /** Modification time of the directory at the last listing, in milliseconds since 1970. */
  #listed: number | undefined;

  /** @param bus the directory of the bus */
  constructor(bus: string) {
    this.#bus = bus;
    this.#directory = `${bus}/recent`;
  }

  /** Skips the names that exist already. */
  skip(): void {
    ignoringErrors(() => {
      this.#findFiles();
      for (const { file } of this.#files.values()) file.seekSync(0, Deno.SeekMode.End);
    });
  }

  /** Returns the names that were added since the last call, in order. Other text may be among them. */
  read(): string[] {
    const names: string[] = [];
    ignoringErrors(() => {
      this.#findFiles();
      let chunks = 0;
      for (const minute of [...this.#files.keys()].sort()) {
        const file = this.#files.get(minute);
        while (chunks < MAX_CHUNKS && file !== undefined && this.#readOn(file, names)) chunks++;
      }
    });
    return names;
  }

  /** Closes the files. */
  [Symbol.dispose](): void {
    for (const { file } of this.#files.values()) file.close();
    this.#files.clear();
    this.#listed = undefined;
  }

  #findFiles(): void {
    const modified = unlessMissing(() => checkPart(this.#bus, "recent"))?.mtime?.getTime();
    // A file that was created in the same step of the clock as the listing does not change this time.
    if (modified === undefined || (modified === this.#listed && Date.now() - modified > 100)) return;
    this.#listed = modified;
    const all: string[] = [];
    for (const { name, isFile } of fewFilesIn(this.#directory)) {
      if (isFile && FILE_NAME.test(name)) all.push(name);
    }
    const there = new Set(all.sort().slice(-MAX_FILES));
    for (const name of there) {
      if (this.#files.has(name)) continue;
      // This user may not be allowed to read some files.
      ignoringErrors(() => {
        const file = openPlain(`${this.#directory}/${name}`);
        this.#files.set(name, { file, utf8: new TextDecoder(), rest: "" });
      });
    }
    for (const [name, { file }] of this.#files) {
      if (there.has(name)) continue;
      file.close();
      this.#files.delete(name);
    }
  }

  /** Reads the next part of a file. Returns `false` at its end. */
  #readOn(read: ReadFile, names: string[]): boolean {
    const count = read.file.readSync(this.#chunk);
    if (count === null || count === 0) return false;
    const lines = (read.rest + read.utf8.decode(this.#chunk.subarray(0, count), { stream: true })).split("\n");
    read.rest = lines.pop() ?? "";
    // Such a line is not a name. Another user may have written any text.
    if (read.rest.length > MAX_LINE) read.rest = "";
    for (const line of lines) if (line !== "") names.push(line);
    return true;
  }
}

/**
 * Returns the names that publishers have added since a moment, and some earlier ones.
 *
 * @param bus the directory of the bus
 * @param moment ISO 8601, UTC
 * @returns `undefined` if there are too many, or some of them have been removed
 * @throws {Error} If a file cannot be read.
 */
export async function recentNamesSince(bus: string, moment: string): Promise<readonly string[] | undefined> {
  checkPart(bus, "recent");
  const files = fewFilesIn(`${bus}/recent`).map(({ name }) => name).filter((name) => FILE_NAME.test(name)).sort();
  // The oldest files are removed first.
  if (files.length === 0 || files.length > MAX_FILES || files[0] > moment) return undefined;
  let rest = MAX_BYTES;
  const names: (readonly string[])[] = [];
  for (const file of files) {
    if (isTurnOver()) await yieldToEventLoop();
    const text = readPlainText(`${bus}/recent/${file}`, rest);
    rest -= text.length;
    names.push(await filterInSlices(text.split("\n"), (line) => parseName(line) !== undefined));
  }
  return names.flat();
}

/** Delay of the first read after a watch event, and of the reads after that, in milliseconds. */
const FIRST_DELAY_MS = 5;
const PERIOD_MS = 20;

/** Number of reads without a name after which the reads stop until the next watch event. */
const MAX_EMPTY_READS = 10;

/** Callbacks of a {@linkcode RecentNamesPoll}. */
export interface RecentNamesListener {
  /** A publisher has added this name. It may be any text. */
  named(name: string): void;
  /** Names were added, and among them are those of all watch events. */
  matched(): void;
}

/**
 * Reads the names in `DIR/recent/` soon after each watch event. `Deno.watchFs` may have dropped watch events, and a
 * listing of a large directory takes seconds.
 */
export class RecentNamesPoll {
  readonly #reader: RecentNamesReader;
  readonly #listener: RecentNamesListener;
  /** Names from watch events that no publisher has added. A shell script, for example, adds none. */
  readonly #unmatched = new Set<string>();
  #emptyReads = 0;
  #timer: Timer | undefined;
  #isClosed = false;

  /**
   * @param bus the directory of the bus
   * @param listener receives the names
   */
  constructor(bus: string, listener: RecentNamesListener) {
    this.#reader = new RecentNamesReader(bus);
    this.#listener = listener;
  }

  /** Skips the names that exist already. */
  skip(): void {
    this.#reader.skip();
  }

  /** Records the name in a watch event, and reads the recent names soon. */
  watched(name: string): void {
    this.#unmatched.add(name);
    this.#emptyReads = 0;
    this.#timer ??= setTimeout(() => this.#poll(), FIRST_DELAY_MS);
  }

  /** Forgets the names of the watch events so far. */
  reset(): void {
    this.#unmatched.clear();
  }

  /**
   * Whether publishers have added the names of all watch events since the last {@linkcode reset}. Then they have also
   * added those of dropped ones.
   */
  get isMatched(): boolean {
    return this.#unmatched.size === 0;
  }

  /** Reads what publishers have added. Returns whether there were any names. */
  read(): boolean {
    const names = this.#reader.read();
    for (const name of names) {
      this.#unmatched.delete(name);
      this.#listener.named(name);
    }
    return names.length > 0;
  }

  /** Stops polling, and closes the files. */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    this.#reader[Symbol.dispose]();
  }

  #poll(): void {
    this.#timer = undefined;
    if (this.#isClosed) return;
    if (!this.read()) this.#emptyReads++;
    else if (this.isMatched) this.#listener.matched();
    if (this.#emptyReads < MAX_EMPTY_READS) this.#timer ??= setTimeout(() => this.#poll(), PERIOD_MS);
  }
}

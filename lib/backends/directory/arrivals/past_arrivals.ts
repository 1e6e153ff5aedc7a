/**
 * Finds out which events a client had received from a server that was restarted, or from another one. It reads the
 * files that `arrivals_file.ts` writes.
 *
 * A client may name any position, and other users may write any files. So this reads only what has been added since the
 * last time, and works in slices.
 *
 * @module
 */
import { inSlices, isTurnOver, yieldToEventLoop } from "../../../internal/async/event_loop.ts";
import { CLOCK_TOLERANCE_MS, type Settled, SETTLING_MS } from "../../../bus/position/position.ts";
import { millisecondsOf, startOfMillisecond, type Timer } from "../../../bus/event/time.ts";
import { awaitFiles } from "../../../internal/files/await_files.ts";
import { openPlain } from "../../../internal/files/plain_file.ts";
import { type ArrivalsFile, arrivalsFilesIn, MAX_LINES, MOMENT } from "./arrivals_file.ts";
import { filterInSlices } from "../names/lists.ts";
import { isNameAfter } from "../names/name.ts";
import { type Searcher, SharedSearch } from "../names/shared_search.ts";

/** Maximum number of lines of a server, which keeps two files. Another user may have written any number. */
const MAX_SERVER_LINES = 2 * MAX_LINES;

/** Minimum length of a line: that of an event's name without a topic. */
const MIN_LINE = "2026-05-08T12:34:56Z_".length;

/** Bytes that are read at once. */
const PIECE_BYTES = 256 * 1024;

const NEWLINE = 10;

/** Minimum time between two reads of the files, in milliseconds. Clients that resume at once share a read. */
const REST_MS = 50;

/** Time for which the arrivals are kept after the last client has resumed, in milliseconds. They take up to 200 MB. */
const KEEP_MS = 10_000;

/**
 * Time before the moment at which a client resumes, in milliseconds. The arrivals of this time are indexed, too, so
 * that the client does not receive them again.
 */
const MARGIN_MS = SETTLING_MS + 2 * CLOCK_TOLERANCE_MS;

/** The arrivals at the servers of a bus before and after the position of a client. */
export interface PastArrivals {
  /**
   * Whether the client has received an event that matches its filters. The answer is right only for events that arrived
   * about when the client left, or later.
   */
  has(name: string): boolean;
  /** The last of the events that the client has received, in the order of events. It may have been removed. */
  readonly last: string | undefined;
  /** Whether the servers still have the records of all events that they have found since. */
  readonly isComplete: boolean;
  /**
   * Selects some of the removed events that any server has found since, and that the client wants and has not received.
   */
  unread(searcher: Searcher, isSelected: (name: string) => boolean): Promise<readonly string[]>;
}

/** An index of the lines from a certain line on. */
interface LineIndex {
  readonly from: number;
  /**
   * The first line of each event. An event can have two: one from when the server started, and one from when it was
   * reported.
   */
  readonly lines: Map<string, number>;
  /** For each line, the last event up to there, in the order of events. */
  readonly last: (string | undefined)[];
}

/** The arrivals at one server. */
class ServerArrivals {
  /** The files that have been read, each with the number of bytes. */
  readonly #files = new Map<string, number>();
  /** Names and moments. */
  readonly #lines: string[] = [];
  readonly #search = SharedSearch.in(this.#lines);
  /** The lines of the moments, in order. */
  readonly #moments: number[] = [];
  /** For each moment, its place among them. */
  readonly #momentPlaces = new Map<string, number>();
  /**
   * An index of the later lines. The lines before it are seldom needed, since few clients resume from a much earlier
   * position than the others.
   */
  #index: LineIndex = { from: Infinity, lines: new Map(), last: [] };
  /** Whether the server has removed its first file. */
  #lacksStart = false;
  #indexing: Promise<unknown> = Promise.resolve();

  /** Whether these are the arrivals in some files, or in the earlier part of them. */
  isPartOf(files: readonly ArrivalsFile[]): boolean {
    return [...this.#files.keys()].every((path, i) => path === files[i]?.path);
  }

  /** Reads what has been added to the files since the last time. */
  async read(files: readonly ArrivalsFile[]): Promise<void> {
    this.#lacksStart = files[0].number > 0;
    for (const file of files) {
      try {
        await awaitFiles(() => this.#readFile(file));
      } catch {
        // Its server has removed it meanwhile, or this process may not read it.
      }
    }
  }

  async #readFile({ path, size }: ArrivalsFile): Promise<void> {
    let at = this.#files.get(path) ?? 0;
    if (at >= size) return;
    using file = openPlain(path);
    const piece = new Uint8Array(PIECE_BYTES);
    while (at < size && this.#lines.length < MAX_SERVER_LINES) {
      if (isTurnOver()) await yieldToEventLoop();
      file.seekSync(at, Deno.SeekMode.Start);
      const count = file.readSync(piece) ?? 0;
      // The rest of the last line is in the next piece, or its server has yet to write it.
      const end = piece.lastIndexOf(NEWLINE, count - 1) + 1;
      if (count === 0 || end === 0) return;
      const lines = new TextDecoder().decode(piece.subarray(0, end - 1)).split("\n");
      // No server has written a file with a shorter line.
      at = lines.some(({ length }) => length < MIN_LINE) ? Infinity : at + end;
      this.#files.set(path, at);
      if (at < Infinity) this.#add(lines);
    }
  }

  #add(lines: readonly string[]): void {
    for (const line of lines) {
      if (line.startsWith(MOMENT)) {
        this.#momentPlaces.set(line.slice(MOMENT.length), this.#moments.length);
        this.#moments.push(this.#lines.length);
      }
      this.#lines.push(line);
    }
  }

  /** Whether this server has reported a moment. */
  hasReported(moment: string): boolean {
    return this.#momentPlaces.has(moment);
  }

  /** Whether the files have all events that this server has found since a time. */
  #reaches(time: string): boolean {
    return !this.#lacksStart || (this.#moments.length > 0 && this.#lines[this.#moments[0]] <= `${MOMENT}${time}`);
  }

  /** Finds the events that arrived after a time, and possibly some that arrived shortly before it. */
  async since(time: string, searcher: Searcher): Promise<readonly string[]> {
    // A server writes a moment after the events that arrived before it. So begin one moment earlier, or at the start.
    const next = this.#moments.findIndex((line) => this.#lines[line] > `${MOMENT}${time}`);
    return next === -1 ? [] : await this.#search.find(this.#moments[next - 1] ?? 0, searcher);
  }

  /**
   * Finds the position of a client of this server.
   *
   * @param settled the moment and the last event that this server reported
   * @param others the other servers, at which events may have arrived since
   * @param isThere whether an event exists
   */
  async find(
    { time, last }: Settled,
    others: readonly ServerArrivals[],
    isThere: (name: string) => boolean,
  ): Promise<PastArrivals> {
    const index = await this.#indexFor(time);
    const moment = this.#moments[this.#momentPlaces.get(time) ?? 0];
    const position = Math.max(moment, last === undefined ? -1 : index.lines.get(last) ?? -1);
    const has = (name: string) => (index.lines.get(name) ?? Infinity) <= position;
    return {
      has,
      last: index.last[position - index.from],
      isComplete: others.every((server) => server.#reaches(time)),
      unread: async (searcher, isSelected) => {
        const unread: (readonly string[])[] = [];
        const here = this.#search.find(position + 1, searcher);
        for (const lines of await Promise.all([here, ...others.map((server) => server.since(time, searcher))])) {
          const names = await filterInSlices(lines, (line) => {
            return !line.startsWith(MOMENT) && isSelected(line) && !has(line);
          });
          // The caller selects events that its listing lacks. The last of them may have arrived after that listing.
          unread.push(names.slice(0, names.findLastIndex((name) => !isThere(name)) + 1));
        }
        return unread.flat();
      },
    };
  }

  /** Indexes all lines from shortly before a moment on. */
  async #indexFor(time: string): Promise<LineIndex> {
    const from = this.#lineBefore(time);
    const indexing = this.#indexing.then(() => this.#indexFrom(from));
    this.#indexing = indexing;
    return await indexing;
  }

  async #indexFrom(from: number): Promise<LineIndex> {
    if (from < this.#index.from) {
      // If one client is further behind than the others, more of them may be.
      this.#index = { from: this.#index.from === Infinity ? from : 0, lines: new Map(), last: [] };
    }
    const index = this.#index;
    const begin = index.from + index.last.length;
    let last = index.last.at(-1);
    await inSlices(this.#lines.length - begin, (i) => {
      const name = this.#lines[begin + i];
      if (!name.startsWith(MOMENT)) {
        if (!index.lines.has(name)) index.lines.set(name, begin + i);
        if (last === undefined || isNameAfter(name, last)) last = name;
      }
      index.last.push(last);
    });
    return index;
  }

  /** Returns a line before all events that arrived shortly before a moment. */
  #lineBefore(time: string): number {
    const edge = `${MOMENT}${startOfMillisecond(millisecondsOf(time) - MARGIN_MS)}`;
    let place = this.#momentPlaces.get(time) ?? 0;
    while (place > 0 && this.#lines[this.#moments[place]] >= edge) place--;
    // Events that arrive during a listing may stand before the line of its moment. So go back not only to the last
    // moment before the edge, but to the one before that.
    return place === 0 ? 0 : this.#moments[place - 1];
  }
}

/** Reads the arrivals at the servers of a bus: those that have ended, and those that run. */
export class PastArrivalsReader {
  readonly #bus: string;
  #servers: ReadonlyMap<string, ServerArrivals> = new Map();
  #reading: Promise<void> | undefined;
  /** When the last read of the files began, on the clock of `performance.now()`. */
  #readAt = -Infinity;
  #timer: Timer | undefined;

  /** @param bus the directory of the bus */
  constructor(bus: string) {
    this.#bus = bus;
  }

  /**
   * Finds the position of a client.
   *
   * @param settled the moment and the last event that the client's server reported
   * @returns `undefined` if no file has that moment
   */
  async find(settled: Settled): Promise<PastArrivals | undefined> {
    const asked = performance.now();
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.forget(), KEEP_MS);
    Deno.unrefTimer(this.#timer);
    // An earlier read may lack the last events of the client.
    while (this.#readAt < asked) {
      await (this.#reading ??= this.#read().finally(() => this.#reading = undefined));
    }
    const servers = [...this.#servers.values()];
    const server = servers.find((server) => server.hasReported(settled.time));
    return await server?.find(settled, servers.filter((other) => other !== server), (name) => this.#isThere(name));
  }

  #isThere(name: string): boolean {
    try {
      Deno.lstatSync(`${this.#bus}/events/${name}`);
      return true;
    } catch {
      // Another user may have written a text that no file can have as its name.
      return false;
    }
  }

  /** Forgets the arrivals until a client resumes again. */
  forget(): void {
    clearTimeout(this.#timer);
    this.#servers = new Map();
    this.#readAt = -Infinity;
  }

  /** Reads what has been added to the files since the last time. */
  async #read(): Promise<void> {
    const rest = this.#readAt + REST_MS - performance.now();
    if (rest > 0) await new Promise((resolve) => setTimeout(resolve, rest));
    const began = performance.now();
    const servers = new Map<string, ServerArrivals>();
    for (const [name, files] of Map.groupBy(arrivalsFilesIn(this.#bus), ({ server }) => server)) {
      const server = this.#servers.get(name);
      // A server keeps two files. When it has removed one of them, its arrivals are read anew.
      const kept = files.slice(-2);
      const arrivals = server?.isPartOf(kept) ? server : new ServerArrivals();
      await arrivals.read(kept);
      servers.set(name, arrivals);
    }
    this.#servers = servers;
    this.#readAt = began;
  }
}

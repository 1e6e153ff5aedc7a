/**
 * The names of the events that have arrived and that a subscription has yet to read. All subscriptions to a directory
 * read the same log, each from a position of its own.
 *
 * While a subscription is not read, the log keeps all names that arrive. So it packs them. A string takes more memory
 * than its characters, and often keeps the path that it was cut from.
 *
 * @module
 */
import { Queue } from "../../../internal/async/queue.ts";

/** Names in a pack: enough to save most of the memory, and few enough to unpack quickly. */
const PACK = 128;

/** Separates names. No file name contains it. */
const SEPARATOR = "/";

/** Minimum number of names before the log looks for names to drop. */
const MIN_TRIM = 1024;

/** A reader of the log. */
export interface LogReader {
  /** The position of the next name that the reader needs; infinite if it needs none of them. */
  readonly position: number;
}

/**
 * Names in order of arrival. A position counts all names that were ever added, so it stays valid when the log drops old
 * ones.
 */
export class ArrivalLog {
  /** Each has {@linkcode PACK} names. */
  #packs: string[] = [];
  /** The names after the packs. */
  #rest: string[] = [];
  #first = 0;
  #trimAt = MIN_TRIM;
  /** The pack that was unpacked last. Most readers go from name to name. */
  #unpacked: { readonly index: number; readonly names: readonly string[] } | undefined;

  /** The position after the last name. */
  get end(): number {
    return this.#first + this.size;
  }

  /** Number of names in the log. */
  get size(): number {
    return this.#packs.length * PACK + this.#rest.length;
  }

  /** Adds a name and returns its position. */
  push(name: string): number {
    this.#rest.push(name);
    const position = this.end - 1;
    if (this.#rest.length === PACK) {
      this.#packs.push(this.#rest.join(SEPARATOR));
      this.#rest = [];
    }
    return position;
  }

  /** Returns the name at a position. The log has it until all readers have passed it. */
  at(position: number): string {
    const offset = position - this.#first;
    return this.#namesOf(Math.floor(offset / PACK))[offset % PACK];
  }

  /**
   * Returns the position of a name in the log. That takes some microseconds if the name is among others of about the
   * same date. Otherwise, the search takes a millisecond for about 30,000 names.
   *
   * @param name the name
   * @param most number of names to search, from the last one on; some more may be searched
   */
  positionOf(name: string, most = Infinity): number | undefined {
    const inRest = this.#rest.lastIndexOf(name);
    if (inRest >= 0) return this.end - this.#rest.length + inRest;
    // Most names arrive in the order of their dates. Then a pack around this one has the name.
    let low = 0;
    for (let high = this.#packs.length; low < high;) {
      const middle = (low + high) >> 1;
      if (this.#packs[middle] > name) high = middle;
      else low = middle + 1;
    }
    const end = Math.max(0, this.#packs.length - Math.ceil(most / PACK));
    return this.#search(name, Math.min(low, this.#packs.length - 1), Math.max(0, low - 2)) ??
      this.#search(name, this.#packs.length - 1, end);
  }

  /** Searches some packs, the last one first. */
  #search(name: string, last: number, first: number): number | undefined {
    for (let index = last; index >= first; index--) {
      if (!this.#packs[index].includes(name)) continue;
      const offset = this.#packs[index].split(SEPARATOR).lastIndexOf(name);
      if (offset >= 0) return this.#first + index * PACK + offset;
    }
    return undefined;
  }

  /** Returns all names from a position on, as far as the log still has them. */
  from(position: number): string[] {
    const names: string[] = [];
    for (let at = Math.max(position, this.#first); at < this.end; at++) names.push(this.at(at));
    return names;
  }

  /** Drops names that all readers have passed. On average this is cheap enough to call for each name. */
  trim(readers: Iterable<LogReader>): void {
    if (this.size < this.#trimAt) return;
    let least = this.end;
    for (const { position } of readers) least = Math.min(least, position);
    const packs = Math.floor((least - this.#first) / PACK);
    this.#packs = this.#packs.slice(packs);
    this.#first += packs * PACK;
    this.#unpacked = undefined;
    this.#trimAt = Math.max(MIN_TRIM, this.size * 2);
  }

  /** Drops all names, when there are no readers. */
  clear(): void {
    this.#first = this.end;
    this.#packs = [];
    this.#rest = [];
    this.#unpacked = undefined;
    this.#trimAt = MIN_TRIM;
  }

  #namesOf(index: number): readonly string[] {
    if (index === this.#packs.length) return this.#rest;
    if (this.#unpacked?.index !== index) {
      this.#unpacked = { index, names: this.#packs[index].split(SEPARATOR) };
    }
    return this.#unpacked.names;
  }
}

/** Maximum number of positions that are remembered for a slow subscriber, 8 bytes each. */
const MAX_POSITIONS = 250;

/**
 * The events in the log that a subscription has yet to read. Thousands of subscriptions may be behind, such as those of
 * clients that resume at the same time. If each searched the log for its own events, they would fall behind further.
 */
export class UnreadArrivals implements LogReader {
  readonly #log: ArrivalLog;
  /** The positions of the next events. */
  readonly #next = new Queue<number>();
  /** From here on, the subscription must search the log. Infinite if all of its events are in {@linkcode #next}. */
  #rest = Infinity;

  /** @param log the events of all subscriptions */
  constructor(log: ArrivalLog) {
    this.#log = log;
  }

  get position(): number {
    return this.#next.first ?? this.#rest;
  }

  /** The next event, which the subscription may not want; `undefined` if it has read all. */
  get first(): string | undefined {
    return this.position === Infinity ? undefined : this.#log.at(this.position);
  }

  /** All of them. The subscription may not want some. */
  get names(): string[] {
    const names = Array.from(this.#next, (position) => this.#log.at(position));
    return this.#rest === Infinity ? names : names.concat(this.#log.from(this.#rest));
  }

  /** Adds an event that the subscription wants. */
  add(position: number): void {
    if (this.#rest !== Infinity) return;
    if (this.#next.size < MAX_POSITIONS) this.#next.push(position);
    else this.#rest = position;
  }

  /** Passes all events before a position. */
  skipTo(position: number): void {
    while (this.position < position) this.shift();
  }

  /** Passes the next event. */
  shift(): void {
    if (this.#next.shift() === undefined && ++this.#rest >= this.#log.end) this.#rest = Infinity;
  }
}

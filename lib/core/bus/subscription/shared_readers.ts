/**
 * The subscriptions that share one source of events, indexed by topic. So a backend requests each event from its server
 * once for all subscriptions.
 *
 * @module
 */
import { filterCovers, FilterTree } from "../../filter/filter.ts";

/**
 * Maximum number of filters to compare with others, since the time grows with the square of the number. Subscriptions
 * with more filters share a source of all events.
 */
export const MAX_COMPARED_FILTERS = 64;

/**
 * Readers of the events that match some filters.
 *
 * @typeParam Reader the type of a reader
 */
export class SharedReaders<Reader> implements Iterable<Reader> {
  /** The filters of all events that they share. */
  readonly filters: readonly string[];
  readonly #readers = new Set<Reader>();
  readonly #readersByFilter = new FilterTree<Reader>();
  /** The readers of the last event. The next event often has the same topic. */
  #lastMatch: { readonly topic: string; readonly readers: ReadonlySet<Reader> } | undefined;

  /** @param filters the filters of the events that the readers share `@default those of all events` */
  constructor(filters: readonly string[] = [">"]) {
    this.filters = filters;
  }

  /** Whether there are no readers. */
  get isEmpty(): boolean {
    return this.#readers.size === 0;
  }

  /** Whether the readers share all events of the bus. */
  get hasAllEvents(): boolean {
    return this.filters.includes(">");
  }

  /** Whether the shared events include all that match some filters. */
  covers(filters: readonly string[]): boolean {
    if (this.hasAllEvents || filters.length > MAX_COMPARED_FILTERS) return this.hasAllEvents;
    return filters.every((filter) => this.filters.some((wide) => filterCovers(wide, filter)));
  }

  /** Adds a reader of the events that match some filters. */
  add(reader: Reader, filters: readonly string[]): void {
    this.#readers.add(reader);
    this.#lastMatch = undefined;
    for (const filter of filters) this.#readersByFilter.add(filter, reader);
  }

  /** Removes a reader. Returns whether it was there. */
  delete(reader: Reader, filters: readonly string[]): boolean {
    this.#lastMatch = undefined;
    for (const filter of filters) this.#readersByFilter.delete(filter, reader);
    return this.#readers.delete(reader);
  }

  /** Returns the readers of a topic. */
  match(topic: string): ReadonlySet<Reader> {
    if (this.#lastMatch?.topic !== topic) this.#lastMatch = { topic, readers: this.#readersByFilter.match(topic) };
    return this.#lastMatch.readers;
  }

  /** Iterates over a copy, since a callback may remove a reader. */
  [Symbol.iterator](): Iterator<Reader> {
    return [...this.#readers].values();
  }
}

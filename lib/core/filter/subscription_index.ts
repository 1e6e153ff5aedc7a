/**
 * Finds the subscribers of a topic, and the readers that share a source of events.
 *
 * @module
 */
import { filterCovers, FilterTree, isLiteral } from "./filter.ts";

/**
 * Subscribers by filter: a map for the filters that match one topic, and a tree for the others.
 *
 * @typeParam Subscriber compared as a `Set` compares
 */
export class SubscriptionIndex<Subscriber> {
  readonly #exact = new Map<string, Set<Subscriber>>();
  readonly #patterns = new FilterTree<Subscriber>();
  readonly #matchCache = new Map<string, readonly Subscriber[]>();
  readonly #maxCacheSize: number;
  #cacheSize = 0;

  /** @param maxCacheSize maximum number of topics and subscribers in the cache. The last result may exceed it. */
  constructor(maxCacheSize = 2000) {
    this.#maxCacheSize = maxCacheSize;
  }

  /**
   * Adds a filter of a subscriber.
   *
   * @throws {FilterError} If the text is not a filter.
   */
  add(filter: string, subscriber: Subscriber): void {
    if (isLiteral(filter)) {
      const subscribers = this.#exact.get(filter);
      if (subscribers === undefined) this.#exact.set(filter, new Set([subscriber]));
      else subscribers.add(subscriber);
      this.#matchCache.delete(filter);
    } else {
      this.#patterns.add(filter, subscriber);
      this.#clearCache();
    }
  }

  /** Removes a filter of a subscriber. Returns whether the subscriber had the filter. */
  delete(filter: string, subscriber: Subscriber): boolean {
    if (!isLiteral(filter)) {
      this.#clearCache();
      return this.#patterns.delete(filter, subscriber);
    }
    const subscribers = this.#exact.get(filter);
    const wasSubscribed = subscribers?.delete(subscriber) ?? false;
    if (subscribers?.size === 0) this.#exact.delete(filter);
    this.#matchCache.delete(filter);
    return wasSubscribed;
  }

  /**
   * Finds the subscribers of a topic.
   *
   * @returns each subscriber once; the same array as long as nothing changes
   */
  match(topic: string): readonly Subscriber[] {
    const cached = this.#matchCache.get(topic);
    if (cached !== undefined) return cached;
    const subscribers = this.#patterns.match(topic);
    this.#exact.get(topic)?.forEach((subscriber) => subscribers.add(subscriber));
    const found = [...subscribers];
    // A topic without subscribers takes memory, too.
    const size = found.length + 1;
    if (this.#cacheSize + size > this.#maxCacheSize) this.#clearCache();
    // The next event often has the same topic, and a result that exceeds the limit is the slowest to compute.
    this.#matchCache.set(topic, found);
    this.#cacheSize += size;
    return found;
  }

  #clearCache(): void {
    this.#matchCache.clear();
    this.#cacheSize = 0;
  }
}

// The subscriptions that share one source of events, indexed by topic. So a backend requests each event from its server
// once for all subscriptions.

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
  /** The filters of the events that the readers share. */
  readonly filters: readonly string[];
  readonly #readers = new Set<Reader>();
  readonly #readersByFilter = new SubscriptionIndex<Reader>();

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
    for (const filter of filters) this.#readersByFilter.add(filter, reader);
  }

  /** Removes a reader. Returns whether it was there. */
  delete(reader: Reader, filters: readonly string[]): boolean {
    for (const filter of filters) this.#readersByFilter.delete(filter, reader);
    return this.#readers.delete(reader);
  }

  /** Returns the readers of a topic. */
  match(topic: string): readonly Reader[] {
    return this.#readersByFilter.match(topic);
  }

  /** Iterates over a copy, since a callback may remove a reader. */
  [Symbol.iterator](): Iterator<Reader> {
    return [...this.#readers].values();
  }
}

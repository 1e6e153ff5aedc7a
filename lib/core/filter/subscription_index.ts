/**
 * Finds the subscribers of a topic: with a map for filters that match one topic, and a tree for the others.
 *
 * @module
 */
import { FilterTree, isLiteral } from "./filter.ts";

/**
 * Subscribers by filter.
 *
 * @typeParam Subscriber compared as a `Set` compares
 */
export class SubscriptionIndex<Subscriber> {
  readonly #exact = new Map<string, Set<Subscriber>>();
  readonly #patterns = new FilterTree<Subscriber>();
  readonly #matchCache = new Map<string, readonly Subscriber[]>();
  readonly #maxCacheSize: number;
  #cacheSize = 0;

  /** @param maxCacheSize maximum number of topics and subscribers in all cached results together */
  constructor(maxCacheSize = 2000) {
    this.#maxCacheSize = maxCacheSize;
  }

  /**
   * Subscribes.
   *
   * @throws {FilterError} If it is not a filter.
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

  /** Unsubscribes. Returns whether the subscriber had the filter. */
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
   * @returns each once; the same array as long as nothing changes
   */
  match(topic: string): readonly Subscriber[] {
    const cached = this.#matchCache.get(topic);
    if (cached !== undefined) return cached;
    const subscribers = this.#patterns.match(topic);
    this.#exact.get(topic)?.forEach((subscriber) => subscribers.add(subscriber));
    const found = [...subscribers];
    // A topic without subscribers takes memory, too.
    this.#cacheSize += found.length + 1;
    if (this.#cacheSize > this.#maxCacheSize) this.#clearCache();
    else this.#matchCache.set(topic, found);
    return found;
  }

  #clearCache(): void {
    this.#matchCache.clear();
    this.#cacheSize = 0;
  }
}

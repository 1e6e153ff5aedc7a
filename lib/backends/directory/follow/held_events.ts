/**
 * Events that a follower has found, but does not report yet: an earlier one may still be missing.
 *
 * @module
 */
import type { Timer } from "../../../bus/event/time.ts";
import { isNameAfter, sortNames } from "../names/name.ts";

/** Facts about an event that is held back. */
export interface HeldEvent {
  /**
   * Whether a watch event reported it. If only a listing did, an earlier event that the listing missed may still
   * arrive.
   */
  readonly isWatched: boolean;
  /** When it was found first, on the clock of `performance.now()`. */
  readonly since: number;
}

/** The names of events that are held back, with one timer for all of them. */
export class HeldEvents {
  readonly #onTimeout: () => void;
  #events = new Map<string, HeldEvent>();
  /** Whether they are in order. If so, none comes after `#last`. */
  #isSorted = true;
  #last = "";
  #timer: Timer | undefined;
  /** Resolves when an event is removed. */
  #removal = Promise.withResolvers<void>();

  /** @param onTimeout is called when events have been held for as long as {@linkcode startTimer} allows */
  constructor(onTimeout: () => void) {
    this.#onTimeout = onTimeout;
  }

  /** Number of events. */
  get size(): number {
    return this.#events.size;
  }

  /** Whether an event is held back. */
  has(name: string): boolean {
    return this.#events.has(name);
  }

  /** Holds an event back. If it is held already, its first time counts. */
  add(name: string, { isWatched, since }: HeldEvent): void {
    const held = this.#events.get(name);
    if (held === undefined) {
      this.#isSorted = this.size === 0 || (this.#isSorted && isNameAfter(name, this.#last));
      this.#last = name;
    }
    this.#events.set(name, { isWatched: isWatched || held?.isWatched === true, since: held?.since ?? since });
  }

  /** Removes an event that is reported. */
  delete(name: string): void {
    if (this.#events.delete(name)) this.#reportRemoval();
  }

  /** Resolves when all events that are held back now have been released. */
  async released(): Promise<void> {
    for (const name of this.names()) {
      while (this.#events.has(name)) await this.#removal.promise;
    }
  }

  #reportRemoval(): void {
    this.#removal.resolve();
    this.#removal = Promise.withResolvers();
  }

  /** Returns the names of all events, in order. */
  names(): string[] {
    return [...this.#inOrder()];
  }

  /** Sorts only after a change of the order. After a burst, the follower asks once for each of thousands of events. */
  #inOrder(): Iterable<string> {
    if (!this.#isSorted) {
      const unsorted = this.#events;
      this.#events = new Map();
      for (const name of sortNames([...unsorted.keys()])) {
        const event = unsorted.get(name);
        if (event !== undefined) this.#events.set(name, event);
        this.#last = name;
      }
      this.#isSorted = true;
    }
    return this.#events.keys();
  }

  /** Returns the names up to the last event that a watch event reported, in order. */
  namesUpToWatched(): string[] {
    const names = this.names();
    return names.slice(0, names.findLastIndex((name) => this.#events.get(name)?.isWatched) + 1);
  }

  /** Returns the names that come before an event, in order. */
  namesBefore(name: string): string[] {
    const names: string[] = [];
    for (const held of this.#inOrder()) {
      if (!isNameAfter(name, held)) break;
      names.push(held);
    }
    return names;
  }

  /** Removes all events and stops the timer. */
  takeAll(): ReadonlyMap<string, HeldEvent> {
    const events = this.#events;
    this.#events = new Map();
    this.stopTimer();
    this.#reportRemoval();
    return events;
  }

  /** Starts the timer, unless it is running. */
  startTimer(milliseconds: number): void {
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined;
      this.#onTimeout();
    }, milliseconds);
  }

  /** Stops the timer. */
  stopTimer(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }
}

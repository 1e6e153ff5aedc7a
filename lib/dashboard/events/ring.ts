/**
 * The latest events, bounded in number and size, so that the page stays small.
 *
 * @module
 */

/** An event as the page keeps it. */
export interface PageEvent {
  /** Id on the bus, if the hub sent it. */
  readonly id?: string;
  readonly topic: string;
  /** Time of publication: ISO 8601, UTC. */
  readonly time: string;
  /** The event's envelope, as the hub sent it. */
  readonly line: string;
  /** When the event expires, on the clock of `performance.now()`. */
  readonly deadline?: number;
}

/** Events in the order in which they were received. The oldest make room for new ones. */
export class EventRing {
  #items: PageEvent[] = [];
  #characters = 0;
  readonly #maxItems: number;
  readonly #maxCharacters: number;

  /**
   * @param maxCharacters maximum length of all envelopes; a longer one is kept alone
   */
  constructor(maxItems: number, maxCharacters: number) {
    this.#maxItems = maxItems;
    this.#maxCharacters = maxCharacters;
  }

  /** Number of events. */
  get size(): number {
    return this.#items.length;
  }

  /** Adds an event. Returns how many it dropped to make room. */
  push(event: PageEvent): number {
    return this.#add(event, this.#items.length);
  }

  /** Adds an event before those with a later date, unless the ring has it. */
  insertByDate(event: PageEvent): void {
    if (this.size === this.#maxItems && event.time < (this.#items[0]?.time ?? "")) return;
    const index = this.#items.findLastIndex(({ time }) => time <= event.time) + 1;
    for (let same = index - 1; this.#items[same]?.time === event.time; same--) {
      if (this.#items[same].id === event.id) return;
    }
    this.#add(event, index);
  }

  #add(event: PageEvent, index: number): number {
    this.#items.splice(index, 0, event);
    this.#characters += event.line.length;
    let dropped = 0;
    while (this.size > this.#maxItems || (this.#characters > this.#maxCharacters && this.size > 1)) {
      this.#characters -= this.#items.shift()?.line.length ?? 0;
      dropped++;
    }
    return dropped;
  }

  /** Drops all events. */
  clear(): void {
    this.#items = [];
    this.#characters = 0;
  }

  /** Returns all events, the oldest first. */
  list(): PageEvent[] {
    return [...this.#items];
  }
}

/**
 * The order of stored events, by time and then by id, and a page that collects them in any other order.
 *
 * @module
 */
import type { PageEvent } from "./ring.ts";

/** Maximum number of events on a page. */
const MAX_PAGE_EVENTS = 200;
/** Maximum length of the envelopes of a page with several events: a payload may have 10 MiB. */
const MAX_PAGE_CHARACTERS = 8_000_000;

/** The direction of a page. */
export type Direction = "earlier" | "later";

/** A place in the order. Without an id, it precedes all events of its time, which has nine decimals. */
export type Place = Pick<PageEvent, "time" | "id">;

/** Whether one place precedes another. */
export function isBefore(place: Place, other: Place): boolean {
  return place.time === other.time ? (place.id ?? "") < (other.id ?? "") : place.time < other.time;
}

/** The events that are nearest to the start of a page. None is missing between them. */
export class PageDraft {
  /** Number of events that did not fit. */
  surplus = 0;
  /** The nearest event that did not fit. */
  limit: PageEvent | undefined;
  /** The nearest first. */
  readonly #events: PageEvent[] = [];
  readonly #direction: Direction;
  #characters = 0;

  constructor(direction: Direction) {
    this.#direction = direction;
  }

  get isFull(): boolean {
    return this.limit !== undefined || this.#events.length === MAX_PAGE_EVENTS;
  }

  /** Adds an event, unless the page has it. */
  add(event: PageEvent): void {
    if (this.limit !== undefined && !this.#isNearer(event, this.limit)) return void this.surplus++;
    const index = this.#events.findLastIndex((other) => !this.#isNearer(event, other)) + 1;
    if (index > 0 && !this.#isNearer(this.#events[index - 1], event)) return;
    this.#events.splice(index, 0, event);
    this.#characters += event.line.length;
    while (this.#events.length > (this.#characters > MAX_PAGE_CHARACTERS ? 1 : MAX_PAGE_EVENTS)) {
      this.limit = this.#events.pop();
      this.#characters -= this.limit?.line.length ?? 0;
      this.surplus++;
    }
  }

  /** Returns the events, the oldest first. */
  list(): PageEvent[] {
    return this.#direction === "later" ? [...this.#events] : this.#events.toReversed();
  }

  #isNearer(place: Place, other: Place): boolean {
    return this.#direction === "later" ? isBefore(place, other) : isBefore(other, place);
  }
}

/**
 * The page of earlier events that the list shows, and how far the search for the next one is.
 *
 * @module
 */
import { signal } from "@preact/signals";
import { isExpired } from "../../core/event/headers.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { formatEventTime, pluralize } from "../format.ts";
import { type EventPage, History, type Selection } from "./history.ts";
import type { PageEvent } from "./ring.ts";
import type { ReadStored } from "./stored.ts";
import type { Period } from "./view_hash.ts";

/** The direction of a page. */
export type Direction = "earlier" | "later";

/** A page of events. */
export class HistoryPager {
  /** The events, the oldest first. */
  readonly events = signal<readonly PageEvent[]>([]);
  /** A new object for each page that has replaced another. */
  readonly pageChange = signal<{ readonly direction: Direction }>();
  /** Whether the search for a page is running. */
  readonly isReading = signal(true);
  /** A description of the page, or the progress of the search. */
  readonly text = signal("");
  readonly #read: ReadStored;
  #history: History | undefined;
  /** Parts of the page's description: the noun for an event, and words for the bounds of the search. */
  #eventNoun = "";
  #periodSuffix = "";
  #readController = new AbortController();
  /** Describes the shown page with fewer events; `undefined` if the text is about something else. */
  #describeRest: ((events: readonly PageEvent[]) => string) | undefined;

  constructor(read: ReadStored) {
    this.#read = read;
  }

  /** Shows the first page of a period, or the last one if the period has no start. */
  show(period: Period, selection: Selection): void {
    this.#history = new History(this.#read, selection, period);
    this.#eventNoun = selection.filters.includes(">") && selection.texts.length === 0 ? "event" : "matching event";
    this.#periodSuffix = period.since !== undefined && period.until !== undefined ? " in this period" : "";
    this.loadPage(period.since === undefined ? "earlier" : "later");
  }

  /** Drops the page, until {@linkcode show} is called. */
  clear(): void {
    this.#restartRead();
    this.#history = undefined;
    this.events.value = [];
  }

  /** Removes the expired events from the page. */
  dropExpired(): void {
    if (!this.events.value.some(isExpired)) return;
    this.events.value = this.events.value.filter((event) => !isExpired(event));
    if (!this.isReading.value) this.text.value = this.#describeRest?.(this.events.value) ?? this.text.value;
  }

  /** Stops the search. The next search continues where this one stopped. */
  stop(): void {
    this.#readController.abort();
  }

  /** Shows the page before or after this one. */
  async loadPage(direction: Direction): Promise<void> {
    const readController = this.#restartRead();
    let text = "Stopped";
    let size = 0;
    try {
      await this.#history?.[direction](readController.signal, (page) => {
        // The old page stays until the first match. Only that match resets the scroll position.
        if (page.events.length > size) this.events.value = [...page.events];
        if (page.events.length > 0 && size === 0) this.pageChange.value = { direction };
        size = page.events.length;
        text = this.#describePage(page, direction);
        if (size > 0) this.#describeRest = (events) => this.#describePage({ ...page, events }, direction);
        this.text.value = `${text}…`;
      });
    } catch (error) {
      text = `Cannot load stored events: ${errorMessage(error)}.`;
    }
    if (readController !== this.#readController) return;
    this.text.value = text;
    this.isReading.value = false;
  }

  /** Aborts the running search, and returns the controller for the next one. */
  #restartRead(): AbortController {
    this.stop();
    this.text.value = "Reading…";
    this.#describeRest = undefined;
    this.isReading.value = true;
    return this.#readController = new AbortController();
  }

  #describePage({ events, isEnd, searchedTo }: EventPage, direction: Direction): string {
    const [first, last] = [events.at(0), events.at(-1)];
    if (first === undefined && isEnd) return `There is no ${direction} ${this.#eventNoun}${this.#periodSuffix}.`;
    const found = first === undefined || last === undefined
      ? "No event so far"
      : `${pluralize(events.length, "event")}, from ${formatEventTime(first.time)} to ${formatEventTime(last.time)}`;
    if (searchedTo !== undefined) {
      return `${found}; searched ${direction === "earlier" ? "back" : "forward"} to ${formatEventTime(searchedTo)}`;
    }
    return isEnd ? `${found}. There is no ${direction} one${this.#periodSuffix}.` : found;
  }
}

/**
 * The page of earlier events that the list shows, and how far the search for the next one is.
 *
 * @module
 */
import { signal } from "@preact/signals";
import { isExpired } from "../../core/event/headers.ts";
import { errorMessage } from "../../platform/runtime/errors.ts";
import { formatEventTime, pluralize, toSentence } from "../format.ts";
import { type EventPage, History, type HistorySource, type Selection } from "./history.ts";
import { type Direction, isBefore } from "./page_draft.ts";
import type { PageEvent } from "./ring.ts";
import type { Period } from "./view_hash.ts";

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
  readonly #source: HistorySource;
  #history: History | undefined;
  /** Parts of the page's description: the noun for an event, and words for the bounds of the search. */
  #eventNoun = "";
  #periodSuffix = "";
  #readController = new AbortController();
  /** Describes the last complete page again, after a change; `undefined` if the text is about something else. */
  #describe: (() => string) | undefined;
  #direction: Direction = "later";
  /** Of the events that have arrived since the search began, the farthest one in its direction. */
  #arrival: PageEvent | undefined;

  constructor(source: HistorySource) {
    this.#source = source;
  }

  /** Shows the first page of a period, or the last one if the period has no start. */
  show(period: Period, selection: Selection): void {
    this.#history = new History(this.#source, selection, period);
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
    this.#updateText();
  }

  /** Notes a live event, after which the page may no longer be the last or the first one. */
  addReceived(event: PageEvent): void {
    const [direction, arrival] = [this.#direction, this.#arrival];
    if (!this.#history?.isBeyond(event, direction)) return;
    if (arrival === undefined || isBefore(arrival, event) === (direction === "later")) this.#arrival = event;
    this.#updateText();
  }

  /** Stops the search. */
  stop(): void {
    this.#readController.abort();
  }

  /** Shows the page before or after this one. */
  async loadPage(direction: Direction): Promise<void> {
    const readController = this.#restartRead();
    this.#direction = direction;
    let text = "Stopped";
    let size = 0;
    try {
      await this.#history?.[direction](readController.signal, (page) => {
        // The old page stays until the first match. Only that match resets the scroll position.
        if (page.events.length > 0) this.events.value = page.events;
        if (page.events.length > 0 && size === 0) this.pageChange.value = { direction };
        size = page.events.length;
        this.#describe = () => this.#describePage({ ...page, events: size > 0 ? this.events.value : [] });
        text = this.#describe();
        this.text.value = `${text}…`;
      });
    } catch (error) {
      this.#describe = undefined;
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
    this.#describe = this.#arrival = undefined;
    this.isReading.value = true;
    return this.#readController = new AbortController();
  }

  #updateText(): void {
    if (!this.isReading.value) this.text.value = this.#describe?.() ?? this.text.value;
  }

  #describePage({ events, isEnd, searchedTo }: EventPage): string {
    const [first, last, direction] = [events.at(0), events.at(-1), this.#direction];
    const hasArrivals = this.#arrival !== undefined && this.#history?.isBeyond(this.#arrival, direction);
    const describeEnd = (noun: string) =>
      hasArrivals
        ? toSentence(`${direction} events have arrived`)
        : `There is no ${direction} ${noun}${this.#periodSuffix}.`;
    if (first === undefined && isEnd) return describeEnd(this.#eventNoun);
    const found = first === undefined || last === undefined
      ? "No event so far"
      : `${pluralize(events.length, "event")}, from ${formatEventTime(first.time)} to ${formatEventTime(last.time)}`;
    if (searchedTo !== undefined) {
      const more = first !== undefined && direction === "later" ? " so far" : "";
      return `${found}${more}; searched ${direction === "earlier" ? "back" : "forward"} to ${
        formatEventTime(searchedTo)
      }`;
    }
    return isEnd ? `${found}. ${describeEnd("one")}` : found;
  }
}

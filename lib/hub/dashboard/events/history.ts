/**
 * The events that the bus keeps, a page at a time, back and forth. The hub searches them, however many there are, and
 * sends those that match.
 *
 * @module
 */
import type { SubscribeOptions } from "../../../bus/bus.ts";
import { millisecondsOf } from "../../../time/clock.ts";
import type { Period } from "./link.ts";
import { type PageEvent, Ring } from "./ring.ts";
import type { ReadStored } from "./stored.ts";

/** Maximum number of events on a page. */
const PAGE_EVENTS = 200;
/** Length of the envelopes at which a page is full: a payload may have 10 MiB. */
const PAGE_CHARACTERS = 8_000_000;
/** Number of events in the first request when paging backwards. */
const CHUNK = 2000;

/** Which events to show. */
export interface Selection {
  /** Filters for the hub. Each event to show matches one of them, and few other events do. */
  readonly filters: readonly string[];
  /** Texts for the hub. Each event to show contains all of them, and few other events do. */
  readonly texts: readonly string[];
  /** Whether to show an event. */
  matches(event: PageEvent): boolean;
}

/** A page, as far as it has been read. */
export interface EventPage {
  /** The events, the oldest first. */
  readonly events: readonly PageEvent[];
  /** Whether the bus has no further events in this direction. */
  readonly isEnd: boolean;
  /** The time that the search has reached; `undefined` if the page is complete. */
  readonly reached: string | undefined;
}

/** Some events of the past, and a position among them. */
export class History {
  readonly #readStored: ReadStored;
  readonly #selection: Selection;
  /** No page reaches beyond these times, in milliseconds. */
  readonly #bounds: readonly [since: number, until: number];
  /** The page begins at this time. */
  #start: string;
  /** Where the next page begins. */
  #next: SubscribeOptions["from"];

  /**
   * @param readStored source of the events
   * @param selection which events
   * @param period the first page begins at its start, or else ends at its end. If it has both, all pages are within it
   */
  constructor(readStored: ReadStored, selection: Selection, { since, until }: Period) {
    const [from, to] = this.#bounds = since && until
      ? [millisecondsOf(since), millisecondsOf(until)]
      : [-Infinity, Infinity];
    const isWithin = (time: number) => from <= time && time < to;
    this.#readStored = readStored;
    this.#selection = {
      ...selection,
      matches: (event) => isWithin(millisecondsOf(event.time)) && selection.matches(event),
    };
    this.#start = since ?? until ?? new Date().toISOString();
    this.#next = { since: this.#start };
  }

  /**
   * Reads the next page. That can take long if the events are far apart. So it shows the found ones before the page is
   * complete.
   *
   * @param signal ends the reading. The next page then begins after what has been shown
   * @param show called with the page, the last time when it is complete
   */
  async later(signal: AbortSignal, show: (page: EventPage) => void): Promise<void> {
    const { filters, texts, matches } = this.#selection;
    const events: PageEvent[] = [];
    let characters = 0;
    const report = (isEnd: boolean, reached?: string) => {
      const last = events.at(-1)?.id;
      if (last !== undefined) {
        this.#start = events[0].time;
        this.#next = { after: last };
      } else if (reached !== undefined) {
        this.#next = { since: reached };
      }
      show({ events, isEnd, reached });
    };
    const onReach = (time: string) => report(false, time);
    // The hub would wait for an end in the future.
    const [, until] = this.#bounds;
    const before = until < Date.now() ? new Date(until).toISOString() : undefined;
    const isEnd = await this.#readStored({ filters, texts, from: this.#next, before, onReach }, (event) => {
      if (!matches(event)) return true;
      events.push(event);
      characters += event.line.length;
      return events.length < PAGE_EVENTS && characters < PAGE_CHARACTERS;
    }, signal);
    if (!signal.aborted) report(isEnd);
  }

  /**
   * Reads the page before, as {@linkcode later} reads the next one.
   *
   * @param signal ends the reading. The next call then continues where this one has stopped
   * @param show called with the page, the last time when it is complete
   */
  async earlier(signal: AbortSignal, show: (page: EventPage) => void): Promise<void> {
    const { filters, texts, matches } = this.#selection;
    let events: readonly PageEvent[] = [];
    let isComplete = false;
    for (let count = CHUNK; !isComplete;) {
      const found = new Ring<PageEvent>(PAGE_EVENTS - events.length, PAGE_CHARACTERS);
      const asked = performance.now();
      let began = asked;
      let first: string | undefined;
      let isFull = false;
      const onReach = (time: string) => {
        if (first === undefined) began = performance.now();
        // The hub selects the events by date, but sends them in the order of their arrival.
        if (first === undefined || time < first) first = time;
      };
      await this.#readStored({ filters, texts, from: { last: count }, before: this.#start, onReach }, (event) => {
        onReach(event.time);
        if (matches(event)) isFull = found.insertByDate(event) > 0 || isFull;
        return true;
      }, signal);
      if (signal.aborted) return;
      events = [...found.list(), ...events];
      isFull ||= events.length >= PAGE_EVENTS;
      // A chunk with few events is not the end: the hub also counts events that it does not send to this user.
      const isEnd = !isFull && (first === undefined || millisecondsOf(first) < this.#bounds[0]);
      this.#start = (isFull ? events[0].time : first) ?? this.#start;
      const last = events.at(-1)?.id;
      if (last !== undefined) this.#next = { after: last };
      isComplete = isFull || isEnd;
      show({ events, isEnd, reached: isComplete ? undefined : this.#start });
      // For each request, the hub has to find its first event. That must take a third of the time at most.
      if (performance.now() - began < 2 * (began - asked)) count *= 2;
    }
  }
}

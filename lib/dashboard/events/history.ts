/**
 * The events that the bus keeps, a page at a time, back and forth. The hub searches them, however many there are, and
 * sends those that match.
 *
 * @module
 */
import type { RawSubscribeOptions } from "../../core/bus/bus.ts";
import { parseEpochMs } from "../../platform/time/clock.ts";
import { addNanosecond } from "../format.ts";
import { EventRing, type PageEvent } from "./ring.ts";
import type { ReadStored } from "./stored.ts";
import type { Period } from "./view_hash.ts";

/** Maximum number of events on a page. */
const MAX_PAGE_EVENTS = 200;
/** Length of the envelopes at which a page is full: a payload may have 10 MiB. */
const MAX_PAGE_CHARACTERS = 8_000_000;
/** Number of events in the first request when paging backwards. */
const INITIAL_CHUNK_EVENTS = 2000;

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
  readonly searchedTo: string | undefined;
}

/** Pages through the stored events that a selection matches. */
export class History {
  readonly #readStored: ReadStored;
  readonly #selection: Selection;
  /** No page reaches beyond these times, in milliseconds. */
  readonly #bounds: readonly [since: number, until: number];
  /** The page begins at this time. */
  #pageStart: string;
  /** Whether unread events of other topics may have that very time, and the id of the first event that was read. */
  #mayHaveTies = false;
  #firstId: string | undefined;
  /** Where the next page begins. */
  #nextPageStart: RawSubscribeOptions["from"];

  /**
   * @param period the first page begins at `since`, or else ends at `until`. With both, all pages lie between them
   */
  constructor(readStored: ReadStored, selection: Selection, { since, until }: Period) {
    const [from, to] = this.#bounds = since && until
      ? [parseEpochMs(since), parseEpochMs(until)]
      : [-Infinity, Infinity];
    const isWithin = (time: number) => from <= time && time < to;
    this.#readStored = readStored;
    this.#selection = {
      ...selection,
      matches: (event) => isWithin(parseEpochMs(event.time)) && selection.matches(event),
    };
    this.#pageStart = since ?? until ?? new Date().toISOString();
    this.#nextPageStart = { since: this.#pageStart };
  }

  /**
   * Reads the next page. That can take long if matches are far apart, so this reports the events found so far before
   * the page is complete.
   *
   * @param signal ends the reading. The next page then begins after what has been shown
   * @param onPage called with the page, the last time when it is complete
   */
  async later(signal: AbortSignal, onPage: (page: EventPage) => void): Promise<void> {
    const { filters, texts, matches } = this.#selection;
    const events: PageEvent[] = [];
    let characters = 0;
    const report = (isEnd: boolean, searchedTo?: string) => {
      const last = events.at(-1)?.id;
      if (last !== undefined) {
        [this.#pageStart, this.#firstId, this.#mayHaveTies] = [events[0].time, events[0].id, true];
        this.#nextPageStart = { after: last };
      } else if (searchedTo !== undefined) {
        this.#nextPageStart = { since: searchedTo };
      }
      onPage({ events, isEnd, searchedTo });
    };
    const onProgress = (time: string) => report(false, time);
    // The hub would wait for an end in the future.
    const [, until] = this.#bounds;
    const before = until < Date.now() ? new Date(until).toISOString() : undefined;
    const isEnd = await this.#readStored({ filters, texts, from: this.#nextPageStart, before, onProgress }, (event) => {
      if (!matches(event)) return true;
      events.push(event);
      characters += event.line.length;
      return events.length < MAX_PAGE_EVENTS && characters < MAX_PAGE_CHARACTERS;
    }, signal);
    if (!signal.aborted) report(isEnd);
  }

  /**
   * Reads the page before, as {@linkcode later} reads the next one.
   *
   * @param signal ends the reading. The next call then continues where this one has stopped
   * @param onPage called with the page, the last time when it is complete
   */
  async earlier(signal: AbortSignal, onPage: (page: EventPage) => void): Promise<void> {
    const { filters, texts, matches } = this.#selection;
    let events: readonly PageEvent[] = [];
    let isComplete = false;
    for (let count = INITIAL_CHUNK_EVENTS; !isComplete;) {
      const found = new EventRing(MAX_PAGE_EVENTS - events.length, MAX_PAGE_CHARACTERS);
      const requestedAt = performance.now();
      let firstResponseAt = requestedAt;
      let earliestTime: string | undefined;
      let isFull = false;
      const onProgress = (time: string) => {
        if (earliestTime === undefined) firstResponseAt = performance.now();
        // The hub selects the events by date, but sends them in the order of their arrival.
        if (earliestTime === undefined || time < earliestTime) earliestTime = time;
      };
      const readsTies = this.#mayHaveTies;
      const range = readsTies
        ? { from: { since: this.#pageStart }, before: addNanosecond(this.#pageStart) }
        : { from: { last: count }, before: this.#pageStart };
      await this.#readStored({ filters, texts, ...range, onProgress }, (event) => {
        if (readsTies && event.id === this.#firstId) return false;
        onProgress(event.time);
        if (matches(event)) isFull = found.insertByDate(event) > 0 || isFull;
        return true;
      }, signal);
      if (signal.aborted) return;
      events = [...found.list(), ...events];
      isFull ||= events.length >= MAX_PAGE_EVENTS;
      // A chunk with few events is not the end: the hub also counts events that it does not send to this user.
      const hasReachedStart = earliestTime === undefined || parseEpochMs(earliestTime) < this.#bounds[0];
      const isEnd = !isFull && !readsTies && hasReachedStart;
      this.#mayHaveTies = isFull || (!readsTies && !isEnd);
      this.#firstId = events.at(0)?.id ?? this.#firstId;
      this.#pageStart = (isFull ? events[0].time : earliestTime) ?? this.#pageStart;
      const last = events.at(-1)?.id;
      if (last !== undefined) this.#nextPageStart = { after: last };
      isComplete = isFull || isEnd;
      if (readsTies && !isFull) continue;
      onPage({ events, isEnd, searchedTo: isComplete ? undefined : this.#pageStart });
      // The hub seeks the first event of each request. Larger requests keep that below a third of the time.
      if (performance.now() - firstResponseAt < 2 * (firstResponseAt - requestedAt)) count *= 2;
    }
  }
}

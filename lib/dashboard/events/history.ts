/**
 * The events that the bus keeps, a page at a time, back and forth, in the order of their dates. The hub selects events
 * by date, but sends them in the order of their arrival. So a page is complete only once a whole period has been read.
 *
 * @module
 */
import { formatTime, parseEpochMs } from "../../platform/time/clock.ts";
import { parseEpochNs } from "../../platform/time/parse.ts";
import { addNanosecond } from "../format.ts";
import { type Direction, isBefore, PageDraft, type Place } from "./page_draft.ts";
import type { PageEvent } from "./ring.ts";
import type { ReadStored } from "./stored.ts";
import type { Period } from "./view_hash.ts";

/** Number of events in the first period when paging backwards. Each further period has twice as many. */
const INITIAL_PERIOD_EVENTS = 500;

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

/** The hub, as a history needs it. */
export interface HistorySource {
  readonly read: ReadStored;
  /** Returns a time that the hub's clock has passed. */
  getHubTime(): string;
}

/** Pages through the stored events that a selection matches. */
export class History {
  readonly #source: HistorySource;
  readonly #selection: Selection;
  /** No page reaches beyond these times. */
  readonly #bounds: Period = { since: undefined, until: undefined };
  /** The page has the events from the first place on, and before the second. */
  #start: Place;
  #end: Place;

  /**
   * @param period the first page begins at `since`, or else ends at `until`. With both, all pages lie between them
   */
  constructor(source: HistorySource, selection: Selection, period: Period) {
    const [since, until] = [period.since, period.until].map((time) => time && toEventTime(time));
    this.#source = source;
    this.#selection = selection;
    if (since && until) this.#bounds = { since, until };
    this.#start = this.#end = { time: since ?? until ?? toEventTime(new Date().toISOString()) };
  }

  /** Whether an event belongs on a page before this one, or after it. */
  isBeyond(event: PageEvent, direction: Direction): boolean {
    const isOnSide = direction === "earlier" ? isBefore(event, this.#start) : !isBefore(event, this.#end);
    return isOnSide && this.#matches(event);
  }

  /**
   * Reads the next page. That can take long if matches are far apart, so this reports the events found so far before
   * the page is complete.
   *
   * @param signal ends the reading. The next call then begins the same page again
   * @param onPage called with the page, the last time when it is complete
   */
  async later(signal: AbortSignal, onPage: (page: EventPage) => void): Promise<void> {
    const draft = new PageDraft("later");
    const onProgress = (searchedTo: string) => {
      const events = draft.list();
      if (events.length > 0) this.#start = this.#end;
      onPage({ events, isEnd: false, searchedTo });
    };
    let { until } = this.#bounds;
    // A full page shortens the period. Events that have arrived newest first do so again and again, so each attempt
    // reads twice as many.
    for (let isComplete = false; !isComplete && !signal.aborted;) {
      const maxSurplus = 2 * draft.surplus;
      isComplete = await this.#readPeriod({ since: this.#end.time, until }, signal, onProgress, (event) => {
        if (this.isBeyond(event, "later")) draft.add(event);
        if (draft.limit === undefined || draft.surplus <= maxSurplus) return true;
        const nearer = addNanosecond(draft.limit.time);
        if (!this.#hasPassed(nearer) || (until !== undefined && nearer >= until)) return true;
        until = nearer;
        return false;
      });
    }
    if (signal.aborted) return;
    const events = draft.list();
    this.#moveTo(events);
    onPage({ events, isEnd: draft.limit === undefined, searchedTo: undefined });
  }

  /**
   * Reads the page before, as {@linkcode later} reads the next one.
   *
   * @param signal ends the reading. The next call then continues where this one has stopped
   * @param onPage called with the page, the last time when it is complete
   */
  async earlier(signal: AbortSignal, onPage: (page: EventPage) => void): Promise<void> {
    const draft = new PageDraft("earlier");
    const start = this.#start;
    const add = (event: PageEvent) => {
      if (isBefore(event, start) && this.#matches(event)) draft.add(event);
      return true;
    };
    let until = addNanosecond(start.time);
    for (let count = INITIAL_PERIOD_EVENTS;; count *= 2) {
      const found = await this.#findStart(count, until, signal);
      const isLast = found === undefined || found <= (this.#bounds.since ?? "");
      const since = isLast ? this.#bounds.since : found;
      await this.#readPeriod({ since, until }, signal, undefined, add);
      if (signal.aborted) return;
      const events = draft.list();
      this.#start = start;
      this.#moveTo(events);
      if (draft.isFull || isLast) {
        return onPage({ events, isEnd: isLast && draft.limit === undefined, searchedTo: undefined });
      }
      this.#start = { time: until = found };
      onPage({ events, isEnd: false, searchedTo: found });
    }
  }

  #matches(event: PageEvent): boolean {
    const { since = "", until } = this.#bounds;
    return event.time >= since && (until === undefined || event.time < until) && this.#selection.matches(event);
  }

  #moveTo(events: readonly PageEvent[]): void {
    const last = events.at(-1);
    if (last === undefined) return;
    this.#start = events[0];
    this.#end = { time: last.time, id: `${last.id}\0` };
  }

  /** The hub would wait for an end in the future. */
  #hasPassed(time: string): boolean {
    return parseEpochMs(time) < parseEpochMs(this.#source.getHubTime());
  }

  /** Reads at least the events of a period. Returns whether `onEvent` has received all of them. */
  #readPeriod(
    { since, until }: Period,
    signal: AbortSignal,
    onProgress: ((time: string) => void) | undefined,
    onEvent: (event: PageEvent) => boolean,
  ): Promise<boolean> {
    const { filters, texts } = this.#selection;
    const from = since === undefined ? "start" : { since };
    const before = until !== undefined && this.#hasPassed(until) ? until : undefined;
    return this.#source.read({ filters, texts, from, before, onProgress }, onEvent, signal);
  }

  /** Returns the time of an early one among the last events before a time, whatever their texts. */
  async #findStart(count: number, until: string, signal: AbortSignal): Promise<string | undefined> {
    const before = this.#hasPassed(until) ? until : this.#source.getHubTime();
    let start: string | undefined;
    await this.#source.read({ filters: this.#selection.filters, from: { last: count }, before }, ({ time }) => {
      if (start !== undefined && time >= start) return false;
      start = time;
      return true;
    }, signal);
    return start;
  }
}

/** Writes a time as events have it, so that times compare as texts. */
function toEventTime(time: string): string {
  return formatTime(parseEpochNs(time));
}

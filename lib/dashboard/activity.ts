/**
 * Counts stored and live events by their time, for the chart. All times are in milliseconds since 1970.
 *
 * @module
 */
import { parseEpochMs } from "../platform/time/clock.ts";
import type { PageEvent } from "./events/ring.ts";
import type { ReadStored } from "./events/stored.ts";

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

/** Maximum number of stored events to count, and their expected length at most: the hub sends the payloads, too. */
const MAX_STORED_EVENTS = 20_000;
const MAX_STORED_CHARACTERS = 16_000_000;

/** Maximum number of bars. */
const MAX_BARS = 150;
/** Widths of a bar. Beyond them, a bar is a number of days. */
const BAR_WIDTHS_MS = [
  ...[1, 2, 5, 10, 15, 30].map((seconds) => seconds * SECOND),
  ...[1, 2, 5, 10, 15, 30].map((minutes) => minutes * MINUTE),
  ...[1, 2, 3, 6, 12].map((hours) => hours * HOUR),
];

/** The events from a time on, and before another. */
export interface Bar {
  readonly since: number;
  readonly until: number;
  count: number;
  /** Whether there may have been further events, which the page has not received. */
  readonly isPartial: boolean;
}

/** The number of events in each minute, and in each of the latest seconds. */
export class Activity {
  /** Since when the page has been without a connection; `Infinity` while it has one. */
  disconnectedSince = Infinity;
  /** Number of stored events that were counted, if the bus has earlier ones. */
  storedLimit: number | undefined;
  readonly #countsBySecond = new Map<number, number>();
  readonly #countsByMinute = new Map<number, number>();
  /** The counts lack events before this time. */
  #completeSince: number;
  /** They also lack events in these periods. */
  #gaps: (readonly [since: number, until: number])[] = [];
  #firstEventAt = Infinity;
  #lastEventAt = -Infinity;
  /** Ids of the events that were counted while the stored ones were read. Such an event may come both ways. */
  #countedIds = new Set<string>();
  #isReading = false;
  /** Number and length of the events received. */
  readonly #received = { events: 0, characters: 0 };

  /** @param now when the page was opened */
  constructor(now: number) {
    this.#completeSince = now;
  }

  /** Counts an event, unless it has been counted. */
  add({ id, time, line }: PageEvent): void {
    if (id !== undefined && this.#countedIds.has(id)) return;
    if (id !== undefined && this.#isReading) this.#countedIds.add(id);
    this.#received.events++;
    this.#received.characters += line.length;
    const timeMs = parseEpochMs(time);
    if (Number.isNaN(timeMs)) return;
    this.#firstEventAt = Math.min(this.#firstEventAt, timeMs);
    this.#lastEventAt = Math.max(this.#lastEventAt, timeMs);
    increment(this.#countsBySecond, timeMs - timeMs % SECOND);
    increment(this.#countsByMinute, timeMs - timeMs % MINUTE);
  }

  /** Records a period whose events the page has missed. */
  addGap(since: number, until: number): void {
    this.#gaps.push([since, until]);
  }

  /**
   * Counts anew, beginning with the last stored events. The events received so far are among them.
   *
   * @throws {BusError} If the hub refuses.
   */
  async readStored(read: ReadStored, signal: AbortSignal): Promise<void> {
    const { events, characters } = this.#received;
    const last = Math.min(MAX_STORED_EVENTS, Math.ceil(MAX_STORED_CHARACTERS * (events || 1) / (characters || 1)));
    for (const counts of [this.#countsBySecond, this.#countsByMinute, this.#countedIds]) counts.clear();
    [this.#firstEventAt, this.#lastEventAt, this.#completeSince, this.#gaps] = [Infinity, -Infinity, Date.now(), []];
    this.#isReading = true;
    let count = 0;
    let before: string | undefined;
    // The events are those that arrived last. A late one among them does not make the counts since its date complete.
    let firstTime: string | undefined;
    try {
      await read({ filters: [">"], from: { last } }, (event) => {
        this.add(event);
        count++;
        firstTime ??= event.time;
        if (before === undefined || event.time < before) before = event.time;
        return true;
      }, signal);
    } finally {
      if (!signal.aborted) this.#isReading = false;
    }
    // Few events are not always all: the hub also counts events that it does not send to this user.
    const isComplete = count < last && await read({ filters: [">"], from: "start", before }, () => false, signal);
    if (signal.aborted) return;
    this.storedLimit = isComplete ? undefined : count;
    if (isComplete) this.#completeSince = -Infinity;
    else if (firstTime !== undefined) this.#completeSince = parseEpochMs(firstTime);
  }

  /**
   * Returns the bars up to now, the oldest first. They begin at round local times.
   *
   * @param span how far they reach back. `Infinity` covers all counted events, and two minutes at least
   */
  bars(now: number, span: number): Bar[] {
    // Bars of seconds reach back 75 minutes at most.
    for (const second of this.#countsBySecond.keys()) if (second < now - 2 * HOUR) this.#countsBySecond.delete(second);
    // The clock of a publisher may be ahead.
    const end = span === Infinity ? Math.max(now, this.#lastEventAt) : now;
    const start = span === Infinity ? Math.min(this.#firstEventAt, now - 2 * MINUTE) : now - span;
    const minWidth = (end - start) / MAX_BARS;
    const width = BAR_WIDTHS_MS.find((width) => width >= minWidth) ?? Math.ceil(minWidth / DAY) * DAY;
    const offset = new Date(now).getTimezoneOffset() * MINUTE;
    const origin = Math.floor((start - offset) / width) * width + offset;
    const gaps = [[-Infinity, this.#completeSince], ...this.#gaps, [this.disconnectedSince, Infinity]];
    const bars = Array.from({ length: Math.floor((end - origin) / width) + 1 }, (_, index) => {
      const since = origin + index * width;
      const until = since + width;
      return { since, until, count: 0, isPartial: gaps.some(([from, to]) => from < until && since < to) };
    });
    for (const [time, count] of width < MINUTE ? this.#countsBySecond : this.#countsByMinute) {
      const bar = bars[Math.floor((time - origin) / width)];
      if (bar !== undefined) bar.count += count;
    }
    return bars;
  }
}

function increment(counts: Map<number, number>, key: number): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}

/**
 * Counts stored and live events, for the chart, the sparklines and the rates. Times are in milliseconds since 1970.
 *
 * @module
 */
import { copyString } from "../platform/encoding/bytes.ts";
import { parseEpochMs } from "../platform/time/clock.ts";
import type { PageEvent } from "./events/ring.ts";
import type { ReadStored } from "./events/stored.ts";
import { type RecentSecond, SPARKLINE_SECONDS } from "./rates.ts";

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

/** Maximum number of stored events to count, and their maximum estimated length: the hub sends the payloads, too. */
const MAX_STORED_EVENTS = 20_000;
const MAX_STORED_CHARACTERS = 16_000_000;

/** Maximum number of bars. */
const MAX_BARS = 150;
/** Possible widths of a bar. A wider bar covers a whole number of days. */
const BAR_WIDTHS_MS = [
  ...[1, 2, 5, 10, 15, 30].map((seconds) => seconds * SECOND),
  ...[1, 2, 5, 10, 15, 30].map((minutes) => minutes * MINUTE),
  ...[1, 2, 3, 6, 12].map((hours) => hours * HOUR),
];

/** One bar of the chart: the number of events from `since` up to, but not including, `until`. */
export interface Bar {
  readonly since: number;
  readonly until: number;
  count: number;
  /** Whether there may have been further events, which the page has not received. */
  readonly isPartial: boolean;
}

/** The number of events in each minute and in each of the latest seconds; for the last minute, also by topic. */
export class Activity {
  /** Since when the page has been without a connection; `Infinity` while it has one. */
  disconnectedSince = Infinity;
  /** Number of stored events that were counted, if the bus has earlier ones. */
  storedLimit: number | undefined;
  readonly #countsBySecond = new Map<number, number>();
  readonly #countsByMinute = new Map<number, number>();
  readonly #topicCountsBySecond = new Map<number, Map<string, number>>();
  /** The counts lack events before this time. */
  #completeSince: number;
  /** Periods in which the page has missed events. */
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

  /**
   * Counts an event, unless it has been counted.
   *
   * @param isLive whether the event was published just now. It then counts for the rate of its topic at the time of
   *   its arrival, so that rates are right even if the clocks of the hub and the browser differ
   */
  add({ id, topic, time, line }: PageEvent, isLive = false): void {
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
    this.#countTopic(topic, isLive ? Date.now() : timeMs);
  }

  #countTopic(topic: string, timeMs: number): void {
    const [second, now] = [timeMs - timeMs % SECOND, Date.now()];
    const oldest = now - (SPARKLINE_SECONDS + 1) * SECOND;
    if (second < oldest || second > now) return;
    const seconds = this.#topicCountsBySecond;
    let counts = seconds.get(second);
    if (counts === undefined) {
      for (const other of seconds.keys()) if (other < oldest) seconds.delete(other);
      seconds.set(second, counts = new Map());
    }
    // The name may be a slice that would keep its whole frame in memory.
    increment(counts, counts.has(topic) ? topic : copyString(topic));
  }

  /** Records a period whose events the page has missed. */
  addGap(since: number, until: number): void {
    this.#gaps.push([since, until]);
  }

  /**
   * Discards the counts, and counts the last stored events. These include the events received so far.
   *
   * @throws {BusError} If the hub refuses.
   */
  async readStored(read: ReadStored, signal: AbortSignal, maxEvents = MAX_STORED_EVENTS): Promise<void> {
    const { events, characters } = this.#received;
    const last = Math.min(maxEvents, Math.ceil(MAX_STORED_CHARACTERS * (events || 1) / (characters || 1)));
    for (const counts of [this.#countsBySecond, this.#countsByMinute, this.#topicCountsBySecond]) counts.clear();
    this.#countedIds.clear();
    [this.#firstEventAt, this.#lastEventAt, this.#completeSince, this.#gaps] = [Infinity, -Infinity, Date.now(), []];
    this.#isReading = true;
    let count = 0;
    let before: string | undefined;
    // The counts are complete from the first event that the hub sends. A late event may have an earlier date.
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
    // Fewer events than requested may not be all: the hub also counts events that it does not send to this user.
    const isComplete = count < last && await read({ filters: [">"], from: "start", before }, () => false, signal);
    if (signal.aborted) return;
    this.storedLimit = isComplete ? undefined : count;
    if (isComplete) this.#completeSince = -Infinity;
    // The clock of the hub may be ahead, but the page has counted every event since the read began.
    else if (firstTime !== undefined) this.#completeSince = Math.min(this.#completeSince, parseEpochMs(firstTime));
  }

  /** Returns the {@linkcode SPARKLINE_SECONDS} whole seconds before now, the oldest first. */
  listRecentSeconds(now: number): RecentSecond[] {
    const gaps = this.#listGaps();
    return Array.from({ length: SPARKLINE_SECONDS }, (_, index) => {
      const since = now - now % SECOND - (SPARKLINE_SECONDS - index) * SECOND;
      const missedMs = Math.max(0, ...gaps.map(([from, to]) => Math.min(to, since + SECOND) - Math.max(from, since)));
      const counts = missedMs < SECOND ? this.#topicCountsBySecond.get(since) : undefined;
      return { counts: counts ?? new Map(), coverage: 1 - missedMs / SECOND };
    });
  }

  /** Returns the periods whose events have not all been counted. */
  #listGaps(): (readonly [since: number, until: number])[] {
    return [[-Infinity, this.#completeSince], ...this.#gaps, [this.disconnectedSince, Infinity]];
  }

  /**
   * Returns the bars up to now, the oldest first. They begin at round local times.
   *
   * @param span how far the bars reach back. `Infinity` covers all counted events, and two minutes at least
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
    const gaps = this.#listGaps();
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

function increment<Key>(counts: Map<Key, number>, key: Key): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}

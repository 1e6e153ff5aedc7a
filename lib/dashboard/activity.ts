/**
 * Counts stored and live events, for the chart, the sparklines and the rates. Times are in milliseconds since 1970.
 *
 * @module
 */
import { copyString } from "../platform/encoding/bytes.ts";
import { parseEpochMs } from "../platform/time/clock.ts";
import type { PageEvent } from "./events/ring.ts";
import type { Span, Tally } from "./events/scan.ts";
import { type RecentSecond, SPARKLINE_SECONDS } from "./rates.ts";

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

/** How long the count of each second is kept. Bars of seconds reach back 75 minutes at most. */
const SECONDS_KEPT_MS = 2 * HOUR;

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
export class Activity implements Tally {
  count = 0;
  readonly #countsBySecond = new Map<number, number>();
  readonly #countsByMinute = new Map<number, number>();
  readonly #topicCountsBySecond = new Map<number, Map<string, number>>();
  #firstEventAt = Infinity;
  #lastEventAt = -Infinity;

  /**
   * Counts an event.
   *
   * @param isLive whether the event was published just now. It then counts for the rate of its topic at the time of
   *   its arrival, so that rates are right even if the clocks of the hub and the browser differ
   */
  add({ topic, time }: PageEvent, isLive = false): void {
    this.count++;
    const timeMs = parseEpochMs(time);
    if (Number.isNaN(timeMs)) return;
    this.#firstEventAt = Math.min(this.#firstEventAt, timeMs);
    this.#lastEventAt = Math.max(this.#lastEventAt, timeMs);
    if (timeMs >= Date.now() - SECONDS_KEPT_MS) increment(this.#countsBySecond, timeMs - timeMs % SECOND);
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

  /**
   * Returns the {@linkcode SPARKLINE_SECONDS} whole seconds before now, the oldest first.
   *
   * @param gaps the periods whose events have not all been counted
   */
  listRecentSeconds(now: number, gaps: readonly Span[]): RecentSecond[] {
    return Array.from({ length: SPARKLINE_SECONDS }, (_, index) => {
      const since = now - now % SECOND - (SPARKLINE_SECONDS - index) * SECOND;
      const missedMs = Math.max(0, ...gaps.map(([from, to]) => Math.min(to, since + SECOND) - Math.max(from, since)));
      const counts = missedMs < SECOND ? this.#topicCountsBySecond.get(since) : undefined;
      return { counts: counts ?? new Map(), coverage: 1 - missedMs / SECOND };
    });
  }

  /**
   * Returns the bars up to now, the oldest first. They begin at round local times.
   *
   * @param span how far the bars reach back. `Infinity` covers all counted events, and two minutes at least
   * @param gaps the periods whose events have not all been counted
   */
  bars(now: number, span: number, gaps: readonly Span[]): Bar[] {
    for (const second of this.#countsBySecond.keys()) {
      if (second < now - SECONDS_KEPT_MS) this.#countsBySecond.delete(second);
    }
    // The clock of a publisher may be ahead.
    const end = span === Infinity ? Math.max(now, this.#lastEventAt) : now;
    const start = span === Infinity ? Math.min(this.#firstEventAt, now - 2 * MINUTE) : now - span;
    const minWidth = (end - start) / MAX_BARS;
    const width = BAR_WIDTHS_MS.find((width) => width >= minWidth) ?? Math.ceil(minWidth / DAY) * DAY;
    const offset = new Date(now).getTimezoneOffset() * MINUTE;
    const origin = Math.floor((start - offset) / width) * width + offset;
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

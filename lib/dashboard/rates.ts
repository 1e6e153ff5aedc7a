/**
 * The rates of topics and of finished jobs, and the sparklines of topics.
 *
 * @module
 */

/** Time over which a rate is the mean, in milliseconds. */
const WINDOW_MS = 10_000;

/** Number of seconds in a sparkline, which is also the width of its `viewBox`. */
export const SPARKLINE_SECONDS = 60;
/** Height of a sparkline's `viewBox`. */
export const SPARKLINE_HEIGHT = 16;
/** Minimum number of events for a bar of full height, so that a single event is a low bar. */
const MIN_SPARKLINE_SCALE = 4;

/** The events of one second. */
export interface RecentSecond {
  /** Number of events of each topic. */
  readonly counts: ReadonlyMap<string, number>;
  /** The part of the second in which the page has counted all events, from 0 to 1. */
  readonly coverage: number;
}

/** Returns the events a second of each active topic. Time that the page has not counted does not lower a rate. */
export function computeTopicRates(seconds: readonly RecentSecond[]): Map<string, number> {
  const latest = seconds.slice(-WINDOW_MS / 1000);
  const countedSeconds = Math.max(1, latest.reduce((sum, { coverage }) => sum + coverage, 0));
  const rates = new Map<string, number>();
  for (const { counts } of latest) {
    for (const [topic, count] of counts) rates.set(topic, (rates.get(topic) ?? 0) + count / countedSeconds);
  }
  return rates;
}

/**
 * Returns the SVG path of a sparkline, with a bar for each second that has events.
 *
 * @param counts events in each of the last seconds, the oldest first
 * @param minScale minimum count for a bar of full height
 */
export function formatSparklinePath(counts: readonly number[], minScale = MIN_SPARKLINE_SCALE): string {
  const highest = Math.max(minScale, ...counts);
  return counts.map((count, at) => {
    if (count === 0) return "";
    const height = Math.max(1.5, count / highest * SPARKLINE_HEIGHT).toFixed(1);
    return `M${at} ${SPARKLINE_HEIGHT}v-${height}h1v${height}z`;
  }).join("");
}

/** A group's number of done jobs, and when the page received it, in milliseconds. */
interface Sample {
  readonly time: number;
  readonly done: number;
}

/**
 * Computes how many jobs a second the workers of each group acknowledge. The hub only reports their total number.
 */
export class CompletionRates {
  readonly #counts = new Map<string, Sample[]>();

  /**
   * Records a count.
   *
   * @param done number of jobs since the group was created
   * @param time now, in milliseconds
   * @returns jobs a second; `undefined` for the first count, from which no rate follows
   */
  add(group: string, done: number, time: number): number | undefined {
    const counts = this.#counts.get(group) ?? [];
    this.#counts.set(group, counts);
    // A group of the same name may have been created again.
    if (done < (counts.at(-1)?.done ?? 0)) counts.length = 0;
    counts.push({ time, done });
    // Keep one count from before the window, so that the rate covers all of it.
    while (counts.length > 2 && counts[1].time <= time - WINDOW_MS) counts.shift();
    const [first] = counts;
    return time === first.time ? undefined : (done - first.done) * 1000 / (time - first.time);
  }
}

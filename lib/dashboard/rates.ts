/**
 * The rates of live events and of finished jobs.
 *
 * @module
 */

/** Number of seconds that the mean and the peak cover. */
const RATE_WINDOW_SECONDS = 120;

/** Counts live events by the second in which they are received, so the clock of the hub does not matter. */
export class LiveRate {
  /** Number of events received, live or not. */
  received = 0;
  readonly #counts = new Map<number, number>();
  readonly #start: number;

  /** @param start the present second, since 1970 */
  constructor(start: number) {
    this.#start = start;
  }

  /** Counts an event that is received in a second. */
  add(second: number, isLive: boolean): void {
    this.received++;
    if (isLive) this.#counts.set(second, (this.#counts.get(second) ?? 0) + 1);
  }

  /** Returns the events a second: in the one before the present second, and over the last two minutes. */
  summarize(currentSecond: number): { now: number; mean: number; peak: number } {
    for (const second of this.#counts.keys()) {
      if (second < currentSecond - RATE_WINDOW_SECONDS) this.#counts.delete(second);
    }
    const length = Math.max(1, Math.min(RATE_WINDOW_SECONDS, currentSecond - this.#start));
    const counts = Array.from({ length }, (_, ago) => this.#counts.get(currentSecond - 1 - ago) ?? 0);
    return { now: counts[0], mean: counts.reduce((sum, count) => sum + count) / length, peak: Math.max(...counts) };
  }
}

/** Time over which the rate is the mean, in milliseconds. */
const WINDOW_MS = 10_000;

/** A count, and the time when it was made, in milliseconds. */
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
   * @returns jobs a second; 0 for the first count
   */
  add(group: string, done: number, time: number): number {
    const counts = this.#counts.get(group) ?? [];
    this.#counts.set(group, counts);
    // A group of the same name may have been created again.
    if (done < (counts.at(-1)?.done ?? 0)) counts.length = 0;
    counts.push({ time, done });
    // Keep one count from before the window, so that the rate covers all of it.
    while (counts.length > 2 && counts[1].time <= time - WINDOW_MS) counts.shift();
    const [first] = counts;
    return time === first.time ? 0 : (done - first.done) * 1000 / (time - first.time);
  }
}

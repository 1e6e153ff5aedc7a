/**
 * The rates of live events and of finished jobs.
 *
 * @module
 */

/** Counts live events by the second in which they are received, so the clock of the hub does not matter. */
export class LiveRate {
  readonly #counts = new Map<number, number>();

  /** Counts an event that is received in a second. */
  add(second: number): void {
    this.#counts.set(second, (this.#counts.get(second) ?? 0) + 1);
  }

  /** Returns the number of events in the second before the present one. */
  getRate(currentSecond: number): number {
    for (const second of this.#counts.keys()) if (second < currentSecond - 1) this.#counts.delete(second);
    return this.#counts.get(currentSecond - 1) ?? 0;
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

/**
 * Counts events and finished jobs over time, for the chart and the table of groups.
 *
 * @module
 */

/** Counts of the last seconds, without the present one. */
export class Seconds {
  readonly #counts: Uint32Array;
  /** Whether the page was connected in that second. */
  readonly #heard: Uint8Array;
  /** The present second. */
  #now: number;
  /** Number of seconds that have passed since the counts began, at most as many as there are counts. */
  #known = 0;

  /**
   * @param length number of seconds
   * @param now the present second, since 1970
   */
  constructor(length: number, now: number) {
    this.#counts = new Uint32Array(length + 1);
    this.#heard = new Uint8Array(length + 1);
    this.#now = now;
  }

  /**
   * Records that time has passed.
   *
   * @param now the present second
   * @param heard whether the page has been connected since the last call
   */
  advance(now: number, heard: boolean): void {
    const passed = now - this.#now;
    // If the clock is set back, the counts wait until it has caught up. If it jumps ahead, they begin again.
    for (let i = Math.max(1, passed - this.#counts.length + 1); i <= passed; i++) {
      const at = this.#index(this.#now + i);
      this.#counts[at] = 0;
      this.#heard[at] = Number(heard);
    }
    if (passed > 0) {
      this.#known = Math.min(this.#known + passed, this.#counts.length - 1);
      this.#now = now;
    }
    if (heard) this.#heard[this.#index(this.#now)] = 1;
  }

  /**
   * Counts an event.
   *
   * @param second when the event was received, or when it was published if the page had no connection then
   */
  add(second: number): void {
    if (second > this.#now || second <= this.#now - this.#counts.length) return;
    this.#counts[this.#index(second)]++;
  }

  /**
   * Returns the counts, the oldest first. Seconds without a connection are `undefined`, unless their events have come
   * since.
   */
  list(): (number | undefined)[] {
    const length = this.#counts.length - 1;
    return Array.from({ length }, (_, i) => {
      const at = this.#index(this.#now - length + i);
      return i >= length - this.#known && (this.#heard[at] === 1 || this.#counts[at] > 0)
        ? this.#counts[at]
        : undefined;
    });
  }

  #index(second: number): number {
    return second % this.#counts.length;
  }
}

/** Time over which the rate is the mean, in milliseconds. */
const WINDOW_MS = 10_000;

/** A count, and the time when it was made, in milliseconds. */
interface Count {
  readonly time: number;
  readonly done: number;
}

/**
 * Computes how many jobs a second the workers of each group acknowledge. The hub only reports their total number.
 */
export class DoneRates {
  readonly #counts = new Map<string, Count[]>();

  /**
   * Records a count.
   *
   * @param group name of the group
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

/** Pseudo-random numbers from a seed, so that a schedule that found a fault can be repeated. */

/** A source of pseudo-random numbers: mulberry32, which is small and good enough for schedules. */
export class Random {
  #state: number;

  /** @param seed any integer, of which 32 bits count */
  constructor(seed: number) {
    this.#state = seed >>> 0;
  }

  /** Returns a number from 0 up to, but without, 1. */
  next(): number {
    this.#state = (this.#state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(this.#state ^ (this.#state >>> 15), this.#state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  }

  /** Returns a whole number between two, both included. */
  between(min: number, max: number): number {
    return min + Math.floor(this.next() * (max - min + 1));
  }

  /** Returns whether something with this probability happens. */
  chance(probability: number): boolean {
    return this.next() < probability;
  }

  /** Returns one of some items, which must not be empty. */
  pick<T>(items: readonly T[]): T {
    return items[this.between(0, items.length - 1)];
  }
}

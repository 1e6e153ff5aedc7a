/**
 * The idempotency keys of `mem:`. They are not in its ledger, which needs SQLite and refuses what exceeds its limit.
 * A link gives each event a key, and must not stall. So beyond the limit, the oldest keys are forgotten early.
 *
 * @module
 */
import type { Published } from "../../core/bus/bus.ts";
import { DEFAULT_KEY_FOR_MS } from "../../core/bus/publish/options.ts";
import { type Clock, parseEpochMs, toEpochMs } from "../../platform/time/clock.ts";

/** Approximate bytes of a key beside its text and its topic. */
const KEY_OVERHEAD_BYTES = 192;

/** The first event with each recent key. */
export class RecentKeys {
  readonly #maxBytes: number;
  readonly #clock: Clock;
  /** Two generations, each of up to half of the bytes. The older one is dropped as a whole. */
  #newer = new Map<string, Published>();
  #older = new Map<string, Published>();
  #newerBytes = 0;

  /** @param clock the clock that dates the events */
  constructor(maxBytes: number, clock: Clock) {
    this.#maxBytes = maxBytes;
    this.#clock = clock;
  }

  /** Calls `publish`, unless an event within the window has had the topic and the key. */
  publishOnce(topic: string, key: string, publish: () => Published): Published {
    // A topic has no space.
    const name = `${topic} ${key}`;
    const first = this.#newer.get(name) ?? this.#older.get(name);
    const windowStart = toEpochMs(this.#clock()) - DEFAULT_KEY_FOR_MS;
    if (first !== undefined && parseEpochMs(first.time) >= windowStart) return { ...first, duplicate: true };

    if (this.#newerBytes > this.#maxBytes / 2) {
      this.#older = this.#newer;
      this.#newer = new Map();
      this.#newerBytes = 0;
    }
    const published = publish();
    this.#newer.set(name, { ...published });
    this.#newerBytes += name.length + KEY_OVERHEAD_BYTES;
    return published;
  }
}

/**
 * The idempotency keys of `mem:`. They are not in its ledger, which needs SQLite and refuses what exceeds its limit.
 * A link gives each event a key, and must not stall. So beyond the limit, the oldest keys are forgotten early.
 *
 * @module
 */
import type { Published } from "../../core/bus/bus.ts";
import { DEFAULT_KEY_FOR_MS } from "../../core/bus/publish/options.ts";
import { shortenId } from "../../core/bus/publish/recurrence.ts";
import { BoundedMap } from "../../platform/runtime/bounded_map.ts";
import { type Clock, parseEpochMs, toEpochMs } from "../../platform/time/clock.ts";

/** Approximate maximum bytes of a key with its topic, once they are shortened, and of its first event. */
const KEY_BYTES = 320;

/** The first event with each recent key. */
export class RecentKeys {
  readonly #firstEvents: BoundedMap<string, Published>;
  readonly #clock: Clock;

  /** @param clock the clock that dates the events */
  constructor(maxBytes: number, clock: Clock) {
    this.#firstEvents = new BoundedMap(Math.ceil(maxBytes / KEY_BYTES));
    this.#clock = clock;
  }

  /** Calls `publish`, unless an event within the window has had the topic and the key. */
  publishOnce(topic: string, key: string, publish: () => Published): Published {
    // A topic has no space.
    const name = shortenId(`${topic} ${key}`);
    const first = this.#firstEvents.get(name);
    const windowStart = toEpochMs(this.#clock()) - DEFAULT_KEY_FOR_MS;
    if (first !== undefined && parseEpochMs(first.time) >= windowStart) return { ...first, duplicate: true };

    const published = publish();
    this.#firstEvents.set(name, { ...published });
    return published;
  }
}

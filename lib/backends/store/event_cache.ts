/**
 * A cache of the events that the subscriptions of one bus have just loaded.
 *
 * @module
 */
import { estimateQueuedBytes } from "../../core/bus/subscription/subscription.ts";
import type { BusEvent } from "../../core/event/event.ts";
import type { Row } from "./event_table.ts";
import type { LoadEvent } from "./log.ts";

/** Time for which an event is kept, in milliseconds. It may be removed meanwhile. */
const CACHE_TTL_MS = 1000;

/** Maximum bytes of the events that are kept, besides the last one. Each counts as its payload and 256 bytes. */
const MAX_CACHE_BYTES = 4 * 1024 * 1024;

/**
 * Events that several subscriptions read at about the same time. After a server was restarted, all its clients resume
 * at once. To read each event for each of them took most of the time, and on a busy bus they never caught up.
 */
export class SharedEventCache {
  readonly #load: LoadEvent;
  /** By sequence number, since a new file can have the name of a removed one. */
  readonly #events = new Map<number, BusEvent>();
  #bytes = 0;
  /** When the whole cache expires, on the clock of `performance.now()`. */
  #expiresAt = 0;

  constructor(load: LoadEvent) {
    this.#load = load;
  }

  /** Loads the event of a row, unless it is in the cache. */
  load(row: Row): ReturnType<LoadEvent> {
    const now = performance.now();
    if (now >= this.#expiresAt || this.#bytes > MAX_CACHE_BYTES) {
      this.#events.clear();
      this.#bytes = 0;
      this.#expiresAt = now + CACHE_TTL_MS;
    }
    const cached = this.#events.get(row.seq);
    // Another index numbers the events differently.
    if (cached?.id === row.id) return cached;
    const event = this.#load(row);
    if (typeof event !== "string") {
      this.#events.set(row.seq, event);
      this.#bytes += estimateQueuedBytes(event);
    }
    return event;
  }
}

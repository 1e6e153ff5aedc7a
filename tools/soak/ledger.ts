/**
 * Records which events have ever been in the directory, and which have been removed, from acknowledgements, listings
 * and deliveries. It reads the directory and its index itself, without Ollie.
 */
import { DatabaseSync } from "node:sqlite";
import { SHARED_INDEX_FILE } from "../../lib/backends/directory/index/database.ts";
import { parseName, sortKeyToName } from "../../lib/backends/store/event_name.ts";
import { isLocked } from "../../lib/platform/sqlite/sqlite.ts";

/** One event. */
export interface LedgerEvent {
  /** The name of the event's file. */
  readonly name: string;
  readonly topic: string;
  /** The event's sequence number; `undefined` until the ledger has read it from the index. */
  seq: number | undefined;
  /** A time at which it was in the directory, in milliseconds on the clock of `performance.now()`. */
  readonly appearedAt: number;
  /** A time before its removal, on the same clock; `undefined` while it exists. */
  removedAfter: number | undefined;
}

/** All events of one directory. */
export class Ledger implements Disposable {
  readonly #bus: string;
  readonly #events = new Map<string, LedgerEvent>();
  /** The events in the last listing, and those found since. */
  readonly #present = new Set<LedgerEvent>();
  #lastListing = performance.now();
  #previousListing = this.#lastListing;
  #index: DatabaseSync | undefined;
  #lastSeq = 0;

  /** @param bus the directory of the bus */
  constructor(bus: string) {
    this.#bus = bus;
  }

  /** All events, in a new array. */
  get events(): LedgerEvent[] {
    return [...this.#events.values()];
  }

  /**
   * Records an event that is in the directory, or was a moment ago.
   *
   * @param name the name of the event's file
   */
  record(name: string): LedgerEvent {
    const existing = this.#events.get(name);
    if (existing !== undefined) return existing;
    const topic = parseName(name)?.topic ?? "";
    const event = { name, topic, seq: undefined, appearedAt: performance.now(), removedAfter: undefined };
    this.#events.set(name, event);
    this.#present.add(event);
    return event;
  }

  /** Reads the new numbers of the index, which must exist. Call it often, since the index forgets removed events. */
  readSequenceNumbers(): void {
    this.#index ??= new DatabaseSync(`${this.#bus}/index/${SHARED_INDEX_FILE}`, { readOnly: true });
    try {
      const rows = this.#index.prepare("SELECT seq, key FROM log WHERE seq > ? ORDER BY seq").all(this.#lastSeq);
      for (const { seq, key } of rows) this.record(sortKeyToName(String(key))).seq = this.#lastSeq = Number(seq);
    } catch (error) {
      if (!isLocked(error)) throw error;
    }
  }

  /** Lists the directory. An event that is missing now has been removed since the last listing. */
  async scanDirectory(): Promise<void> {
    const startedAt = performance.now();
    const listed = new Set<LedgerEvent>();
    for await (const { name } of Deno.readDir(`${this.#bus}/events`)) {
      if (parseName(name) !== undefined) listed.add(this.record(name));
    }
    for (const event of this.#present) {
      if (listed.has(event) || event.appearedAt >= startedAt) continue;
      // An event that is recorded late may have been removed before the last listing.
      event.removedAfter = event.appearedAt < this.#lastListing ? this.#lastListing : this.#previousListing;
      this.#present.delete(event);
    }
    this.#previousListing = this.#lastListing;
    this.#lastListing = startedAt;
  }

  [Symbol.dispose](): void {
    this.#index?.close();
  }
}

/** Returns whether an event was dated long before it appeared. */
export function isBackdated({ topic }: LedgerEvent): boolean {
  return topic.endsWith(".copy");
}

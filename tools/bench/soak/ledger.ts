/**
 * Records which events have ever been in the directory, and which have been removed, from acknowledgements, listings
 * and deliveries. It reads the directory itself, without Ollie.
 */
import { parseName } from "../../../lib/backends/directory/names/name.ts";

/** One event. */
export interface KnownEvent {
  /** The name of its file. */
  readonly name: string;
  readonly topic: string;
  /** The date in its name, in milliseconds since 1970. */
  readonly dated: number;
  /** A time at which it was in the directory, in milliseconds on the clock of `performance.now()`. */
  readonly appeared: number;
  /** A time before its removal, on the same clock; `undefined` while it exists. */
  removedAfter: number | undefined;
  /** Whether its publisher has received its id. */
  isAcknowledged: boolean;
}

/** All events of one directory. */
export class Ledger {
  /** All events. The index of an event is its number. */
  readonly events: KnownEvent[] = [];
  readonly #directory: string;
  readonly #numbers = new Map<string, number>();
  /** The numbers of the events in the last listing, and of those found since. */
  readonly #present = new Set<number>();
  #lastListing = performance.now();

  /** @param bus the directory whose `events/` is listed */
  constructor(bus: string) {
    this.#directory = `${bus}/events`;
  }

  /**
   * Records an event that is in the directory, or was a moment ago.
   *
   * @param name the name of its file
   * @returns its number
   */
  note(name: string): number {
    const known = this.#numbers.get(name);
    if (known !== undefined) return known;
    const number = this.events.length;
    const parsed = parseName(name);
    this.events.push({
      name,
      topic: parsed?.topic ?? "",
      dated: millisecondsOf(name),
      appeared: performance.now(),
      removedAfter: undefined,
      isAcknowledged: false,
    });
    this.#numbers.set(name, number);
    this.#present.add(number);
    return number;
  }

  /** Records that the publisher of an event has received its id. */
  acknowledge(name: string): void {
    this.events[this.note(name)].isAcknowledged = true;
  }

  /** Lists the directory. An event that is missing now has been removed since the last listing. */
  async list(): Promise<void> {
    const began = performance.now();
    const listed = new Set<number>();
    for await (const { name } of Deno.readDir(this.#directory)) {
      if (parseName(name) !== undefined) listed.add(this.note(name));
    }
    for (const number of this.#present) {
      const event = this.events[number];
      if (listed.has(number) || event.appeared >= began) continue;
      event.removedAfter = this.#lastListing;
      this.#present.delete(number);
    }
    this.#lastListing = began;
  }
}

/** Returns whether an event was dated long before it appeared. */
export function isOfThePast({ topic }: KnownEvent): boolean {
  return topic.endsWith(".copy");
}

/**
 * Reads the date in an event's name.
 *
 * @param name the name of its file
 * @returns milliseconds since 1970; `NaN` if the name is not that of an event
 */
export function millisecondsOf(name: string): number {
  return Date.parse(parseName(name)?.time.replace(":60", ":59") ?? "");
}

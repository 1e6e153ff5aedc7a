/**
 * The tail: the latest events that match the search, the newest first. While it is paused, new events are queued.
 *
 * @module
 */
import { signal } from "@preact/signals";
import { beforeNextFrame } from "../frames.ts";
import type { Selection } from "./history.ts";
import { type PageEvent, type Received, Ring } from "./ring.ts";
import type { ReadStored } from "./stored.ts";

/** Maximum number of events in the list, and in the queue. */
export const ROWS = 1000;
/** Maximum number of received events that a new search is applied to. */
const RECENT = 3000;
/** Maximum length of their envelopes. */
const CHARACTERS = 8_000_000;
/** Number of stored events that a search adds. */
const STORED = 100;
/** Number of stored events whose payloads are searched as the user types. A button searches the earlier ones, too. */
const SEARCHED = 5000;
/** Time between two frames that change the list, in milliseconds. */
const FRAMES_APART_MS = 200;
/** The same in a burst, which replaces all rows in view each time. A busy browser would drop frames. */
const FLOOD_APART_MS = 500;
/** Number of new events in one frame that count as a burst. */
const FLOOD = 25;

/** The events of the list. */
export class Tail {
  /** The events in the list, the newest first. */
  readonly events = signal<readonly Received[]>([]);
  /** Whether new events stay in the queue. */
  readonly isPaused = signal(false);
  /** Number of events that wait for the end of the pause, and of those that were dropped before them. */
  readonly waiting = signal(0);
  readonly dropped = signal(0);
  /** Whether stored events are in flight. */
  readonly isReading = signal(false);
  /** The time of the first event whose payload has been searched; `undefined` if the bus has no earlier one. */
  readonly reached = signal<string>();
  readonly #read: ReadStored;
  /** The latest events, whether they match or not. */
  readonly #recent = new Ring(RECENT, CHARACTERS);
  /** Matching events that are not in the list yet. */
  readonly #queue = new Ring(ROWS, CHARACTERS);
  /** Ids of the stored events in the list. If the page receives one of them as well, the tail skips it. */
  readonly #stored = new Set<string | undefined>();
  #matches: Selection["matches"] = () => true;
  /** Number of events received: so far, and before the pause. */
  #count = 0;
  #pausedAt = Infinity;
  #dropped = 0;
  #isFlooded = false;
  readonly #draw = beforeNextFrame(() => this.#flush(), () => this.#isFlooded ? FLOOD_APART_MS : FRAMES_APART_MS);

  /** @param read source of the stored events */
  constructor(read: ReadStored) {
    this.#read = read;
  }

  /** Number of events that are shown, or wait. */
  get size(): number {
    return this.events.value.length + this.waiting.value;
  }

  /** Adds an event. */
  add({ id, topic, time, line }: PageEvent): void {
    const event = { order: this.#count++, id, topic, time, line };
    this.#recent.push(event);
    if (!this.#matches(event) || (id !== undefined && this.#stored.has(id))) return;
    this.#dropped += this.#queue.push(event);
    this.#draw();
  }

  /**
   * Shows only the events that match, among the latest and from now on.
   *
   * @param matches selects them
   * @param willRead whether {@linkcode readStored} follows
   */
  filter(matches: Selection["matches"], willRead: boolean): void {
    this.#matches = matches;
    const known = new Set([...this.events.value, ...this.#queue.list(), ...this.#recent.list()]);
    // The stored events matched the previous search.
    const matching = [...known].filter((event) => event.order >= 0 && matches(event)).sort((a, b) => a.order - b.order);
    this.clear();
    this.events.value = matching.filter(({ order }) => order < this.#pausedAt).reverse().slice(0, ROWS);
    for (const event of matching) if (event.order >= this.#pausedAt) this.#queue.push(event);
    this.isReading.value = willRead;
    this.reached.value = undefined;
    this.#flush();
  }

  /**
   * Adds the last stored events that match. If the hub refuses, the list stays as it is.
   *
   * @param selection which events
   * @param likely filters of the topics that probably have some, however long ago
   * @param hasText whether to search the last events of the other topics, too
   * @param signal ends the reading
   */
  async readStored(selection: Selection, likely: readonly string[], hasText: boolean, signal: AbortSignal) {
    const reads = [this.#readLast({ ...selection, filters: likely }, STORED, signal)];
    if (hasText) reads.push(this.#readLast(selection, SEARCHED, signal));
    const found = new Map((await Promise.all(reads)).flat().map((event) => [event.id, { ...event, order: -1 }]));
    if (signal.aborted) return;
    for (const { id } of [...this.events.value, ...this.#queue.list()]) found.delete(id);
    for (const id of found.keys()) this.#stored.add(id);
    const earlier = [...found.values()].sort((a, b) => a.time < b.time ? 1 : -1);
    this.events.value = [...this.events.value, ...earlier].slice(0, ROWS);
    this.isReading.value = false;
  }

  async #readLast({ filters, matches }: Selection, last: number, signal: AbortSignal): Promise<readonly PageEvent[]> {
    const found = new Ring<PageEvent>(STORED, CHARACTERS);
    let first: PageEvent | undefined;
    let count = 0;
    const add = (event: PageEvent) => {
      first ??= event;
      count++;
      if (matches(event)) found.push(event);
      return true;
    };
    await this.#read({ filters, from: { last } }, add, signal).catch(() => {});
    if (count === SEARCHED && !signal.aborted) this.reached.value = first?.time;
    return found.list();
  }

  /** Empties the list and the queue. */
  clear(): void {
    this.#queue.clear();
    this.#stored.clear();
    this.#dropped = 0;
    this.events.value = [];
    this.#flush();
  }

  /** Keeps the list as it is, or shows the queued events and new ones from now on. */
  setPaused(isPaused: boolean): void {
    if (isPaused === this.isPaused.value) return;
    this.isPaused.value = isPaused;
    this.#pausedAt = isPaused ? this.#queue.list()[0]?.order ?? this.#count : Infinity;
    this.#flush();
  }

  #flush(): void {
    this.#isFlooded = this.#queue.size >= FLOOD;
    if (!this.isPaused.value && this.#queue.size > 0) {
      this.events.value = [...this.#queue.list().reverse(), ...this.events.value].slice(0, ROWS);
      this.#queue.clear();
      this.#dropped = 0;
    }
    this.waiting.value = this.#queue.size;
    this.dropped.value = this.#dropped;
  }
}

/**
 * The tail: the latest events that match the search, the newest first. While it is paused, new events are queued.
 *
 * @module
 */
import { signal } from "@preact/signals";
import { throttleRender } from "../throttle_render.ts";
import type { Selection } from "./history.ts";
import { EventRing, type PageEvent, type SequencedEvent } from "./ring.ts";
import type { ReadStored } from "./stored.ts";

/** Maximum number of events in the list, and in the queue. */
export const MAX_ROWS = 1000;
/** Maximum number of received events that a new search is applied to. */
const MAX_RECENT_EVENTS = 3000;
/** Maximum total length of the envelopes in the queue, and of those kept for a new search. */
const MAX_CHARACTERS = 8_000_000;
/** Number of stored events that a search adds. */
const MAX_STORED_MATCHES = 100;
/** Number of stored events whose payloads are searched as the user types. A button searches the earlier ones, too. */
const MAX_SEARCHED_EVENTS = 5000;
/** Time between two frames that change the list, in milliseconds. */
const RENDER_INTERVAL_MS = 200;
/** Time between two updates of the list in a burst, in milliseconds. Each update then replaces all visible rows. */
const BURST_RENDER_INTERVAL_MS = 500;
/** Number of new events in one frame that count as a burst. */
const BURST_THRESHOLD_EVENTS = 25;

/** The events of the list. */
export class Tail {
  /** The events in the list, the newest first. */
  readonly events = signal<readonly SequencedEvent[]>([]);
  /** Whether new events stay in the queue. */
  readonly isPaused = signal(false);
  /** Number of events that wait for the end of the pause, and of those that were dropped before them. */
  readonly queuedCount = signal(0);
  readonly droppedCount = signal(0);
  /** Whether stored events are in flight. */
  readonly isReading = signal(false);
  /** The time of the first event whose payload has been searched; `undefined` if the bus has no earlier one. */
  readonly searchedTo = signal<string>();
  readonly #read: ReadStored;
  /** The latest events, whether they match or not. */
  readonly #recent = new EventRing(MAX_RECENT_EVENTS, MAX_CHARACTERS);
  /** Matching events that are not in the list yet. */
  readonly #queue = new EventRing(MAX_ROWS, MAX_CHARACTERS);
  /** Ids of the stored events in the list. If the page receives one of them as well, the tail skips it. */
  readonly #storedIds = new Set<string | undefined>();
  #matches: Selection["matches"] = () => true;
  /** Number of events received so far. `#pausedAt` is that number at the start of the pause. */
  #count = 0;
  #pausedAt = Infinity;
  #dropped = 0;
  #isBurst = false;
  readonly #scheduleRender = throttleRender(
    () => this.#flush(),
    () => this.#isBurst ? BURST_RENDER_INTERVAL_MS : RENDER_INTERVAL_MS,
  );

  constructor(read: ReadStored) {
    this.#read = read;
  }

  /** Number of events in the list and in the queue. */
  get size(): number {
    return this.events.value.length + this.queuedCount.value;
  }

  /** Adds an event. */
  add({ id, topic, time, line }: PageEvent): void {
    const event = { order: this.#count++, id, topic, time, line };
    this.#recent.push(event);
    if (!this.#matches(event) || (id !== undefined && this.#storedIds.has(id))) return;
    this.#dropped += this.#queue.push(event);
    this.#scheduleRender();
  }

  /**
   * Shows only the events that match, among the latest and from now on.
   *
   * @param willRead whether {@linkcode readStored} follows
   */
  filter(matches: Selection["matches"], willRead: boolean): void {
    this.#matches = matches;
    const candidates = new Set([...this.events.value, ...this.#queue.list(), ...this.#recent.list()]);
    // The stored events matched the previous search.
    const matching = [...candidates].filter((event) => event.order >= 0 && matches(event)).sort((a, b) =>
      a.order - b.order
    );
    this.clear();
    this.events.value = matching.filter(({ order }) => order < this.#pausedAt).reverse().slice(0, MAX_ROWS);
    for (const event of matching) if (event.order >= this.#pausedAt) this.#queue.push(event);
    this.isReading.value = willRead;
    this.searchedTo.value = undefined;
    this.#flush();
  }

  /**
   * Adds the last stored events that match. If the hub refuses, the list stays as it is.
   *
   * @param candidateFilters filters of the topics that probably have matching events, however old
   * @param hasText whether to search the last events of the other topics, too
   */
  async readStored(selection: Selection, candidateFilters: readonly string[], hasText: boolean, signal: AbortSignal) {
    const reads = [this.#readLast({ ...selection, filters: candidateFilters }, MAX_STORED_MATCHES, signal)];
    if (hasText) reads.push(this.#readLast(selection, MAX_SEARCHED_EVENTS, signal));
    const found = new Map((await Promise.all(reads)).flat().map((event) => [event.id, { ...event, order: -1 }]));
    if (signal.aborted) return;
    for (const { id } of [...this.events.value, ...this.#queue.list()]) found.delete(id);
    for (const id of found.keys()) this.#storedIds.add(id);
    const earlier = [...found.values()].sort((a, b) => a.time < b.time ? 1 : -1);
    this.events.value = [...this.events.value, ...earlier].slice(0, MAX_ROWS);
    this.isReading.value = false;
  }

  async #readLast({ filters, matches }: Selection, last: number, signal: AbortSignal): Promise<readonly PageEvent[]> {
    const found = new EventRing<PageEvent>(MAX_STORED_MATCHES, MAX_CHARACTERS);
    let first: PageEvent | undefined;
    let count = 0;
    const add = (event: PageEvent) => {
      first ??= event;
      count++;
      if (matches(event)) found.push(event);
      return true;
    };
    await this.#read({ filters, from: { last } }, add, signal).catch(() => {});
    if (count === MAX_SEARCHED_EVENTS && !signal.aborted) this.searchedTo.value = first?.time;
    return found.list();
  }

  /** Empties the list and the queue. */
  clear(): void {
    this.#queue.clear();
    this.#storedIds.clear();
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
    this.#isBurst = this.#queue.size >= BURST_THRESHOLD_EVENTS;
    if (!this.isPaused.value && this.#queue.size > 0) {
      this.events.value = [...this.#queue.list().reverse(), ...this.events.value].slice(0, MAX_ROWS);
      this.#queue.clear();
      this.#dropped = 0;
    }
    this.queuedCount.value = this.#queue.size;
    this.droppedCount.value = this.#dropped;
  }
}

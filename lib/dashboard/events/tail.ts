/**
 * The tail: the latest events that match the search, the newest first. While it is paused or under the pointer, new
 * events are queued.
 *
 * @module
 */
import { signal } from "@preact/signals";
import { isExpired } from "../../core/event/headers.ts";
import { throttleRender } from "../throttle_render.ts";
import type { Selection } from "./history.ts";
import { EventRing, type PageEvent } from "./ring.ts";

/** Maximum number of events in the list, and in the queue. */
export const MAX_ROWS = 1000;
/** Maximum number of received events that a new search is applied to. */
const MAX_RECENT_EVENTS = 3000;
/** Maximum total length of the envelopes in each ring. */
const MAX_CHARACTERS = 8_000_000;
/** Time between two frames that change the list, in milliseconds. */
const RENDER_INTERVAL_MS = 200;
/** Time between two updates of the list in a burst, in milliseconds. Each update then replaces all visible rows. */
const BURST_RENDER_INTERVAL_MS = 500;
/** Number of new events in one frame that count as a burst. */
const BURST_THRESHOLD_EVENTS = 25;

/** The events of the list. */
export class Tail {
  /** The events in the list, the newest first. */
  readonly events = signal<readonly PageEvent[]>([]);
  /** Whether new events stay in the queue. */
  readonly isPaused = signal(false);
  /** Number of new events that are not in the list, also of those for which the queue has no room. */
  readonly newCount = signal(0);
  /** Whether a change of the list waits for the pointer to leave. */
  readonly isDeferred = signal(false);
  /** Whether the user has emptied the list of the present search. */
  readonly wasCleared = signal(false);
  /** The latest events, whether they match or not. */
  readonly recent = new EventRing(MAX_RECENT_EVENTS, MAX_CHARACTERS);
  /** Whether {@linkcode recent} has every event that the page has received. */
  hasAllReceived = true;
  /** Matching events that are not in the list yet. */
  readonly #queue = new EventRing(MAX_ROWS, MAX_CHARACTERS);
  /** The received events in the list, the newest first, and the stored events that follow them. */
  #received: readonly PageEvent[] = [];
  readonly #stored = new EventRing(MAX_ROWS, MAX_CHARACTERS);
  #matches: Selection["matches"] = () => true;
  #newCount = 0;
  #isPointed = false;
  #isBurst = false;

  /** Updates the list soon, which also removes the expired events. */
  readonly scheduleRender: () => void = throttleRender(
    () => this.#flush(),
    () => this.#isBurst ? BURST_RENDER_INTERVAL_MS : RENDER_INTERVAL_MS,
  );

  /** Adds an event of the page's live connection. */
  addReceived(event: PageEvent): void {
    if (this.recent.push(event) > 0) this.hasAllReceived = false;
    if (!this.#matches(event)) return;
    this.#queue.push(event);
    this.#newCount++;
    this.scheduleRender();
  }

  /** Adds a stored event that matches, unless the list has it. */
  addStored(event: PageEvent): void {
    this.#stored.insertByDate(event);
    this.scheduleRender();
  }

  /** Begins a new list of the events that match, among the latest and from now on. It is not paused. */
  show(matches: Selection["matches"]): void {
    this.#matches = matches;
    this.#isPointed = this.isPaused.value = false;
    this.#reset(this.recent.list().filter(matches).reverse().slice(0, MAX_ROWS));
    this.wasCleared.value = false;
  }

  /** Empties the list and the queue. */
  clear(): void {
    this.#reset([]);
    this.wasCleared.value = true;
  }

  /** Keeps the list as it is, or shows the queued events and new ones from now on. */
  setPaused(isPaused: boolean): void {
    this.isPaused.value = isPaused;
    this.#flush();
  }

  /** Keeps the rows in their places while the pointer is on them. */
  setPointed(isPointed: boolean): void {
    this.#isPointed = isPointed;
    this.scheduleRender();
  }

  #reset(received: readonly PageEvent[]): void {
    this.#queue.clear();
    this.#stored.clear();
    this.#received = received;
    this.#newCount = 0;
    this.events.value = [];
    this.#flush();
  }

  #flush(): void {
    this.#isBurst = this.#queue.size >= BURST_THRESHOLD_EVENTS;
    if (!this.isPaused.value && !this.#isPointed && this.#queue.size > 0) {
      this.#received = [...this.#queue.list().reverse(), ...this.#received].slice(0, MAX_ROWS);
      this.#queue.clear();
      this.#newCount = 0;
    }
    const [shown, rows] = [this.events.value, this.#listRows()];
    const movesRows = shown.some((event, index) => event !== rows[index]);
    if (movesRows ? !this.#isPointed : rows.length > shown.length) this.events.value = rows;
    this.isDeferred.value = this.#isPointed && (movesRows || this.#newCount > 0);
    this.newCount.value = this.#newCount;
  }

  #listRows(): readonly PageEvent[] {
    const receivedIds = new Set(this.#stored.size === 0 ? [] : this.#received.map(({ id }) => id));
    const stored = this.#stored.list().reverse().filter(({ id }) => !receivedIds.has(id));
    return [...this.#received, ...stored].filter((event) => !isExpired(event)).slice(0, MAX_ROWS);
  }
}

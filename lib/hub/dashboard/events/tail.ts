/// <reference lib="dom" />
/**
 * The tail: the events that match the search, the newest first. It pauses when the user scrolls, opens an event or
 * walks through them. New events are then queued.
 *
 * @module
 */
import { beforeNextFrame, part, setText, walkWithArrows } from "../elements.ts";
import { countText } from "../words.ts";
import { type PageEvent, type Received, Ring } from "./ring.ts";
import { EventRows } from "./rows.ts";

/** Maximum number of events in the list, and in the queue while the tail is paused. */
const ROWS = 1000;
/** Maximum number of events that a new search is applied to. */
const RECENT = 3000;
/** Maximum length of their envelopes. */
export const CHARACTERS = 8_000_000;
/** Time between two frames that change the list, in milliseconds. */
const FRAMES_APART_MS = 200;
/**
 * The same while so many events come that each of these frames changes all rows in sight. To draw them takes half of
 * the time that a browser has for a frame. So a busy browser would drop frames.
 */
const FLOOD_APART_MS = 500;
/** Number of rows below those in sight, for the arrow keys. */
const BEYOND = 2;
/** Height of a row until there is one, in pixels. */
const ROW_HEIGHT = 24;

const scroller = part("tail-scroller", HTMLElement);
const list = part("tail", HTMLOListElement);
const empty = part("tail-empty", HTMLElement);
const state = part("tail-state", HTMLElement);
const said = part("tail-said", HTMLElement);
const pauseButton = part("pause", HTMLButtonElement);

/** The list of events. */
export class Tail {
  /** The latest events, whether they match or not. */
  readonly #recent = new Ring(RECENT, CHARACTERS);
  /**
   * Matching events that are not drawn yet. There is room for as many as the list shows. So an event that is dropped
   * here would have left the list at once.
   */
  readonly #due = new Ring(ROWS, CHARACTERS);
  /** Matching events that were received while the tail was paused. */
  readonly #waiting = new Ring(ROWS, CHARACTERS);
  /** The events in the list, the newest first. */
  #shown: readonly Received[] = [];
  /** The rows of the newest events in the list: all down to the last one in sight, and a few more. */
  readonly #rows: EventRows<Received>;
  /** Ids of the stored events in the list. If the page receives one of them as well, the tail skips it. */
  readonly #stored = new Set<string | undefined>();
  #matches: (event: PageEvent) => boolean = () => true;
  /** Whether stored events are on their way. */
  #isReading = false;
  /** Number of events received. */
  #count = 0;
  /** Number of events received before the tail was paused; `Infinity` if it is not. */
  #pausedAt = Infinity;
  /** Number of events dropped from the queue. */
  #dropped = 0;
  /** Whether the last frame that changed the list has changed all rows in sight. */
  #isFlooded = false;
  readonly #draw = beforeNextFrame(() => this.#drawNow(), () => this.#isFlooded ? FLOOD_APART_MS : FRAMES_APART_MS);

  /** @param onChoose called with the topic that the user wants to see alone */
  constructor(onChoose: (topic: string) => void) {
    this.#rows = new EventRows(list, { open: () => this.pause(), choose: onChoose });
    pauseButton.addEventListener("click", () => this.isPaused ? this.resume() : this.pause());
    scroller.addEventListener("scroll", () => {
      // New events come in at the top. They would move the rows that the user looks at.
      if (scroller.scrollTop > 0) this.pause();
      this.#drawNow();
    });
    walkWithArrows(scroller, "button.event", {
      walk: () => this.pause(),
      jump: (edge) => {
        scroller.scrollTop = edge === "Home" ? 0 : scroller.scrollHeight;
        this.#drawNow();
      },
    });
  }

  /** Whether new events are queued. */
  get isPaused(): boolean {
    return this.#pausedAt !== Infinity;
  }

  /** Whether to say that stored events are on their way, until {@linkcode addStored} is called. */
  set isReading(isReading: boolean) {
    this.#isReading = isReading;
    this.#draw();
  }

  /** Adds an event. */
  add({ id, topic, time, line }: PageEvent): void {
    const event = { order: this.#count++, id, topic, time, line };
    this.#recent.push(event);
    if (!this.#matches(event) || (id !== undefined && this.#stored.has(id))) return;
    if (this.isPaused) this.#dropped += this.#waiting.push(event);
    else this.#due.push(event);
    this.#draw();
  }

  /** Shows only the events that match, among the latest and from now on. */
  filter(matches: (event: PageEvent) => boolean): void {
    this.#matches = matches;
    const known = new Set([...this.#known(), ...this.#recent.list()]);
    // The stored events matched the previous search.
    const matching = [...known].filter((event) => event.order >= 0 && matches(event)).sort((a, b) => a.order - b.order);
    this.clear();
    for (const event of matching) (event.order < this.#pausedAt ? this.#due : this.#waiting).push(event);
    this.#draw();
  }

  /** Adds stored events, the oldest first, that match and were published before the page was opened. */
  addStored(events: readonly PageEvent[]): void {
    this.#isReading = false;
    const known = new Set(this.#known().map(({ id }) => id));
    const earlier = events.filter(({ id }) => !known.has(id)).map((event) => ({ ...event, order: -1 }));
    this.#shown = [...this.#shown, ...earlier.reverse()].slice(0, ROWS);
    for (const { id } of earlier) this.#stored.add(id);
    this.#draw();
  }

  /** Number of events that are shown, or will be. */
  get size(): number {
    return this.#shown.length + this.#due.size + this.#waiting.size;
  }

  /** Returns the events that are shown, or will be. */
  #known(): Received[] {
    return [...this.#shown, ...this.#due.list(), ...this.#waiting.list()];
  }

  /** Empties the list and the queue. */
  clear(): void {
    this.#due.clear();
    this.#waiting.clear();
    this.#dropped = 0;
    this.#shown = [];
    this.#stored.clear();
    this.#draw();
  }

  /** Queues new events from now on. */
  pause(): void {
    if (this.isPaused) return;
    // Events that are not drawn yet would push away the one that the user looks at.
    const due = this.#shown.length > 0 ? this.#due.list() : [];
    if (due.length > 0) this.#due.clear();
    for (const event of due) this.#waiting.push(event);
    this.#pausedAt = due[0]?.order ?? this.#count;
    setText(pauseButton, "Resume");
    setText(said, "Paused");
    this.#draw();
  }

  /** Shows the queued events, and new ones from now on. */
  resume(): void {
    for (const event of this.#waiting.list()) this.#due.push(event);
    this.#waiting.clear();
    this.#dropped = 0;
    this.#pausedAt = Infinity;
    scroller.scrollTop = 0;
    setText(pauseButton, "Pause");
    setText(said, "Resumed");
    this.#draw();
  }

  #drawNow(): void {
    this.#isFlooded = this.#rows.size > BEYOND && this.#due.size >= this.#rows.size;
    this.#shown = [...this.#due.list().reverse(), ...this.#shown].slice(0, ROWS);
    this.#due.clear();
    // A frame has no time for a thousand rows. Those below the ones in sight are drawn when the user scrolls.
    const height = list.querySelector("button")?.offsetHeight || ROW_HEIGHT;
    const end = Math.ceil((scroller.scrollTop + scroller.clientHeight) / height) + BEYOND;
    this.#rows.show(this.#shown.slice(0, end));
    list.style.paddingBottom = `${(this.#shown.length - this.#rows.size) * height}px`;
    empty.hidden = this.#shown.length > 0;
    setText(empty, this.#emptyText());
    setText(state, this.#stateText());
  }

  #emptyText(): string {
    if (this.#isReading) return "Reading earlier events…";
    return this.#count === 0 ? "No events yet." : "No event matches so far.";
  }

  #stateText(): string {
    if (!this.isPaused) return "";
    const waiting = `Paused; ${countText(this.#waiting.size)} waiting`;
    if (this.#dropped === 0) return `${waiting}. Up to ${countText(ROWS)} are kept.`;
    return `${waiting}. Dropped before them: ${countText(this.#dropped)}.`;
  }
}

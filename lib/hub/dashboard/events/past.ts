/// <reference lib="dom" />
/**
 * The events of the past, a page at a time, the oldest first.
 *
 * @module
 */
import { millisecondsOf } from "../../../bus/event/time.ts";
import { messageOf } from "../../../internal/errors.ts";
import { part, setText, walkWithArrows } from "../elements.ts";
import { clockText, things } from "../words.ts";
import { type EventPage, History, type Selection } from "./history.ts";
import type { PageEvent } from "./ring.ts";
import { EventRows } from "./rows.ts";
import type { ReadStored } from "./stored.ts";

const scroller = part("past-scroller", HTMLElement);
const list = part("past", HTMLOListElement);
const state = part("past-state", HTMLElement);
/** The buttons that turn the pages. */
const tools = part("past-tools", HTMLElement);

/** Stops a search. */
const stop = part("stop", HTMLButtonElement);

/** In which direction a page lies. */
export type Direction = "earlier" | "later";

/** The list of a page, and the buttons to turn it. */
export class Past {
  readonly #readStored: ReadStored;
  readonly #rows: EventRows<PageEvent>;
  #history: History | undefined;
  /** What the pages have, as a noun. */
  #kind = "event";
  #reading = new AbortController();

  /**
   * @param readStored source of the events
   * @param onChoose called with the topic that the user wants to see alone
   */
  constructor(readStored: ReadStored, onChoose: (topic: string) => void) {
    this.#readStored = readStored;
    this.#rows = new EventRows(list, { choose: onChoose });
    part("earlier", HTMLButtonElement).addEventListener("click", () => this.#turn("earlier"));
    part("later", HTMLButtonElement).addEventListener("click", () => this.#turn("later"));
    stop.addEventListener("click", () => this.#reading.abort());
    walkWithArrows(scroller, "button.event");
  }

  /** Number of events on the page. */
  get size(): number {
    return this.#rows.size;
  }

  /**
   * Shows a page.
   *
   * @param time ISO 8601
   * @param direction whether the page has the last events before this time, or the first ones from it on
   * @param selection which events
   */
  show(time: string, direction: Direction, selection: Selection): void {
    this.hide();
    scroller.hidden = tools.hidden = false;
    this.#history = new History(this.#readStored, selection, time);
    const isAll = selection.filters.includes(">") && selection.texts.length === 0;
    this.#kind = isAll ? "event" : "event that matches";
    this.#turn(direction);
  }

  /** Hides the page. */
  hide(): void {
    this.#begin();
    scroller.hidden = tools.hidden = true;
    this.#rows.show([]);
    this.#showState("", false);
  }

  /** Ends the present reading, so that another one can begin. */
  #begin(): AbortController {
    this.#reading.abort();
    return this.#reading = new AbortController();
  }

  async #turn(direction: Direction): Promise<void> {
    const reading = this.#begin();
    let text = "Stopped";
    let size = 0;
    this.#showState("Reading…", true);
    try {
      await this.#history?.[direction](reading.signal, (page) => {
        // Until there are events, the page before stays. While more are found, the user may scroll.
        if (page.events.length > size) this.#rows.show(page.events);
        if (size === 0) scroller.scrollTop = direction === "later" ? 0 : scroller.scrollHeight;
        size = page.events.length;
        text = stateText(page, direction, this.#kind);
        this.#showState(`${text}…`, true);
      });
    } catch (error) {
      text = `The hub cannot show them: ${messageOf(error)}.`;
    }
    // Another reading may have begun.
    if (reading === this.#reading) this.#showState(text, false);
  }

  /** Shows how far the reading is. A screen reader reads the text when the reading has ended. */
  #showState(text: string, isReading: boolean): void {
    state.setAttribute("aria-busy", String(isReading));
    stop.setAttribute("aria-disabled", String(!isReading));
    setText(state, text);
  }
}

function stateText({ events, isEnd, reached }: EventPage, direction: Direction, kind: string): string {
  const clock = (time: string) => clockText(millisecondsOf(time), Date.now());
  const [first] = events;
  if (first === undefined && isEnd) return `There is no ${direction} ${kind}.`;
  const found = first === undefined
    ? "No event so far"
    : `${things(events.length, "event")}, from ${clock(first.time)} to ${clock(events[events.length - 1].time)}`;
  if (reached !== undefined) {
    return `${found}; searched ${direction === "earlier" ? "back" : "on"} to ${clock(reached)}`;
  }
  return isEnd ? `${found}. There is no ${direction} one.` : found;
}

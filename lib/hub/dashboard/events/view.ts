/// <reference lib="dom" />
/**
 * Which events the page shows: those that match a search, of one topic or all, the latest or those of the past. The URL
 * has this choice, too.
 *
 * @module
 */
import { millisecondsOf } from "../../../bus/event/time.ts";
import { messageOf } from "../../../internal/errors.ts";
import { part, setName, setText } from "../elements.ts";
import type { TopicTable } from "../topic_table.ts";
import { clockText, things } from "../words.ts";
import type { Selection } from "./history.ts";
import { hashOf, type View, viewOf } from "./link.ts";
import { Past } from "./past.ts";
import { type PageEvent, Ring } from "./ring.ts";
import { parseSearch, type Search } from "./search.ts";
import type { ReadStored } from "./stored.ts";
import { CHARACTERS, Tail } from "./tail.ts";

/** Number of stored events that are read for the tail. */
const STORED = 100;
/** Number of stored events whose payloads are searched as the user types. A button searches the earlier ones, too. */
const SEARCHED = 5000;
/** Maximum number of topics that are asked for by name. */
const MAX_NAMED = 100;
/** Time between the last key that the user types and the request for stored events, in milliseconds. */
const PAUSE_MS = 300;

const chosenButton = part("chosen", HTMLButtonElement);
const liveEvents = part("tail-scroller", HTMLElement);
const liveTools = part("live-tools", HTMLElement);
const searchPast = part("search-past", HTMLButtonElement);

/** The choice, and the parts of the page that depend on it. */
export class EventView {
  /** The latest events. */
  readonly tail: Tail;
  readonly #readStored: ReadStored;
  readonly #table: TopicTable;
  readonly #past: Past;
  readonly #searchBox: SearchBox;
  readonly #timeChoice: TimeChoice;
  #view: View = viewOf(location.hash);
  #search: Search = parseSearch("");
  /** Whether the bus has events to read. */
  #hasPast = false;
  /** The time of the first event whose payload has been searched; `undefined` if the bus has no earlier one. */
  #reached: string | undefined;
  #reading = new AbortController();
  #timer: ReturnType<typeof setTimeout> | undefined;

  /**
   * @param table the topics
   * @param readStored source of the events that the bus keeps
   */
  constructor(table: TopicTable, readStored: ReadStored) {
    const choose = (topic: string | undefined) => this.#go({ topic });
    table.onChoose = choose;
    this.#table = table;
    this.#readStored = readStored;
    this.tail = new Tail(choose);
    this.#past = new Past(readStored, choose);
    this.#timeChoice = new TimeChoice((period) => this.#go(period));
    this.#searchBox = new SearchBox((typed, search) => {
      this.#search = search;
      this.#view = { ...this.#view, search: typed };
      history.replaceState(null, "", hashOf(this.#view));
      this.#show();
    });
    chosenButton.addEventListener("click", () => this.#go({ topic: undefined }));
    part("live", HTMLButtonElement).addEventListener("click", () => this.#go(LIVE));
    searchPast.addEventListener("click", () => this.#go(untilNow()));
    addEventListener("popstate", () => this.#follow());
    this.#follow();
  }

  /**
   * Begins to show stored events, now that the page is connected.
   *
   * @param hasPast whether the bus keeps events
   */
  begin(hasPast: boolean): void {
    this.#hasPast = hasPast;
    if (!hasPast) this.#timeChoice.showNone();
    this.#show();
  }

  /** Shows how many topics and events match the search. */
  showCount(): void {
    const events = this.#time === undefined ? this.tail.size : this.#past.size;
    const count = `${things(this.#table.matching.length, "topic")} and ${things(events, "event")} match`;
    const reach = this.#reached === undefined
      ? ""
      : `; payloads searched back to ${clockText(millisecondsOf(this.#reached), Date.now())}`;
    this.#searchBox.showCount(this.#view.search === "" ? "" : count + reach);
  }

  /** The time from which on, or up to which, events are shown; `undefined` for the latest. */
  get #time(): string | undefined {
    return this.#hasPast ? this.#view.since ?? this.#view.until : undefined;
  }

  /** Changes the choice. The browser can go back to the one before. */
  #go(change: Partial<View>): void {
    history.pushState(null, "", hashOf({ ...this.#view, ...change }));
    this.#follow();
  }

  /** Shows the view that the URL describes. */
  #follow(): void {
    this.#view = viewOf(location.hash);
    this.#searchBox.set(this.#view.search);
    this.#timeChoice.set(this.#view);
    this.#show();
  }

  #show(): void {
    const { topic, since, search } = this.#view;
    const time = this.#time;
    const { matches, texts } = this.#search;
    const isWanted = (event: PageEvent) =>
      (topic === undefined || topic === event.topic) && matches(event.topic, event.line);
    chosenButton.hidden = topic === undefined;
    setName(chosenButton, topic ?? "");
    liveEvents.hidden = liveTools.hidden = time !== undefined;
    searchPast.hidden = !this.#hasPast || time !== undefined || (search === "" && topic === undefined);
    this.#table.filter(this.#search, topic);
    this.tail.filter(isWanted);
    this.showCount();
    if (time === undefined) this.#past.hide();
    this.#reading.abort();
    this.#reached = undefined;
    // Each key that the user types changes the search.
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      const selection = { filters: this.#filters ?? [">"], texts, matches: isWanted };
      if (time === undefined) this.#addStored(selection);
      else this.#past.show(time, since === undefined ? "earlier" : "later", selection);
    }, PAUSE_MS);
  }

  /** Filters for the topic or the search; `undefined` if there is neither. */
  get #filters(): readonly string[] | undefined {
    if (this.#view.topic !== undefined) return [this.#view.topic];
    return this.#search.filters.length > 0 ? this.#search.filters : undefined;
  }

  /**
   * Filters for events to add to the tail. If the search has a text, they name the latest topics whose name or last
   * event contains it.
   */
  #filtersOfLast(): readonly string[] {
    if (this.#filters !== undefined || !this.#search.hasText) return this.#filters ?? [];
    return this.#table.matching.slice(-MAX_NAMED).map(({ name }) => name);
  }

  /** Adds events from before the page was opened to the tail: the last of those that match. */
  async #addStored(selection: Selection): Promise<void> {
    const { signal } = this.#reading = new AbortController();
    const { hasText } = this.#search;
    const filters = this.#filtersOfLast();
    const reads = this.#hasPast ? [this.#readLast({ ...selection, filters }, STORED, signal)] : [];
    // The last event of a topic may no longer have the text.
    if (this.#hasPast && hasText) reads.push(this.#readLast(selection, SEARCHED, signal));
    this.tail.isReading = this.#hasPast && (filters.length > 0 || hasText);
    const found = (await Promise.all(reads)).flat();
    if (signal.aborted) return;
    const events = new Map(found.map((event) => [event.id, event]));
    this.tail.addStored([...events.values()].sort((a, b) => a.time < b.time ? -1 : 1));
    this.showCount();
    this.#searchBox.sayCount();
  }

  /** Reads the last stored events, and returns those that match. If the hub refuses, the tail stays as it is. */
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
    await this.#readStored({ filters, from: { last } }, add, signal).catch(() => {});
    if (count === SEARCHED && !signal.aborted) this.#reached = first?.time;
    return found.list();
  }
}

/** Time between the last key that the user types and an error, in milliseconds. */
const TYPING_MS = 600;

const box = part("search", HTMLInputElement);
const reason = part("search-reason", HTMLElement);
const count = part("search-count", HTMLElement);
const said = part("search-said", HTMLElement);

/**
 * The field to search with. A search applies as soon as it is valid. An error appears when the user has stopped typing.
 */
class SearchBox {
  readonly #onChange: (typed: string, search: Search) => void;
  #inForce = "";
  #timer: ReturnType<typeof setTimeout> | undefined;

  /** @param onChange called with each new search */
  constructor(onChange: (typed: string, search: Search) => void) {
    this.#onChange = onChange;
    box.addEventListener("input", () => this.#read());
    box.addEventListener("keydown", ({ key }) => {
      if (key === "Escape") this.set("");
    });
  }

  /** Sets the text of the field. */
  set(text: string): void {
    if (box.value.trim() === text) return;
    box.value = text;
    this.#read();
  }

  /** Shows how many topics and events match. */
  showCount(text: string): void {
    setText(count, text);
  }

  /** Makes a screen reader read that text once. Otherwise it would read each change of it. */
  sayCount(): void {
    setText(said, count.textContent ?? "");
  }

  #read(): void {
    clearTimeout(this.#timer);
    const text = box.value.trim();
    try {
      const search = parseSearch(text);
      this.#report("");
      if (text === this.#inForce) return;
      this.#inForce = text;
      this.#onChange(text, search);
    } catch (error) {
      const still = this.#inForce === "" ? "every event" : this.#inForce;
      this.#timer = setTimeout(() => this.#report(`${messageOf(error)}. Still showing ${still}.`), TYPING_MS);
    }
  }

  #report(text: string): void {
    setText(reason, text.slice(0, 1).toUpperCase() + text.slice(1));
    if (text === "") box.removeAttribute("aria-invalid");
    else box.setAttribute("aria-invalid", "true");
  }
}

/** The time from which on, or up to which, events are shown. Live events have neither. */
export type Period = Pick<View, "since" | "until">;

const choice = part("time", HTMLSelectElement);
const timeBox = part("exact-time", HTMLInputElement);
const none = part("no-past", HTMLElement);

/** The list of times, and the field for an exact one. */
class TimeChoice {
  /** @param onChange called with the time that the user chooses: ISO 8601, UTC */
  constructor(onChange: (period: Period) => void) {
    choice.addEventListener("change", () => {
      if (choice.value === "live") return onChange(LIVE);
      if (choice.value === "until") return onChange(untilNow());
      // The field for an exact time begins with an hour ago, for the user to change.
      const minutes = Number(choice.value) || 60;
      onChange({ since: new Date(Date.now() - minutes * 60_000).toISOString(), until: undefined });
    });
    timeBox.addEventListener("change", () => {
      const time = new Date(timeBox.value);
      if (Number.isNaN(time.getTime())) return;
      onChange({ ...LIVE, [choice.value === "until" ? "until" : "since"]: time.toISOString() });
    });
  }

  /** Shows the time that is in force. */
  set({ since, until }: Period): void {
    const time = since ?? until;
    choice.value = time === undefined ? "live" : since === undefined ? "until" : "since";
    timeBox.hidden = time === undefined;
    timeBox.setAttribute("aria-label", `Time of the ${since === undefined ? "last" : "first"} event`);
    if (time !== undefined) timeBox.value = localTime(new Date(millisecondsOf(time)));
  }

  /** Shows that there is no past to choose from. */
  showNone(): void {
    choice.hidden = timeBox.hidden = true;
    none.hidden = false;
  }
}

/** The period of live events. */
const LIVE: Period = { since: undefined, until: undefined };

/** Returns the period of all events up to now. */
function untilNow(): Period {
  return { since: undefined, until: new Date().toISOString() };
}

/** Writes a time as the field takes it: local, to the second. */
function localTime(time: Date): string {
  return new Date(time.getTime() - time.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
}

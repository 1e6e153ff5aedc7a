/// <reference lib="dom" />
/// <reference lib="dom.iterable" />
/**
 * The table of topics, with the last event of each, in the order that the user has chosen. A click on a topic shows its
 * events alone.
 *
 * @module
 */
import { millisecondsOf } from "../../bus/event/time.ts";
import { arrange, made, part, setName, setText, walkWithArrows } from "./elements.ts";
import { payloadLine } from "./events/payload.ts";
import type { Search } from "./events/search.ts";
import { firstOf, ORDERS, SPARK_HEIGHT, SPARK_SECONDS, sparkline, type Topic, type Topics } from "./topics.ts";
import { agoText, clockText, countText, rateText } from "./words.ts";

const SVG = "http://www.w3.org/2000/svg";

/** Number of rows above and below those in sight, for the arrow keys. */
const BEYOND = 4;
/** Height of a row until there is one, in pixels. */
const ROW_HEIGHT = 24;
/** Number of topics that are sorted, at least. */
const SORTED = 128;

const scroller = part("topics-scroller", HTMLElement);
const table = part("topics-table", HTMLTableElement);
const body = part("topics", HTMLTableSectionElement);
const note = part("topics-note", HTMLElement);
const empty = part("topics-empty", HTMLElement);

/** A row and its cells. */
interface Row {
  readonly row: HTMLTableRowElement;
  readonly name: HTMLElement;
  readonly payload: HTMLElement;
  readonly spark: SVGPathElement;
  readonly rate: HTMLElement;
  readonly time: HTMLElement;
  readonly age: HTMLElement;
  /** The envelope that the row shows. */
  line: string;
}

/** The table of topics. */
export class TopicTable {
  /** Called with the topic that the user has chosen; with `undefined` when the user chooses it again, to see all. */
  onChoose: (topic: string | undefined) => void = () => {};
  readonly #topics: Topics;
  #order = "rate";
  #search: Pick<Search, "matches"> = { matches: () => true };
  #chosen: string | undefined;
  /** The topics that match the search. */
  #matching: readonly Topic[] = [];
  /** The first of them in the order of the table, at least down to the last one in sight. */
  #sorted: readonly Topic[] = [];
  /** The rows in sight, and some beyond. Each moves with its topic. */
  #rows = new Map<Topic, Row>();

  /** @param topics the state of the topics */
  constructor(topics: Topics) {
    this.#topics = topics;
    body.addEventListener("click", ({ target }) => {
      const name = target instanceof Element ? target.closest("tr")?.querySelector("button")?.textContent : undefined;
      if (name) this.onChoose(name === this.#chosen ? undefined : name);
    });
    for (const button of scroller.querySelectorAll("[data-order]")) {
      button.addEventListener("click", () => this.#sort(button.getAttribute("data-order") ?? ""));
    }
    scroller.addEventListener("scroll", () => this.#drawRows());
    walkWithArrows(scroller, "tbody button", {
      jump: (edge) => {
        scroller.scrollTop = edge === "Home" ? 0 : scroller.scrollHeight;
        this.#drawRows();
      },
    });
    this.#sort(this.#order);
  }

  /** The topics that match the search. */
  get matching(): readonly Topic[] {
    return this.#matching;
  }

  /**
   * Shows the topics that a search finds, by their name or their last event.
   *
   * @param search the search
   * @param chosen the topic that is marked as the chosen one
   */
  filter(search: Pick<Search, "matches">, chosen: string | undefined): void {
    this.#search = search;
    this.#chosen = chosen;
    this.#begin();
  }

  /** Shows the present state. */
  draw(): void {
    this.#matching = this.#topics.matching(this.#search);
    // A row must not move away under the pointer or the focus.
    if (!body.matches(":hover") && !body.contains(document.activeElement)) this.#sorted = [];
    this.#drawRows();
    const { size, overflowed } = this.#topics;
    empty.hidden = this.#matching.length > 0;
    setText(empty, size === 0 ? "No topics yet." : "No topic matches.");
    setText(note, noteOf(size, this.#matching.length, overflowed));
  }

  /** Draws the rows in sight. The table has margins in place of the others, since there may be thousands. */
  #drawRows(): void {
    const height = body.rows[0]?.offsetHeight || ROW_HEIGHT;
    const start = Math.max(0, Math.floor(scroller.scrollTop / height) - BEYOND);
    const end = Math.ceil((scroller.scrollTop + scroller.clientHeight) / height) + BEYOND;
    this.#sortUpTo(end);
    const shown = this.#sorted.slice(start, end);
    this.#arrange(shown);
    table.style.marginTop = `${start * height}px`;
    table.style.marginBottom = `${Math.max(0, this.#matching.length - start - shown.length) * height}px`;
    table.setAttribute("aria-rowcount", String(this.#matching.length + 1));
    const now = Date.now();
    shown.forEach((topic, at) => {
      const row = this.#rows.get(topic);
      if (row === undefined) return;
      // The head of the table is its first row.
      row.row.setAttribute("aria-rowindex", String(start + at + 2));
      drawRow(row, topic, { now, topics: this.#topics, isChosen: topic.name === this.#chosen });
    });
  }

  /** Sorts the matching topics, as far as they are in sight. The first ones stay where they are. */
  #sortUpTo(end: number): void {
    if (this.#sorted.length >= Math.min(end, this.#matching.length)) return;
    // Twice as many each time, so that a user who scrolls through them does not wait at each row.
    let length = SORTED;
    while (length < end) length *= 2;
    const first = firstOf(this.#matching, length, ORDERS[this.#order]);
    this.#sorted = [...new Set([...this.#sorted, ...first])];
  }

  /** Gives each topic in sight a row, in their order. Rows of topics that have left are used again. */
  #arrange(shown: readonly Topic[]): void {
    const rows = this.#rows;
    const kept = new Set(shown);
    const free: Row[] = [];
    [...rows].forEach(([topic, row], at) => {
      if (kept.has(topic)) return;
      // If the row took the focus with it, the Tab key would start at the top of the page.
      if (row.row.contains(document.activeElement)) scroller.focus({ preventScroll: true });
      // A row that stays in place takes a browser less time than one that is removed and inserted again.
      if (at < shown.length && !rows.has(shown[at])) rows.set(shown[at], row);
      else {
        row.row.remove();
        free.push(row);
      }
    });
    this.#rows = new Map(shown.map((topic) => [topic, rows.get(topic) ?? free.pop() ?? newRow()]));
    arrange(body, Array.from(this.#rows.values(), ({ row }) => row));
  }

  #sort(order: string): void {
    this.#order = order;
    for (const button of scroller.querySelectorAll("[data-order]")) {
      const isChosen = button.getAttribute("data-order") === order;
      const direction = order === "topic" ? "ascending" : "descending";
      button.closest("th")?.setAttribute("aria-sort", isChosen ? direction : "none");
    }
    this.#begin();
  }

  /** Shows the first topics. */
  #begin(): void {
    this.#sorted = [];
    scroller.scrollTop = 0;
    this.draw();
  }
}

/** Creates a row without a topic. */
function newRow(): Row {
  const row = made("tr");
  const header = made("th");
  header.scope = "row";
  const name = made("button", "topic");
  name.type = "button";
  name.tabIndex = -1;
  header.append(name);
  const [payload, rates, time, age] = ["payload", "number rate", "number time", "number"].map((className) =>
    made("td", className)
  );
  const spark = document.createElementNS(SVG, "path");
  const rate = made("span");
  rates.append(chartOf(spark), rate);
  row.append(header, payload, rates, time, age);
  return { row, name, payload, spark, rate, time, age, line: "" };
}

/** Creates the small chart of a row. The rate beside it says the same to a screen reader. */
function chartOf(path: SVGPathElement): SVGSVGElement {
  const chart = document.createElementNS(SVG, "svg");
  chart.setAttribute("viewBox", `0 0 ${SPARK_SECONDS} ${SPARK_HEIGHT}`);
  chart.setAttribute("aria-hidden", "true");
  chart.append(path);
  return chart;
}

/** The content of a row besides its topic. */
interface Drawing {
  readonly now: number;
  readonly topics: Topics;
  readonly isChosen: boolean;
}

function drawRow(cells: Row, topic: Topic, { now, topics, isChosen }: Drawing): void {
  const { row, name, payload, spark, rate, time, age } = cells;
  setName(name, topic.name);
  name.setAttribute("aria-pressed", String(isChosen));
  if (cells.line !== topic.line) setText(payload, payloadLine(topic.line));
  cells.line = topic.line;
  setText(rate, rateText(topic.recent / topics.window));
  const seen = millisecondsOf(topic.time);
  setText(time, clockText(seen, now).replace(/\.\d+$/, ""));
  setText(age, agoText(now - seen));
  row.classList.toggle("quiet", topic.recent === 0);
  const path = sparkline(topics.countsOf(topic));
  if (spark.getAttribute("d") !== path) spark.setAttribute("d", path);
}

function noteOf(size: number, matching: number, overflowed: boolean): string {
  if (size === 0) return "";
  const all = overflowed ? `the ${countText(size)} seen last` : countText(size);
  return matching === size ? all : `${countText(matching)} of ${all}`;
}

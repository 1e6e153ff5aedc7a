/// <reference lib="dom" />
/// <reference lib="dom.iterable" />
/**
 * The rows of a list of events. A click on a row opens the event: its payload in full, as a tree if it is JSON.
 *
 * @module
 */
import { millisecondsOf } from "../../../bus/event/time.ts";
import { arrange, made, setName, setText } from "../elements.ts";
import { clockText, countText, sizeText, things } from "../words.ts";
import { type FullPayload, payloadInFull, payloadLine } from "./payload.ts";
import type { PageEvent } from "./ring.ts";

/** Callbacks of the rows. */
export interface EventRowsListener {
  /** The user opens an event. */
  open?(): void;
  /** The user wants to see a topic alone. */
  choose(topic: string): void;
}

/** The events in one list, each in its row. */
export class EventRows<Shown extends PageEvent> {
  readonly #list: HTMLOListElement;
  readonly #listener: EventRowsListener;
  /** The row of each event. */
  #rows = new Map<Shown, HTMLElement>();

  /**
   * @param list element of the list, which has no other rows. Its parent can have the focus.
   * @param listener callbacks
   */
  constructor(list: HTMLOListElement, listener: EventRowsListener) {
    this.#list = list;
    this.#listener = listener;
    list.addEventListener("click", ({ target }) => {
      const button = target instanceof Element ? target.closest("button.event") : null;
      if (button?.parentElement) this.#toggle(button.parentElement);
    });
  }

  /** Number of events. */
  get size(): number {
    return this.#rows.size;
  }

  /**
   * Shows some events, in this order. The row of an event moves with it. Rows of events that have left are used again,
   * since that takes a browser far less time than new ones.
   */
  show(events: readonly Shown[]): void {
    const now = Date.now();
    const kept = new Set(events);
    const free = [...this.#rows].filter(([event]) => !kept.has(event)).map(([, row]) => row);
    for (const row of free) {
      // If the row took the focus with it, the Tab key would start at the top of the page.
      if (row.contains(document.activeElement)) this.#list.parentElement?.focus({ preventScroll: true });
      close(row);
    }
    const old = this.#rows;
    let used = 0;
    this.#rows = new Map(events.map((event) => [event, old.get(event) ?? fill(free[used++] ?? newRow(), event, now)]));
    for (const row of free.slice(used)) row.remove();
    arrange(this.#list, this.#rows.values());
  }

  #toggle(row: HTMLElement): void {
    const [event] = [...this.#rows].find(([, found]) => found === row) ?? [];
    if (event === undefined) return;
    if (row.childElementCount > 1) return close(row);
    this.#listener.open?.();
    row.append(this.#detail(event));
    row.firstElementChild?.setAttribute("aria-expanded", "true");
  }

  #detail({ id, topic, time, line }: Shown): HTMLElement {
    const payload = payloadInFull(line);
    const { whole, kind, size } = payload;
    const { headers = {} } = JSON.parse(line);
    const detail = made("div", "detail");
    const facts = made("dl");
    const pairs = [["topic", topic], ["time", time], ["payload", `${kind}, ${sizeText(size)}`]];
    if (id !== undefined) pairs.push(["id", id]);
    for (const [name, value] of [...pairs, ...Object.entries(headers)]) {
      const pair = made("div");
      pair.append(made("dt", "", name), made("dd", "", String(value)));
      facts.append(pair);
    }
    const actions = made("p", "actions");
    const only = button("Only this topic", () => this.#listener.choose(topic));
    actions.append(only, copyButton("Copy payload", whole), copyButton("Copy topic", topic));
    // The payload is last, since it may be long.
    detail.append(facts, actions, payloadElement(payload));
    return detail;
  }
}

/** Creates the element of a payload in full: a tree for JSON with members, and text for any other. */
export function payloadElement({ value, shown }: FullPayload): HTMLElement {
  return isBranch(value) ? jsonTree(value) : made("pre", "", shown);
}

/** Creates a row without an event. */
function newRow(): HTMLElement {
  const row = made("li");
  const button = made("button", "event");
  button.type = "button";
  button.tabIndex = -1;
  button.setAttribute("aria-expanded", "false");
  button.append(made("span", "time"), " ", made("span", "topic"), " ", made("span", "payload"));
  row.append(button);
  return row;
}

/** Puts an event into a row. */
function fill(row: HTMLElement, { time, topic, line }: PageEvent, now: number): HTMLElement {
  const [timeCell, topicCell, payloadCell] = row.querySelectorAll<HTMLElement>(".event > span");
  setText(timeCell, clockText(millisecondsOf(time), now));
  setName(topicCell, topic);
  setText(payloadCell, payloadLine(line));
  return row;
}

function close(row: HTMLElement): void {
  row.querySelector(".detail")?.remove();
  row.firstElementChild?.setAttribute("aria-expanded", "false");
}

function copyButton(text: string, copied: string): HTMLButtonElement {
  const copy = button(text, async () => setText(copy, await copyText(copied) ? "Copied" : "Not copied"));
  return copy;
}

function button(text: string, onClick: () => void): HTMLButtonElement {
  const element = made("button", "", text);
  element.type = "button";
  element.addEventListener("click", onClick);
  return element;
}

/**
 * Copies a text.
 *
 * @returns whether the browser allowed it
 */
async function copyText(text: string): Promise<boolean> {
  // Browsers offer this only to pages from HTTPS or from this machine.
  if (navigator.clipboard) return await navigator.clipboard.writeText(text).then(() => true, () => false);
  const focused = document.activeElement;
  const box = made("textarea", "unseen");
  box.value = text;
  document.body.append(box);
  box.select();
  const isCopied = document.execCommand("copy");
  box.remove();
  if (focused instanceof HTMLElement) focused.focus({ preventScroll: true });
  return isCopied;
}

/** Number of members that a branch shows at first, and that each click adds. */
const MEMBERS = 100;

/** Number of members in branches that are open at first. Most payloads have fewer. */
const OPEN_MEMBERS = 200;

/** Maximum length of a text in the tree. */
const MAX_CHARACTERS = 10_000;

/** `JSON.isRawJSON` is newer than TypeScript's types. */
declare global {
  interface JSON {
    /** Whether `JSON.rawJSON` returned the value, which is a number then. Some browsers lack it. */
    isRawJSON?(value: unknown): boolean;
  }
}

/** An object or an array with members. */
export type Branch = Readonly<Record<string, unknown>>;

/** Whether a JSON value has members. */
function isBranch(value: unknown): value is Branch {
  return typeof value === "object" && value !== null && !JSON.isRawJSON?.(value) && Object.keys(value).length > 0;
}

/**
 * Creates the tree of a value.
 *
 * A branch gets its members when it first opens, so a large value is shown as fast as a small one.
 *
 * @param value from {@linkcode parseJson}, so that its numbers are as they were written
 */
function jsonTree(value: Branch): HTMLElement {
  const tree = made("div", "tree");
  tree.append(membersOf(value, { left: OPEN_MEMBERS - Object.keys(value).length }));
  return tree;
}

/** Number of further members that can be in branches that are open at first. */
interface Room {
  left: number;
}

/** Creates the list of the members, and a button for more of them if there are many. */
function membersOf(branch: Branch, room: Room): HTMLUListElement {
  const list = made("ul");
  const names = Object.keys(branch);
  const last = made("li");
  const button = made("button");
  button.type = "button";
  last.append(button);
  let shown = 0;
  const add = () => {
    const rows = names.slice(shown, shown + MEMBERS).map((name) => memberOf(name, branch[name], room));
    shown += rows.length;
    last.before(...rows);
    setText(button, `Show more: ${countText(names.length - shown)} left`);
    if (shown < names.length) return;
    // The focus would start at the top of the page if it went with the button.
    if (button === document.activeElement) button.closest("details")?.querySelector("summary")?.focus();
    last.remove();
  };
  list.append(last);
  button.addEventListener("click", add);
  add();
  return list;
}

function memberOf(name: string, value: unknown, room: Room): HTMLLIElement {
  const row = made("li");
  const key = made("span", "key", name);
  if (!isBranch(value)) {
    row.append(key, ": ", made("span", "value", textOf(value)));
    return row;
  }
  const count = Object.keys(value).length;
  const branch = made("details");
  const summary = made("summary");
  summary.append(key, " ", made("span", "note", things(count, Array.isArray(value) ? "item" : "member")));
  branch.append(summary);
  const fill = () => branch.append(membersOf(value, room));
  if (count <= room.left) {
    room.left -= count;
    branch.open = true;
    fill();
  } else branch.addEventListener("toggle", fill, { once: true });
  row.append(branch);
  return row;
}

/** Writes a value without members as JSON. */
function textOf(value: unknown): string {
  const text = JSON.stringify(value);
  return text.length <= MAX_CHARACTERS
    ? text
    : `${text.slice(0, MAX_CHARACTERS)}… ${countText(text.length - MAX_CHARACTERS)} more characters`;
}

/// <reference lib="dom" />
/// <reference lib="dom.iterable" />
/**
 * Elements of the page. Text from events is only ever set as text, never as HTML.
 *
 * @module
 */

/** Returns the element with an id. */
export function part<T extends Element>(id: string, type: new () => T): T {
  const found = document.getElementById(id);
  if (!(found instanceof type)) throw new Error(`the page has no ${type.name} "${id}"`);
  return found;
}

/** Creates an element. */
export function made<Name extends keyof HTMLElementTagNameMap>(
  name: Name,
  className = "",
  text = "",
): HTMLElementTagNameMap[Name] {
  const element = document.createElement(name);
  element.className = className;
  element.textContent = text;
  return element;
}

/** Sets the text of an element if it differs: a browser lays the element out again, even if the text is the same. */
export function setText(element: Element, text: string): void {
  if (element.textContent === text) return;
  // A browser takes less time for a changed text node than for a new one.
  if (element.firstChild instanceof Text) element.firstChild.data = text;
  else element.textContent = text;
}

/**
 * Puts the rows of a list in their order. Rows that are in place stay there, and keep the focus.
 *
 * @param list has no other elements before them
 * @param rows all rows, whether they are in the list already or not
 */
export function arrange(list: Element, rows: Iterable<Element>): void {
  let next = list.firstElementChild;
  for (const row of rows) {
    if (row === next) next = next.nextElementSibling;
    else list.insertBefore(row, next);
  }
}

/**
 * Makes a list show one row for each item. A row stays for as long as its key does, so it keeps the focus.
 *
 * @param list new rows are copies of the template whose id is that of the list and `-row`
 * @param items the items by their keys, in their order
 * @param draw puts an item into its row
 */
export function drawRows<Item>(
  list: HTMLElement,
  items: ReadonlyMap<string, Item>,
  draw: (row: HTMLElement, item: Item) => void,
): void {
  const rows = new Map<string, HTMLElement>();
  for (const row of list.querySelectorAll<HTMLElement>(":scope > *")) {
    const { key = "" } = row.dataset;
    if (items.has(key)) rows.set(key, row);
    else row.remove();
  }
  const model = part(`${list.id}-row`, HTMLTemplateElement).content.firstElementChild;
  if (!(model instanceof HTMLElement)) throw new Error(`the page has no row for "${list.id}"`);
  const drawn = Array.from(items, ([key, item]) => {
    const row = rows.get(key) ?? document.importNode(model, true);
    row.dataset.key = key;
    draw(row, item);
    return row;
  });
  arrange(list, drawn);
}

/** Calls a listener with the key of a row of {@linkcode drawRows} when the user clicks on it. */
export function onRowClick(list: HTMLElement, listener: (key: string) => void): void {
  list.addEventListener("click", ({ target }) => {
    const key = target instanceof Element ? target.closest<HTMLElement>("[data-key]")?.dataset.key : undefined;
    if (key !== undefined) listener(key);
  });
}

/** The frame in which a part of the page was drawn last. All callbacks before a frame get the same time. */
let lastFrame = -Infinity;

/**
 * Returns a function that makes `draw` run before the next frame. However often it is called until then, `draw` runs
 * once. Only one part of the page is drawn in a frame, since several would take longer than it lasts. The others are
 * drawn in the next frames.
 *
 * @param draw draws the part
 * @param apartMs returns the minimum time until the next call, in milliseconds
 */
export function beforeNextFrame(draw: () => void, apartMs = () => 0): () => void {
  let isAsked = false;
  let drawn = -Infinity;
  const ask = () => requestAnimationFrame(drawIn);
  const drawIn = (frame: number) => {
    if (frame === lastFrame) return ask();
    lastFrame = drawn = frame;
    isAsked = false;
    draw();
  };
  return () => {
    if (isAsked) return;
    isAsked = true;
    const wait = drawn + apartMs() - performance.now();
    if (wait > 0) setTimeout(ask, wait);
    else ask();
  };
}

// Long names, which a narrow column cuts in the middle: `session.77d1….state` says more than `session.77d1.agent…`.

/** Maximum length of a name that is cut at its end. */
const SHORT = 16;

/** The last segments, if they are short, or else the last characters. The `u` keeps an emoji in one piece. */
const END = /(?:[.:/][^]{2,12}|[^]{8})$/u;

/**
 * Splits a name into the part that a narrow column shortens, and the end that it keeps.
 *
 * @param name a topic, or the name of a group or a client
 */
export function splitName(name: string): readonly [start: string, end: string] {
  const at = name.length > SHORT ? name.search(END) : name.length;
  return [name.slice(0, at), name.slice(at)];
}

/**
 * Sets a name as the text of an element. All of it is in the element's title.
 *
 * @param element an element without other content
 * @param name the name
 */
export function setName(element: HTMLElement, name: string): void {
  if (element.title === name) return;
  element.title = name;
  // A screen reader would pause between the parts.
  if (element instanceof HTMLButtonElement) element.setAttribute("aria-label", name);
  const [start, end] = splitName(name);
  element.classList.toggle("name", end !== "");
  if (end === "") setText(element, start);
  else element.replaceChildren(made("span", "", start), made("span", "", end));
}

const KEYS = ["ArrowDown", "ArrowUp", "Home", "End"];

/** Callbacks for the keys. */
export interface WalkListener {
  /** The user moves to a button. */
  walk?(): void;
  /** The user wants to see the first button, or the last one. The list may have more of them than it has drawn. */
  jump?(edge: "Home" | "End"): void;
}

/**
 * Makes the buttons of a list reachable by arrow keys.
 *
 * @param scroller element that holds the list; it has the focus before one of the buttons does
 * @param selector selects the buttons, which have a `tabIndex` of -1
 * @param listener callbacks
 */
export function walkWithArrows(scroller: HTMLElement, selector: string, listener: WalkListener = {}): void {
  scroller.addEventListener("keydown", (event) => {
    const { key, altKey, ctrlKey, metaKey } = event;
    if (altKey || ctrlKey || metaKey || !KEYS.includes(key)) return;
    // A control in an open event has its own keys.
    if (document.activeElement !== scroller && !document.activeElement?.matches(selector)) return;
    event.preventDefault();
    if (key === "Home" || key === "End") listener.jump?.(key);
    const buttons = [...scroller.querySelectorAll<HTMLElement>(selector)];
    const at = buttons.findIndex((button) => button === document.activeElement);
    const to = key === "Home" ? 0 : key === "End" ? buttons.length - 1 : key === "ArrowDown" ? at + 1 : at - 1;
    const next = to < 0 ? scroller : buttons[Math.min(to, buttons.length - 1)];
    if (next === undefined) return;
    if (next !== scroller) listener.walk?.();
    next.focus();
  });
}

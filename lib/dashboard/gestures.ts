/// <reference lib="dom" />
/// <reference lib="dom.iterable" />
/**
 * Lets a click hit the item that the user has aimed at, while the page changes. It watches the whole page.
 *
 * @module
 */
import { computed, signal } from "@preact/signals";
import { options } from "preact";

/** Time for which a click may follow the end of a touch, in milliseconds. */
const CLICK_DELAY_MS = 350;

/** The button under the pointer, or the scroller of the list under it. */
export const pointedControl = signal<Element>();
/** The id of {@linkcode pointedControl}. */
export const pointedId = computed(() => pointedControl.value?.id);

function findClosest({ target }: Event, selector: string): Element | undefined {
  return target instanceof Element ? target.closest(selector) ?? undefined : undefined;
}

function suppress(event: Event): void {
  event.preventDefault();
  event.stopPropagation();
}

// Repeats. A double click or a held key would close again what it has opened, such as a topic or an event.

/** The target of the last click, if it is a button that users press in quick succession, as to turn pages. */
let lastRepeatable: Element | undefined;

addEventListener("click", (event) => {
  const repeatable = findClosest(event, "[data-repeats]");
  if (event.detail <= 1) lastRepeatable = repeatable;
  else if (repeatable === undefined || repeatable !== lastRepeatable) suppress(event);
}, true);

addEventListener("keydown", (event) => {
  if (event.repeat && event.key === "Enter" && findClosest(event, "button") !== undefined) suppress(event);
}, true);

// Presses. Nothing is rendered between a press and its click, so the click finds the item that the user saw.

let isPressed = false;
let deferredRender: (() => void) | undefined;
let releaseTimer: ReturnType<typeof setTimeout> | undefined;

options.debounceRendering = (render) => queueMicrotask(() => isPressed ? deferredRender = render : render());

function endPress(): void {
  const render = deferredRender;
  isPressed = false;
  deferredRender = undefined;
  render?.();
}

addEventListener("pointerdown", (event) => {
  clearTimeout(releaseTimer);
  endPress();
  isPressed = event.button === 0 && findClosest(event, "button, tr, label, summary") !== undefined;
});
addEventListener("pointerup", () => releaseTimer = setTimeout(endPress, CLICK_DELAY_MS));
for (const type of ["click", "pointercancel", "contextmenu", "blur"]) addEventListener(type, endPress);

// Aiming. While the pointer is on a control, the blocks above it that have the class `still` keep their heights.

let lockedBlocks: HTMLElement[] | undefined;

function lockBlocksAbove(control: Element, { clientX, clientY }: PointerEvent): void {
  const candidates = (control.closest("dialog") ?? document).querySelectorAll<HTMLElement>(".still");
  const blocks = Array.from(candidates, (block) => ({ block, box: block.getBoundingClientRect() }))
    .filter(({ box }) => box.bottom <= clientY && box.left <= clientX && clientX <= box.right);
  for (const { block, box } of blocks) block.style.height = `${box.height}px`;
  lockedBlocks = blocks.map(({ block }) => block);
}

function unlockBlocks(): void {
  for (const block of lockedBlocks ?? []) block.style.removeProperty("height");
  lockedBlocks = undefined;
}

function stopAiming(): void {
  unlockBlocks();
  pointedControl.value = undefined;
}

// Unlike `:hover`, this ignores a pointer that merely lies where a list appears, and the place of the last touch.
addEventListener("pointermove", (event) => {
  if (event.pointerType === "touch") return;
  const control = findClosest(event, "table, ol")?.closest(".scroller") ?? findClosest(event, "button, label");
  if (control === undefined) return stopAiming();
  pointedControl.value = control;
  if (lockedBlocks === undefined) lockBlocksAbove(control, event);
});
addEventListener("pointerout", ({ relatedTarget }) => relatedTarget === null && stopAiming());
// The user has to see the effects of typing or of a click.
for (const type of ["input", "click"]) addEventListener(type, unlockBlocks);

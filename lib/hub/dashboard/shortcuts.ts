/// <reference lib="dom" />
/**
 * Keys for what users do most. They do nothing while the user types, and can be switched off: speech recognition may
 * press them by itself.
 *
 * @module
 */
import { part } from "./elements.ts";

/** Name of the setting in the browser's storage. */
const SETTING = "letter-keys";

/** Elements that take letters themselves. */
const TYPING = "input:not([type=radio], [type=checkbox]), textarea, select, dialog, dialog *";

const help = part("help", HTMLDialogElement);
const choice = part("letter-keys", HTMLInputElement);
const search = part("search", HTMLInputElement);
const pause = part("pause", HTMLButtonElement);

const ACTIONS: ReadonlyMap<string, () => void> = new Map<string, () => void>([
  ["/", () => search.select()],
  ["p", () => pause.checkVisibility() && pause.click()],
  ["t", () => part("topics-scroller", HTMLElement).focus()],
  ["e", () => document.querySelector<HTMLElement>(".events .scroller:not([hidden])")?.focus()],
  ["n", () => part("publish-topic", HTMLInputElement).select()],
  ["?", () => help.showModal()],
]);

/** Makes the keys work, and the buttons that open and close the list of them. */
export function startShortcuts(): void {
  part("help-button", HTMLButtonElement).addEventListener("click", () => help.showModal());
  part("help-close", HTMLButtonElement).addEventListener("click", () => help.close());
  choice.checked = storage()?.getItem(SETTING) !== "off";
  choice.addEventListener("change", () => storage()?.setItem(SETTING, choice.checked ? "on" : "off"));
  addEventListener("keydown", (event) => {
    const { key, target, altKey, ctrlKey, metaKey, repeat } = event;
    const isTyping = target instanceof Element && target.matches(TYPING);
    const action = ACTIONS.get(key);
    if (action === undefined || isTyping || altKey || ctrlKey || metaKey || repeat || !choice.checked) return;
    event.preventDefault();
    action();
  });
}

/** Returns the browser's storage; `undefined` if the user does not allow it. */
function storage(): Storage | undefined {
  try {
    return globalThis.localStorage;
  } catch {
    return undefined;
  }
}

/// <reference lib="dom" />
/**
 * Keyboard shortcuts, and the dialog that lists them. They do nothing while the user types, and can be switched off:
 * speech recognition may press them by itself.
 *
 * @module
 */
import { signal } from "@preact/signals";
import { unlessThrown } from "../../runtime/errors.ts";
import { Button, Dialog, Facts } from "./widgets/controls.tsx";

/** Name of the setting in the browser's storage. */
const SETTING = "letter-keys";

/** Elements that consume key presses. */
const TYPING = "input:not([type=radio], [type=checkbox]), textarea, select, dialog, dialog *";

const isOpen = signal(false);
const areOn = signal(storage()?.getItem(SETTING) !== "off");

const find = (selector: string) => document.querySelector<HTMLInputElement>(selector);

const SHORTCUTS = [
  { key: "/", text: "Search", run: () => find("#search")?.select() },
  { key: "p", text: "Pause or resume the events", run: () => find("#pause")?.click() },
  { key: "t", text: "Go to the topics", run: () => find("#topics-scroller")?.focus() },
  { key: "e", text: "Go to the events", run: () => find(".events .scroller")?.focus() },
  { key: "n", text: "Publish a new event", run: () => find("#publish-topic")?.select() },
  { key: "?", text: "Show these shortcuts", run: () => isOpen.value = true },
];

addEventListener("keydown", (event) => {
  const { target, altKey, ctrlKey, metaKey, repeat } = event;
  const isTyping = target instanceof Element && target.matches(TYPING);
  const shortcut = SHORTCUTS.find(({ key }) => key === event.key);
  if (shortcut === undefined || isTyping || altKey || ctrlKey || metaKey || repeat || !areOn.value) return;
  event.preventDefault();
  shortcut.run();
});

/** The button that opens the list of shortcuts. */
export function Shortcuts() {
  const toggle = () => {
    areOn.value = !areOn.value;
    storage()?.setItem(SETTING, areOn.value ? "on" : "off");
  };
  return (
    <>
      <Button class="with-mouse" aria-haspopup="dialog" onClick={() => isOpen.value = true}>Shortcuts</Button>
      {isOpen.value && (
        <Dialog id="help" title="Keyboard shortcuts" onClose={() => isOpen.value = false}>
          <Facts facts={SHORTCUTS.map(({ key, text }) => [<kbd key={key}>{key}</kbd>, text])} />
          <p>In a list, the arrow keys, Home and End walk through the rows, and Enter opens one.</p>
          <label>
            <input type="checkbox" checked={areOn.value} onChange={toggle} />
            Use the letters and signs above as shortcuts
          </label>
        </Dialog>
      )}
    </>
  );
}

/** Returns the browser's storage; `undefined` if the user does not allow it. */
function storage(): Storage | undefined {
  return unlessThrown(() => globalThis.localStorage);
}

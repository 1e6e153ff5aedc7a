/// <reference lib="dom" />
/**
 * Keyboard shortcuts, and the dialog that lists them. They do nothing while the user types, and can be switched off:
 * speech recognition may press them by itself.
 *
 * @module
 */
import { signal } from "@preact/signals";
import { tryOrUndefined } from "../platform/runtime/errors.ts";
import { Button, DescriptionList } from "./widgets/controls.tsx";
import { Dialog } from "./widgets/dialog.tsx";

/** Name of the setting in the browser's storage. */
const STORAGE_KEY = "letter-keys";

/** Elements that consume key presses. */
const TEXT_INPUT_SELECTOR = "input:not([type=radio], [type=checkbox]), textarea, select, dialog, dialog *";

const isOpen = signal(false);
const areEnabled = signal(getStorage()?.getItem(STORAGE_KEY) !== "off");

const findElement = (selector: string) => document.querySelector<HTMLInputElement>(selector);

const SHORTCUTS = [
  { key: "/", text: "Search", run: () => findElement("#search")?.select() },
  { key: "p", text: "Pause or resume the list of events", run: () => findElement("#pause")?.click() },
  { key: "t", text: "Go to the topics", run: () => findElement("#topics-scroller")?.focus() },
  { key: "e", text: "Go to the events", run: () => findElement(".events .scroller")?.focus() },
  { key: "n", text: "Publish a new event", run: () => findElement("#publish-topic")?.select() },
  { key: "?", text: "Show these shortcuts", run: () => isOpen.value = true },
];

addEventListener("keydown", (event) => {
  const { target, altKey, ctrlKey, metaKey, repeat } = event;
  const isTyping = target instanceof Element && target.matches(TEXT_INPUT_SELECTOR);
  const shortcut = SHORTCUTS.find(({ key }) => key === event.key);
  if (shortcut === undefined || isTyping || altKey || ctrlKey || metaKey || repeat || !areEnabled.value) return;
  event.preventDefault();
  shortcut.run();
});

/** The button that opens the list of shortcuts. */
export function Shortcuts() {
  const toggle = () => {
    areEnabled.value = !areEnabled.value;
    getStorage()?.setItem(STORAGE_KEY, areEnabled.value ? "on" : "off");
  };
  return (
    <>
      <Button class="with-mouse" aria-haspopup="dialog" onClick={() => isOpen.value = true}>Shortcuts</Button>
      {isOpen.value && (
        <Dialog id="help" title="Keyboard shortcuts" onClose={() => isOpen.value = false}>
          <DescriptionList facts={SHORTCUTS.map(({ key, text }) => [<kbd key={key}>{key}</kbd>, text])} />
          <p>In a list, move with the arrow keys, Home and End. Enter opens the row.</p>
          <label>
            <input type="checkbox" checked={areEnabled.value} onChange={toggle} />
            Enable these single-key shortcuts
          </label>
        </Dialog>
      )}
    </>
  );
}

/** Returns the browser's storage; `undefined` if the user does not allow it. */
function getStorage(): Storage | undefined {
  return tryOrUndefined(() => globalThis.localStorage);
}

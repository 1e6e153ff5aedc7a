/// <reference lib="dom" />
/**
 * A JSON value as a tree, whose branches open and close. A branch gets its members when it first opens, so a large
 * value is shown as fast as a small one.
 *
 * @module
 */
import { made, setText } from "./parts.ts";
import { countText, things } from "./words.ts";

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
export function isBranch(value: unknown): value is Branch {
  return typeof value === "object" && value !== null && !JSON.isRawJSON?.(value) && Object.keys(value).length > 0;
}

/**
 * Creates the tree of a value.
 *
 * @param value from {@linkcode parseJson}, so that its numbers are as they were written
 */
export function jsonTree(value: Branch): HTMLElement {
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

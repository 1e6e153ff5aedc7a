/// <reference lib="dom" />
/**
 * An event in full: its metadata, and its payload, as a tree if it is JSON.
 *
 * @module
 */
import { useState } from "preact/hooks";
import { Button, Facts } from "../widgets/controls.tsx";
import { countText, sizeText, things } from "../words.ts";
import { type FullPayload, payloadInFull } from "./payload.ts";
import type { PageEvent } from "./ring.ts";
import { go } from "./view.ts";

/** Number of members that a branch shows at first, and that each click adds. */
const MEMBERS = 100;
/** Number of members in branches that are open at first. Most payloads have fewer. */
const OPEN_MEMBERS = 200;
/** Maximum length of a text in the tree. */
const MAX_CHARACTERS = 10_000;

/** An open event. The payload is last, since it may be long. */
export function Detail({ event: { id, topic, time, line } }: { event: PageEvent }) {
  const payload = payloadInFull(line);
  const { headers = {} } = JSON.parse(line);
  const facts = { topic, time, payload: `${payload.kind}, ${sizeText(payload.size)}`, ...id && { id } };
  return (
    <div class="detail">
      <Facts facts={[...Object.entries(facts), ...Object.entries(headers)].map(([name, fact]) => [name, `${fact}`])} />
      <p class="line">
        <Button onClick={() => go({ topic })}>Only this topic</Button>
        <Copy label="Copy payload" text={payload.whole} />
        <Copy label="Copy topic" text={topic} />
      </p>
      <Payload payload={payload} />
    </div>
  );
}

function Copy({ label, text }: { label: string; text: string }) {
  const [shown, setShown] = useState(label);
  return <Button onClick={async () => setShown(await copy(text) ? "Copied" : "Not copied")}>{shown}</Button>;
}

/** Copies a text. Returns whether the browser allowed it. */
async function copy(text: string): Promise<boolean> {
  // Browsers offer this only to pages from HTTPS or from this machine.
  if (navigator.clipboard) return await navigator.clipboard.writeText(text).then(() => true, () => false);
  const fill = (event: ClipboardEvent) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", fill);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", fill);
  return isCopied;
}

/** A payload in full: a tree for JSON with members, and text for any other. */
export function Payload({ payload: { value, shown } }: { payload: FullPayload }) {
  if (!isBranch(value)) return <pre class="box">{shown}</pre>;
  return (
    <div class="tree box">
      <Members branch={value} room={{ left: OPEN_MEMBERS - Object.keys(value).length }} />
    </div>
  );
}

/** `JSON.isRawJSON` is newer than TypeScript's types. */
declare global {
  interface JSON {
    /** Whether `JSON.rawJSON` returned the value, which is a number then. Some browsers lack it. */
    isRawJSON?(value: unknown): boolean;
  }
}

interface BranchProps {
  /** An object or an array with members. */
  readonly branch: Readonly<Record<string, unknown>>;
  /** Number of further members that can be in branches that are open at first. */
  readonly room: { left: number };
}

function isBranch(value: unknown): value is BranchProps["branch"] {
  return typeof value === "object" && value !== null && !JSON.isRawJSON?.(value) && Object.keys(value).length > 0;
}

function Members({ branch, room }: BranchProps) {
  const [count, setCount] = useState(MEMBERS);
  const names = Object.keys(branch);
  const left = names.length - count;
  const more = (button: HTMLElement) => {
    // The focus would start at the top of the page if it went with the button.
    if (left <= MEMBERS) button.closest("details")?.querySelector("summary")?.focus();
    setCount(count + MEMBERS);
  };
  return (
    <ul>
      {names.slice(0, count).map((name) => {
        const value = branch[name];
        if (isBranch(value)) return <Branch key={name} name={name} branch={value} room={room} />;
        return (
          <li key={name}>
            <span class="key">{name}</span>: <span class="value">{textOf(value)}</span>
          </li>
        );
      })}
      {left > 0 && (
        <li>
          <Button onClick={({ currentTarget }) => more(currentTarget)}>Show more: {countText(left)} left</Button>
        </li>
      )}
    </ul>
  );
}

/** Only an open branch draws its members, so a large value is shown as fast as a small one. */
function Branch({ name, branch, room }: BranchProps & { name: string }) {
  const count = Object.keys(branch).length;
  const [isOpen, setOpen] = useState(() => {
    if (count > room.left) return false;
    room.left -= count;
    return true;
  });
  return (
    <li>
      <details open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
        <summary>
          <span class="key">{name}</span>{" "}
          <span class="note">{things(count, Array.isArray(branch) ? "item" : "member")}</span>
        </summary>
        {isOpen && <Members branch={branch} room={room} />}
      </details>
    </li>
  );
}

/** Formats a value without members as JSON. */
function textOf(value: unknown): string {
  const text = JSON.stringify(value);
  return text.length <= MAX_CHARACTERS
    ? text
    : `${text.slice(0, MAX_CHARACTERS)}… ${countText(text.length - MAX_CHARACTERS)} more characters`;
}

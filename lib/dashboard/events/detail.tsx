/// <reference lib="dom" />
/**
 * An event in full: its metadata, and its payload, as a tree if it is JSON.
 *
 * @module
 */
import { useState } from "preact/hooks";
import { formatSize } from "../../platform/encoding/bytes.ts";
import { formatCount, pluralize } from "../format.ts";
import { canReadHistory } from "../state.ts";
import { Button, DescriptionList } from "../widgets/controls.tsx";
import { formatFullPayload, type FullPayload } from "./payload.ts";
import type { PageEvent } from "./ring.ts";
import { formatLink, navigate } from "./view.ts";

/** Number of fields that a branch shows at first, and that each click adds. */
const MEMBERS_PER_PAGE = 100;
/** Maximum number of fields that a tree shows before the user expands a branch. Most payloads have fewer. */
const MAX_EXPANDED_MEMBERS = 200;
/** Maximum length of a text in the tree. */
const MAX_CHARACTERS = 10_000;

/** An open event. The payload is last, since it may be long. */
export function EventDetail({ event: { id, topic, time, line } }: { event: PageEvent }) {
  const payload = formatFullPayload(line);
  const { headers = {} } = JSON.parse(line);
  const facts = { topic, time, payload: `${payload.kind}, ${formatSize(payload.size)}`, ...id && { id } };
  return (
    <div class="detail">
      <DescriptionList
        facts={[...Object.entries(facts), ...Object.entries(headers)].map(([name, fact]) => [name, `${fact}`])}
      />
      <p class="line">
        <Button onClick={() => navigate({ topic, event: undefined })}>Only this topic</Button>
        <CopyButton label="Copy payload" text={payload.fullText} />
        <CopyButton label="Copy topic" text={topic} />
        {canReadHistory.value && <CopyButton label="Copy link" text={formatLink({ topic, since: time, event: id })} />}
      </p>
      <Payload payload={payload} />
    </div>
  );
}

/** A button that copies a text to the clipboard, and then shows whether that worked, until it loses the focus. */
export function CopyButton({ label, text }: { label: string; text: string }) {
  const [report, setReport] = useState<string>();
  const copy = async (button: HTMLElement) => {
    // A shorter label would move the next buttons.
    button.style.minWidth = `${button.offsetWidth}px`;
    setReport(await copyToClipboard(text) ? "Copied" : "Not copied");
  };
  return (
    <Button onClick={({ currentTarget }) => copy(currentTarget)} onBlur={() => setReport(undefined)}>
      {report ?? label}
    </Button>
  );
}

/** Copies a text. Returns whether the browser allowed it. */
async function copyToClipboard(text: string): Promise<boolean> {
  // Browsers offer `navigator.clipboard` only to pages from HTTPS or from this machine.
  if (navigator.clipboard) return await navigator.clipboard.writeText(text).then(() => true, () => false);
  const handleCopy = (event: ClipboardEvent) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", handleCopy);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", handleCopy);
  return isCopied;
}

/** A payload in full: a tree for JSON with fields, and text for any other. */
export function Payload({ payload: { value, displayText } }: { payload: FullPayload }) {
  if (!isBranch(value)) return <pre class="box">{displayText}</pre>;
  return (
    <div class="tree box">
      <Members branch={value} expandBudget={{ remaining: MAX_EXPANDED_MEMBERS - Object.keys(value).length }} />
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
  /** An object or an array with fields. */
  readonly branch: Readonly<Record<string, unknown>>;
  /** Number of fields that may still be expanded when the tree is first drawn. All branches share it. */
  readonly expandBudget: { remaining: number };
}

function isBranch(value: unknown): value is BranchProps["branch"] {
  return typeof value === "object" && value !== null && !JSON.isRawJSON?.(value) && Object.keys(value).length > 0;
}

function Members({ branch, expandBudget }: BranchProps) {
  const [count, setCount] = useState(MEMBERS_PER_PAGE);
  const names = Object.keys(branch);
  const remaining = names.length - count;
  const showMore = (button: HTMLElement) => {
    // The button is about to be removed, and the focus would be lost with it.
    if (remaining <= MEMBERS_PER_PAGE) button.closest("details")?.querySelector("summary")?.focus();
    setCount(count + MEMBERS_PER_PAGE);
  };
  return (
    <ul>
      {names.slice(0, count).map((name) => {
        const value = branch[name];
        if (isBranch(value)) return <Branch key={name} name={name} branch={value} expandBudget={expandBudget} />;
        return (
          <li key={name}>
            <span class="key">{name}</span>: <span class="value">{formatLeaf(value)}</span>
          </li>
        );
      })}
      {remaining > 0 && (
        <li>
          <Button data-repeats onClick={({ currentTarget }) => showMore(currentTarget)}>
            Show more: {formatCount(remaining)} left
          </Button>
        </li>
      )}
    </ul>
  );
}

/** Only an open branch draws its fields, so a large value is shown as fast as a small one. */
function Branch({ name, branch, expandBudget }: BranchProps & { name: string }) {
  const count = Object.keys(branch).length;
  const [isOpen, setOpen] = useState(() => {
    if (count > expandBudget.remaining) return false;
    expandBudget.remaining -= count;
    return true;
  });
  return (
    <li>
      <details open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
        <summary>
          <span class="key">{name}</span>{" "}
          <span class="note">{pluralize(count, Array.isArray(branch) ? "item" : "field")}</span>
        </summary>
        {isOpen && <Members branch={branch} expandBudget={expandBudget} />}
      </details>
    </li>
  );
}

/** Formats a value without fields as JSON. */
function formatLeaf(value: unknown): string {
  const text = JSON.stringify(value);
  return text.length <= MAX_CHARACTERS
    ? text
    : `${text.slice(0, MAX_CHARACTERS)}… ${formatCount(text.length - MAX_CHARACTERS)} more characters`;
}

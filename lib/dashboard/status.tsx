/// <reference lib="dom" />
/**
 * What the page knows and does not know: the state of the connection, of each list, and of each count.
 *
 * @module
 */
import type { ComponentChildren } from "preact";
import type { ConnectionState } from "./connection.ts";
import type { Scan, Tally } from "./events/scan.ts";
import { formatLocalTime, toSentence } from "./format.ts";
import { canReadHistory, connection, currentTime, isConnected, notice, trouble } from "./state.ts";
import { Button } from "./widgets/controls.tsx";

const STATE_LABELS: Readonly<Record<ConnectionState["is"] | "degraded", string>> = {
  connecting: "Connecting",
  joining: "Catching up",
  connected: "Connected",
  degraded: "Degraded",
  waiting: "Reconnecting",
  refused: "Token needed",
};

/** The state of the connection. Screen readers skip the countdown, since they would read each second aloud. */
export function Status() {
  const state = connection.state.value;
  const seconds = state.is === "waiting" ? Math.round((state.until - currentTime.value.getTime()) / 1000) : 0;
  const name = state.is === "connected" && trouble.value !== undefined ? "degraded" : state.is;
  return (
    <p id="connection" data-state={name}>
      <span id="connection-state" role="status">{STATE_LABELS[name]}</span>
      <span id="connection-wait" class="note" aria-hidden="true">{seconds > 1 && `in ${seconds} s`}</span>
      {state.is === "waiting" && <Button onClick={() => connection.connectNow()}>Connect now</Button>}
    </p>
  );
}

/** A banner for as long as the page is cut off, or the hub has an outage. */
export function Outage({ id }: { id?: string }) {
  if (trouble.value === undefined) return null;
  return <div id={id} class="banner bad" role="alert">{toSentence(trouble.value)} This page may be outdated.</div>;
}

/** The last notice, until the user dismisses it. */
export function Notice() {
  return (
    <div id="notice" class="banner" role="status" hidden={notice.value === ""}>
      <span id="notice-text">{notice.value}</span>
      <Button onClick={() => notice.value = ""}>Dismiss</Button>
    </div>
  );
}

interface LoadNoteProps {
  readonly id: string;
  readonly isLoading?: boolean;
  /** Why the last request has failed, or why the user may not see the data. */
  readonly error?: string;
  /** The note for data that has been loaded, such as that there is none. */
  readonly children?: ComponentChildren;
}

/** The note of a list. It says that the list is empty only if the hub has said so, and can still be asked. */
export function LoadNote({ id, isLoading, error, children }: LoadNoteProps) {
  const problem = trouble.value ?? error;
  const progress = !connection.hasSubscribed.value ? "Connecting…" : (isLoading || !isConnected.value) && "Loading…";
  return (
    <p id={id} class={problem ? "empty bad" : "empty"} role="status">
      {problem ? toSentence(problem) : progress || children}
    </p>
  );
}

/** Ends a sentence about missing data. If the user may not read all topics, it names those that the user may read. */
export function limitToToken(sentence: string): string {
  if (connection.mayRead(">")) return `${sentence}.`;
  return `${sentence} among the topics that your token may read: ${connection.readableFilters.join(" ") || "none"}.`;
}

/** Says which stored events a scan has not counted; `undefined` if it has counted all. */
export function formatUncounted({ uncounted, isRunning, reachedMs, error }: Scan<Tally>): string | undefined {
  if (uncounted === undefined || !canReadHistory.value) return undefined;
  if (error !== undefined) return `cannot read the stored events: ${error}`;
  if (isRunning) return reachedMs === undefined ? "reading…" : `reading the events of ${formatLocalTime(reachedMs)}…`;
  const [since, until] = uncounted;
  const range = since === -Infinity ? `before ${formatLocalTime(until)}` : `after ${formatLocalTime(since)}`;
  return `events ${range} are left out`;
}

/** The button that reads the events which a scan has not counted, and stops that. */
export function renderScanButton(scan: Scan<Tally>, id: string, label: string) {
  if (scan.uncounted === undefined || !canReadHistory.value) return null;
  return scan.isRunning
    ? <Button id={id} onClick={() => scan.stop()}>Stop</Button>
    : <Button id={id} onClick={() => scan.readAll()}>{label}</Button>;
}

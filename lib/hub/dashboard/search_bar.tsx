/// <reference lib="dom" />
/**
 * The controls of the view: the search, and the time of the listed events.
 *
 * @module
 */
import { useComputed } from "@preact/signals";
import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";
import { millisecondsOf } from "../../time/clock.ts";
import type { Period } from "./events/link.ts";
import { go, isNarrowed, LIVE, searchError, searchText, setSearch, view } from "./events/view.ts";
import { hasPast, keepsEvents, matchingTopics, past, showsPast, tail } from "./state.ts";
import { Button, VERBATIM } from "./widgets/controls.tsx";
import { things, timeText } from "./words.ts";

/** Time between the last key that the user types and an error, in milliseconds. */
const TYPING_MS = 600;

const ago = (minutes: number) => new Date(Date.now() - minutes * 60_000).toISOString();

/** The periods to choose from. Those with "a time" begin with one that the user can change. */
const PERIODS: Readonly<Record<string, () => Partial<Period>>> = {
  "live": () => ({}),
  "from a minute ago": () => ({ since: ago(1) }),
  "from 10 minutes ago": () => ({ since: ago(10) }),
  "from an hour ago": () => ({ since: ago(60) }),
  "from a day ago": () => ({ since: ago(1440) }),
  "from a time": () => ({ since: ago(60) }),
  "up to a time": () => ({ until: ago(0) }),
  "between two times": () => ({ since: view.value.since ?? ago(60), until: view.value.until ?? ago(0) }),
};

/** The bar. A search applies as soon as it is valid. An error appears when the user has stopped typing. */
export function SearchBar() {
  const [typed, setTyped] = useState(view.value.search);
  const [reason, setReason] = useState("");
  useLayoutEffect(() => {
    if (typed.trim() !== view.value.search) setTyped(view.value.search);
  }, [view.value.search]);
  useEffect(() => {
    const error = searchError(typed);
    if (error === undefined) return setReason("");
    const text = `${error[0].toUpperCase()}${error.slice(1)}. Still showing ${searchText.value || "every event"}.`;
    const timer = setTimeout(() => setReason(text), TYPING_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  const type = (text: string) => {
    setTyped(text);
    if (searchError(text) === undefined) setSearch(text.trim());
  };
  return (
    <div class="view bar" role="search">
      <input
        {...VERBATIM}
        id="search"
        type="text"
        value={typed}
        maxlength={1000}
        placeholder="Search topics and payloads; session.*.state is a filter"
        aria-label="Search"
        aria-describedby="search-reason"
        aria-invalid={reason !== ""}
        onInput={({ currentTarget }) => type(currentTarget.value)}
        onKeyDown={({ key }) => key === "Escape" && type("")}
      />
      <Count />
      {hasPast.value && !showsPast.value && isNarrowed.value && (
        <Button onClick={() => go({ until: ago(0) })}>Search the past</Button>
      )}
      {keepsEvents.value
        ? <Times />
        : <p class="note">The hub’s bus keeps no events. The page has those since it was opened.</p>}
      <p id="search-reason" class="row bad" role="status">{reason}</p>
    </div>
  );
}

/** The number of matching topics and events. A screen reader reads it once for each search. */
function Count() {
  const count = useComputed(() => {
    if (searchText.value === "") return "";
    const events = showsPast.value ? past.events.value.length : tail.size;
    const reached = tail.reached.value;
    const reach = reached === undefined ? "" : `; payloads searched back to ${timeText(reached)}`;
    return `${things(matchingTopics.value.length, "topic")} and ${things(events, "event")} match${reach}`;
  }).value;
  const isReading = showsPast.value ? past.isReading.value : tail.isReading.value;
  const said = useMemo(() => isReading ? "" : count, [isReading, searchText.value]);
  return (
    <>
      <span id="search-count" class="note">{count}</span>
      <span id="search-said" class="unseen" role="status">{said}</span>
    </>
  );
}

function Times() {
  const { since, until } = view.value;
  const chosen = since ? until ? "between two times" : "from a time" : until ? "up to a time" : "live";
  return (
    <span class="line">
      <label for="time">Time</label>
      <select id="time" value={chosen} onChange={(event) => go({ ...LIVE, ...PERIODS[event.currentTarget.value]() })}>
        {Object.keys(PERIODS).map((name) => <option key={name} value={name}>{name}</option>)}
      </select>
      {since && <TimeField edge="since" time={since} label="Time of the first event" />}
      {until && <TimeField edge="until" time={until} label="Time at which the events end" />}
    </span>
  );
}

/** A field for a local time, to the second. */
function TimeField({ edge, time, label }: { edge: keyof Period; time: string; label: string }) {
  const date = new Date(millisecondsOf(time));
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
  const change = (value: string) => {
    if (!Number.isNaN(Date.parse(value))) go({ [edge]: new Date(value).toISOString() });
  };
  return (
    <input
      type="datetime-local"
      step={1}
      value={local}
      aria-label={label}
      onChange={({ currentTarget }) => change(currentTarget.value)}
    />
  );
}

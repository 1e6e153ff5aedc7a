/// <reference lib="dom" />
/**
 * The controls of the view: the search, and the time of the listed events.
 *
 * @module
 */
import { useComputed } from "@preact/signals";
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { parseEpochMs } from "../platform/time/clock.ts";
import { findSearchError, isFiltered, LIVE_PERIOD, navigate, replaceView, searchText, view } from "./events/view.ts";
import type { Period } from "./events/view_hash.ts";
import { formatEventTime, pluralize } from "./format.ts";
import { useDebounced } from "./poll.ts";
import { canReadHistory, historyPager, matchingTopics, showsHistory, storesEvents, tail } from "./state.ts";
import { Button, NO_AUTOCORRECT } from "./widgets/controls.tsx";

/** Time between the last key that the user types and an error, in milliseconds. */
const ERROR_DEBOUNCE_MS = 600;

const minutesAgo = (minutes: number) => new Date(Date.now() - minutes * 60_000).toISOString();

/** The periods to choose from. Those with "a time" begin with one that the user can change. */
const PERIODS: Readonly<Record<string, () => Partial<Period>>> = {
  "live": () => ({}),
  "from a minute ago": () => ({ since: minutesAgo(1) }),
  "from 10 minutes ago": () => ({ since: minutesAgo(10) }),
  "from an hour ago": () => ({ since: minutesAgo(60) }),
  "from a day ago": () => ({ since: minutesAgo(1440) }),
  "from a time": () => ({ since: minutesAgo(60) }),
  "up to a time": () => ({ until: minutesAgo(0) }),
  "between two times": () => ({ since: view.value.since ?? minutesAgo(60), until: view.value.until ?? minutesAgo(0) }),
};

/** The bar. A search applies as soon as it is valid. An error appears when the user has stopped typing. */
export function SearchBar() {
  const [query, setQuery] = useState(view.value.search);
  useLayoutEffect(() => {
    if (query.trim() !== view.value.search) setQuery(view.value.search);
  }, [view.value.search]);
  const settledQuery = useDebounced(query, ERROR_DEBOUNCE_MS);
  const error = findSearchError(query) && findSearchError(settledQuery);
  const reason = error
    ? `${error[0].toUpperCase()}${error.slice(1)}. Still showing ${searchText.value || "every event"}.`
    : "";
  const type = (text: string) => {
    setQuery(text);
    if (findSearchError(text) === undefined) replaceView({ search: text.trim() });
  };
  return (
    <div class="view bar" role="search">
      <input
        {...NO_AUTOCORRECT}
        id="search"
        type="text"
        value={query}
        maxlength={1000}
        placeholder="Search topics and payloads, or enter a topic filter such as session.*.state"
        aria-label="Search"
        aria-describedby="search-reason"
        aria-invalid={reason !== ""}
        onInput={({ currentTarget }) => type(currentTarget.value)}
        onKeyDown={({ key }) => key === "Escape" && type("")}
      />
      <MatchCount />
      {canReadHistory.value && !showsHistory.value && isFiltered.value && (
        <Button onClick={() => navigate({ until: minutesAgo(0) })}>Search all stored events</Button>
      )}
      {storesEvents.value
        ? <PeriodPicker />
        : <p class="note">This bus stores no events. The page shows only those published since you opened it.</p>}
      <p id="search-reason" class="row bad" role="status">{reason}</p>
    </div>
  );
}

/** The number of matching topics and events. A screen reader reads it once for each search. */
function MatchCount() {
  const count = useComputed(() => {
    if (searchText.value === "") return "";
    const events = showsHistory.value ? historyPager.events.value.length : tail.size;
    const searchedTo = tail.searchedTo.value;
    const progressNote = searchedTo === undefined ? "" : `; payloads searched back to ${formatEventTime(searchedTo)}`;
    return `${pluralize(matchingTopics.value.length, "topic")} and ${pluralize(events, "event")} match${progressNote}`;
  }).value;
  const isReading = showsHistory.value ? historyPager.isReading.value : tail.isReading.value;
  const announcement = useMemo(() => isReading ? "" : count, [isReading, searchText.value]);
  return (
    <>
      <span id="search-count" class="note">{count}</span>
      <span id="search-said" class="unseen" role="status">{announcement}</span>
    </>
  );
}

function PeriodPicker() {
  const { since, until } = view.value;
  const selected = since ? until ? "between two times" : "from a time" : until ? "up to a time" : "live";
  return (
    <span class="line">
      <label for="time">Time</label>
      <select
        id="time"
        value={selected}
        onChange={(event) => navigate({ ...LIVE_PERIOD, ...PERIODS[event.currentTarget.value]() })}
      >
        {Object.keys(PERIODS).map((name) => <option key={name} value={name}>{name}</option>)}
      </select>
      {since && <TimeField bound="since" time={since} label="Start time" />}
      {until && <TimeField bound="until" time={until} label="End time" />}
    </span>
  );
}

/** A field for a local time, to the second. */
function TimeField({ bound, time, label }: { bound: keyof Period; time: string; label: string }) {
  const date = new Date(parseEpochMs(time));
  const local = new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
  const change = (value: string) => {
    if (!Number.isNaN(Date.parse(value))) navigate({ [bound]: new Date(value).toISOString() });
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

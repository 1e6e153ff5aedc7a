/// <reference lib="dom" />
/**
 * The search, with the number of its matches.
 *
 * @module
 */
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { inflect } from "../platform/encoding/plural.ts";
import { matches, showsHistory, tail } from "./events/state.ts";
import { findSearchError, replaceView, searchText, selectedTopic, selection, view } from "./events/view.ts";
import { pluralize, toSentence } from "./format.ts";
import { PeriodPicker } from "./period_picker.tsx";
import { useDebounced } from "./poll.ts";
import { connection } from "./state.ts";
import { formatUncounted, renderScanButton } from "./status.tsx";
import { NO_AUTOCORRECT } from "./widgets/controls.tsx";

/** Time between the last key that the user types and an error, in milliseconds. */
const ERROR_DEBOUNCE_MS = 600;

/** The bar. A search applies as soon as it is valid. An error appears when the user has stopped typing. */
export function SearchBar() {
  const [query, setQuery] = useState(view.value.search);
  useLayoutEffect(() => {
    if (query.trim() !== view.value.search) setQuery(view.value.search);
  }, [view.value.search]);
  const settledQuery = useDebounced(query, ERROR_DEBOUNCE_MS);
  const error = findSearchError(query) && findSearchError(settledQuery);
  const reason = error ? `${toSentence(error)} Still showing ${searchText.value || "every event"}.` : "";
  const type = (text: string) => {
    setQuery(text);
    if (findSearchError(text) === undefined) replaceView({ search: text.trim() });
  };
  return (
    <div class="view bar still" role="search">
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
      {connection.storesEvents.value
        ? <PeriodPicker />
        : <p class="note">This bus stores no events. The page shows only those published since you opened it.</p>}
      <p id="search-reason" class="row bad" role="status">{reason}</p>
    </div>
  );
}

/** The number of the matching events and of their topics. A screen reader reads it once for each search. */
function MatchCount() {
  const { scan, isExact } = matches.value ?? {};
  const text = formatMatchCount();
  const announcement = useMemo(() => scan?.isRunning ? "" : text, [scan, scan?.isRunning, isExact]);
  return (
    <>
      <span id="search-count" class="note">{text}</span>
      <span id="search-said" class="unseen" role="status">{announcement}</span>
      {scan && renderScanButton(scan, "search-all", "Search all stored events")}
    </>
  );
}

function formatMatchCount(): string {
  if (matches.value === undefined) return "";
  const { scan, isExact } = matches.value;
  // The list may have old events that the scan has left out.
  const listed = isExact || showsHistory.value ? [] : tail.events.value;
  const eventCount = Math.max(scan.tally.count, listed.length);
  const topicCount = Math.max(scan.tally.topicCount, new Set(listed.map(({ topic }) => topic)).size);
  const events = pluralize(eventCount, "event");
  const counts = selectedTopic.value === undefined
    ? `${pluralize(topicCount, "topic")} and ${events} match`
    : `${events} ${inflect(eventCount, "matches", "match")}`;
  const mayReadAll = selection.value.filters.every((filter) => connection.mayRead(filter));
  return [
    `${isExact ? "" : "At least "}${counts}${mayReadAll ? "" : " among those that your token may read"}`,
    formatUncounted(scan),
  ].filter(Boolean).join("; ");
}

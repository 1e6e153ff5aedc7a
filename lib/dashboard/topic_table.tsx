/// <reference lib="dom" />
/**
 * The table of topics, with the last event of each, in the order that the user has chosen. A click on a topic shows its
 * events alone.
 *
 * @module
 */
import { computed } from "@preact/signals";
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { formatPayloadPreview } from "./events/payload.ts";
import { navigate, search, searchText, selectedTopic } from "./events/view.ts";
import { formatAge, formatCount, formatEventTime, formatRate } from "./format.ts";
import { computeTopicRates, formatSparklinePath, SPARKLINE_HEIGHT, SPARKLINE_SECONDS } from "./rates.ts";
import { activityScan, canReadHistory, connection, isLive, listUncountedSpans } from "./state.ts";
import { limitToToken, LoadNote } from "./status.tsx";
import {
  fullSearchCount,
  hasLoaded,
  matchingTopics,
  topicCount,
  topics,
  topicsClock,
  topicSearch,
} from "./topic_state.ts";
import { createTopicOrder, selectTopTopics, type SortColumn, type Topic } from "./topics.ts";
import { Button, NameCell, Panel } from "./widgets/controls.tsx";
import { Scroller, useStableRows, useViewport } from "./widgets/scroller.tsx";

/** Number of topics that are sorted, at least. */
const MIN_SORTED_TOPICS = 128;

const LABEL = "Topics. Use the arrow keys to move; Enter lists a topic's events.";
const RATE_TITLE =
  "Events per second, averaged over 10 seconds. The bars show the last minute; grey marks missing data.";

/** The events of each second of the last minute, by topic. */
const recentSeconds = computed(() =>
  activityScan.tally.listRecentSeconds(topicsClock.value.getTime(), listUncountedSpans())
);
const rates = computed(() => computeTopicRates(recentSeconds.value));
/** The SVG path that covers the seconds of a sparkline in which the page may have missed events. */
const uncountedPath = computed(() =>
  formatSparklinePath(recentSeconds.value.map(({ coverage }) => Number(coverage < 1)), 1)
);

const isLoading = computed(() =>
  (connection.storesEvents.value && !hasLoaded.value) || topicSearch.value?.isRunning.value === true
);

/**
 * The table. It has the rows in view, and margins in place of the others. A row's key is its position: sorted by rate
 * or age, topics change places each second, and a browser takes less time for new texts than for new rows.
 */
export function TopicTable() {
  const [order, setOrder] = useState<SortColumn>("topic");
  const viewport = useViewport();
  const { start, end, rowHeight } = viewport;
  const matching = matchingTopics.value;
  useLayoutEffect(() => viewport.ref.current?.scrollTo(0, 0), [order, search.value]);

  // Twice as many are sorted each time, so that a user who scrolls through them does not wait at each row.
  const length = Math.max(MIN_SORTED_TOPICS, 2 ** Math.ceil(Math.log2(end)));
  const topTopics = useMemo(
    () => selectTopTopics(matching, length, createTopicOrder(order, rates.value)),
    [matching, length, order],
  );
  const rows = useStableRows("topics", topTopics, "name", [order, search.value]);
  const visibleTopics = rows.slice(start, end).map(({ row }) => row);
  const rowsBelow = Math.max(0, matching.length - start - visibleTopics.length);

  const renderSortHeader = (sortKey: SortColumn, text: string, className: string, title?: string) => (
    <th
      class={className}
      title={title}
      aria-sort={sortKey !== order ? "none" : sortKey === "topic" ? "ascending" : "descending"}
    >
      <Button onClick={() => setOrder(sortKey)}>{text}</Button>
    </th>
  );
  return (
    <Panel id="topics" title="Topics" toolbar={<TopicCount />}>
      <Scroller id="topics" label={LABEL} viewport={viewport}>
        <table
          aria-rowcount={matching.length + 1}
          style={{ margin: `${start * rowHeight}px 0 ${rowsBelow * rowHeight}px` }}
        >
          <thead>
            <tr>
              {renderSortHeader("topic", "Topic", "")}
              <th class="payload">Last event</th>
              {renderSortHeader("rate", "Rate/s", "number rate", RATE_TITLE)}
              <th class="number time">Time</th>
              {renderSortHeader("age", "Age", "number", "Time since the last event")}
            </tr>
          </thead>
          <tbody id="topics">
            {visibleTopics.map((topic, offset) => <Row key={start + offset} topic={topic} index={start + offset} />)}
          </tbody>
        </table>
        <LoadNote id="topics-empty" isLoading={rows.length === 0 && isLoading.value} error={topicSearch.value?.error}>
          {matching.length === 0 && limitToToken(formatNoTopics())}
        </LoadNote>
      </Scroller>
    </Panel>
  );
}

function Row({ topic, index }: { topic: Topic; index: number }) {
  const { name, line, time } = topic;
  const rate = rates.value.get(name) ?? 0;
  const isSelected = name === selectedTopic.value;
  const source = topicSearch.value?.found ?? topics;
  const toggleSelection = () => {
    navigate({ topic: isSelected ? undefined : name });
    // On a phone, the events are above the topics.
    if (!isSelected) document.querySelector("#events-panel > .bar")?.scrollIntoView({ block: "nearest" });
  };
  // Rows count from 1, and the head of the table is the first.
  return (
    <tr
      aria-rowindex={index + 2}
      class={!source.has(name) ? "gone" : rate === 0 ? "quiet" : ""}
      onClick={toggleSelection}
    >
      <NameCell name={name} shared={source.getSharedLength(name)} aria-pressed={isSelected} />
      <td class="payload code cut">{useMemo(() => formatPayloadPreview(line), [line])}</td>
      <td class="number rate">
        <svg viewBox={`0 0 ${SPARKLINE_SECONDS} ${SPARKLINE_HEIGHT}`} aria-hidden="true">
          <path class="uncounted" d={uncountedPath.value} />
          <path d={formatSparklinePath(recentSeconds.value.map(({ counts }) => counts.get(name) ?? 0))} />
        </svg>
        {isLive.value ? formatRate(rate) : "?"}
      </td>
      <td class="number time">{formatEventTime(time).replace(/[. ].*/, "")}</td>
      <td class="number">{formatAge(time)}</td>
    </tr>
  );
}

function formatNoTopics(): string {
  if (!topicCount.value.isExact) return "No topic was found so far";
  return searchText.value === "" ? "No topics yet" : "No topic matches by its name or its last event";
}

/** The number of topics. If that is a lower bound, a button finds the others. */
function TopicCount() {
  const [{ count, isExact }, listedCount, atHub] = [topicCount.value, matchingTopics.value.length, topicSearch.value];
  if (!connection.hasSubscribed.value || (isExact && topics.size === 0)) return null;
  const total = !isExact || searchText.value === "" ? "" : ` of ${atHub ? "all topics" : formatCount(topics.size)}`;
  const limit = listedCount < count ? `; the last ${formatCount(listedCount)} are listed, so narrow the search` : "";
  return (
    <>
      <span id="topics-note" class="note tools">{isExact ? "" : "at least "}{formatCount(count)}{total}{limit}</span>
      {!isExact && canReadHistory.value && hasLoaded.value && (
        <Button
          id="find-topics"
          onClick={() => atHub?.isRunning.value ? atHub.stop() : fullSearchCount.value++}
        >
          {atHub?.isRunning.value ? "Stop" : "Search all topics"}
        </Button>
      )}
    </>
  );
}

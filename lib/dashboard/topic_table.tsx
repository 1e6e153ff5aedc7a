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
import { navigate, search, selectedTopic } from "./events/view.ts";
import { formatAge, formatCount, formatEventTime, formatRate } from "./format.ts";
import { computeTopicRates, formatSparklinePath, SPARKLINE_HEIGHT, SPARKLINE_SECONDS } from "./rates.ts";
import { foundTopics, hasOnlyRecentTopics, isSearchingTopics, matchingTopics, recentSeconds, topics } from "./state.ts";
import { createTopicOrder, selectTopTopics, type SortColumn, type Topic } from "./topics.ts";
import { Button, NameCell, Panel } from "./widgets/controls.tsx";
import { Scroller, useStableOrder, useViewport } from "./widgets/scroller.tsx";

/** Number of topics that are sorted, at least. */
const MIN_SORTED_TOPICS = 128;

const LABEL = "Topics. Use the arrow keys to move; Enter lists a topic's events.";
const RATE_TITLE =
  "Events per second, averaged over 10 seconds. The bars show the last minute; grey marks missing data.";

const rates = computed(() => computeTopicRates(recentSeconds.value));
/** The SVG path that covers the seconds of a sparkline in which the page may have missed events. */
const uncountedPath = computed(() =>
  formatSparklinePath(recentSeconds.value.map(({ coverage }) => Number(coverage < 1)), 1)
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
  // A topic that is no longer among the first still exists, so it keeps its row.
  const rows = useStableOrder("topics", topTopics, "name", { resetOn: [order, search.value], keepsMissing: true });
  const visibleTopics = rows.slice(start, end);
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
    <Panel
      id="topics"
      title="Topics"
      toolbar={<span id="topics-note" class="note tools">{formatTopicCount(matching.length)}</span>}
    >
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
        {matching.length === 0 && (
          <p id="topics-empty" class="empty">{topics.size === 0 ? "No topics yet." : "No topic matches."}</p>
        )}
      </Scroller>
    </Panel>
  );
}

function Row({ topic, index }: { topic: Topic; index: number }) {
  const { name, line, time } = topic;
  const rate = rates.value.get(name) ?? 0;
  const isSelected = name === selectedTopic.value;
  const toggleSelection = () => navigate({ topic: isSelected ? undefined : name });
  // Rows count from 1, and the head of the table is the first.
  return (
    <tr aria-rowindex={index + 2} class={rate === 0 ? "quiet" : ""} onClick={toggleSelection}>
      <NameCell name={name} shared={(foundTopics.value ?? topics).getSharedLength(name)} aria-pressed={isSelected} />
      <td class="payload code cut">{useMemo(() => formatPayloadPreview(line), [line])}</td>
      <td class="number rate">
        <svg viewBox={`0 0 ${SPARKLINE_SECONDS} ${SPARKLINE_HEIGHT}`} aria-hidden="true">
          <path class="uncounted" d={uncountedPath.value} />
          <path d={formatSparklinePath(recentSeconds.value.map(({ counts }) => counts.get(name) ?? 0))} />
        </svg>
        {formatRate(rate)}
      </td>
      <td class="number time">{formatEventTime(time).replace(/\.\d+$/, "")}</td>
      <td class="number">{formatAge(time)}</td>
    </tr>
  );
}

function formatTopicCount(matching: number): string {
  const { size, overflowed } = topics;
  if (foundTopics.value !== undefined) {
    if (isSearchingTopics.value) return "searching…";
    if (foundTopics.value.overflowed) return `the last ${formatCount(matching)} found; narrow the search for others`;
    if (search.value.filters.length > 0) return `${formatCount(matching)} of all topics`;
    return `${formatCount(matching)} found among recent topics; to search older topics, enter a full topic or a filter`;
  }
  if (size === 0) return "";
  if (hasOnlyRecentTopics.value) return `${formatCount(size)} recently active; enter a filter to search all topics`;
  const all = overflowed ? `the ${formatCount(size)} most recently active` : formatCount(size);
  return search.value.filters.length === 0 && !search.value.hasText ? all : `${formatCount(matching)} of ${all}`;
}

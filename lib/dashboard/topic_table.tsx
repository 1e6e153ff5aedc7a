/// <reference lib="dom" />
/**
 * The table of topics, with the last event of each, in the order that the user has chosen. A click on a topic shows its
 * events alone.
 *
 * @module
 */
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { formatPayloadPreview } from "./events/payload.ts";
import { navigate, search, selectedTopic } from "./events/view.ts";
import { formatAge, formatCount, formatEventTime, formatRate } from "./format.ts";
import { matchingTopics, topics } from "./state.ts";
import {
  formatSparklinePath,
  selectTopTopics,
  SORT_ORDERS,
  SPARKLINE_HEIGHT,
  SPARKLINE_SECONDS,
  type Topic,
} from "./topics.ts";
import { Button, Panel, TruncatedName } from "./widgets/controls.tsx";
import { Scroller, useViewport } from "./widgets/scroller.tsx";

/** Number of topics that are sorted, at least. */
const MIN_SORTED_TOPICS = 128;

const LABEL = "Topics. Arrow keys walk through them, Enter shows the events of one.";
const RATE_TITLE = "events a second, over the last ten seconds; the bars are the last minute";

/**
 * The table. It has the rows in view, and margins in place of the others. A row's key is its position: busy topics
 * change places each second, and a browser takes less time for new texts than for new rows.
 */
export function TopicTable() {
  const [order, setOrder] = useState("rate");
  const viewport = useViewport();
  const { start, end, rowHeight } = viewport;
  const body = useRef<HTMLTableSectionElement>(null);
  const matching = matchingTopics.value;
  useLayoutEffect(() => viewport.ref.current?.scrollTo(0, 0), [order, search.value]);

  // Twice as many are sorted each time, so that a user who scrolls through them does not wait at each row.
  const length = Math.max(MIN_SORTED_TOPICS, 2 ** Math.ceil(Math.log2(end)));
  const topTopics = useMemo(() => selectTopTopics(matching, length, SORT_ORDERS[order]), [matching, length, order]);
  // A row must not move away under the pointer or the focus.
  const rendered = useMemo(() => ({ topics: topTopics }), [order, search.value]);
  rendered.topics = body.current?.matches(":hover, :focus-within")
    ? [...new Set([...rendered.topics, ...topTopics])]
    : topTopics;
  const visibleTopics = rendered.topics.slice(start, end);
  const rowsBelow = Math.max(0, matching.length - start - visibleTopics.length);

  const renderSortHeader = (sortKey: string, text: string, className: string, title?: string) => (
    <th
      class={className}
      title={title}
      aria-sort={sortKey !== order ? "none" : sortKey === "topic" ? "ascending" : "descending"}
    >
      <Button
        onClick={() => setOrder(sortKey)}
      >
        {text}
      </Button>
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
              {renderSortHeader("seen", "Age", "number")}
            </tr>
          </thead>
          <tbody id="topics" ref={body}>
            {visibleTopics.map((topic, offset) => (
              <Row
                key={start + offset}
                topic={topic}
                index={start + offset}
                isSelected={topic.name === selectedTopic.value}
              />
            ))}
          </tbody>
        </table>
        {matching.length === 0 && (
          <p id="topics-empty" class="empty">{topics.size === 0 ? "No topics yet." : "No topic matches."}</p>
        )}
      </Scroller>
    </Panel>
  );
}

function Row({ topic, index, isSelected }: { topic: Topic; index: number; isSelected: boolean }) {
  const { name, line, time, recent } = topic;
  const toggleSelection = () => navigate({ topic: isSelected ? undefined : name });
  // Rows count from 1, and the head of the table is the first.
  return (
    <tr aria-rowindex={index + 2} class={recent === 0 ? "quiet" : ""} onClick={toggleSelection}>
      <th scope="row">
        <button type="button" tabindex={-1} aria-label={name} aria-pressed={isSelected}>
          <TruncatedName name={name} shared={topics.getSharedLength(name)} />
        </button>
      </th>
      <td class="payload code cut">{useMemo(() => formatPayloadPreview(line), [line])}</td>
      <td class="number rate">
        <svg viewBox={`0 0 ${SPARKLINE_SECONDS} ${SPARKLINE_HEIGHT}`} aria-hidden="true">
          <path d={formatSparklinePath(topics.getCountHistory(topic))} />
        </svg>
        {formatRate(recent / topics.windowSeconds)}
      </td>
      <td class="number time">{formatEventTime(time).replace(/\.\d+$/, "")}</td>
      <td class="number">{formatAge(time)}</td>
    </tr>
  );
}

function formatTopicCount(matching: number): string {
  const { size, overflowed } = topics;
  if (size === 0) return "";
  const all = overflowed ? `the ${formatCount(size)} seen last` : formatCount(size);
  return search.value.filters.length === 0 && !search.value.hasText ? all : `${formatCount(matching)} of ${all}`;
}

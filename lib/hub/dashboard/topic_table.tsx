/// <reference lib="dom" />
/**
 * The table of topics, with the last event of each, in the order that the user has chosen. A click on a topic shows its
 * events alone.
 *
 * @module
 */
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { payloadLine } from "./events/payload.ts";
import { chosenTopic, go, search } from "./events/view.ts";
import { matchingTopics, topics } from "./state.ts";
import { firstOf, ORDERS, SPARK_HEIGHT, SPARK_SECONDS, sparkline, type Topic } from "./topics.ts";
import { Button, Name, Panel } from "./widgets/controls.tsx";
import { Scroller, useViewport } from "./widgets/scroller.tsx";
import { ageText, countText, rateText, timeText } from "./words.ts";

/** Number of topics that are sorted, at least. */
const SORTED = 128;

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
  const length = Math.max(SORTED, 2 ** Math.ceil(Math.log2(end)));
  const first = useMemo(() => firstOf(matching, length, ORDERS[order]), [matching, length, order]);
  // A row must not move away under the pointer or the focus.
  const drawn = useMemo(() => ({ topics: first }), [order, search.value]);
  drawn.topics = body.current?.matches(":hover, :focus-within") ? [...new Set([...drawn.topics, ...first])] : first;
  const shown = drawn.topics.slice(start, end);
  const below = Math.max(0, matching.length - start - shown.length);

  const sorter = (by: string, text: string, kind: string, title?: string) => (
    <th class={kind} title={title} aria-sort={by !== order ? "none" : by === "topic" ? "ascending" : "descending"}>
      <Button
        onClick={() =>
          setOrder(by)}
      >
        {text}
      </Button>
    </th>
  );
  return (
    <Panel id="topics" title="Topics" bar={<span id="topics-note" class="note tools">{noteOf(matching.length)}</span>}>
      <Scroller id="topics" label={LABEL} viewport={viewport}>
        <table
          aria-rowcount={matching.length + 1}
          style={{ margin: `${start * rowHeight}px 0 ${below * rowHeight}px` }}
        >
          <thead>
            <tr>
              {sorter("topic", "Topic", "")}
              <th class="payload">Last event</th>
              {sorter("rate", "Rate/s", "number rate", RATE_TITLE)}
              <th class="number time">Time</th>
              {sorter("seen", "Age", "number")}
            </tr>
          </thead>
          <tbody id="topics" ref={body}>
            {shown.map((topic, at) => (
              <Row key={start + at} topic={topic} index={start + at} isChosen={topic.name === chosenTopic.value} />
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

function Row({ topic, index, isChosen }: { topic: Topic; index: number; isChosen: boolean }) {
  const { name, line, time, recent } = topic;
  const choose = () => go({ topic: isChosen ? undefined : name });
  // Rows count from 1, and the head of the table is the first.
  return (
    <tr aria-rowindex={index + 2} class={recent === 0 ? "quiet" : ""} onClick={choose}>
      <th scope="row">
        <button type="button" tabindex={-1} aria-label={name} aria-pressed={isChosen}>
          <Name name={name} />
        </button>
      </th>
      <td class="payload code cut">{useMemo(() => payloadLine(line), [line])}</td>
      <td class="number rate">
        <svg viewBox={`0 0 ${SPARK_SECONDS} ${SPARK_HEIGHT}`} aria-hidden="true">
          <path d={sparkline(topics.countsOf(topic))} />
        </svg>
        {rateText(recent / topics.window)}
      </td>
      <td class="number time">{timeText(time).replace(/\.\d+$/, "")}</td>
      <td class="number">{ageText(time)}</td>
    </tr>
  );
}

function noteOf(matching: number): string {
  const { size, overflowed } = topics;
  if (size === 0) return "";
  const all = overflowed ? `the ${countText(size)} seen last` : countText(size);
  return search.value.filters.length === 0 && !search.value.hasText ? all : `${countText(matching)} of ${all}`;
}

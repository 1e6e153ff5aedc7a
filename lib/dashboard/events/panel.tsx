/// <reference lib="dom" />
/**
 * The list of events: the tail, or a page of the past. A click on a row opens the event.
 *
 * @module
 */
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { parseEpochMs } from "../../platform/time/clock.ts";
import { formatCount, formatEventTime, formatLocalTime, pluralize } from "../format.ts";
import { historyPager, showsHistory, tail, topics } from "../state.ts";
import { Button, Panel, TruncatedName } from "../widgets/controls.tsx";
import { bindColor, Plot, type PlotOptions } from "../widgets/plot.tsx";
import { Scroller, useViewport } from "../widgets/scroller.tsx";
import { EventDetail } from "./detail.tsx";
import { formatPayloadPreview, parseNumericPayload } from "./payload.ts";
import type { PageEvent } from "./ring.ts";
import { MAX_ROWS } from "./tail.ts";
import { LIVE_PERIOD, navigate, selectedTopic } from "./view.ts";

const KEYBOARD_HINT = "Use the arrow keys to move; Enter opens an event.";

/** The panel that lists events. */
export function EventsPanel() {
  const topic = selectedTopic.value;
  const bar = (
    <>
      {topic !== undefined && (
        <Button
          id="chosen"
          aria-description="Clears the topic, and shows the events of all topics"
          onClick={() => navigate({ topic: undefined })}
        >
          <TruncatedName name={topic} shared={topics.getSharedLength(topic)} />
        </Button>
      )}
      {showsHistory.value ? <HistoryToolbar /> : <TailToolbar />}
    </>
  );
  return (
    <Panel id="events" title="Events" toolbar={bar}>
      {topic !== undefined && <ValuePlot key={topic} />}
      {showsHistory.value ? <HistoryList /> : <TailList />}
    </Panel>
  );
}

function TailToolbar() {
  const isPaused = tail.isPaused.value;
  const dropped = tail.droppedCount.value;
  const limit = dropped === 0
    ? `The newest ${formatCount(MAX_ROWS)} are kept`
    : `Older ones dropped: ${formatCount(dropped)}`;
  return (
    <>
      <span class="tools">
        <Button id="pause" onClick={() => tail.setPaused(!isPaused)}>{isPaused ? "Resume" : "Pause"}</Button>
        <Button onClick={() => tail.clear()}>Clear</Button>
      </span>
      <p id="tail-state" class="row note">
        {isPaused && `Paused; ${pluralize(tail.queuedCount.value, "new event")}. ${limit}.`}
      </p>
      <span class="unseen" role="status">{isPaused ? "Paused" : "Live"}</span>
    </>
  );
}

/**
 * The list of live events. New ones come in at the top and would move the rows that the user reads, so scrolling or
 * opening a row pauses the tail.
 */
function TailList() {
  const viewport = useViewport();
  const events = tail.events.value;
  const renderedEvents = events.slice(0, viewport.end);
  const pause = () => tail.setPaused(true);
  useLayoutEffect(() => {
    if (!tail.isPaused.value) viewport.ref.current?.scrollTo(0, 0);
  }, [tail.isPaused.value]);
  const emptyMessage = topics.size === 0 ? "No events yet." : "No event matches so far.";
  return (
    <Scroller id="tail" label={`Events, newest first. ${KEYBOARD_HINT}`} viewport={viewport} onMove={pause}>
      <ol id="tail" style={{ paddingBottom: `${(events.length - renderedEvents.length) * viewport.rowHeight}px` }}>
        {renderedEvents.map((event, index) => <Row key={index} event={event} onOpen={pause} />)}
      </ol>
      {events.length === 0 && <p class="empty">{tail.isReading.value ? "Reading earlier events…" : emptyMessage}</p>}
    </Scroller>
  );
}

function HistoryToolbar() {
  return (
    <>
      <span class="tools">
        <Button onClick={() => historyPager.loadPage("earlier")}>Earlier</Button>
        <Button onClick={() => historyPager.loadPage("later")}>Later</Button>
        <Button aria-disabled={!historyPager.isReading.value} onClick={() => historyPager.stop()}>Stop</Button>
        <Button class="primary" onClick={() => navigate(LIVE_PERIOD)}>Back to live</Button>
      </span>
      <p id="past-state" class="row note" role="status" aria-busy={historyPager.isReading.value}>
        {historyPager.text.value}
      </p>
    </>
  );
}

function HistoryList() {
  const viewport = useViewport();
  const pageChange = historyPager.pageChange.value;
  useLayoutEffect(() => {
    const scroller = viewport.ref.current;
    scroller?.scrollTo(0, pageChange?.direction === "earlier" ? scroller.scrollHeight : 0);
  }, [pageChange]);
  return (
    <Scroller id="past" label={`Stored events, oldest first. ${KEYBOARD_HINT}`} viewport={viewport}>
      <ol id="past">{historyPager.events.value.map((event) => <Row key={event.id} event={event} />)}</ol>
    </Scroller>
  );
}

/** One event. The tail reuses its rows, which is far faster than creating them; a row closes when its event changes. */
function Row({ event, onOpen }: { event: PageEvent; onOpen?: () => void }) {
  const [opened, setOpened] = useState<PageEvent>();
  const isOpen = opened === event;
  const toggle = () => {
    if (!isOpen) onOpen?.();
    setOpened(isOpen ? undefined : event);
  };
  const shared = topics.getSharedLength(event.topic);
  // A list may have a thousand rows, and is drawn again for each one that the user scrolls to.
  return useMemo(() => (
    <li>
      <button type="button" class="event code" tabindex={-1} aria-expanded={isOpen} onClick={toggle}>
        <span class="time cut">{formatEventTime(event.time)}</span>{" "}
        <TruncatedName class="topic" name={event.topic} shared={shared} />{" "}
        <span class="payload cut">{formatPayloadPreview(event.line)}</span>
      </button>
      {isOpen && <EventDetail event={event} />}
    </li>
  ), [event, isOpen, shared]);
}

/** Width of a digit on an axis, in pixels. */
const DIGIT_WIDTH_PX = 7;

/**
 * The plot of the listed events, if most of their payloads are numbers. Another payload, such as a sensor's
 * `unavailable`, breaks the line.
 */
function ValuePlot() {
  const events = showsHistory.value ? historyPager.events.value : tail.events.value;
  const [pointedIndex, setPointedIndex] = useState<number>();
  const data = useMemo((): [number[], (number | null)[]] => {
    const sorted = events.toSorted((a, b) => a.time < b.time ? -1 : 1);
    return [sorted.map(({ time }) => parseEpochMs(time)), sorted.map(({ line }) => parseNumericPayload(line) ?? null)];
  }, [events]);
  const [times, values] = data;
  const numbers = values.filter((value) => value !== null);
  if (numbers.length < 2 || numbers.length <= values.length / 2) return null;
  const summary = `${pluralize(numbers.length, "value")} from ${Math.min(...numbers)} to ${Math.max(...numbers)}`;
  const index = Math.min(pointedIndex ?? Infinity, values.length - 1);
  return (
    <div class="values">
      <p class="line">
        <span id="value">
          <b>{values[index] ?? "No number"}</b> at {formatLocalTime(times[index])}
        </span>
        <span id="values-note" class="note tools">{summary}</span>
      </p>
      <Plot id="values" label={`Plot of ${summary}`} data={data} createOptions={() => createOptions(setPointedIndex)} />
    </div>
  );
}

function createOptions(onPoint: (index: number | undefined) => void): PlotOptions {
  return {
    cursor: { y: false, drag: { x: false } },
    series: [{}, { stroke: bindColor("--bar"), width: 2 }],
    scales: {
      x: { range: (_plot, min, max) => [Math.min(min, max - 1000), max] },
      y: {
        range(_plot, min, max) {
          // uPlot cannot step through a range that is near the precision of its numbers.
          const margin = Math.max((max - min || Math.abs(max) || 1) / 10, Math.abs(max) * 1e-9, 1e-12);
          return [min - margin, max + margin];
        },
      },
    },
    yAxis: {
      // uPlot would round to three decimals.
      values: (_plot, ticks) => ticks.map(String),
      size: (_plot, labels) => DIGIT_WIDTH_PX * (1 + Math.max(3, ...(labels ?? []).map(({ length }) => length))),
    },
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? undefined)] },
  };
}

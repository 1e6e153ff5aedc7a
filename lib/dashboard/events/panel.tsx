/// <reference lib="dom" />
/**
 * The list of events: the tail, or a page of the past. A click on a row opens the event.
 *
 * @module
 */
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { addNanosecond, formatCount, formatEventTime, pluralize } from "../format.ts";
import { canReadHistory, connection } from "../state.ts";
import { limitToToken, LoadNote } from "../status.tsx";
import { topics } from "../topic_state.ts";
import { Button, Panel, TruncatedName } from "../widgets/controls.tsx";
import { Scroller, useStableRows, useViewport } from "../widgets/scroller.tsx";
import { EventDetail } from "./detail.tsx";
import { formatPayloadPreview } from "./payload.ts";
import type { PageEvent } from "./ring.ts";
import { historyPager, matches, showsHistory, tail, topicRefusal } from "./state.ts";
import { MAX_ROWS } from "./tail.ts";
import { ValuePlot } from "./value_plot.tsx";
import { isFiltered, LIVE_PERIOD, navigate, selectedTopic, selection } from "./view.ts";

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
      <div class="still">{topic !== undefined && <ValuePlot key={topic} />}</div>
      {showsHistory.value ? <HistoryList /> : <TailList key={selection.value} />}
    </Panel>
  );
}

/** The state shares the line of the buttons. A line of its own would move the row whose click has paused the list. */
function TailToolbar() {
  const [isPaused, newCount] = [tail.isPaused.value, tail.newCount.value];
  const reason = isPaused ? "Paused" : tail.isDeferred.value && "Held under the pointer";
  const limit = newCount > MAX_ROWS ? ` The newest ${formatCount(MAX_ROWS)} are kept.` : "";
  const state = reason ? `${reason}; ${pluralize(newCount, "new event")}.${limit}` : "";
  return (
    <>
      <p id="tail-state" class="note cut" title={state}>{state}</p>
      <span class="tools">
        <Button id="pause" onClick={() => tail.setPaused(!isPaused)}>{isPaused ? "Resume" : "Pause"}</Button>
        <Button onClick={() => tail.clear()}>Clear</Button>
      </span>
      <span class="unseen" role="status">{isPaused ? "Paused" : "Live"}</span>
    </>
  );
}

/**
 * The list of live events. New ones come in at the top and would move the rows that the user reads, so scrolling or
 * opening a row pauses the tail. A row's key is its position, since new texts take far less time than new rows.
 */
function TailList() {
  const viewport = useViewport();
  const events = tail.events.value;
  const renderedEvents = events.slice(0, viewport.end);
  const pause = () => tail.setPaused(true);
  const getRowProps = useOpenEvents(pause);
  useLayoutEffect(() => {
    if (!tail.isPaused.value) viewport.ref.current?.scrollTo(0, 0);
  }, [tail.isPaused.value]);
  return (
    <Scroller id="tail" label={`Events, newest first. ${KEYBOARD_HINT}`} viewport={viewport} onMove={pause}>
      <ol id="tail" style={{ paddingBottom: `${(events.length - renderedEvents.length) * viewport.rowHeight}px` }}>
        {renderedEvents.map((event, index) => <Row key={index} {...getRowProps(event)} />)}
      </ol>
      <TailNote last={events.at(-1)} />
    </Scroller>
  );
}

/** Says why the list is empty, or offers the events that it has no room for. */
function TailNote({ last }: { last: PageEvent | undefined }) {
  const { scan, isExact } = matches.value ?? {};
  const hasMore = (scan?.tally.count ?? 0) > tail.events.value.length + tail.newCount.value;
  const noMatch = `No event ${selectedTopic.value === undefined ? "" : "of this topic "}matches${
    isExact ? "" : " so far"
  }`;
  const emptyNote = tail.wasCleared.value
    ? "The list was cleared."
    : tail.newCount.value > 0
    ? ""
    : formatNoEvents(isFiltered.value ? noMatch : "No events yet");
  return (
    <LoadNote id="tail-note" isLoading={last === undefined && scan?.isRunning} error={topicRefusal.value}>
      {last === undefined
        ? emptyNote
        : hasMore && canReadHistory.value && (
          <Button onClick={() => navigate({ until: addNanosecond(last.time) })}>Show earlier events</Button>
        )}
    </LoadNote>
  );
}

function formatNoEvents(sentence: string): string {
  return selection.value.filters.every((filter) => connection.mayRead(filter))
    ? `${sentence}.`
    : limitToToken(sentence);
}

function HistoryToolbar() {
  const [isReading, text] = [historyPager.isReading.value, historyPager.text.value];
  return (
    <>
      <span class="tools">
        <Button data-repeats onClick={() => historyPager.loadPage("earlier")}>Earlier</Button>
        <Button data-repeats onClick={() => historyPager.loadPage("later")}>Later</Button>
        <Button aria-disabled={!isReading} onClick={() => historyPager.stop()}>Stop</Button>
        <Button class="primary" onClick={() => navigate(LIVE_PERIOD)}>Back to live</Button>
      </span>
      <p id="past-state" class="row note" role="status" aria-busy={isReading}>{!topicRefusal.value && text}</p>
    </>
  );
}

function HistoryList() {
  const viewport = useViewport();
  const pageChange = historyPager.pageChange.value;
  const rows = useStableRows("past", historyPager.events.value, "id", [pageChange, selection.value]);
  const getRowProps = useOpenEvents();
  useLayoutEffect(() => {
    const scroller = viewport.ref.current;
    scroller?.scrollTo(0, pageChange?.direction === "earlier" ? scroller.scrollHeight : 0);
  }, [pageChange]);
  return (
    <Scroller id="past" label={`Stored events, oldest first. ${KEYBOARD_HINT}`} viewport={viewport}>
      <ol id="past">{rows.map(({ row, isGone }) => <Row key={row.id} {...getRowProps(row)} isGone={isGone} />)}</ol>
      <LoadNote id="past-note" isLoading={rows.length === 0 && historyPager.isReading.value} error={topicRefusal.value}>
        {rows.length === 0 && formatNoEvents("No event was found")}
      </LoadNote>
    </Scroller>
  );
}

interface RowProps {
  readonly event: PageEvent;
  readonly isOpen: boolean;
  readonly isGone?: boolean;
  onToggle(): void;
}

/** Remembers which events of a list are open, whichever rows show them. Returns the properties of an event's row. */
function useOpenEvents(onOpen?: () => void): (event: PageEvent) => RowProps {
  const [opened, setOpened] = useState<readonly PageEvent[]>([]);
  return (event) => {
    const isOpen = opened.includes(event);
    const onToggle = () => {
      if (!isOpen) onOpen?.();
      setOpened((opened) => isOpen ? opened.filter((other) => other !== event) : [...opened, event]);
    };
    return { event, isOpen, onToggle };
  };
}

function Row({ event, isOpen, isGone, onToggle }: RowProps) {
  const shared = topics.getSharedLength(event.topic);
  // A list may have a thousand rows, and is drawn again for each one that the user scrolls to.
  return useMemo(() => (
    <li class={isGone ? "gone" : undefined}>
      <button type="button" class="event code" tabindex={-1} aria-expanded={isOpen} onClick={onToggle}>
        <span class="time cut">{formatEventTime(event.time)}</span>{" "}
        <TruncatedName class="topic" name={event.topic} shared={shared} />{" "}
        <span class="payload cut">{formatPayloadPreview(event.line)}</span>
      </button>
      {isOpen && <EventDetail key={event.id} event={event} />}
    </li>
  ), [event, isOpen, isGone, shared]);
}

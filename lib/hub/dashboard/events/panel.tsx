/// <reference lib="dom" />
/**
 * The list of events: the tail, or a page of the past. A click on a row opens the event.
 *
 * @module
 */
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { past, rate, showsPast, tail } from "../state.ts";
import { Button, Name, Panel } from "../widgets/controls.tsx";
import { Scroller, useViewport } from "../widgets/scroller.tsx";
import { countText, timeText } from "../words.ts";
import { Detail } from "./detail.tsx";
import { payloadLine } from "./payload.ts";
import type { PageEvent } from "./ring.ts";
import { ROWS } from "./tail.ts";
import { chosenTopic, go, LIVE } from "./view.ts";

const KEYS = "Arrow keys walk through them, Enter opens one.";

/** The panel. */
export function Events() {
  const topic = chosenTopic.value;
  const bar = (
    <>
      {topic !== undefined && (
        <Button
          id="chosen"
          aria-description="Shows the events of all topics"
          onClick={() => go({ topic: undefined })}
        >
          <Name name={topic} />
        </Button>
      )}
      {showsPast.value ? <PastTools /> : <TailTools />}
    </>
  );
  return <Panel id="events" title="Events" bar={bar}>{showsPast.value ? <PastList /> : <TailList />}</Panel>;
}

function TailTools() {
  const isPaused = tail.isPaused.value;
  const dropped = tail.dropped.value;
  const limit = dropped === 0 ? `Up to ${countText(ROWS)} are kept` : `Dropped before them: ${countText(dropped)}`;
  return (
    <>
      <span class="tools">
        <Button id="pause" onClick={() => tail.setPaused(!isPaused)}>{isPaused ? "Resume" : "Pause"}</Button>
        <Button onClick={() => tail.clear()}>Clear</Button>
      </span>
      <p id="tail-state" class="row note">
        {isPaused && `Paused; ${countText(tail.waiting.value)} waiting. ${limit}.`}
      </p>
      <span class="unseen" role="status">{isPaused ? "Paused" : "Live"}</span>
    </>
  );
}

/** New events come in at the top. They would move the rows that the user reads, so scrolling or opening a row pauses the tail. */
function TailList() {
  const viewport = useViewport();
  const events = tail.events.value;
  const drawn = events.slice(0, viewport.end);
  const pause = () => tail.setPaused(true);
  useLayoutEffect(() => {
    if (!tail.isPaused.value) viewport.ref.current?.scrollTo(0, 0);
  }, [tail.isPaused.value]);
  const none = rate.received === 0 ? "No events yet." : "No event matches so far.";
  return (
    <Scroller id="tail" label={`Events, newest first. ${KEYS}`} viewport={viewport} onMove={pause}>
      <ol id="tail" style={{ paddingBottom: `${(events.length - drawn.length) * viewport.rowHeight}px` }}>
        {drawn.map((event, at) => <Row key={at} event={event} onOpen={pause} />)}
      </ol>
      {events.length === 0 && <p class="empty">{tail.isReading.value ? "Reading earlier events…" : none}</p>}
    </Scroller>
  );
}

function PastTools() {
  return (
    <>
      <span class="tools">
        <Button onClick={() => past.turn("earlier")}>Earlier</Button>
        <Button onClick={() => past.turn("later")}>Later</Button>
        <Button aria-disabled={!past.isReading.value} onClick={() => past.stop()}>Stop</Button>
        <Button class="primary" onClick={() => go(LIVE)}>Back to live</Button>
      </span>
      <p id="past-state" class="row note" role="status" aria-busy={past.isReading.value}>{past.text.value}</p>
    </>
  );
}

function PastList() {
  const viewport = useViewport();
  const turned = past.turned.value;
  useLayoutEffect(() => {
    const scroller = viewport.ref.current;
    scroller?.scrollTo(0, turned?.direction === "earlier" ? scroller.scrollHeight : 0);
  }, [turned]);
  return (
    <Scroller id="past" label={`Events of the past, oldest first. ${KEYS}`} viewport={viewport}>
      <ol id="past">{past.events.value.map((event) => <Row key={event.id} event={event} />)}</ol>
    </Scroller>
  );
}

/** A row of the tail gets another event when the list moves, and closes then. New rows take a browser far more time. */
function Row({ event, onOpen }: { event: PageEvent; onOpen?: () => void }) {
  const [opened, setOpened] = useState<PageEvent>();
  const isOpen = opened === event;
  const toggle = () => {
    if (!isOpen) onOpen?.();
    setOpened(isOpen ? undefined : event);
  };
  // A list may have a thousand rows, and is drawn again for each one that the user scrolls to.
  return useMemo(() => (
    <li>
      <button type="button" class="event code" tabindex={-1} aria-expanded={isOpen} onClick={toggle}>
        <span class="time cut">{timeText(event.time)}</span> <Name class="topic" name={event.topic} />{" "}
        <span class="payload cut">{payloadLine(event.line)}</span>
      </button>
      {isOpen && <Detail event={event} />}
    </li>
  ), [event, isOpen]);
}

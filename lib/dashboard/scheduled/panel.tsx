/**
 * The delayed and the recurring events, in the order in which they are due. The hub sends one page at a time.
 *
 * @module
 */
import { useSignal } from "@preact/signals";
import { useLayoutEffect, useState } from "preact/hooks";
import { isLiteral } from "../../core/filter/filter.ts";
import { formatSize } from "../../platform/encoding/bytes.ts";
import { hasCode } from "../../platform/runtime/errors.ts";
import type { DelayedPage, DelayedPageQuery, DelayedSummary } from "../../protocols/hub/delayed_page.ts";
import { MAX_SEARCH_TERM_LENGTH } from "../../protocols/hub/envelope.ts";
import { toSingleLine } from "../events/payload.ts";
import { navigate, view } from "../events/view.ts";
import { formatCount, formatFullTime, formatRelativeTime } from "../format.ts";
import { useDebounced, usePoll } from "../poll.ts";
import { connection, currentTime, trouble } from "../state.ts";
import { LoadNote } from "../status.tsx";
import { actionCount } from "../widgets/action.tsx";
import { Button, NameCell, NO_AUTOCORRECT, Panel, RadioGroup } from "../widgets/controls.tsx";
import { Scroller, useStableRows } from "../widgets/scroller.tsx";
import { EventDialog } from "./event_dialog.tsx";

/** Time between two requests for the page, in milliseconds. */
const POLL_INTERVAL_MS = 3000;

/** Number of events on a page. */
const PAGE_SIZE = 25;

const NO_EVENTS: DelayedPage = { delayed: 0, recurring: 0, matching: 0, events: [] };

/** A bus that cannot schedule events has none, and neither has a user who may not. */
function listPage(query: DelayedPageQuery, signal: AbortSignal): Promise<DelayedPage> {
  return connection.bindLater(signal).listPage(query)
    .catch((error) => hasCode(error, "unsupported", "forbidden") ? NO_EVENTS : Promise.reject(error));
}

/** The panel of the events, if there are any, and the dialog of the event that the URL names. */
export function Scheduled() {
  const kind = useSignal<DelayedPageQuery["kind"]>("all");
  const [typedText, setTypedText] = useState("");
  const text = useDebounced(typedText.trim());
  // A cron expression has stars, too.
  const search = /\s/.test(text) || isLiteral(text) ? { topic: "", search: text } : { topic: text };
  const [offset, setOffset] = useState(0);
  const openId = view.value.scheduled;
  const subject = [kind.value, text, offset];
  const { value: page, lastValue, error } = usePoll(
    (signal) => listPage({ kind: kind.value, ...search, offset, limit: PAGE_SIZE }, signal),
    () => POLL_INTERVAL_MS,
    { subject, refreshOn: [openId, actionCount.value] },
  );
  // The last page stays until the next one comes, so that the panel keeps its size.
  const { delayed, recurring, matching, events } = lastValue ?? NO_EVENTS;
  const lastOffset = Math.max(0, Math.ceil(matching / PAGE_SIZE) - 1) * PAGE_SIZE;
  useLayoutEffect(() => setOffset(0), [kind.value, text]);
  // The last page disappears when enough events have been published.
  useLayoutEffect(() => setOffset((offset) => Math.min(offset, lastOffset)), [lastOffset]);
  const rows = useStableRows("scheduled", events, "id", [...subject, page === undefined]);
  const summary = events.find(({ id }) => id === openId);
  const dialog = openId !== undefined && <EventDialog key={openId} id={openId} summary={summary} />;
  const hasError = error !== undefined && trouble.value === undefined;
  const isShown = delayed + recurring + rows.length > 0 || typedText !== "" || hasError;

  const kinds = [
    ["all", "All"],
    ["delayed", `Delayed ${formatCount(delayed)}`],
    ["recurring", `Recurring ${formatCount(recurring)}`],
  ] as const;
  const toolbar = (
    <>
      <RadioGroup id="scheduled-kinds" legend="Kind of scheduled events" options={kinds} selected={kind} />
      <input
        type="text"
        aria-label="Find scheduled events"
        placeholder="Search, or enter a topic filter"
        maxlength={MAX_SEARCH_TERM_LENGTH}
        value={typedText}
        onInput={({ currentTarget }) => setTypedText(currentTarget.value)}
        {...NO_AUTOCORRECT}
      />
      {matching > PAGE_SIZE && <Pager offset={offset} count={matching} onMove={setOffset} />}
    </>
  );
  const panel = (
    <Panel id="scheduled" title="Scheduled" toolbar={toolbar}>
      <Scroller key={offset} id="scheduled" label="Scheduled events. Use the arrow keys to move; Enter opens an event.">
        <table>
          <thead>
            <tr>
              <th>Topic</th>
              <th class="minor">Payload</th>
              <th class="schedule">Schedule</th>
              <th class="number due">Due</th>
            </tr>
          </thead>
          <tbody id="scheduled">
            {rows.map(({ row, isGone }) => <Row key={row.id} event={row} isGone={isGone} />)}
          </tbody>
        </table>
        <LoadNote id="scheduled-note" isLoading={page === undefined && rows.length === 0} error={error}>
          {matching === 0 && "No scheduled event matches."}
        </LoadNote>
      </Scroller>
    </Panel>
  );
  return (
    <>
      {isShown && panel}
      {dialog}
    </>
  );
}

function Pager({ offset, count, onMove }: { offset: number; count: number; onMove(offset: number): void }) {
  const end = Math.min(offset + PAGE_SIZE, count);
  const [hasPrevious, hasNext] = [offset > 0, end < count];
  return (
    <span class="tools">
      <span id="scheduled-range" class="note">
        {formatCount(offset + 1)}–{formatCount(end)} of {formatCount(count)}
      </span>
      <Button
        data-repeats
        aria-label="Previous page"
        aria-disabled={!hasPrevious}
        onClick={() => hasPrevious && onMove(offset - PAGE_SIZE)}
      >
        ‹
      </Button>
      <Button data-repeats aria-label="Next page" aria-disabled={!hasNext} onClick={() => hasNext && onMove(end)}>
        ›
      </Button>
    </span>
  );
}

function Row({ event, isGone }: { event: DelayedSummary; isGone: boolean }) {
  const { id, topic, time, cron, tz } = event;
  return (
    <tr class={isGone ? "gone" : undefined} onClick={() => navigate({ scheduled: id })}>
      <NameCell name={topic} aria-haspopup="dialog" />
      <td class="code cut minor">{formatPreview(event)}</td>
      {cron === undefined ? <td class="note">once</td> : <td class="code cut" title={`${cron} (${tz})`}>{cron}</td>}
      <td class="number" title={formatFullTime(time)}>
        <Countdown time={time} />
      </td>
    </tr>
  );
}

/** A component of its own, so that the clock draws only this text again. */
function Countdown({ time }: { time: string }) {
  return <time dateTime={time}>{formatRelativeTime(time, currentTime.value)}</time>;
}

function formatPreview({ preview, size }: DelayedSummary): string {
  if (preview !== undefined) return toSingleLine(preview);
  return size === undefined ? "" : `binary, ${formatSize(size)}`;
}

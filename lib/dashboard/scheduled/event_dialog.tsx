/**
 * The dialog of one delayed or recurring event: its schedule, its headers and its payload, and a button to cancel it.
 *
 * @module
 */
import { useRef } from "preact/hooks";
import { BusError } from "../../platform/errors/bus_error.ts";
import type { DelayedSummary } from "../../protocols/hub/delayed_page.ts";
import { formatEnvelope } from "../../protocols/hub/envelope.ts";
import { Payload } from "../events/detail.tsx";
import { formatFullPayload } from "../events/payload.ts";
import { navigate } from "../events/view.ts";
import { formatFullTime, formatRelativeTime } from "../format.ts";
import { usePoll } from "../poll.ts";
import { connection, currentTime } from "../state.ts";
import { LoadNote } from "../status.tsx";
import { ActionButton, actionCount, Confirmation, type Question, type Task, useAction } from "../widgets/action.tsx";
import { DescriptionList } from "../widgets/controls.tsx";
import { Dialog } from "../widgets/dialog.tsx";

/** Time between two requests for the event, in milliseconds. It may be published or replaced meanwhile. */
const POLL_INTERVAL_MS = 3000;

/** Number of recurring events in one request, when the dialog looks for the schedule of its event. */
const PAGE_SIZE = 100;

const GONE = "This event has been published or cancelled, or your token may not see it.";

/** The dialog. `summary` is the event's row in the panel, which an event that a link names may not have. */
export function EventDialog({ id, summary }: { id: string; summary: DelayedSummary | undefined }) {
  const getIntervalMs = (event: unknown) => event === "gone" ? Infinity : POLL_INTERVAL_MS;
  const { value, error } = usePoll(() => readEvent(id, summary), getIntervalMs, {
    refreshOn: [summary?.cron, summary?.tz, actionCount.value],
  });
  const action = useAction();
  const event = value === "gone" ? undefined : value;
  const lastSeen = useRef(event);
  lastSeen.current = event ?? lastSeen.current;
  const { topic = "Scheduled event", time, key, cron, tz } = lastSeen.current ?? summary ?? {};
  const cancel: Task["run"] = async (ask) => {
    if (!await ask(createQuestion(topic, cron))) return undefined;
    if (await connection.later.cancel(id)) return cron === undefined ? "1 event cancelled" : "1 schedule cancelled";
    throw new BusError("conflict", "cannot cancel the event: it has already been published or cancelled");
  };
  const due = action.isDone
    ? "never"
    : time && `${formatFullTime(time)} (${formatRelativeTime(time, currentTime.value)})`;
  const times = cron === undefined ? { ...due && { due } } : { schedule: `${cron} (${tz})`, "next run": due };
  const facts = { ...times, ...key && { key }, id };
  return (
    <Dialog id="scheduled-event" title={topic} onClose={() => navigate({ scheduled: undefined })}>
      <div class="detail">
        <DescriptionList facts={[...Object.entries(facts), ...Object.entries(lastSeen.current?.headers ?? {})]} />
        <p class="line">
          {!action.isDone && (
            <ActionButton
              class="bad tools"
              action={action}
              task={{ goal: "cancel the event", run: cancel }}
              isDisabled={event === undefined}
            >
              {cron === undefined ? "Cancel event" : "Cancel all future runs"}
            </ActionButton>
          )}
        </p>
        <Confirmation id="scheduled-outcome" action={action} />
        {lastSeen.current && <Payload payload={lastSeen.current.payload} />}
      </div>
      <LoadNote id="scheduled-event-note" isLoading={value === undefined} error={error}>
        {value === "gone" && !action.isDone && GONE}
      </LoadNote>
    </Dialog>
  );
}

function createQuestion(topic: string, cron: string | undefined): Question {
  const answer = cron === undefined ? "Cancel 1 delayed event" : "Cancel 1 schedule";
  const consequence = cron === undefined
    ? "The event will not be published, and its payload is lost."
    : `None of its future runs (${cron}) will be published, and its payload is lost.`;
  return { title: `${answer} of ${topic}?`, consequence, answer };
}

async function readEvent(id: string, summary: DelayedSummary | undefined) {
  const event = await connection.later.read(id);
  if (event === undefined) return "gone";
  const { topic, time, payload, headers } = event;
  const { key, cron, tz } = summary ?? await findRecurringEvent(id, topic) ?? {};
  return {
    topic,
    time,
    key,
    cron,
    tz,
    headers,
    payload: formatFullPayload(formatEnvelope({ topic, payload, headers })),
  };
}

/** Looks an event up in the hub's list, since only the list has schedules. */
async function findRecurringEvent(id: string, topic: string): Promise<DelayedSummary | undefined> {
  for (let offset = 0;; offset += PAGE_SIZE) {
    const { events } = await connection.later.listPage({ kind: "recurring", topic, offset, limit: PAGE_SIZE });
    const found = events.find((event) => event.id === id);
    if (found !== undefined || events.length < PAGE_SIZE) return found;
  }
}

/**
 * The dialog of one delayed or recurring event: its schedule, its headers and its payload, and a button to cancel it.
 *
 * @module
 */
import { useState } from "preact/hooks";
import { errorMessage } from "../../platform/runtime/errors.ts";
import type { DelayedSummary } from "../../protocols/hub/delayed_page.ts";
import { formatEnvelope } from "../../protocols/hub/envelope.ts";
import { Payload } from "../events/detail.tsx";
import { formatFullPayload } from "../events/payload.ts";
import { formatFullTime, formatRelativeTime } from "../format.ts";
import { usePoll } from "../poll.ts";
import { connection, currentTime } from "../state.ts";
import { Button, DescriptionList, Dialog } from "../widgets/controls.tsx";

/** Time between two requests for the event, in milliseconds. It may be published or replaced meanwhile. */
const POLL_INTERVAL_MS = 3000;

/** The dialog. It closes once the user has cancelled the event. */
export function EventDialog({ summary, onClose }: { summary: DelayedSummary; onClose(): void }) {
  const { id, topic, cron, tz } = summary;
  const { value, error } = usePoll(() => readEvent(id), (event) => event === "gone" ? Infinity : POLL_INTERVAL_MS);
  const [cancelError, setCancelError] = useState<string>();
  const cancel = async () => {
    try {
      if (await connection.later.cancel(id)) onClose();
      else setCancelError("Too late: the event is due, or was cancelled before.");
    } catch (error) {
      setCancelError(errorMessage(error));
    }
  };
  const event = value === "gone" ? undefined : value;
  const problem = cancelError ?? (value === "gone" ? "The event has been published or cancelled." : error);
  const { time } = event ?? summary;
  const due = `${formatFullTime(time)} (${formatRelativeTime(time, currentTime.value)})`;
  const facts = cron === undefined ? { due, id } : { schedule: `${cron} (${tz})`, "next run": due, id };
  return (
    <Dialog id="scheduled-event" title={topic} onClose={onClose}>
      <div class="detail">
        <DescriptionList facts={[...Object.entries(facts), ...Object.entries(event?.headers ?? {})]} />
        <p class="line">
          {value !== "gone" && (
            <Button class="bad" onClick={cancel}>
              {cron === undefined ? "Cancel event" : "Cancel all future runs"}
            </Button>
          )}
          <span class="warn" role="status">{problem}</span>
        </p>
        {event && <Payload payload={event.payload} />}
      </div>
    </Dialog>
  );
}

async function readEvent(id: string) {
  const event = await connection.later.read(id);
  if (event === undefined) return "gone";
  const { topic, payload, time, headers } = event;
  return { time, headers, payload: formatFullPayload(formatEnvelope({ topic, payload, headers })) };
}

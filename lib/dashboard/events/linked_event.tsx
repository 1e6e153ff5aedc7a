/**
 * The dialog of the event that a link names.
 *
 * @module
 */
import { isExpired } from "../../core/event/headers.ts";
import { usePoll } from "../poll.ts";
import { connection, currentTime } from "../state.ts";
import { LoadNote } from "../status.tsx";
import { Dialog } from "../widgets/dialog.tsx";
import { EventDetail } from "./detail.tsx";
import type { PageEvent } from "./ring.ts";
import { topicRefusal } from "./state.ts";
import { navigate, view } from "./view.ts";

/** The dialog, if the URL names an event. */
export function LinkedEvent() {
  const { event: id } = view.value;
  return id === undefined ? null : <EventDialog key={id} id={id} />;
}

function EventDialog({ id }: { id: string }) {
  const { topic, since } = view.value;
  const { value, error } = usePoll((signal) => findEvent(id, topic, since, signal), () => Infinity);
  // Renders again each second, until the event has expired.
  const hasExpired = value?.event?.deadline !== undefined && currentTime.value && isExpired(value.event);
  const event = hasExpired ? undefined : value?.event;
  return (
    <Dialog id="linked-event" title={topic ?? "Event"} onClose={() => navigate({ event: undefined })}>
      {event && <EventDetail event={event} />}
      <LoadNote id="linked-event-note" isLoading={value === undefined} error={topicRefusal.value ?? error}>
        {event === undefined && "This event is not on the bus: it was removed, or it has expired."}
      </LoadNote>
    </Dialog>
  );
}

/** A bus cannot look up an id, so the link has the event's topic and time, too. */
async function findEvent(id: string, topic = ">", since: string | undefined, signal: AbortSignal) {
  let event: PageEvent | undefined;
  await connection.read({ filters: [topic], from: since === undefined ? "start" : { since } }, (candidate) => {
    if (candidate.id === id) event = candidate;
    return event === undefined;
  }, signal);
  return { event };
}

/** Compares the histories of a cluster's clients with the events that its stream holds at the end. */
import { parseEventId, parsePosition } from "../../lib/backends/nats/event_id.ts";
import type { History, RecordedEvent } from "./clients.ts";

/** All observations of one run. */
export interface Observations {
  readonly stored: readonly RecordedEvent[];
  readonly publishers: readonly History[];
  readonly subscribers: readonly History[];
}

/** Returns the violations of each guarantee. */
export function findViolations({ stored, publishers, subscribers }: Observations): Record<string, string[]> {
  const payloads = new Map(stored.map(({ id, payload }) => [id, payload]));
  const copies = Map.groupBy(stored, ({ payload }) => payload);
  return {
    "acknowledged events lost": collectViolations(
      publishers,
      ({ events }) => events.filter(({ id, payload }) => payloads.get(id) !== payload),
    ),
    "acknowledged events reordered": collectViolations(publishers, findOutOfOrder),
    "events stored twice": [...copies].filter(([, { length }]) => length > 1).map(([payload]) => payload),
    "deliveries missed": collectViolations(subscribers, ({ events }) => {
      const received = new Map(events.map(({ id, payload }) => [id, payload]));
      return stored.filter(({ id, payload }) => received.get(id) !== payload);
    }),
    "deliveries repeated or reordered": collectViolations(subscribers, findOutOfOrder),
    // No event is ever removed, so each gap is false.
    "false gaps": collectViolations(subscribers, ({ gaps }) => gaps),
    "cursors gone back": collectViolations(subscribers, ({ positions }) => {
      const offsets = positions.map((position) => parsePosition(position).passed);
      return positions.filter((_, index) => index > 0 && offsets[index] < offsets[index - 1]);
    }),
  };
}

function collectViolations(histories: readonly History[], find: (history: History) => readonly unknown[]): string[] {
  return histories.flatMap((history) =>
    find(history).map((violation) => `${history.name}: ${JSON.stringify(violation)}`)
  );
}

/** Returns the pairs of neighbours whose second event is not later in the stream. */
function findOutOfOrder({ events }: History): RecordedEvent[][] {
  return events.slice(1).map((event, index) => [events[index], event])
    .filter(([first, second]) => parseEventId(second.id).sequence <= parseEventId(first.id).sequence);
}

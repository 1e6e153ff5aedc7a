/**
 * Searches a stream for the time of an event, at which a subscription or a work group begins.
 *
 * @module
 */
import { parseEventId } from "../event_id.ts";
import type { MovedLog } from "../move/moved_log.ts";
import { StreamReplay } from "./replay.ts";
import type { ConsumerStart, Stream } from "./stream.ts";

/**
 * A search for a time begins this many events before the sequence that NATS finds for it: a publisher may have dated
 * its events later than NATS stored them. NATS sends the headers of these events in some 10 ms.
 */
const LOOKBACK_EVENTS = 1000;

/**
 * Returns the sequence before the first event that is dated at a time or later; `last` if there is none. If the clock
 * of a publisher is ahead, this may miss those of its events that NATS stored {@linkcode LOOKBACK_EVENTS} events
 * earlier.
 *
 * @param moved the log of the bus that has moved into the stream
 */
export async function findSequenceBeforeTime(
  stream: Stream,
  moved: MovedLog | undefined,
  since: string,
  last: number,
  signal: AbortSignal,
): Promise<number> {
  const searchAfter = (after: number) => findSequenceBefore(replayHeaders(stream, { after }, signal), last, since);
  const movedStart = await moved?.findStart(since, signal) ?? 0;
  if (movedStart < (moved?.end.last ?? 0)) return await searchAfter(movedStart);
  using replay = replayHeaders(stream, { since }, signal);
  const start = Math.max(movedStart, await replay.findStartSequence());
  for (let lookback = LOOKBACK_EVENTS;; lookback *= 8) {
    const after = Math.max(0, start - lookback);
    const found = await searchAfter(after);
    // If even the first event searched matches, earlier ones may match, too: the clock of the server is behind.
    if (found > after || after === 0) return found;
  }
}

/** Returns the sequence before a replay's first event, or its first from a time on; `last` if it has none up to there. */
export async function findSequenceBefore(replay: StreamReplay, last: number, since = ""): Promise<number> {
  for await (const events of replay.readEvents(last)) {
    const first = events.find(({ time }) => time >= since);
    if (first !== undefined) return parseEventId(first.id).sequence - 1;
  }
  return last;
}

/**
 * Replays only the headers of events. A search by time reads all subjects, since NATS takes long to count the events of
 * some.
 */
export function replayHeaders(
  stream: Stream,
  from: ConsumerStart,
  signal: AbortSignal,
  filters: readonly string[] = [">"],
): StreamReplay {
  return new StreamReplay(stream, stream.toFilterSubjects(filters), from, { headersOnly: true, signal });
}

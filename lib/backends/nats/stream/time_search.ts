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

/** Maximum number of events after a consumer's start for which NATS counts those of a wildcard quickly. */
const MAX_COUNTED_EVENTS = 20_000;

/** A search for the first event from a time on. */
export interface TimeSearch {
  readonly since: string;
  /** The last sequence to search. */
  readonly last: number;
  /** The search may skip the events of other topics. `@default {[">"]}` */
  readonly filters?: readonly string[];
  readonly signal: AbortSignal;
}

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
  { since, last, filters = [">"], signal }: TimeSearch,
): Promise<number> {
  const hasWildcard = stream.toFilterSubjects(filters).some((subject) => /[*>]/.test(subject));
  const searchAfter = (after: number) => {
    const searched = hasWildcard && last - after > MAX_COUNTED_EVENTS ? undefined : filters;
    return findSequenceBefore(replayHeaders(stream, { after }, signal, searched), last, since);
  };
  const movedStart = await moved?.findStart(since, signal) ?? 0;
  if (movedStart < (moved?.end.last ?? 0)) return await searchAfter(movedStart);
  using replay = replayHeaders(stream, { since }, signal);
  const start = Math.max(movedStart, await replay.findStartSequence());
  replay.close();
  for (let lookback = LOOKBACK_EVENTS;; lookback *= 8) {
    const after = Math.max(0, start - lookback);
    // If even the event at that start is dated late enough, earlier ones may be, too: the server's clock is behind.
    const isAlreadySince = after > 0 &&
      await findSequenceBefore(replayHeaders(stream, { after }, signal), after + 1, since) === after;
    if (!isAlreadySince) return await searchAfter(after);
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

/** Replays only the headers of events. */
export function replayHeaders(
  stream: Stream,
  from: ConsumerStart,
  signal: AbortSignal | undefined,
  filters: readonly string[] = [">"],
): StreamReplay {
  return new StreamReplay(stream, stream.toFilterSubjects(filters), from, { headersOnly: true, signal });
}

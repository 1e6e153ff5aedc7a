/**
 * Finds where a subscription begins in a stream.
 *
 * @module
 */
import type { GapError } from "../../../bus/errors.ts";
import type { BusEvent } from "../../../bus/event/event.ts";
import { millisecondsOf, timeAt } from "../../../bus/event/time.ts";
import type { Position, StartPosition } from "../../../bus/position/position.ts";
import { formatEventId, parseEventId, parsePosition } from "../event_id.ts";
import { PATIENCE_MS } from "../publisher.ts";
import { hasOtherEvent, removedGap, replacedGap } from "./gap.ts";
import { StreamReplay } from "./replay.ts";
import type { ConsumerStart, Stream, StreamReader } from "./stream.ts";

/** Where a subscription begins. */
export interface StreamStart {
  /** The sequence of the event before the first one to deliver. */
  readonly after: number;
  /** Removed events, to report before all others. */
  readonly gap?: GapError;
  /** Whether to skip an event after that sequence, although it matches. */
  readonly isSkipped?: (event: BusEvent) => boolean;
}

/** The present state of a stream. */
export interface StreamPresent {
  /** The sequence of the last event. */
  readonly reached: number;
  /** Whether the events after a sequence are in memory, so that none can have been removed. */
  readonly isRecent: (sequence: number) => boolean;
  /** Where the subscription ends, or its stored events do. */
  readonly end: StoredEnd;
}

/**
 * Returns where a subscription begins.
 *
 * @param reader the stream, and the events that the subscription wants of it
 * @param from as the options of the subscription have it
 * @param present the present state of the stream
 */
export async function streamStart(
  reader: StreamReader,
  from: Exclude<StartPosition, "latest" | "retained">,
  { reached, isRecent, end }: StreamPresent,
): Promise<StreamStart> {
  const { stream, isWanted } = reader;
  if (from === "now") return { after: reached };
  if (typeof from === "object" && "after" in from) return await resumeAt(from.after, reader, isRecent);
  if (typeof from === "object" && "last" in from) {
    return { after: from.last === 0 ? reached : await sequenceBeforeLast(reader, from.last, end) };
  }
  if (typeof from === "object" && "since" in from) {
    const { since } = from;
    const after = await sequenceSince(stream, since, reached);
    const isSkipped = ({ id, time }: BusEvent) => time < since && parseEventId(id).sequence <= reached;
    return { after, isSkipped };
  }
  // Events that were removed before the first stored one are no gap for this subscription.
  const { first } = await stream.insist(() => stream.info(), isWanted);
  return { after: first - 1 };
}

/** Resumes at a position, or after an event. */
async function resumeAt(
  position: Position,
  { stream, isWanted }: StreamReader,
  isRecent: StreamPresent["isRecent"],
): Promise<StreamStart> {
  const { sequence, streamId, time, passed } = parsePosition(position);
  const isOurs = streamId === stream.id;
  const isOther = isOurs && time !== undefined && await hasOtherEvent(stream, { sequence, time });
  if (isOurs && !isOther && isRecent(sequence)) return { after: sequence };
  const state = await stream.insist(() => stream.info(), isWanted);
  const removed = state.first - 1;
  if (!isOurs || isOther || sequence > state.last) {
    const after = isOurs ? Math.min(sequence, state.last) : removed;
    return { after, gap: replacedGap(stream, state, formatEventId({ sequence, streamId })) };
  }
  // Read passed events again while they are there. After a power cut, others may have their numbers.
  if (sequence >= removed) return { after: sequence };
  if (passed >= removed && passed <= state.last) return { after: passed };
  return { after: removed, gap: removedGap(stream, { after: sequence, until: removed, time: state.firstTime }) };
}

/** Number of events in the first part. */
const FIRST_LOOK = 256;
/** Growth from one part to the next. */
const GROWTH = 4;

/** The end of the stored events that a reader wants. */
export interface StoredEnd {
  /** The time before which its events are dated. `@default any time` */
  readonly before?: string;
  /** The sequence after which there are no such events. `@default that of the last stored event` */
  readonly sequence?: number;
}

/**
 * Returns the sequence of the event before the last few that match.
 *
 * JetStream cannot be asked for them. So the stream is read backwards, in growing parts without payloads, and only as
 * far as needed.
 *
 * @param reader the stream, and the events that the reader wants of it
 * @param count number of matching events, at least 1
 * @param end where the events end
 * @returns the sequence to begin after
 */
async function sequenceBeforeLast(reader: StreamReader, count: number, end: StoredEnd): Promise<number> {
  const { stream, filters, matches, isWanted } = reader;
  const { first, last: lastStored } = await stream.insist(() => stream.info(), isWanted);
  const { before, sequence: last = lastStored } = end;
  const isCounted = ({ topic, time }: BusEvent) => matches(topic) && !(before !== undefined && time >= before);
  const subjects = stream.subjectsOf(filters);
  for (let look = Math.max(FIRST_LOOK, count);; look *= GROWTH) {
    const after = Math.max(first - 1, last - look);
    const isAll = after <= first - 1;
    const replay = new StreamReplay(stream, subjects, { after }, true);
    try {
      // The subjects may match more events than the filters do, but not fewer.
      if (!isAll && await replay.pending() < count) continue;
      const found: number[] = [];
      for (let isLast = false; !isLast;) {
        const batch = await replay.read(last);
        isLast = batch.isLast;
        for (const arrival of batch.arrivals) {
          if (!(arrival instanceof Error) && isCounted(arrival)) found.push(parseEventId(arrival.id).sequence);
        }
        if (found.length > 2 * count) found.splice(0, found.length - count);
      }
      if (found.length >= count) return found[found.length - count] - 1;
      if (isAll) return after;
    } finally {
      replay.close();
    }
  }
}

// Finds events in a stream by their times. A stream has its events in the order in which NATS stored them, and NATS can
// search it for the time when it stored an event. The event has the time of its publisher, which may differ: the
// publisher's clock may be ahead, or the event may have been queued while NATS was away.

/**
 * A search for a time begins this many events before the place that NATS finds for it: a publisher may have dated its
 * events later than NATS stored them. NATS sends the headers of these events in some 10 ms.
 */
const NEAR_EVENTS = 1000;

/** Assumed maximum difference between the clocks of a publisher and the server, in milliseconds. */
const CLOCK_TOLERANCE_MS = 2000;

/**
 * Returns the sequence of the event before the first one dated at a time or later. If the clock of a publisher is
 * ahead, this may miss its first events: those that NATS stored more than {@linkcode NEAR_EVENTS} events earlier.
 *
 * @param stream the stream
 * @param since the time, as events have it
 * @param last the sequence of the last event to look at
 * @returns the sequence to begin after; `last` if no event is dated so
 */
async function sequenceSince(stream: Stream, since: string, last: number): Promise<number> {
  const replay = new StreamReplay(stream, allOf(stream), { since }, true);
  try {
    const start = await replay.start();
    for (let near = NEAR_EVENTS;; near *= 8) {
      const after = Math.max(0, start - near);
      const found = await sequenceBefore(stream, { after }, last, ({ time }) => time >= since);
      // If even the first event searched matches, earlier ones may match, too: the clock of the server is behind.
      if (found > after || after === 0) return found;
    }
  } finally {
    replay.close();
  }
}

/**
 * Finds the last event that is dated before a time. Returns its sequence or a later one.
 *
 * @param stream the stream
 * @param before the time, as events have it
 * @param last the sequence of the last event of the stream
 */
export async function sequenceUntilTime(stream: Stream, before: string, last: number): Promise<number> {
  const stored = millisecondsOf(before) + PATIENCE_MS + CLOCK_TOLERANCE_MS;
  if (stored >= Date.now()) return last;
  return await sequenceBefore(stream, { since: timeAt(Math.max(0, stored)) }, last, () => true);
}

/**
 * Returns the sequence of the event before the first wanted one.
 *
 * @param stream the stream
 * @param from where to begin
 * @param last the sequence of the last event to look at
 * @param isWanted is given events without their payloads
 * @returns `last` if none is wanted
 */
async function sequenceBefore(
  stream: Stream,
  from: ConsumerStart,
  last: number,
  isWanted: (event: BusEvent) => boolean,
): Promise<number> {
  const replay = new StreamReplay(stream, allOf(stream), from, true);
  try {
    for (;;) {
      const { arrivals, isLast } = await replay.read(last);
      const first = arrivals.find((arrival) => !(arrival instanceof Error) && isWanted(arrival));
      if (first !== undefined && !(first instanceof Error)) return parseEventId(first.id).sequence - 1;
      if (isLast) return last;
    }
  } finally {
    replay.close();
  }
}

/** All events are searched, since NATS takes long to count those of a subject. */
function allOf({ prefix }: Stream): string[] {
  return [`${prefix}.>`];
}

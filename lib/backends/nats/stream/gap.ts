/**
 * The gaps among the events of a NATS stream that has removed some, or was replaced.
 *
 * @module
 */
import type { Entry, Page } from "../../../core/bus/subscription/log.ts";
import { GapError } from "../../../core/event/errors.ts";
import type { RawEvent } from "../../../core/event/event.ts";
import { formatTime } from "../../../platform/time/clock.ts";
import { createOffset, formatEventId, type Offset, parseEventId } from "../event_id.ts";
import { isMarker, toEventOffset } from "../message.ts";
import { compileRange, mayIncludeSubject, type PurgedRange, type Purges } from "./purges.ts";
import type { Stream, StreamState } from "./stream.ts";

/** Removed events of a stream. */
export interface RemovedRange {
  /** The sequence of the event before the range; 0 if there is none. */
  readonly after: number;
  /** The sequence of the last removed event. */
  readonly until: number;
  /** The time of the last removed event, or that of the next event. */
  readonly time: string;
}

/** A jump in the sequence of the received events: the stream may have removed those between two others. */
export interface SequenceJump {
  /** The index of the event after the jump. */
  readonly at: number;
  readonly after: number;
  readonly before: number;
}

/**
 * Inserts one gap for the events that a stream has removed in some jumps. It removes its oldest events. So if there is
 * a gap in any jump, there is one in the first.
 *
 * @param jumps the jumps in sequence order
 * @param state the events that the stream holds, as it reported after the jumps
 */
export function insertGap(
  stream: Stream,
  arrivals: readonly (RawEvent | GapError)[],
  jumps: readonly SequenceJump[],
  { first, firstTime: time }: StreamState,
): readonly (RawEvent | GapError)[] {
  const last = jumps.findLast(({ after }) => after < first - 1);
  if (last === undefined) return arrivals;
  const [{ at, after }] = jumps;
  return arrivals.toSpliced(at, 0, createRemovedGap(stream, { after, until: Math.min(first, last.before) - 1, time }));
}

/** Returns the highest sequence that a stream is known to have removed. */
export function findLastRemoved({ first, last, purges }: StreamState): number {
  return Math.max(first - 1, ...purges.ranges.map(({ until }) => Math.min(until, last)));
}

/** The result of a read after an offset. */
interface ReadResult {
  /** The subjects of the reader. */
  readonly subjects: readonly string[];
  readonly arrivals: readonly (RawEvent | GapError)[];
  /** The sequence up to which the stream has no other events for the reader; by default, that of the last arrival. */
  readonly scannedSequence?: number;
  /** The purges of the stream after the read; `undefined` if the read cannot have missed an event. */
  readonly purges?: Purges;
}

/**
 * Converts the result of a read to a page. The page begins with a gap if a new purge has removed events of the reader
 * anywhere after the offset. A later gap would not reach a reader that stops early.
 */
export function toPage(stream: Stream, offset: Offset, result: ReadResult): Page<Offset> {
  const { subjects, arrivals, scannedSequence = 0, purges = offset.purges } = result;
  const ranges = purges?.ranges.filter(({ until }) => until > offset.passed) ?? [];
  const start = { ...offset, purges };
  const isPurged = compilePurgeTest(stream, ranges);
  const remaining = arrivals.filter((arrival) =>
    arrival instanceof GapError || !(isMarker(arrival) || isPurged(arrival))
  );
  const { entries, reached } = assignOffsets(start, remaining, scannedSequence);
  const [missed] = ranges
    .filter(({ version }) => version > (offset.purges?.version ?? 0))
    .filter((range) => subjects.some((subject) => mayIncludeSubject(range, subject)))
    .sort((a, b) => b.until - a.until);
  if (missed === undefined) return { entries, reached };
  const time = formatTime(BigInt(missed.storedAt));
  const content = createRemovedGap(stream, { after: offset.sequence, until: missed.until, time });
  // The purge may have removed the first events of the stream, too. This gap includes theirs.
  const [first, ...others] = entries;
  if (first?.content instanceof GapError) return { entries: [{ offset: first.offset, content }, ...others], reached };
  return { entries: [{ offset: start, content }, ...entries], reached };
}

/** Returns a test whether a purge includes an event. After a power cut, a new one can have the same sequence. */
function compilePurgeTest({ prefix }: Stream, ranges: readonly PurgedRange[]): (event: RawEvent) => boolean {
  const compiled = ranges.map((range) => ({ ...range, matches: compileRange(range, prefix) }));
  return (event) =>
    compiled.some(({ matches, until, storedAt }) => {
      const offset = toEventOffset(event);
      return offset.sequence <= until && BigInt(offset.storedAt ?? 0) <= BigInt(storedAt) && matches(event.topic);
    });
}

/** Assigns offsets to the events and gaps that follow an offset. */
function assignOffsets(offset: Offset, arrivals: ReadResult["arrivals"], scannedSequence: number): Page<Offset> {
  const { purges } = offset;
  const entries: Entry<Offset>[] = [];
  for (const content of arrivals) {
    if (content instanceof GapError) {
      const { sequence, streamId } = parseEventId(content.until.id);
      if (sequence > offset.passed) offset = { ...createOffset(streamId, sequence), purges };
    } else {
      const next = { ...toEventOffset(content), purges };
      const passed = next.sequence - 1;
      // A subscriber that stops before this event gets no gap when the stream removes the unwanted ones.
      if (passed > offset.passed) entries.push({ offset: { ...offset, passed }, content: undefined });
      offset = next;
    }
    entries.push({ offset, content });
  }
  return { entries, reached: scannedSequence > offset.passed ? { ...offset, passed: scannedSequence } : offset };
}

/** Returns the error for events that a stream has removed before a subscriber received them. */
export function createRemovedGap(stream: Stream, { after, until, time }: RemovedRange): GapError {
  return new GapError(stream.connection.address, {
    after: after === 0 ? undefined : formatEventId({ sequence: after, streamId: stream.id }),
    until: { id: formatEventId({ sequence: until, streamId: stream.id }), time },
  });
}

/**
 * Returns the error for the id of an event that is not in this stream: it is from another one, or the stream has lost
 * its last events.
 *
 * @param state the stream's current range of events
 * @param id the event to resume after
 */
export function createReplacedGap(stream: Stream, { first, firstTime }: StreamState, id: string): GapError {
  return new GapError(stream.connection.address, {
    after: id,
    until: { id: formatEventId({ sequence: first - 1, streamId: stream.id }), time: firstTime },
    reason: `the event ${JSON.stringify(id)} is not in the stream, ` +
      "which was created again or has lost events since: events after it may have been missed",
  });
}

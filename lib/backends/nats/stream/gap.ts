/**
 * The gap errors of a NATS stream that has removed events or was replaced.
 *
 * @module
 */
import { GapError } from "../../../bus/errors.ts";
import { formatEventId } from "../event_id.ts";
import { storedEvent } from "../message.ts";
import type { Stream, StreamState } from "./stream.ts";

/** Removed events of a stream. */
export interface Removed {
  /** The sequence of the event before them; 0 if there is none. */
  readonly after: number;
  /** The sequence of the last of them. */
  readonly until: number;
  /** The time of the last of them, or that of the next event. */
  readonly time: string;
}

/** A jump in the sequence of the received events: the stream may have removed those between two others. */
export interface Jump {
  readonly after: number;
  readonly before: number;
}

/**
 * Finds out which events a stream has removed in some jumps. It removes its oldest events. So if there is a gap in any
 * jump, there is one in the first.
 *
 * @param jumps in order
 * @param state the events that the stream holds
 * @returns one gap for all jumps; `undefined` if all of their events are there, or had other topics
 */
export function removedIn(jumps: readonly Jump[], { first, firstTime }: StreamState): Removed | undefined {
  const last = jumps.findLast(({ after }) => after < first - 1);
  return last && { after: jumps[0].after, until: Math.min(first, last.before) - 1, time: firstTime };
}

/**
 * Returns the error for events that a stream has removed before a subscriber received them.
 *
 * @param stream the stream
 * @param removed the events
 */
export function removedGap(stream: Stream, { after, until, time }: Removed): GapError {
  return new GapError(stream.connection.address, {
    after: after === 0 ? undefined : formatEventId({ sequence: after, streamId: stream.id }),
    until: { id: formatEventId({ sequence: until, streamId: stream.id }), time },
  });
}

/**
 * Returns the error for the id of an event that is not in this stream: it is from another one, or the stream has lost
 * its last events.
 *
 * @param stream the stream
 * @param state the events that it holds
 * @param id the event to resume after
 */
export function replacedGap(stream: Stream, { first, firstTime }: StreamState, id: string): GapError {
  const gap = new GapError(stream.connection.address, {
    after: id,
    until: { id: formatEventId({ sequence: first - 1, streamId: stream.id }), time: firstTime },
  });
  gap.message =
    `${stream.connection.address}: the event ${JSON.stringify(id)} is not in the stream ${
      JSON.stringify(stream.name)
    }, ` +
    "which was created again or has lost events since: events after it may have been missed";
  return gap;
}

/** An event that a subscriber has received. */
export interface ReceivedEvent {
  /** Its number in the stream. */
  readonly sequence: number;
  /** Its time, as events have it. */
  readonly time: string;
}

/**
 * Whether a stream has another event than the one that a subscriber has received with the same number. After a power
 * cut, a server may have lost the last events, and gives their numbers to new ones.
 *
 * @returns `false`, too, if the event was removed, or the server does not answer the question
 */
export async function hasOtherEvent(stream: Stream, { sequence, time }: ReceivedEvent): Promise<boolean> {
  const event = await storedEvent(stream, { seq: sequence }).catch(() => undefined);
  return event !== undefined && event.time !== time;
}

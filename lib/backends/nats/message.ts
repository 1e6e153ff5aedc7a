/**
 * Converts NATS messages to events. A payload is a part of a chunk that was read from the server, and keeps the whole
 * chunk in memory. Code that keeps many events for long should copy their payloads.
 *
 * @module
 */
import { BusEvent, unmarkedId } from "../../event/event.ts";
import { type Clock, formatTime } from "../../time/clock.ts";
import { formatEventId, normalTime } from "./event_id.ts";
import { type HeaderLine, headersOf, headersOfStored, ORIGINAL, readHeaders, valueOf } from "./headers.ts";
import type { Msg } from "./library.ts";
import type { Stream } from "./stream/stream.ts";
import { topicOfSubject } from "./subject.ts";

/** The subjects of the copies of retained events begin with this. A copy has the id and the time of its event. */
const RETAINED_PREFIX = "_ollie.retained.";

/** An event of a stream, with its position. */
export interface StreamMessage {
  /** Its number in the stream. */
  readonly sequence: number;
  /** Its number among the events that the consumer has delivered, from 1. */
  readonly delivered: number;
  /** How many times the consumer has delivered this event, from 1. */
  readonly deliveries: number;
  /** Number of events that the consumer had yet to deliver after it. */
  readonly pending: number;
  /** The event. */
  readonly event: BusEvent;
}

/**
 * Converts a message from a consumer.
 *
 * @returns `undefined` for a status message, which has no event
 */
export function readMessage(stream: Stream, message: Msg): StreamMessage | undefined {
  // $JS.ACK.STREAM.CONSUMER.DELIVERIES.SEQUENCE.DELIVERED.TIME.PENDING, or with DOMAIN.ACCOUNT before STREAM and more
  // at the end.
  const words = message.reply?.split(".") ?? [];
  if (words[1] !== "ACK") return undefined;
  const at = words.length === 9 ? 5 : 7;
  const sequence = Number(words[at]);
  return {
    sequence,
    delivered: Number(words[at + 1]),
    deliveries: Number(words[at - 1]),
    pending: Number(words[at + 3]),
    event: eventOf(stream, message, {
      lines: headersOf(message),
      sequence,
      stored: () => formatTime(BigInt(words[at + 2])),
    }),
  };
}

/**
 * Fetches one event from a stream.
 *
 * @param stream the stream
 * @param query the sequence of the event; or a subject, for its last event; or a sequence and a subject, for the first
 * event of the subject from that sequence on
 * @returns `undefined` if there is none
 * @throws {Error} If the request fails.
 */
export async function storedEvent(
  stream: Stream,
  query: { readonly seq: number; readonly next_by_subj?: string } | { readonly last_by_subj: string },
): Promise<BusEvent | undefined> {
  const message = await stream.manager.streams.getMessage(stream.name, query);
  if (message === null) return undefined;
  const { seq, timestamp } = message;
  const lines = headersOfStored(message);
  return eventOf(stream, message, { lines, sequence: seq, stored: () => normalTime(timestamp) });
}

/** Returns the event of a message. If its publisher has not dated it, the time when it was stored counts. */
function eventOf(
  stream: Stream,
  message: Pick<Msg, "data" | "subject">,
  { lines, sequence, stored }: {
    readonly lines: readonly HeaderLine[];
    readonly sequence: number;
    readonly stored: () => string;
  },
): BusEvent {
  const { time: ownTime = stored(), originalTime, via, headers } = readHeaders(lines);
  const original = stream.prefix.startsWith(RETAINED_PREFIX) ? valueOf(lines, ORIGINAL) : undefined;
  const [id = formatEventId({ sequence, streamId: stream.id }), time = ownTime] = original?.split(" ") ?? [];
  return new BusEvent({
    id,
    time,
    topic: topicOfSubject(stream.prefix, message.subject),
    payload: message.data,
    originalTime,
    via,
    headers,
  });
}

/**
 * Converts a message from a server without a stream. If the publisher has not dated it, the time of receipt counts.
 *
 * @param prefix the prefix of the bus's subjects
 * @param clock never returns the same time twice
 */
export function readLiveMessage(prefix: string, message: Msg, clock: Clock): BusEvent {
  const { messageId, time = formatTime(clock()), originalTime, via, headers } = readHeaders(headersOf(message));
  return new BusEvent({
    id: messageId ?? unmarkedId(time),
    time,
    topic: topicOfSubject(prefix, message.subject),
    payload: message.data,
    originalTime,
    via,
    headers,
  });
}

/**
 * Checks the options of a published event.
 *
 * @module
 */
import type { PublishOptions } from "../bus.ts";
import { RefusedEventError } from "../errors.ts";
import { checkedHeaders } from "./headers.ts";
import { canonicalTime, dueTime } from "./parse_time.ts";

/**
 * Checks headers and times.
 *
 * @param topic the event's topic, for the error
 * @param options of the event
 * @returns the options, with names of headers in lower case and times as in events. Without `due` if that time has
 * passed
 * @throws {RefusedEventError} If a header cannot be sent, or a time is invalid.
 */
export function checkedPublishOptions(topic: string, options: PublishOptions): PublishOptions {
  const { headers, time, due } = options;
  if (headers === undefined && time === undefined && due === undefined) return options;
  const originalTime = time === undefined ? undefined : canonicalTime(time);
  if (time !== undefined && originalTime === undefined) {
    throw new RefusedEventError(`cannot publish ${JSON.stringify(topic)}: ${JSON.stringify(time)} is not a time`);
  }
  return { ...options, headers: checkedHeaders(topic, headers), time: originalTime, due: dueTime(topic, options) };
}

/**
 * Time in which an event with a deduplication id is published once, in seconds. Two minutes are the default of
 * JetStream, too. Senders of webhooks retry for a little more than three days.
 */
export const WINDOW_SECONDS = { minutes: 120, days: 4 * 24 * 60 * 60 } as const;

/** Maximum characters. A bus may keep the text for minutes, or as a header of the event. */
export const MAX_DEDUPLICATION_CHARACTERS = 1000;

/**
 * Whether a value from another process is a valid deduplication id.
 *
 * @param value any value
 */
export function isDeduplicationId(value: unknown): value is string {
  return typeof value === "string" && value !== "" && value.length <= MAX_DEDUPLICATION_CHARACTERS &&
    value.isWellFormed();
}

/**
 * Checks the options of a published event.
 *
 * @module
 */
import { RefusedEventError } from "../../errors/bus_error.ts";
import { checkedHeaders } from "../../event/headers.ts";
import { timeAt } from "../../time/clock.ts";
import { canonicalTime } from "../../time/parse.ts";
import type { PublishOptions } from "../bus.ts";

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

/**
 * Returns when an event is due.
 *
 * @param topic the event's topic, for the error
 * @param options of the event
 * @returns in the form of `formatTime`; `undefined` if the event is to be published now
 * @throws {RefusedEventError} If `due` is not a time, or another option does not go with it.
 */
export function dueTime(topic: string, { due, time, deduplicationId }: PublishOptions): string | undefined {
  if (due === undefined) return undefined;
  const refused = (reason: string) => new RefusedEventError(`cannot publish ${JSON.stringify(topic)} later: ${reason}`);
  if (time !== undefined) {
    throw refused('the option "time" is for copies of earlier events; leave out one of due and time');
  }
  if (deduplicationId !== undefined) {
    throw refused("a deduplication id is remembered for two minutes only; leave out the id or the due time");
  }
  const canonical = canonicalTime(due);
  if (canonical === undefined) {
    throw refused(`${JSON.stringify(due)} is not a time; write one such as 2026-12-24T18:00Z`);
  }
  return canonical > timeAt(Date.now()) ? canonical : undefined;
}

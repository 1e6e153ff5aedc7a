/**
 * Recurring events: delayed events that a bus publishes at each time of a cron expression. This module checks their
 * options and names them, in the same way for each backend.
 *
 * @module
 */
import { encodeBase64 } from "../../../platform/encoding/base64.ts";
import { encodeHex } from "../../../platform/encoding/bytes.ts";
import { type ErrorCode, RefusedEventError } from "../../../platform/errors/bus_error.ts";
import { getLocalTimeZone } from "../../../platform/time/parse.ts";
import type { PublishOptions } from "../bus.ts";

/** When an event recurs. */
export interface Recurrence {
  /** The cron expression, with one space between its fields. */
  readonly cron: string;
  /** The zone of its times, such as `Europe/Berlin`. */
  readonly timeZone: string;
}

/**
 * Returns when an event recurs. `loadCronSchedule` checks the expression and the zone.
 *
 * @param topic the event's topic, for the error
 * @returns `undefined` if it does not recur
 * @throws {RefusedEventError} If the options do not go together, or the local time zone is needed and unknown.
 */
export function resolveRecurrence(
  topic: string,
  { cron, timeZone, due, time }: PublishOptions,
): Recurrence | undefined {
  if (cron === undefined) {
    if (timeZone === undefined) return undefined;
    throw createRecurrenceError(topic, "it has a time zone but no cron expression; add one, or leave out the zone");
  }
  if (due !== undefined || time !== undefined) {
    throw createRecurrenceError(
      topic,
      `the cron expression sets its times; leave out "${due === undefined ? "time" : "due"}"`,
    );
  }
  const zone = timeZone ?? getLocalTimeZone();
  if (zone === undefined) {
    throw createRecurrenceError(topic, "the local time zone is unknown; name a zone, such as Europe/Berlin or UTC");
  }
  return { cron: cron.trim().replace(/\s+/g, " "), timeZone: zone };
}

/** Returns the error for a recurring event that a bus refuses. */
export function createRecurrenceError(topic: string, reason: string, code: ErrorCode = "invalid"): RefusedEventError {
  return new RefusedEventError(`cannot publish ${JSON.stringify(topic)} repeatedly: ${reason}`, { code });
}

/**
 * Returns the id of a recurring event. An event that is published again gets the same id, and replaces itself. The
 * topic always counts, so a client cannot replace an event on a topic that its token does not allow.
 *
 * @param options The caller has checked them. They include the recurrence.
 */
export function deriveRecurringId(
  topic: string,
  payload: Uint8Array,
  { cron, timeZone, headers = {}, deduplicationId }: PublishOptions & Recurrence,
): Promise<string> {
  return hashRecurringKey(
    topic,
    deduplicationId ?? [cron, timeZone, Object.entries(headers).sort(), encodeBase64(payload)],
  );
}

/**
 * Returns the id of the recurring event with a topic and a key.
 *
 * @param key its `deduplicationId`, or else the parts that identify it
 */
export async function hashRecurringKey(topic: string, key: string | readonly unknown[]): Promise<string> {
  const hash = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(JSON.stringify([topic, key])));
  return `cron-${encodeHex(new Uint8Array(hash, 0, 10))}`;
}

/** Whether a text is the id of a recurring event. */
export function isRecurringId(text: string): boolean {
  return /^cron-[0-9a-f]{20}$/.test(text);
}

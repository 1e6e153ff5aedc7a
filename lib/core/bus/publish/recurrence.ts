/**
 * Recurring events: delayed events that a bus publishes at each time of a cron expression. This module checks their
 * options and names them, in the same way for each backend.
 *
 * @module
 */
import { encodeBase64 } from "../../../platform/encoding/base64.ts";
import { RefusedEventError } from "../../../platform/errors/bus_error.ts";
import type { ErrorCode } from "../../../platform/errors/error_code.ts";
import { locateModule } from "../../../platform/runtime/deno.ts";
import type { CronSchedule } from "../../../platform/time/cron.ts";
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
 * Returns when an event recurs. {@linkcode loadCronSchedule} checks the expression and the zone.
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

/**
 * Returns the times of a recurring event. The first call loads `croner`.
 *
 * @param topic the event's topic, for the error
 * @throws {RefusedEventError} If the expression or the zone is invalid, or the expression never occurs.
 */
export async function loadCronSchedule(topic: string, { cron, timeZone }: Recurrence): Promise<CronSchedule> {
  // Compute the specifier: with a literal one, Deno and bundlers would always load the package.
  const { CronSchedule }: typeof import("../../../platform/time/cron.ts") = await import(
    locateModule(new URL("../../../platform/time/cron.ts", import.meta.url))
  );
  try {
    return new CronSchedule(cron, timeZone);
  } catch (error) {
    throw error instanceof RangeError ? createRecurrenceError(topic, error.message) : error;
  }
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
  return `cron-${new Uint8Array(hash, 0, 10).toHex()}`;
}

/** Whether a text is the id of a recurring event. */
export function isRecurringId(text: string): boolean {
  return /^cron-[0-9a-f]{20}$/.test(text);
}

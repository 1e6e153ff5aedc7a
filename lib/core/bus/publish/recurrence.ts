/**
 * Recurring events: delayed events that a bus publishes at each time of a cron expression. This module checks their
 * options and names them, in the same way for each backend.
 *
 * @module
 */
import { encodeBase64 } from "../../../platform/encoding/base64.ts";
import { measureUtf8 } from "../../../platform/encoding/bytes.ts";
import { createEventRefusal, type ErrorCode, type RefusedEventError } from "../../../platform/errors/bus_error.ts";
import { loadBuiltinModule } from "../../../platform/runtime/node.ts";
import { describeWrongZone, getLocalTimeZone, isZoneAbbreviation } from "../../../platform/time/zone.ts";
import type { RawPublishOptions } from "../bus.ts";
import { generateDelayedId } from "../delayed.ts";

/** When an event recurs. */
export interface Recurrence {
  /** The cron expression, with one space between its fields. */
  readonly cron: string;
  /** The zone of its times, such as `Europe/Berlin`. */
  readonly timeZone: string;
}

/**
 * Returns when a new event recurs. It refuses the expressions and zones that would run at other times than their author
 * means. `loadCronSchedule` checks the rest, and does not refuse those, so that a stored schedule still fires.
 *
 * @param topic the event's topic, for the error
 * @returns `undefined` if it does not recur
 * @throws {RefusedEventError} If the options do not go together, are misleading, or need an unknown local time zone.
 */
export function resolveRecurrence(
  topic: string,
  { cron, timeZone, due, time }: RawPublishOptions,
): Recurrence | undefined {
  if (cron === undefined) {
    if (timeZone === undefined) return undefined;
    const remedy = due === undefined
      ? "leave out the zone"
      : "put the zone into the due time, as in 18:00[Europe/Berlin]";
    throw createRecurrenceError(topic, `it has a time zone but no cron expression; add one, or ${remedy}`);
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
  if (isZoneAbbreviation(zone)) throw createRecurrenceError(topic, describeWrongZone(zone));
  const fields = cron.trim().split(/\s+/);
  // AWS writes ? for DAY or WEEKDAY, and a year last. Read with seconds first, its daily line would run each hour.
  const dayFields = [fields.length - 3, fields.length - 1];
  if (fields.some((field, index) => field === "?" && !dayFields.includes(index))) {
    throw createRecurrenceError(
      topic,
      "only DAY and WEEKDAY can be ?; for an expression of AWS, leave out the year, and write weekdays as MON to SUN",
    );
  }
  return { cron: fields.join(" "), timeZone: zone };
}

/** Whether a cron expression can match twice in a minute: it has a field for seconds, and that is not one number. */
export function recursWithinMinute(cron: string): boolean {
  const fields = cron.trim().split(/\s+/);
  return fields.length > 5 && !/^\d+$/.test(fields[0]);
}

/** Returns the error for a recurring event that a bus refuses. */
export function createRecurrenceError(topic: string, reason: string, code: ErrorCode = "invalid"): RefusedEventError {
  return createEventRefusal(code, `cannot publish ${JSON.stringify(topic)} repeatedly: ${reason}`);
}

/**
 * Returns the id of a schedule, which is a delayed or a recurring event. A schedule replaces one with the same id. So
 * the id follows from the topic and the key, and that of a recurring event without a key from all its parts.
 *
 * @param options checked options, with `due` or with the whole recurrence
 */
export function deriveScheduleId(
  topic: string,
  payload: Uint8Array,
  { due, cron, timeZone, headers = {}, key }: RawPublishOptions,
): string {
  if (key === undefined && due !== undefined) return generateDelayedId(due);
  return hashScheduleKey(topic, key ?? [cron, timeZone, Object.entries(headers).sort(), encodeBase64(payload)]);
}

/**
 * Returns the id of the schedule with a topic and a key. The topic always counts, so a client cannot replace a schedule
 * on a topic that its token does not allow.
 *
 * @param key the key of the publisher, or else the parts that identify a recurring event
 */
export function hashScheduleKey(topic: string, key: string | readonly unknown[]): string {
  // The hash of Web Crypto is asynchronous, so an earlier schedule could overtake the one that replaces it.
  const { hash } = loadBuiltinModule("node:crypto");
  return `key-${hash("sha256", JSON.stringify([topic, key]), "hex").slice(0, 20)}`;
}

/** Returns the idempotency key with which a delayed event that has a key is published, once it is due. */
export function formatDueKey(scheduleId: string, due: string): string {
  return `${scheduleId} ${due}`;
}

/**
 * Returns a key that no other user has. With another user's idempotency key or producer, a client could suppress an
 * event, or discover its id.
 */
export function scopeKey({ name = "" }: { readonly name?: string }, key: string): string {
  // The quotes end the name unambiguously.
  return `${JSON.stringify(name)}${key}`;
}

/** Returns the key of a schedule as its author has written it, without the prefix of {@linkcode scopeKey}. */
export function unscopeKey(author: string | undefined, key: string): string {
  const prefix = scopeKey({ name: author }, "");
  return key.startsWith(prefix) ? key.slice(prefix.length) : key;
}

/** Maximum bytes of a key or a producer's id that is stored as it is. Rising keys share pages, and hashes do not. */
const MAX_STORED_ID_BYTES = 128;

/** Returns an idempotency key or a producer's id as a store keeps it: its hash, if it is long. */
export function shortenId(id: string): string {
  return measureUtf8(id) > MAX_STORED_ID_BYTES ? hashScheduleKey("", id) : id;
}

/** Whether a text is a result of {@linkcode hashScheduleKey}. */
export function isKeyedScheduleId(text: string): boolean {
  return /^key-[0-9a-f]{20}$/.test(text);
}

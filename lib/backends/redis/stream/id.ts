/**
 * The ids of entries in a Redis stream, `MILLISECONDS-NUMBER`, which are also the ids of events. The time of an event
 * is that of its id, where the number counts nanoseconds. So the order of ids is that of times, and events are found by
 * time without a search. A position is such an id, too.
 *
 * @see https://redis.io/docs/latest/develop/data-types/streams/#entry-ids
 * @module
 */
import { createPublicError } from "../../../platform/errors/bus_error.ts";
import { formatTime } from "../../../platform/time/clock.ts";

const ID_PATTERN = /^(\d{1,20})-(\d{1,20})$/;

/** The position before the first entry that there can be. */
export const BEFORE_FIRST = "0-0";

/** A position after all entries. */
export const AFTER_LAST = `${"9".repeat(20)}-0`;

/** The highest number of an entry within a millisecond. */
const MAX_SEQUENCE = 2n ** 64n - 1n;

/**
 * The last millisecond that a time can have, in the year 9999. Another program may choose any id, and all later entries
 * then have higher ones.
 */
const MAX_MILLISECONDS = Date.UTC(9999, 11, 31, 23, 59, 59, 999);

/** Number of nanoseconds in a millisecond. */
const NANOSECONDS_PER_MS = 1_000_000;

/**
 * Checks an id.
 *
 * @throws {BusError} If the text is not the id of an event in a stream.
 */
export function checkEventId(id: string): void {
  if (ID_PATTERN.test(id)) return;
  throw createPublicError(
    "invalid",
    `${JSON.stringify(id)} is not the id of an event in a Redis stream: such an id looks like 1778243696123-0`,
  );
}

/** Whether an entry comes after another one. */
export function isAfterId(id: string, other: string): boolean {
  const [at, otherAt] = [id.indexOf("-"), other.indexOf("-")];
  if (at !== otherAt) return at > otherAt;
  const [ms, otherMs] = [id.slice(0, at), other.slice(0, at)];
  if (ms !== otherMs) return ms > otherMs;
  return id.length === other.length ? id > other : id.length > other.length;
}

/** Returns the time of an entry, as events have it. */
export function idToTime(id: string): string {
  const [milliseconds, number] = id.split("-").map(Number);
  // Another program may choose any number.
  const nanoseconds = Math.min(number, NANOSECONDS_PER_MS - 1);
  return formatTime(BigInt(Math.min(milliseconds, MAX_MILLISECONDS)) * 1_000_000n + BigInt(nanoseconds));
}

/**
 * Returns the id that an event of a time has, or would have.
 *
 * @param time a time in the format of `RawEvent.time`
 */
export function timeToId(time: string): string {
  const [, milliseconds = "", nanoseconds = ""] = /^(.*\.\d{3})(\d{6})Z$/.exec(time) ?? [];
  return `${Math.max(0, Date.parse(`${milliseconds}Z`))}-${Number(nanoseconds)}`;
}

/** Returns the id right before another one. */
export function decrementId(id: string): string {
  const [milliseconds, number] = id.split("-").map(BigInt);
  if (number > 0n) return `${milliseconds}-${number - 1n}`;
  return milliseconds > 0n ? `${milliseconds - 1n}-${MAX_SEQUENCE}` : BEFORE_FIRST;
}

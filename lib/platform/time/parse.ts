/**
 * Converts the times of users and of other programs into the format that events have. To publish a plain event in a
 * directory, `ollie pub` does not load this module.
 *
 * @module
 */
import { formatEpochMs, parseEpochMs } from "./clock.ts";
import { parseDuration } from "./duration.ts";

/**
 * Reads a time as people type it: a duration before now, or a date.
 *
 * @param text a duration such as `10m`, or a time as for {@linkcode normalizeTime}
 * @returns the time in the form of `formatTime`; `undefined` if it is not one
 */
export function parseTime(text: string): string | undefined {
  return parseTimeAgo(text) ?? normalizeTime(text);
}

/**
 * Reads a duration before now.
 *
 * @param text a duration such as `10m`. A number without a unit is refused, since it may mean a year or seconds
 * @returns the time in the form of `formatTime`; `undefined` if the text is not a duration
 */
export function parseTimeAgo(text: string): string | undefined {
  const age = parseDuration(text);
  return age?.hasUnit ? formatEpochMs(Math.max(0, Date.now() - age.milliseconds)) : undefined;
}

/** A date, with or without a time of day. `Date.parse` alone would also take `1`. */
const ISO_DATE_PATTERN = /^(\d{4}-\d\d-(\d\d))(?:(T\d\d:\d\d)(?::\d\d(?:\.(\d{1,9}))?)?(Z|[+-]\d\d:?\d\d)?)?$/;

/**
 * The start of the year 10000. A zone can move a time into that year, whose five digits fit neither the ids nor the
 * order of times.
 */
const YEAR_10000_MS = 253_402_300_800_000;

/**
 * Converts any time to the form of `formatTime`, so that it can be compared with the times of events. It does without
 * `Temporal`, which Node 22 and some browsers lack.
 *
 * @param text ISO 8601, such as `2026-12-01T08:00`; without a zone, it is the local time
 * @returns `undefined` if it is not a time, or if the local time zone is needed and unknown
 */
export function normalizeTime(text: string): string | undefined {
  const time = text.replace(",", ".");
  const [, date, day, timeOfDay, fraction = "", offset] = ISO_DATE_PATTERN.exec(time) ?? [];
  // `Date` would move February 30 into March.
  if (new Date(date).getUTCDate() !== Number(day)) return undefined;
  if (offset === undefined && getLocalTimeZone() === undefined) return undefined;
  // `Date.parse` would read a date without a time of day as UTC.
  const milliseconds = parseEpochMs(timeOfDay === undefined ? `${time}T00:00` : time);
  if (!(milliseconds >= 0 && milliseconds < YEAR_10000_MS)) return undefined;
  return formatEpochMs(milliseconds).replace(/\.\d+/, `.${fraction.padEnd(9, "0")}`);
}

/** The name that the runtime has for a time zone which it does not know. */
export const UNKNOWN_ZONE = "Etc/Unknown";

/** Returns the name of the local time zone, such as `Europe/Berlin`; `undefined` if the runtime does not know it. */
export function getLocalTimeZone(): string | undefined {
  // Despite its type, this is `undefined` for some values of $TZ.
  const zone = new Intl.DateTimeFormat().resolvedOptions().timeZone ?? UNKNOWN_ZONE;
  return zone === UNKNOWN_ZONE ? undefined : zone;
}

/**
 * Parses a timestamp as nanoseconds since 1970-01-01T00:00:00Z.
 *
 * @param time a time in the form that {@linkcode normalizeTime} returns
 */
export function parseEpochNs(time: string): bigint {
  const belowMilliseconds = time.slice("2026-05-08T12:34:56.123".length, -1);
  return BigInt(parseEpochMs(time)) * 1_000_000n + BigInt(belowMilliseconds);
}

/** Maximum delay in milliseconds: a hundred years, so that each date is valid, and fits in the nanoseconds of NATS. */
export const MAX_DELAY_MS = 36_500 * 86_400_000;

/**
 * Reads when an event is due, as the clients of all interfaces write it.
 *
 * @param text a time, or a duration after now, such as `10m`
 * @returns the time in the form of `formatTime`; `undefined` if the text is neither a time nor a duration
 */
export function parseDue(text: string): string | undefined {
  const delay = parseDuration(text);
  if (delay === undefined) return normalizeTime(text);
  // A number without a unit may be meant as a year, or as seconds.
  return delay.hasUnit && delay.milliseconds <= MAX_DELAY_MS
    ? formatEpochMs(Date.now() + delay.milliseconds)
    : undefined;
}

/**
 * Reads times as ntfy's clients write them: seconds since 1970, durations such as `1h30m` or `2 days`, and words such
 * as `tomorrow, 10am`.
 *
 * @see https://docs.ntfy.sh/publish/#scheduled-delivery
 * @module
 */
import { formatEpochMs } from "../../platform/time/clock.ts";
import { parseDuration } from "../../platform/time/duration.ts";
import { normalizeTime, parseTime, restoreOffsetSign, YEAR_10000_MS } from "../../platform/time/parse.ts";
import { getLocalTimeZone } from "../../platform/time/zone.ts";
import { NtfyError } from "./error.ts";

/** Maximum characters of a time. A longer text would make the expression below slow. */
const MAX_CHARACTERS = 64;

/** A day, a time of day, or both. */
const DAY_AND_TIME = /^(?:([a-z]{3,}),? *)?(?:(?:at )?(\d\d?)(?::([0-5]\d))? *(?:([ap])m)?)?$/;

const WEEKDAYS = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];

/**
 * Reads when to publish a message. A time of day is in the zone of the server.
 *
 * @returns the time in the form of `formatTime`
 * @throws {NtfyError} If the text is not a future time.
 */
export function parseDelay(text: string): string {
  const now = Date.now();
  const words = text.toLowerCase();
  const duration = parseDuration(words.replace(/^in /, "").trim());
  const epochMs = duration?.hasUnit
    ? now + duration.milliseconds
    : parseUnixTime(text) ?? parseNextOccurrence(words, new Date(now));
  const due = epochMs !== undefined && epochMs < YEAR_10000_MS
    ? formatEpochMs(epochMs)
    : normalizeTime(restoreOffsetSign(text));
  // A client that names the present second is not late.
  if (due !== undefined && due >= formatEpochMs(now - 1000)) return due;
  throw new NtfyError(
    "delay",
    `cannot delay the message until ${JSON.stringify(text)}: this server does not recognize that as a future time; ` +
      'write seconds since 1970, or a time such as "30m", "2 days", "8:30pm" or "tomorrow, 10am"',
  );
}

/**
 * Reads a time in the past: seconds since 1970, a duration before now, or a date.
 *
 * @returns the time in the form of `formatTime`; `undefined` if the text has none of these forms
 */
export function parsePastTime(text: string): string | undefined {
  const epochMs = parseUnixTime(text);
  return epochMs === undefined ? parseTime(restoreOffsetSign(text), "start") : formatEpochMs(epochMs);
}

/** Reads seconds since 1970 as milliseconds. */
function parseUnixTime(text: string): number | undefined {
  return /^\d{1,11}$/.test(text) ? Number(text) * 1000 : undefined;
}

/** Returns the next moment that has a day and a time of day, in milliseconds since 1970. */
function parseNextOccurrence(text: string, now: Date): number | undefined {
  const match = text.length > MAX_CHARACTERS ? null : DAY_AND_TIME.exec(text);
  if (match === null || getLocalTimeZone() === undefined) return undefined;
  const [, day, hour, minute, meridiem] = match;
  const days = day === undefined ? 0 : countDaysUntil(day, now);
  if (days === undefined) return undefined;
  const next = new Date(now);
  next.setDate(now.getDate() + days);
  if (hour === undefined) return next.getTime();
  // A number alone may be meant as a day of the month.
  if ((minute ?? meridiem) === undefined || Number(hour) > (meridiem === undefined ? 23 : 12)) return undefined;
  const hours = meridiem === undefined ? Number(hour) : Number(hour) % 12 + (meridiem === "p" ? 12 : 0);
  next.setHours(hours, Number(minute ?? 0), 0, 0);
  if (next <= now) next.setDate(next.getDate() + 1);
  return next.getTime();
}

/** Returns the days until the next weekday with a name, 1 to 7; `undefined` if the word is not a day. */
function countDaysUntil(day: string, now: Date): number | undefined {
  if (day === "tomorrow") return 1;
  const weekday = WEEKDAYS.findIndex((name) => name.startsWith(day));
  return weekday < 0 ? undefined : (weekday - now.getDay() + 7) % 7 || 7;
}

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
import { findTimes } from "./chrono.ts";
import { NtfyError } from "./error.ts";

/**
 * The texts that the library may read. A longer one could make its expressions slow. It would guess the order of a date
 * such as `5/1`, and move `last Monday` into the future.
 */
const WORDS_PATTERN = /^(?=[a-z\d ,:]{1,64}$)(?!.*\b(?:last|past)\b)/;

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

/** Returns the next moment that some words describe, in milliseconds since 1970. */
function parseNextOccurrence(text: string, now: Date): number | undefined {
  if (!WORDS_PATTERN.test(text) || getLocalTimeZone() === undefined) return undefined;
  const [found] = findTimes(text, now, { forwardDate: true });
  // The library also finds a time within other words, and a period.
  if (found?.text !== text || found.end) return undefined;
  const next = found.date();
  if (!found.start.isCertain("weekday")) return next.getTime();
  if (found.start.isCertain("day")) return found.start.get("weekday") === next.getDay() ? next.getTime() : undefined;
  // In ntfy, a weekday is never today, and a weekday alone keeps the time of day.
  if (next.toDateString() === now.toDateString()) next.setDate(next.getDate() + 7);
  if (/^[a-z]+$/.test(text)) next.setHours(now.getHours(), now.getMinutes(), now.getSeconds());
  return next.getTime();
}

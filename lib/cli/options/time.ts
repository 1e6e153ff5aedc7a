/**
 * Parses the times in the values of options, and formats times for a terminal.
 *
 * @module
 */
import { resolveTime, type TimeRole } from "../../platform/time/parse.ts";
import { getLocalTimeZone } from "../../platform/time/zone.ts";
import { UsageError } from "../errors.ts";

/**
 * Parses a time to come. A duration counts from now, and a time of day is its next occurrence.
 *
 * @returns the time in the form of `formatTime`
 * @throws {UsageError} If the text is not a time, there is no such time, or the local time zone is needed and unknown.
 */
export function parseFutureTime(text: string, option: string): string {
  return parseOption(text, option, "future");
}

/**
 * Parses the start of a period. A duration counts back from now, and a time of day is its last occurrence.
 *
 * @returns the time in the form of `formatTime`
 * @throws {UsageError} As {@linkcode parseFutureTime} does.
 */
export function parseStartTime(text: string, option: string): string {
  return parseOption(text, option, "start");
}

/**
 * Parses the end of a period. A duration counts back from now. A time of day is its first occurrence after the
 * start, but at the latest today's.
 *
 * @param start the start of the period, in the form of `formatTime`
 * @returns the time in the same form
 * @throws {UsageError} As {@linkcode parseFutureTime} does.
 */
export function parseEndTime(text: string, option: string, start: string | undefined): string {
  return parseOption(text, option, "end", start);
}

function parseOption(text: string, option: string, role: TimeRole, start?: string): string {
  const time = resolveTime(text, role, start);
  if (typeof time === "string") return time;
  if (time !== undefined) throw new UsageError(`cannot use ${option} ${JSON.stringify(text)}: ${time.reason}`);
  const direction = role === "future" ? "from now" : "ago";
  throw new UsageError(
    `${option} takes a time such as 18:00, 2099-12-24T18:00 or 10m (${direction}), not ${JSON.stringify(text)}`,
  );
}

/** Formats a time for a terminal, in the local zone and in a form that the options take. */
export function formatLocalTime(time: string): string {
  try {
    const local = Temporal.Instant.from(time).toZonedDateTimeISO(getLocalTimeZone() ?? "UTC");
    return local.toString({ smallestUnit: "second", timeZoneName: "never" });
  } catch {
    // Another program may have stored a text that is not a time.
    return time;
  }
}

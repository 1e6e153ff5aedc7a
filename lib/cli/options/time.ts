/**
 * Parses the times in the values of options. Each such option takes the same forms:
 *
 * | form                                                      | time                                     |
 * | --------------------------------------------------------- | ---------------------------------------- |
 * | `2026-12-24`, `2026-12-24T18:00`                          | that date, in the local zone             |
 * | `2026-12-24T18:00Z`, `2026-12-24T18:00[Europe/Berlin]`    | that date, in the given zone             |
 * | `18:00`, also with seconds or a zone                      | that time, on the day the option chooses |
 * | `10m`, `1h30m`                                            | that long before or after now            |
 * | `now`                                                     | now                                      |
 *
 * @see https://www.rfc-editor.org/rfc/rfc9557
 * @module
 */
import { formatEpochMs, formatTime, systemClock } from "../../platform/time/clock.ts";
import { parseDuration } from "../../platform/time/duration.ts";
import { getLocalTimeZone, parseTimeAgo } from "../../platform/time/parse.ts";
import { UsageError } from "../errors.ts";
import { parseAge } from "./quantity.ts";

/** A date, a time of day with an optional offset, or both; then an optional zone. `Temporal` checks their ranges. */
const TIME_PATTERN =
  /^(?=\d)(?:(\d{4}-\d\d-\d\d)(?:[T ](?=\d\d:)|(?=\[|$)))?(?:(\d\d?:\d\d[\d:.,]*)(Z|[+-][\d:]+)?)?(?:\[(.+)\])?$/;

/** Chooses the day of a time of day. Returns a time from which the first occurrence counts. */
type DayChooser = (now: Temporal.ZonedDateTime) => Temporal.ZonedDateTime;

/**
 * Parses a time to come. A duration counts from now, and a time of day is its next occurrence.
 *
 * @returns the time in the form of `formatTime`
 * @throws {UsageError} If the text is not a time, there is no such time, or the local time zone is needed and unknown.
 */
export function parseFutureTime(text: string, option: string): string {
  if (parseDuration(text)?.hasUnit) return formatEpochMs(Date.now() + parseAge(text, option));
  return parseClockTime(text, option, "from now", (now) => now);
}

/**
 * Parses the start of a period. A duration counts back from now, and a time of day is its last occurrence.
 *
 * @returns the time in the form of `formatTime`
 * @throws {UsageError} As {@linkcode parseFutureTime} does.
 */
export function parseStartTime(text: string, option: string): string {
  return parseTimeAgo(text) ?? parseClockTime(text, option, "ago", (now) => now.subtract({ days: 1 }));
}

/**
 * Parses the end of a period. A duration counts back from now. A time of day is its first occurrence in the period, or
 * today's if the period has no start.
 *
 * @param start the start of the period, in the form of `formatTime`
 * @returns the time in the same form
 * @throws {UsageError} As {@linkcode parseFutureTime} does.
 */
export function parseEndTime(text: string, option: string, start: string | undefined): string {
  const chooseDay: DayChooser = (now) =>
    start === undefined ? now.startOfDay() : Temporal.Instant.from(start).toZonedDateTimeISO(now.timeZoneId);
  return parseTimeAgo(text) ?? parseClockTime(text, option, "ago", chooseDay);
}

/** Parses all forms but a duration. */
function parseClockTime(text: string, option: string, direction: "ago" | "from now", chooseDay: DayChooser): string {
  if (text === "now") return formatTime(systemClock());
  const [matched, date, timeOfDay, offset, namedZone] = TIME_PATTERN.exec(text) ?? [];
  if (matched === undefined) {
    throw new UsageError(
      `${option} takes a time such as 18:00, 2026-12-24T18:00 or 10m (${direction}), not ${JSON.stringify(text)}`,
    );
  }
  const createError = (reason: string) => new UsageError(`cannot use ${option} ${JSON.stringify(text)}: ${reason}`);
  const zone = namedZone ?? (offset === "Z" ? "UTC" : offset) ?? getLocalTimeZone();
  if (zone === undefined) {
    throw createError(
      "the local time zone is unknown; set TZ to a name such as Europe/Berlin, or write 2026-12-24T18:00Z",
    );
  }
  const clockTime = timeOfDay?.replace(/^\d:/, "0$&") ?? "00:00";
  const resolveOn = (day: string | Temporal.PlainDate) =>
    Temporal.ZonedDateTime.from(`${day}T${clockTime}${offset ?? ""}[${zone}]`);
  let time;
  try {
    time = date === undefined
      ? findOccurrence(chooseDay(Temporal.Now.zonedDateTimeISO(zone)), resolveOn)
      : resolveOn(date);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw createError(
      `there is no such time; check the date and the time of day${namedZone === undefined ? "" : ", and the zone"}`,
    );
  }
  if (timeOfDay !== undefined && offset === undefined && !time.toPlainTime().equals(clockTime)) {
    throw createError(`the clocks of ${time.timeZoneId} skip that time; write an earlier or a later one`);
  }
  if (time.epochNanoseconds < 0n || time.withTimeZone("UTC").year > 9999) {
    throw createError("events have times from 1970 to 9999; check the year");
  }
  return formatTime(time.epochNanoseconds);
}

/** Returns the first occurrence of a time of day that is not before `earliest`. */
function findOccurrence(
  earliest: Temporal.ZonedDateTime,
  resolveOn: (day: Temporal.PlainDate) => Temporal.ZonedDateTime,
): Temporal.ZonedDateTime {
  const day = earliest.toPlainDate();
  const sameDay = resolveOn(day);
  return sameDay.epochNanoseconds >= earliest.epochNanoseconds ? sameDay : resolveOn(day.add({ days: 1 }));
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

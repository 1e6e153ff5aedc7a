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

/** Returns the day on which an option means a time of day. */
type DayChooser = (timeOfDay: Temporal.PlainTime, now: Temporal.ZonedDateTime) => Temporal.PlainDate;

/**
 * Parses a time to come. A duration counts from now, and a time of day is its next occurrence.
 *
 * @returns the time in the form of `formatTime`
 * @throws {UsageError} If the text is not a time, there is no such time, or the local time zone is needed and unknown.
 */
export function parseFutureTime(text: string, option: string): string {
  if (parseDuration(text)?.hasUnit) return formatEpochMs(Date.now() + parseAge(text, option));
  return parseClockTime(text, option, "from now", findNextDay);
}

/**
 * Parses the start of a period. A duration counts back from now, and a time of day is its last occurrence.
 *
 * @returns the time in the form of `formatTime`
 * @throws {UsageError} As {@linkcode parseFutureTime} does.
 */
export function parseStartTime(text: string, option: string): string {
  const chooseDay: DayChooser = (timeOfDay, now) => findNextDay(timeOfDay, now).subtract({ days: 1 });
  return parseTimeAgo(text) ?? parseClockTime(text, option, "ago", chooseDay);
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
  const chooseDay: DayChooser = (timeOfDay, now) => {
    const today = now.toPlainDate();
    if (start === undefined) return today;
    const day = findNextDay(timeOfDay, Temporal.Instant.from(start).toZonedDateTimeISO(now.timeZoneId));
    return Temporal.PlainDate.compare(day, today) < 0 ? day : today;
  };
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
  let time;
  try {
    const now = Temporal.Now.zonedDateTimeISO(zone);
    const day = date ?? chooseDay(Temporal.PlainTime.from(clockTime), now);
    const completeText = `${day}T${clockTime}${offset ?? ""}[${zone}]`;
    time = Temporal.ZonedDateTime.from(completeText);
    // In the hour that the clocks repeat, a time that has passed may come again.
    if (direction === "from now" && Temporal.ZonedDateTime.compare(time, now) < 0) {
      time = Temporal.ZonedDateTime.from(completeText, { disambiguation: "later" });
    }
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

/** Returns the day on which the clocks first show a time of day, from some time on. */
function findNextDay(timeOfDay: Temporal.PlainTime, from: Temporal.ZonedDateTime): Temporal.PlainDate {
  return from.toPlainDate().add({ days: Temporal.PlainTime.compare(timeOfDay, from) < 0 ? 1 : 0 });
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

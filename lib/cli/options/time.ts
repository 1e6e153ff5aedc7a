/**
 * Parses the times in the values of options, such as `--at` and `--since`.
 *
 * @see https://www.rfc-editor.org/rfc/rfc9557
 * @module
 */
import { formatTime } from "../../platform/time/clock.ts";
import { getLocalTimeZone, parseTimeAgo } from "../../platform/time/parse.ts";
import { UsageError } from "../errors.ts";

/** A date, then an optional time of day, offset and zone. `Temporal` checks their ranges. */
const TIME_PATTERN = /^\d{4}-\d\d-\d\d([T ]\d\d:\d\d[\d:.,]*(Z|[+-][\d:]+)?)?(\[.+\])?$/;

/**
 * Reads a time.
 *
 * @param text a time such as `2026-12-24T18:00` (local), `2026-12-24T18:00Z` or `2026-12-24T18:00[Europe/Berlin]`
 * @param otherForms the other forms that the option takes, for the error
 * @returns the time in the form of `formatTime`
 * @throws {UsageError} If the text is not a time, there is no such time, or the local time zone is needed and unknown.
 */
export function parseTimeOption(text: string, option: string, otherForms = "2026-12-24T18:00Z"): string {
  const [matched, timeOfDay, offset, zone] = TIME_PATTERN.exec(text) ?? [];
  if (matched === undefined) {
    throw new UsageError(
      `${option} takes a time such as 2026-12-24T18:00 or ${otherForms}, not ${JSON.stringify(text)}`,
    );
  }
  const createError = (reason: string) => new UsageError(`cannot use ${option} ${JSON.stringify(text)}: ${reason}`);
  const localZone = offset === undefined && zone === undefined ? getLocalTimeZone() : "UTC";
  if (localZone === undefined) {
    throw createError(
      "the local time zone is unknown; set TZ to a name such as Europe/Berlin, or write 2026-12-24T18:00Z",
    );
  }
  let time;
  try {
    time = offset !== undefined && zone === undefined
      ? Temporal.Instant.from(text).toZonedDateTimeISO("UTC")
      : Temporal.ZonedDateTime.from(zone === undefined ? `${text}[${localZone}]` : text);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw createError(
      `there is no such time; check the date and the time of day${zone === undefined ? "" : ", and the zone"}`,
    );
  }
  if (timeOfDay !== undefined && offset === undefined && !time.toPlainDateTime().equals(text)) {
    throw createError(`the clocks of ${time.timeZoneId} skip that time; write an earlier or a later one`);
  }
  if (time.epochNanoseconds < 0n || time.withTimeZone("UTC").year > 9999) {
    throw createError("events have times from 1970 to 9999; check the year");
  }
  return formatTime(time.epochNanoseconds);
}

/**
 * Reads a time, or how long ago it was.
 *
 * @param text a duration such as `10m`, or a time as for {@linkcode parseTimeOption}
 * @returns the time in the form of `formatTime`
 * @throws {UsageError} As {@linkcode parseTimeOption} does.
 */
export function parsePastTimeOption(text: string, option: string): string {
  return parseTimeAgo(text) ?? parseTimeOption(text, option, "10m (ago)");
}

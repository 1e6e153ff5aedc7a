/**
 * The grammar of times, which is the same on all interfaces. To publish a plain event in a directory, `ollie pub` does
 * not load this module.
 *
 * | form                                                   | time                                         |
 * | ------------------------------------------------------ | -------------------------------------------- |
 * | `2026-12-24`, `2026-12-24T18:00`, `2026-12-24 18:00`   | that date, in the local zone                 |
 * | `2026-12-24T18:00Z`, `2026-12-24 18:00:00+01`          | that date, at the given offset               |
 * | `2026-12-24T18:00[Europe/Berlin]`                      | that date, in the given zone                 |
 * | `18:00`, also with seconds, an offset or a zone        | that time, on the day that its role chooses  |
 * | `10m`, `1h 30m`                                        | that long before or after now                |
 * | `now`                                                  | now                                          |
 *
 * @see https://www.rfc-editor.org/rfc/rfc9557
 * @module
 */
import { formatEpochMs, formatTime, parseEpochMs, systemClock } from "./clock.ts";
import { parseDuration } from "./duration.ts";
import { DAY_MS, describeWrongZone, getLocalTimeZone, isZoneAbbreviation, parseUtcOffset, TimeZone } from "./zone.ts";

/**
 * The purpose of a time, which decides the meaning of the forms without a date.
 *
 * | role       | a duration   | a time of day                                         | before 1970 or after 9999 |
 * | ---------- | ------------ | ----------------------------------------------------- | ------------------------- |
 * | `absolute` | refused      | refused                                               | refused                   |
 * | `future`   | after now    | the next one                                          | refused                   |
 * | `start`    | before now   | the last one                                          | the nearest possible time |
 * | `end`      | before now   | the first after the start, but at the latest today's  | the nearest possible time |
 */
export type TimeRole = "absolute" | "future" | "start" | "end";

/** The result for a text that has the form of a time, but does not name one. */
export interface RefusedTime {
  /** The cause and its remedy. */
  readonly reason: string;
}

const DATE = /(\d{4}-\d\d-\d\d)(?:[T ](?=\d\d?:)|(?=\[|$))/.source;
const TIME_OF_DAY = /(\d\d?:\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)?/.source;
const OFFSET = / ?(Z|UTC|[+-](?:[01]\d|2[0-3])(?::?[0-5]\d(?::[0-5]\d)?)?)/.source;
const ZONE = /\[([\w+:/-]{1,64})\]/.source;

/** A date, a time of day with an optional offset, or both; then an optional zone. */
const TIME_PATTERN = new RegExp(`^(?=\\d)(?:${DATE})?(?:${TIME_OF_DAY}(?:${OFFSET})?)?(?:${ZONE})?$`, "i");

/** The start of the year 10000, whose five digits fit neither the ids nor the order of times. */
export const YEAR_10000_MS = 253_402_300_800_000;
const LAST_TIME = "9999-12-31T23:59:59.999999999Z";

/** Maximum delay in milliseconds: a hundred years, so that each date is valid, and fits in the nanoseconds of NATS. */
export const MAX_DELAY_MS = 36_500 * DAY_MS;

/**
 * Parses a time in any form that its role allows.
 *
 * @param start for the role `end`, the start of the period, in the form of `formatTime`
 * @returns the time in the form of `formatTime`; `undefined` if the text does not have the form of a time
 */
export function resolveTime(text: string, role: TimeRole, start?: string): string | RefusedTime | undefined {
  const match = TIME_PATTERN.exec(text);
  if (match === null) return role === "absolute" ? undefined : resolveRelativeTime(text, role);
  const [, date, timeOfDay, seconds = "00", fraction = "", offset, zoneName] = match;
  if (date === undefined && role === "absolute") return undefined;

  const nanoseconds = fraction.padEnd(9, "0");
  const clockText = `${(timeOfDay ?? "0:00").padStart(5, "0")}:${seconds}.${nanoseconds.slice(0, 3)}`;
  const clockMs = parseEpochMs(`1970-01-01T${clockText}Z`);
  const day = new Date(date ?? 0);
  // `Date` would move February 30 into March.
  if (Number.isNaN(clockMs) || (date !== undefined && day.getUTCDate() !== Number(date.slice(-2)))) {
    return { reason: "there is no such time; check the date and the time of day" };
  }
  const zone = findZone(zoneName, offset);
  if ("reason" in zone) return zone;
  const clock = offset === undefined ? zone : createFixedZone(offset);
  const wallTime = date === undefined ? chooseWallTime(clockMs, clock, role, start) : day.getTime() + clockMs;
  const instant = findInstant(wallTime, clock, role);

  // A date alone means the start of its day, also where the clocks skip midnight. `Z` does not claim a wall time.
  if (timeOfDay !== undefined && !/^[ZU]/i.test(offset ?? "") && instant + zone.getUtcOffsetMs(instant) !== wallTime) {
    return offset === undefined
      ? { reason: `the clocks of ${zone.name} skip that time; write an earlier or a later one` }
      : { reason: `${zoneName} does not have the offset ${offset} at that time; leave out one of them` };
  }
  if (instant >= 0 && instant < YEAR_10000_MS) return `${formatEpochMs(instant).slice(0, -10)}${nanoseconds}Z`;
  // Programs send their least and greatest times to mean a period without a bound.
  if (role === "start" || role === "end") return instant < 0 ? formatEpochMs(0) : LAST_TIME;
  return { reason: "events have times from 1970 to 9999; check the year" };
}

function resolveRelativeTime(text: string, role: TimeRole): string | RefusedTime | undefined {
  if (text === "now") return formatTime(systemClock());
  const duration = parseDuration(text);
  // A number without a unit may be meant as a year, or as seconds.
  if (!duration?.hasUnit) return undefined;
  if (role !== "future") return formatEpochMs(Math.max(0, Date.now() - duration.milliseconds));
  if (duration.milliseconds <= MAX_DELAY_MS) return formatEpochMs(Date.now() + duration.milliseconds);
  return { reason: `a delay is at most ${MAX_DELAY_MS / DAY_MS}d; write a shorter one, or a date` };
}

/** A named zone, or a fixed offset. */
type Zone = Pick<TimeZone, "name" | "getUtcOffsetMs" | "resolveWallTime">;

/** Returns the zone of a time: the named one, else its offset, else the local one. */
function findZone(zoneName: string | undefined, offset: string | undefined): Zone | RefusedTime {
  if (zoneName === undefined && offset !== undefined) return createFixedZone(offset);
  const name = zoneName ?? getLocalTimeZone();
  if (name === undefined) {
    return {
      reason: "the local time zone is unknown; set TZ to a name such as Europe/Berlin, or write 2026-12-24T18:00Z",
    };
  }
  return (isZoneAbbreviation(name) ? undefined : TimeZone.find(name)) ?? { reason: describeWrongZone(name) };
}

function createFixedZone(offset: string): Zone {
  const offsetMs = parseUtcOffset(offset);
  return { name: offset, getUtcOffsetMs: () => offsetMs, resolveWallTime: (wallTime) => wallTime - offsetMs };
}

/** Returns the wall time that a role means by a time of day, which is in milliseconds since midnight. */
function chooseWallTime(clockMs: number, zone: Zone, role: TimeRole, start: string | undefined): number {
  const toWallTime = (instant: number) => instant + zone.getUtcOffsetMs(instant);
  const findNext = (from: number) => Math.ceil((from - clockMs) / DAY_MS) * DAY_MS + clockMs;
  const now = toWallTime(Date.now());
  if (role === "future") return findNext(now);
  if (role === "start") return findNext(now) - DAY_MS;
  const today = now - now % DAY_MS + clockMs;
  return start === undefined ? today : Math.min(today, findNext(toWallTime(parseEpochMs(start))));
}

/** Returns the instant of a wall time. In the hour that the clocks repeat, a time that has passed may come again. */
function findInstant(wallTime: number, zone: Zone, role: TimeRole): number {
  const first = zone.resolveWallTime(wallTime);
  if (role !== "future" || first >= Date.now()) return first;
  const second = wallTime - zone.getUtcOffsetMs(wallTime + DAY_MS);
  return second + zone.getUtcOffsetMs(second) === wallTime ? second : first;
}

/**
 * Parses a time as {@linkcode resolveTime} does, for a caller that does not report the reason of a refusal.
 *
 * @returns the time in the form of `formatTime`; `undefined` if the text is not a time
 */
export function parseTime(text: string, role: TimeRole, start?: string): string | undefined {
  const time = resolveTime(text, role, start);
  return typeof time === "string" ? time : undefined;
}

/**
 * Converts a time with a date to the form of `formatTime`, so that it can be compared with the times of events.
 *
 * @param text a time such as `2026-12-01T08:00`; without a zone, it is the local time
 * @returns `undefined` if it is not a time, or if the local time zone is needed and unknown
 */
export function normalizeTime(text: string): string | undefined {
  return parseTime(text, "absolute");
}

/**
 * Restores the + of a time's offset or zone, which a URL's query turns into a space. The other spaces stay, so
 * `2026-12-01+08:00+01` and `1h+30m` both work in a URL.
 */
export function restoreOffsetSign(text: string): string {
  return text.replace(/[:[].*/s, (afterHour) => afterHour.replace(/ (?=\d)/g, "+"));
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

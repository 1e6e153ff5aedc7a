/**
 * Formats numbers, times and names for display.
 *
 * @module
 */
import { inflect } from "../platform/encoding/plural.ts";
import { formatTime, parseEpochMs } from "../platform/time/clock.ts";
import { parseEpochNs } from "../platform/time/parse.ts";

const numberFormat = new Intl.NumberFormat("en");

/** Formats a number, such as `1,000`. */
export function formatCount(count: number): string {
  return numberFormat.format(count);
}

/** Formats a count with a singular noun, such as `1,000 events` for `event`. */
export function pluralize(count: number, noun: string): string {
  return `${numberFormat.format(count)} ${inflect(count, noun)}`;
}

/** Turns a reason, such as the message of an error, into a sentence. */
export function toSentence(reason: string): string {
  return `${reason.charAt(0).toUpperCase()}${reason.slice(1).replace(/\.$/, "")}.`;
}

/** Returns the end of the shortest period that includes an event's time. */
export function addNanosecond(time: string): string {
  return formatTime(parseEpochNs(time) + 1n);
}

/** Formats a number of events a second, with a decimal below 100. */
export function formatRate(rate: number): string {
  return rate === 0 || rate >= 100 ? numberFormat.format(Math.round(rate)) : rate.toFixed(1);
}

/** Formats how long ago something was, such as `5 min`. */
export function formatElapsed(milliseconds: number): string {
  const seconds = milliseconds / 1000;
  if (seconds < 1.5) return "now";
  if (seconds < 100) return `${Math.round(seconds)} s`;
  if (seconds < 100 * 60) return `${Math.round(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.round(seconds / 3600)} h`;
  return `${numberFormat.format(Math.round(seconds / 86400))} d`;
}

/** Formats how long ago an ISO 8601 time was. */
export function formatAge(time: string): string {
  return formatElapsed(Date.now() - parseEpochMs(time));
}

/** Formats how far an ISO 8601 time is from now, such as `in 5 min` or `3 s ago`. */
export function formatRelativeTime(time: string, now: Date): string {
  const remainingMs = parseEpochMs(time) - now.getTime();
  const distance = formatElapsed(Math.abs(remainingMs));
  if (distance === "now") return distance;
  return remainingMs > 0 ? `in ${distance}` : `${distance} ago`;
}

/** Formats an ISO 8601 time as a local date and time, with the year and the zone. */
export function formatFullTime(time: string): string {
  return new Date(parseEpochMs(time)).toLocaleString("en", {
    dateStyle: "medium",
    timeStyle: "long",
    hourCycle: "h23",
  });
}

/** Formats a whole number of seconds, minutes, hours or days exactly, such as `30 min`. */
export function formatExactDuration(milliseconds: number): string {
  const units = [[86_400_000, "d"], [3_600_000, "h"], [60_000, "min"]] as const;
  const [size, unit] = units.find(([size]) => milliseconds % size === 0) ?? [1000, "s"];
  return `${milliseconds / size} ${unit}`;
}

/**
 * Formats a time in milliseconds since 1970 as a local time, to the second. It has the date unless that is today, and the
 * year unless that is this one.
 */
export function formatLocalTime(milliseconds: number): string {
  const [date, today] = [new Date(milliseconds), new Date()];
  const time = [date.getHours(), date.getMinutes(), date.getSeconds()].map(padTwoDigits).join(":");
  if (date.toDateString() === today.toDateString()) return time;
  const year = date.getFullYear() === today.getFullYear() ? "" : `${date.getFullYear()}-`;
  return `${year}${padTwoDigits(date.getMonth() + 1)}-${padTwoDigits(date.getDate())} ${time}`;
}

/** Formats an ISO 8601 time as {@linkcode formatLocalTime} does, but to the millisecond if it is today. */
export function formatEventTime(time: string): string {
  const milliseconds = parseEpochMs(time);
  if (Number.isNaN(milliseconds)) return "?";
  const text = formatLocalTime(milliseconds);
  return text.includes(" ") ? text : `${text}.${String(milliseconds % 1000).padStart(3, "0")}`;
}

function padTwoDigits(number: number): string {
  return String(number).padStart(2, "0");
}

/** Maximum length of a name that is cut at its end. */
const MAX_UNSPLIT_LENGTH = 16;

/** The last segments, if they are short, or else the last characters. The `u` keeps an emoji in one piece. */
const NAME_SUFFIX_PATTERN = /(?:[.:/][^]{2,12}|[^]{8})$/u;

/**
 * Splits a name into the part that a narrow column shortens, and the end that it keeps: `session.77d1….state` says more
 * than `session.77d1.agent…`.
 */
export function splitName(name: string): readonly [start: string, end: string] {
  const splitIndex = name.length > MAX_UNSPLIT_LENGTH ? name.search(NAME_SUFFIX_PATTERN) : name.length;
  return [name.slice(0, splitIndex), name.slice(splitIndex)];
}

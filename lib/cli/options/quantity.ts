/**
 * Parses the numbers, sizes and durations in the values of options.
 *
 * @module
 */
import { parseDuration as parseDurationText } from "../../platform/time/duration.ts";
import { UsageError } from "../errors.ts";

/**
 * Parses a count, which is a whole number.
 *
 * @param text For example, `10`.
 * @param option the option, for the error
 * @returns a whole number from 1
 * @throws {UsageError} If the text is not one.
 */
export function parseCount(text: string, option: string): number {
  const count = /^\d+$/.test(text) ? Number(text) : -1;
  if (!Number.isSafeInteger(count) || count < 1) {
    throw new UsageError(`${option} takes a whole number from 1, not ${JSON.stringify(text)}`);
  }
  return count;
}

/** A whole number of bytes, or any number with a prefix. */
const SIZE_PATTERN = /^(?:(\d+)(?: *B)?|(\d+(?:\.\d+)?|\.\d+) *([KMGT])(?:i?B)?)$/i;

/**
 * Reads a number of bytes.
 *
 * @param text a size such as `65536`, `64K`, `10 MB` or `1.5GiB`. Each prefix is a power of 1024
 * @returns a whole number, rounded down and at least 1
 * @throws {UsageError} If the text is not one.
 */
export function parseBytes(text: string, option: string): number {
  const [, count, number, prefix] = SIZE_PATTERN.exec(text) ?? [];
  const bytes = prefix === undefined
    ? Number(count)
    : Math.floor(Number(number) * 1024 ** ("KMGT".indexOf(prefix.toUpperCase()) + 1));
  if (!Number.isSafeInteger(bytes) || bytes < 1) {
    throw new UsageError(`${option} takes a number of bytes such as 65536, 64K or 1M, not ${JSON.stringify(text)}`);
  }
  return bytes;
}

/** Maximum duration: a hundred years, so that each date is valid. */
const MAX_DURATION_DAYS = 36_500;

/** Maximum duration of the platform's timers. */
const MAX_TIMER_DAYS = 24;

const DAY_MS = 86_400_000;

/**
 * Parses a duration.
 *
 * @param text a duration such as `500ms`, `1.5s`, `2m`, `1h30m`, `7d`, or `5` for five seconds; at most a hundred years
 * @returns milliseconds
 * @throws {UsageError} If the text is not one.
 */
export function parseDuration(text: string, option: string): number {
  return parseDurationUpTo(MAX_DURATION_DAYS, text, option);
}

/**
 * Reads an age, which needs a unit. Otherwise, a user could write `30` for 30 days, and lose all events that are older
 * than 30 seconds.
 *
 * @param text an age such as `12h` or `7d`; at most a hundred years
 * @returns milliseconds
 * @throws {UsageError} If the text is not one.
 */
export function parseAge(text: string, option: string): number {
  if (parseDurationText(text)?.hasUnit !== true) {
    throw new UsageError(
      `${option} takes a duration with its unit, such as 12h, 7d or 365d, not ${JSON.stringify(text)}`,
    );
  }
  return parseDuration(text, option);
}

/**
 * Parses a timeout.
 *
 * @param text a duration as for {@linkcode parseDuration}; at most 24 days, the limit of a timer
 * @returns milliseconds
 * @throws {UsageError} If the text is not one.
 */
export function parseTimeout(text: string, option: string): number {
  return parseDurationUpTo(MAX_TIMER_DAYS, text, option);
}

function parseDurationUpTo(maxDays: number, text: string, option: string): number {
  const milliseconds = parseDurationText(text)?.milliseconds;
  if (milliseconds === undefined) {
    throw new UsageError(`${option} takes a duration such as 500ms, 5s, 2m or 1h30m, not ${JSON.stringify(text)}`);
  }
  if (milliseconds > maxDays * DAY_MS) {
    throw new UsageError(`${option} takes at most ${maxDays}d, not ${JSON.stringify(text)}`);
  }
  return milliseconds;
}

/**
 * Durations as people type them, such as `500ms`, `1.5s`, `2m`, `1h30m` or `7d`.
 *
 * @module
 */
const BARE_NUMBER = /^(?:\d+(?:\.\d+)?|\.\d+)$/;
const NUMBER_AND_UNIT = /(\d+(?:\.\d+)?|\.\d+)(ms|s|m|h|d)/gy;
const UNIT_MS: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** A parsed duration. */
export interface Duration {
  readonly milliseconds: number;
  /** Whether the text named a unit. Without one, the number counts seconds. */
  readonly hasUnit: boolean;
}

/**
 * Parses a duration.
 *
 * @param text a number of seconds, or numbers that each have a unit
 * @returns `undefined` if the text is not a duration
 */
export function parseDuration(text: string): Duration | undefined {
  if (BARE_NUMBER.test(text)) return { milliseconds: Number(text) * UNIT_MS.s, hasUnit: false };
  let milliseconds = 0;
  let parsedLength = 0;
  for (const [part, number, unit] of text.matchAll(NUMBER_AND_UNIT)) {
    milliseconds += Number(number) * UNIT_MS[unit];
    parsedLength += part.length;
  }
  return text !== "" && parsedLength === text.length ? { milliseconds, hasUnit: true } : undefined;
}

/**
 * Formats a duration for people, in its largest unit.
 *
 * @param milliseconds a duration; a negative one counts as none
 * @returns a text such as `5s` or `3h`, rounded down
 */
export function formatDuration(milliseconds: number): string {
  const unit = (["d", "h", "m"] as const).find((unit) => milliseconds >= UNIT_MS[unit]) ?? "s";
  return `${Math.floor(Math.max(0, milliseconds) / UNIT_MS[unit])}${unit}`;
}

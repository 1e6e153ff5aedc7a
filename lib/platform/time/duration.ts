/**
 * The grammar of durations, which is the same on all interfaces: `500ms`, `1.5s`, `1h30m`, `1h 30m`, `90 min` or `1w`.
 *
 * @module
 */
const BARE_NUMBER = /^(?:\d+(?:\.\d+)?|\.\d+)$/;
const NUMBER_AND_UNIT = /(\d+(?:\.\d+)?|\.\d+) *([a-z]+)(?: +(?!$))?/gy;
const UNIT_MS = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000, w: 604_800_000 } as const;

/** The spellings of each unit. Months and years are not units, since their lengths vary. */
const UNIT_PATTERNS: readonly (readonly [RegExp, number])[] = [
  [/^(?:ms|msecs?|milliseconds?)$/, UNIT_MS.ms],
  [/^(?:s|secs?|seconds?)$/, UNIT_MS.s],
  [/^(?:m|mins?|minutes?)$/, UNIT_MS.m],
  [/^(?:h|hrs?|hours?)$/, UNIT_MS.h],
  [/^(?:d|days?)$/, UNIT_MS.d],
  [/^(?:w|weeks?)$/, UNIT_MS.w],
];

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
  const hasUnit = !BARE_NUMBER.test(text);
  const parts = hasUnit ? text : `${text}s`;
  let milliseconds = 0;
  let parsedLength = 0;
  for (const [part, number, unit] of parts.matchAll(NUMBER_AND_UNIT)) {
    const unitMs = UNIT_PATTERNS.find(([pattern]) => pattern.test(unit))?.[1];
    if (unitMs === undefined) return undefined;
    // Dividing last keeps 1.1h equal to 66m.
    const [whole, fraction = ""] = number.split(".");
    milliseconds += Number(whole + fraction) * unitMs / 10 ** fraction.length;
    parsedLength += part.length;
  }
  const isValid = text !== "" && parsedLength === parts.length && Number.isFinite(milliseconds);
  return isValid ? { milliseconds, hasUnit } : undefined;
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

/**
 * Time zones: their names, and their offsets from UTC. This module does without `Temporal`, which some browsers lack.
 *
 * @module
 */

/** Milliseconds of a day on the wall clock. */
export const DAY_MS = 86_400_000;

/** The name that the runtime has for a time zone which it does not know. */
export const UNKNOWN_ZONE = "Etc/Unknown";

/** Returns the name of the local time zone, such as `Europe/Berlin`; `undefined` if the runtime does not know it. */
export function getLocalTimeZone(): string | undefined {
  // Despite its type, this is `undefined` for some values of $TZ.
  const zone = new Intl.DateTimeFormat().resolvedOptions().timeZone ?? UNKNOWN_ZONE;
  return zone === UNKNOWN_ZONE ? undefined : zone;
}

/** Three letters that are not a name in the tz database. `Intl` takes those of Java, in which BST is Bangladesh. */
const ABBREVIATION_PATTERN = /^(?!CET|EET|EST|GMT|HST|MET|MST|PRC|ROC|ROK|UCT|UTC|WET)[A-Z]{3}$/i;

/** The zones that users mean by common abbreviations. */
const SUGGESTED_ZONES: readonly (readonly [abbreviations: RegExp, names: string])[] = [
  [/^BST$/i, "Europe/London"],
  [/^A[SD]T$/i, "America/Halifax, America/Puerto_Rico"],
  [/^EDT$/i, "America/New_York"],
  [/^C[SD]T$/i, "America/Chicago, Asia/Shanghai"],
  [/^MDT$/i, "America/Denver"],
  [/^P[SD]T$/i, "America/Los_Angeles"],
  [/^ART$/i, "America/Argentina/Buenos_Aires"],
  [/^IST$/i, "Asia/Kolkata, Europe/Dublin, Asia/Jerusalem"],
  [/^JST$/i, "Asia/Tokyo"],
];

/** Whether a name is an abbreviation such as `BST`, which means different zones to different users. */
export function isZoneAbbreviation(name: string): boolean {
  return ABBREVIATION_PATTERN.test(name);
}

/** Returns the reason to refuse the name of a zone, with names to use instead. */
export function describeWrongZone(name: string): string {
  const names = SUGGESTED_ZONES.find(([abbreviations]) => abbreviations.test(name))?.[1] ?? "Europe/Berlin";
  return `${JSON.stringify(name)} is not a time zone; name one such as ${names} or UTC`;
}

/** The zones in use, by their names in lower case. Creating one takes longer than finding a time. */
const zones = new Map<string, TimeZone>();

/** A time zone. An instant is in milliseconds since 1970, and a wall time is an instant plus its offset. */
export class TimeZone {
  readonly #offsetFormat: Intl.DateTimeFormat;

  private constructor(timeZone: string) {
    this.#offsetFormat = new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
  }

  /**
   * Returns the zone with a name; `undefined` if the runtime has none. It takes abbreviations, since a stored schedule
   * may have one.
   */
  static find(name: string): TimeZone | undefined {
    const key = name.toLowerCase();
    try {
      if (!zones.has(key)) zones.set(key, new TimeZone(name));
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
    }
    return zones.get(key);
  }

  /** The runtime's own name of the zone, which is not an abbreviation. */
  get name(): string {
    return this.#offsetFormat.resolvedOptions().timeZone;
  }

  /** Returns how far the wall clock is ahead of UTC. */
  getUtcOffsetMs(instant: number): number {
    return parseUtcOffset(this.#offsetFormat.format(instant).split("GMT")[1]);
  }

  /** Returns the first instant at which the wall clock shows a time, or has jumped over it. */
  resolveWallTime(wallTime: number): number {
    const offsets = [this.getUtcOffsetMs(wallTime - DAY_MS), this.getUtcOffsetMs(wallTime + DAY_MS)];
    const isReached = (instant: number) => instant + this.getUtcOffsetMs(instant) >= wallTime;
    let low = wallTime - Math.max(...offsets);
    let high = wallTime - Math.min(...offsets);
    if (isReached(low)) return low;
    while (high - low > 1) {
      const middle = Math.floor((low + high) / 2);
      if (isReached(middle)) high = middle;
      else low = middle;
    }
    return high;
  }
}

/** Parses an offset such as `+01`, `-0530` or `+00:53:28` as milliseconds. A text without digits, such as `Z`, is 0. */
export function parseUtcOffset(text: string): number {
  const [hours = 0, minutes = 0, seconds = 0] = text.match(/\d\d/g)?.map(Number) ?? [];
  return (text.startsWith("-") ? -1000 : 1000) * (hours * 3600 + minutes * 60 + seconds);
}

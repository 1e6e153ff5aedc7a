// deno-lint-ignore-file no-import-prefix -- a program that imports a checkout lacks the import map
/**
 * The times of a cron expression in a time zone. Only this module names the library `croner`, and only a process that
 * meets a recurring event loads it.
 *
 * Where daylight saving changes, croner runs `0 2,14 * * *` twice at 2:00, or not at all. So it only finds the times on
 * the wall clock, and this module finds their instants. An expression that matches every hour is an interval. For that,
 * croner is right to continue through a repeated hour.
 *
 * @module
 */
import { Cron, CronPattern } from "npm:croner@^11.2.0";
import { messageOf } from "../runtime/errors.ts";

/** A field for years would let a recurring event end by itself. */
const MODE = "5-or-6-parts";

const MAX_CHARACTERS = 500;
const DAY_MS = 86_400_000;

const FIELDS = 'write MINUTE HOUR DAY MONTH WEEKDAY, such as "0 3 * * *" for 3:00 each day';

/** The formats of the zones in use, by their names in lower case. Creating one takes longer than finding a time. */
const formats = new Map<string, Intl.DateTimeFormat>();

/** A cron expression in a time zone. All instants are in milliseconds since 1970. */
export class CronSchedule {
  readonly #cron: Cron;
  readonly #format: Intl.DateTimeFormat;
  readonly #isInterval: boolean;
  readonly #expression: string;

  /** @throws {RangeError} If the expression or the zone is invalid, or the expression never occurs. */
  constructor(expression: string, timeZone: string) {
    this.#expression = expression;
    this.#format = formatOf(timeZone);
    this.#isInterval = patternOf(expression).hour.every((matches) => matches === 1);
    // In crontab(5), a day must match both DAY and WEEKDAY if one of them begins with a star, and otherwise either.
    const [day, , weekday = ""] = expression.split(" ").slice(-3);
    const domAndDow = day.startsWith("*") || weekday.startsWith("*");
    const zone = this.#isInterval ? { timezone: timeZone } : { utcOffset: 0 };
    this.#cron = new Cron(expression, { mode: MODE, domAndDow, ...zone });
    this.#matchAfter(Date.now());
  }

  /** Returns the first occurrence after an instant. */
  next(after: number): number {
    if (this.#isInterval) return this.#matchAfter(after);
    let wall = after + this.#offsetAt(after);
    for (;;) {
      wall = this.#matchAfter(wall);
      const moment = this.#firstMomentOf(wall);
      // In the second pass through a repeated hour, the next time on the clock has occurred already.
      if (moment > after) return moment;
    }
  }

  /**
   * Returns the expression for another scheduler: six fields from the second on, each `*` or a list of numbers. If DAY
   * and WEEKDAY are both lists, either may match.
   *
   * @returns `undefined` if that form cannot express the days
   */
  toPlainExpression(): string | undefined {
    const [dayText, , weekdayText = "*"] = this.#expression.startsWith("@")
      ? ["*"]
      : this.#expression.split(" ").slice(-3);
    if (/[LW]/i.test(dayText) || /[L#+]/i.test(weekdayText)) return undefined;
    const { second, minute, hour, day, month, dayOfWeek } = patternOf(this.#expression);
    const days = [formatField(day, 1), formatField(dayOfWeek, 0)];
    const needsBoth = /^[*?]/.test(dayText) || /^[*?]/.test(weekdayText);
    if (needsBoth && !days.includes("*")) return undefined;
    if (!needsBoth && days.includes("*")) days.fill("*");
    const time = [second, minute, hour].map((field) => formatField(field, 0));
    return [...time, days[0], formatField(month, 1), days[1]].join(" ");
  }

  #matchAfter(after: number): number {
    const match = this.#cron.nextRun(new Date(after));
    if (match !== null) return match.getTime();
    throw new RangeError(`${JSON.stringify(this.#cron.getPattern())} never occurs; name a day that its month has`);
  }

  /** Returns the first instant at which the wall clock shows a time, or has jumped over it. */
  #firstMomentOf(wall: number): number {
    const offsets = [this.#offsetAt(wall - DAY_MS), this.#offsetAt(wall + DAY_MS)];
    const isReached = (moment: number) => moment + this.#offsetAt(moment) >= wall;
    let early = wall - Math.max(...offsets);
    let late = wall - Math.min(...offsets);
    if (isReached(early)) return early;
    while (late - early > 1) {
      const middle = Math.floor((early + late) / 2);
      if (isReached(middle)) late = middle;
      else early = middle;
    }
    return late;
  }

  /** Returns how far the wall clock is ahead of UTC. */
  #offsetAt(moment: number): number {
    const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d\d):(\d\d)/.exec(this.#format.format(moment)) ?? [];
    return (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * 60_000;
  }
}

/** Formats a field of a pattern, which has a flag for each value from `first` on. */
function formatField(flags: readonly number[], first: number): string {
  return flags.every(Boolean) ? "*" : flags.flatMap((flag, at) => flag ? [first + at] : []).join(",");
}

function patternOf(expression: string): CronPattern {
  if (expression.length > MAX_CHARACTERS) {
    throw new RangeError(`the cron expression has more than ${MAX_CHARACTERS} characters; ${FIELDS}`);
  }
  try {
    return new CronPattern(expression, undefined, { mode: MODE });
  } catch (error) {
    const count = expression.split(" ").length;
    const reason = count === 5 || count === 6 ? ` (${messageOf(error).replace(/^CronPattern: |\.$/g, "")})` : "";
    throw new RangeError(`${JSON.stringify(expression)} is not a cron expression${reason}; ${FIELDS}`, {
      cause: error,
    });
  }
}

function formatOf(timeZone: string): Intl.DateTimeFormat {
  const name = timeZone.toLowerCase();
  try {
    const format = formats.get(name) ?? new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
    formats.set(name, format);
    return format;
  } catch (error) {
    throw new RangeError(`${JSON.stringify(timeZone)} is not a time zone; name one such as Europe/Berlin or UTC`, {
      cause: error,
    });
  }
}

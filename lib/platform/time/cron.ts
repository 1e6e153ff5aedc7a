/**
 * The times of a cron expression in a time zone.
 *
 * Where daylight saving changes, croner runs `0 2,14 * * *` twice at 2:00, or not at all. So it only finds the times on
 * the wall clock, and this module finds their instants. An expression that matches every hour is an interval. For that,
 * croner is right to continue through a repeated hour.
 *
 * @module
 */
import { errorMessage } from "../runtime/errors.ts";
import type { Croner } from "./croner.ts";
import { describeWrongZone, TimeZone } from "./zone.ts";

/** The mode of `croner`. It excludes the year field, which would let a recurring event end by itself. */
const CRON_MODE = "5-or-6-parts";

const MAX_EXPRESSION_LENGTH = 500;

const SYNTAX_HINT = 'write MINUTE HOUR DAY MONTH WEEKDAY, such as "0 3 * * *" for 3 a.m. each day';

/** A cron expression in a time zone. All instants are in milliseconds since 1970. */
export class CronSchedule {
  /** The zone of its times. */
  readonly zone: TimeZone;
  readonly #cron: Croner.Cron;
  readonly #isInterval: boolean;
  readonly #expression: string;
  readonly #pattern: Croner.CronPattern;

  /** @throws {RangeError} If the expression or the zone is invalid, or the expression never occurs. */
  constructor(croner: typeof Croner, expression: string, timeZone: string) {
    this.#expression = expression;
    const zone = TimeZone.find(timeZone);
    if (zone === undefined) throw new RangeError(describeWrongZone(timeZone));
    this.zone = zone;
    this.#pattern = parsePattern(croner, expression);
    this.#isInterval = this.#pattern.hour.every((matches) => matches === 1);
    // In crontab(5), a day must match both DAY and WEEKDAY if one of them begins with a star, and otherwise either.
    const [day, , weekday = ""] = expression.split(" ").slice(-3);
    const domAndDow = day.startsWith("*") || weekday.startsWith("*");
    const clock = this.#isInterval ? { timezone: timeZone } : { utcOffset: 0 };
    this.#cron = new croner.Cron(expression, { mode: CRON_MODE, domAndDow, ...clock });
    this.#findNextMatch(Date.now());
  }

  /** Returns the first occurrence after an instant. */
  next(after: number): number {
    if (this.#isInterval) return this.#findNextMatch(after);
    let wallTime = after + this.zone.getUtcOffsetMs(after);
    for (;;) {
      wallTime = this.#findNextMatch(wallTime);
      const instant = this.zone.resolveWallTime(wallTime);
      // In the second pass through a repeated hour, the next time on the clock has occurred already.
      if (instant > after) return instant;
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
    const { second, minute, hour, day, month, dayOfWeek } = this.#pattern;
    const days = [formatField(day, 1), formatField(dayOfWeek, 0)];
    const needsBoth = /^[*?]/.test(dayText) || /^[*?]/.test(weekdayText);
    if (needsBoth && !days.includes("*")) return undefined;
    if (!needsBoth && days.includes("*")) days.fill("*");
    const time = [second, minute, hour].map((field) => formatField(field, 0));
    return [...time, days[0], formatField(month, 1), days[1]].join(" ");
  }

  #findNextMatch(after: number): number {
    const match = this.#cron.nextRun(new Date(after));
    if (match !== null) return match.getTime();
    throw new RangeError(
      `${JSON.stringify(this.#cron.getPattern())} never occurs; name a day that exists in that month`,
    );
  }
}

/** Formats a field of a pattern, which has a flag for each value from `first` on. */
function formatField(flags: readonly number[], first: number): string {
  return flags.every(Boolean) ? "*" : flags.flatMap((flag, index) => flag ? [first + index] : []).join(",");
}

function parsePattern(croner: typeof Croner, expression: string): Croner.CronPattern {
  if (expression.length > MAX_EXPRESSION_LENGTH) {
    throw new RangeError(`the cron expression has more than ${MAX_EXPRESSION_LENGTH} characters; ${SYNTAX_HINT}`);
  }
  try {
    return new croner.CronPattern(expression, undefined, { mode: CRON_MODE });
  } catch (error) {
    const count = expression.split(" ").length;
    const reason = count === 5 || count === 6 ? ` (${errorMessage(error).replace(/^CronPattern: |\.$/g, "")})` : "";
    throw new RangeError(`${JSON.stringify(expression)} is not a cron expression${reason}; ${SYNTAX_HINT}`, {
      cause: error,
    });
  }
}

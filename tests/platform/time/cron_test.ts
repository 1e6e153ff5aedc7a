/** The times of cron expressions, above all where daylight saving changes. */
import assert from "node:assert/strict";
import { CronSchedule } from "../../../lib/platform/time/cron.ts";
import { importCroner } from "../../../lib/platform/time/croner.ts";

const croner = await importCroner();

const BERLIN = "Europe/Berlin";
/** Its clocks change by half an hour. */
const LORD_HOWE = "Australia/Lord_Howe";

/** An expression, its zone, a start, and the occurrences after it. All times are in UTC, in 2027. */
type Case = readonly [cron: string, zone: string, after: string, ...expected: string[]];

function check(...cases: Case[]): void {
  for (const [cron, zone, after, ...expected] of cases) {
    const schedule = new CronSchedule(croner, cron, zone);
    let moment = Date.parse(`2027-${after}Z`);
    const found = expected.map(() => new Date(moment = schedule.next(moment)).toISOString());
    assert.deepEqual(found, expected.map((time) => `2027-${time}:00.000Z`), `${cron} in ${zone} after ${after}`);
  }
}

Deno.test("a time that daylight saving skips occurs once, when the clock jumps", () => {
  check(
    ["30 2 * * *", BERLIN, "03-27T00:00", "03-27T01:30", "03-28T01:00", "03-29T00:30"],
    ["0 2,14 * * *", BERLIN, "03-28T00:00", "03-28T01:00", "03-28T12:00"],
    ["*/15 2 * * *", BERLIN, "03-28T00:00", "03-28T01:00", "03-29T00:00"],
    ["0 2,3 * * *", BERLIN, "03-28T00:00", "03-28T01:00", "03-29T00:00"],
    ["15 2 * * *", LORD_HOWE, "10-02T00:00", "10-02T15:30", "10-03T15:15"],
    ["15,40 2 * * *", LORD_HOWE, "10-02T00:00", "10-02T15:30", "10-02T15:40", "10-03T15:15"],
    ["30 23 * * *", "America/Nuuk", "03-27T12:00", "03-28T01:00", "03-29T00:30"],
  );
});

Deno.test("a time that daylight saving repeats occurs once, in the first pass", () => {
  check(
    ["30 2 * * *", BERLIN, "10-30T12:00", "10-31T00:30", "11-01T01:30"],
    ["0 2,14 * * *", BERLIN, "10-30T13:00", "10-31T00:00", "10-31T13:00"],
    ["0 */2 * * *", BERLIN, "10-30T23:00", "10-31T00:00", "10-31T03:00"],
    ["*/30 2 * * *", BERLIN, "10-30T12:00", "10-31T00:00", "10-31T00:30", "11-01T01:00"],
    ["45 1 * * *", LORD_HOWE, "04-03T00:00", "04-03T14:45", "04-04T15:15"],
  );
});

Deno.test("a search that starts inside a repeated hour finds no time of it twice", () => {
  check(
    ["30 2 * * *", BERLIN, "10-31T00:10", "10-31T00:30"],
    ["30 2 * * *", BERLIN, "10-31T00:40", "11-01T01:30"],
    ["30 2 * * *", BERLIN, "10-31T01:10", "11-01T01:30"],
    ["0,30 2,3 * * *", BERLIN, "10-31T01:10", "10-31T02:00"],
    ["45 1 * * *", LORD_HOWE, "04-03T15:05", "04-04T15:15"],
  );
});

Deno.test("an expression for every hour keeps its interval when the clock changes", () => {
  check(
    ["0 * * * *", BERLIN, "10-30T23:30", "10-31T00:00", "10-31T01:00", "10-31T02:00"],
    ["@hourly", BERLIN, "03-27T23:30", "03-28T00:00", "03-28T01:00", "03-28T02:00"],
    ["*/15 * * * *", BERLIN, "10-31T00:40", "10-31T00:45", "10-31T01:00", "10-31T01:15"],
    ["*/15 * * * *", BERLIN, "10-31T01:40", "10-31T01:45", "10-31T02:00"],
    ["*/15 * * * *", BERLIN, "03-28T00:40", "03-28T00:45", "03-28T01:00", "03-28T01:15"],
    ["*/15 * * * *", LORD_HOWE, "04-03T14:40", "04-03T14:45", "04-03T15:00", "04-03T15:15", "04-03T15:30"],
  );
});

Deno.test("a schedule names what is wrong with its expression or its zone", () => {
  const refused = [
    ["61 * * * *", "UTC", /^"61 \* \* \* \*" is not a cron expression \(Invalid value for minute: 61\); write MINUTE/],
    ["0 3 * *", "UTC", /is not a cron expression; write MINUTE HOUR DAY MONTH WEEKDAY/],
    ["", "UTC", /is not a cron expression/],
    ["@reboot", "UTC", /is not a cron expression/],
    ["2999-01-01T00:00:00", "UTC", /is not a cron expression/],
    ["0 0 0 1 1 * 2999", "UTC", /is not a cron expression/],
    ["0 0 30 2 *", "UTC", /^"0 0 30 2 \*" never occurs/],
    ["0 * 31 4 *", BERLIN, /never occurs/],
    ["0 3 * * *", "Berlin", /^"Berlin" is not a time zone; name one such as Europe\/Berlin/],
  ] as const;
  for (const [cron, zone, message] of refused) assert.throws(() => new CronSchedule(croner, cron, zone), { message });
});

Deno.test("a plain expression has the same days, or is missing", () => {
  const cases = {
    "@weekly": "0 0 0 * * 0",
    "*/20 3 * jul wed": "0 0,20,40 3 * 7 3",
    "5 0 0 1,15 * 6-7": "5 0 0 1,15 * 0,6",
    "0 0 1-31 * mon": "0 0 0 * * *",
    "0 0 */10 * *": "0 0 0 1,11,21,31 * *",
    "0 0 */2 * mon": undefined,
    "0 0 L * *": undefined,
    "0 0 * * 5#2": undefined,
  };
  for (const [cron, plain] of Object.entries(cases)) {
    assert.equal(new CronSchedule(croner, cron, "UTC").toPlainExpression(), plain, cron);
  }
});

import assert from "node:assert/strict";
import { mock } from "node:test";
import { parseEndTime, parseFutureTime, parseStartTime } from "../../../lib/cli/options/time.ts";

const HOUR_MS = 3_600_000;

/** Returns a whole minute some hours from now, and its time of day in a zone. */
function findMinute(hours: number, zone: string): [epochMs: number, timeOfDay: string] {
  const time = Temporal.Now.zonedDateTimeISO(zone).add({ hours }).round("minute");
  return [time.epochMilliseconds, time.toPlainTime().toString({ smallestUnit: "minute" })];
}

Deno.test("a time of day is the next one for a time to come, and the last one for the start of a period", () => {
  for (const [zone, suffix] of [["UTC", "Z"], ["-11:00", "-11:00"], ["Asia/Tokyo", "[Asia/Tokyo]"]]) {
    for (const hours of [1, 12, 23]) {
      const [next, timeOfDay] = findMinute(hours, zone);
      assert.equal(Date.parse(parseFutureTime(timeOfDay + suffix, "--at")), next);
      assert.equal(Date.parse(parseStartTime(timeOfDay + suffix, "--since")), next - 24 * HOUR_MS);
    }
  }
});

Deno.test("a time of day ends a period at its first occurrence in it", () => {
  const start = "2026-03-28T22:00:00.000000000Z";
  assert.equal(parseEndTime("23:30:15Z", "--until", start), "2026-03-28T23:30:15.000000000Z");
  assert.equal(parseEndTime("6:00Z", "--until", start), "2026-03-29T06:00:00.000000000Z");
  // The clocks go forward in that night.
  assert.equal(parseEndTime("06:00[Europe/Berlin]", "--until", start), "2026-03-29T04:00:00.000000000Z");
  assert.throws(() => parseEndTime("02:30[Europe/Berlin]", "--until", start), /the clocks of Europe\/Berlin skip/);
});

Deno.test("a time of day ends a period today at the latest, and today if the period has no start", () => {
  const getToday = () => new Date().toISOString().slice(0, 10);
  for (const start of [undefined, new Date().toISOString()]) {
    const [before, end, after] = [getToday(), parseEndTime("00:00Z", "--until", start), getToday()];
    assert([before, after].map((day) => `${day}T00:00:00.000000000Z`).includes(end), end);
  }
});

Deno.test("each kind of time takes a date, a duration and now", () => {
  const parseEnd = (text: string, option: string) => parseEndTime(text, option, undefined);
  for (const [parse, sign] of [[parseFutureTime, 1], [parseStartTime, -1], [parseEnd, -1]] as const) {
    assert.equal(parse("2026-12-24 18:00+01:00", "--at"), "2026-12-24T17:00:00.000000000Z");
    assert.equal(parse("2026-12-24[Asia/Tokyo]", "--at"), "2026-12-23T15:00:00.000000000Z");
    for (const [text, offsetMs] of [["now", 0], ["1h30m", sign * 1.5 * HOUR_MS]] as const) {
      const [before, time, after] = [Date.now(), Date.parse(parse(text, "--at")) - offsetMs, Date.now()];
      // The clock of events may differ from `Date` by a moment.
      assert(before - 1000 <= time && time <= after + 1000, text);
    }
    for (const text of ["18", "1800", "6pm", "T18:00", "2026-12-24T", "2026-12-2418:00", "[UTC]", ""]) {
      assert.throws(() => parse(text, "--at"), /--at takes a time such as 18:00, /, text);
    }
    for (const text of ["24:01Z", "18:60Z", "2026-02-30"]) {
      assert.throws(() => parse(text, "--at"), /there is no such time/, text);
    }
  }
});

Deno.test("an option takes a start before 1970, and refuses such a due time", () => {
  assert.equal(parseStartTime("1970-01-01[Europe/Berlin]", "--since"), "1970-01-01T00:00:00.000000000Z");
  assert.throws(() => parseFutureTime("1969-12-31T00:00Z", "--at"), /--at "1969.*": events have times from 1970/);
});

Deno.test("in the hour that the clocks repeat, a time to come is the occurrence that has not passed", () => {
  // Berlin has 02:10 at both of these times.
  for (const hour of ["00", "01"]) {
    const clock = mock.method(Date, "now", () => Date.parse(`2026-10-25T${hour}:10Z`));
    using _restore = { [Symbol.dispose]: () => clock.mock.restore() };
    for (const time of ["02:50", "2026-10-25T02:50"]) {
      assert.equal(parseFutureTime(`${time}[Europe/Berlin]`, "--at"), `2026-10-25T${hour}:50:00.000000000Z`);
    }
  }
});

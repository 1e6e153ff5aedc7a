/** The grammar of durations. */
import assert from "node:assert/strict";
import * as fc from "../../../lib/conformance/model/fast_check.ts";
import { parseDuration } from "../../../lib/platform/time/duration.ts";

const UNITS = [
  [604_800_000, ["w", "week", "weeks"]],
  [86_400_000, ["d", "day", "days"]],
  [3_600_000, ["h", "hr", "hrs", "hour", "hours"]],
  [60_000, ["m", "min", "mins", "minute", "minutes"]],
  [1000, ["s", "sec", "secs", "second", "seconds"]],
  [1, ["ms", "msec", "millisecond", "milliseconds"]],
] as const;

Deno.test("each spelling of a duration gives the same milliseconds", async () => {
  const spaces = fc.constantFrom("", " ", "  ");
  const property = fc.property(fc.nat(2 ** 31 - 1), fc.nat(), spaces, spaces, (milliseconds, choice, inner, outer) => {
    let rest = milliseconds;
    const parts = UNITS.map(([unitMs, names]) => {
      const count = Math.floor(rest / unitMs);
      rest %= unitMs;
      return `${count}${inner}${names[choice % names.length]}`;
    });
    for (const text of [parts.join(outer), `${milliseconds / 1000}${inner}s`]) {
      assert.deepEqual(parseDuration(text), { milliseconds, hasUnit: true }, text);
    }
    assert.deepEqual(parseDuration(`${milliseconds / 1000}`), { milliseconds, hasUnit: false });
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
  assert.deepEqual(parseDuration("1.1h"), parseDuration("66 min"));
});

Deno.test("a month, a year and a number that lacks its unit are refused", () => {
  for (const text of ["1M", "1 month", "1mo", "1y", "1h 30", "1 30m", "1,5h", "h", " ", "1 constructor"]) {
    assert.equal(parseDuration(text), undefined, text);
  }
});

Deno.test("any text is a finite duration or is refused", async () => {
  const texts = fc.string({ unit: fc.constantFrom(..."019.. smhwe-\n", "9".repeat(400)), maxLength: 6 });
  const property = fc.property(texts, (text) => {
    const { milliseconds = 0 } = parseDuration(text) ?? {};
    return Number.isFinite(milliseconds) && milliseconds >= 0;
  });
  await fc.assert(property, { seed: 1, numRuns: 2000 });
});

Deno.test("a long text is not a duration, and is refused in linear time", () => {
  // In quadratic time, each of these would take minutes or hours.
  for (const filler of ["1", " ", "s", "1s ", "1."]) {
    assert.equal(parseDuration(`1${filler.repeat(500_000)}!`), undefined);
    assert.equal(parseDuration(`1s${filler.repeat(500_000)}!`), undefined);
  }
});

import assert from "node:assert/strict";
import * as fc from "fast-check";
import { createIncreasingClock, formatTime, systemClock } from "../../../lib/platform/time/clock.ts";

Deno.test("property: a time is formatted as Date formats it, with nanoseconds", async () => {
  const milliseconds = fc.nat({ max: Date.UTC(9999, 11, 31, 23, 59, 59, 999) });
  await fc.assert(
    fc.property(milliseconds, fc.nat({ max: 999_999 }), (millisecond, nanosecond) => {
      const expected = new Date(millisecond).toISOString().replace("Z", `${String(nanosecond).padStart(6, "0")}Z`);
      assert.equal(formatTime(BigInt(millisecond) * 1_000_000n + BigInt(nanosecond)), expected);
    }),
    { numRuns: 10_000 },
  );
});

Deno.test("a time after the year 9999 has no sign", () => {
  assert.equal(formatTime(BigInt(Date.UTC(10_000, 0)) * 1_000_000n + 5n), "10000-01-01T00:00:00.000000005Z");
});

Deno.test("the system clock returns the time of the system", () => {
  for (let i = 0; i < 1000; i++) {
    const before = Date.now();
    const now = Number(systemClock() / 1_000_000n);
    assert(now >= before - 3 && now <= Date.now() + 3, `${now} is not near ${before}`);
  }
});

Deno.test("an increasing clock never repeats a time, even if the system clock does", () => {
  const readings = [5n, 5n, 5n, 3n, 9n, 8n, 20n];
  const clock = createIncreasingClock(() => readings.shift() ?? 0n);
  assert.deepEqual(Array.from({ length: 8 }, clock), [5n, 6n, 7n, 8n, 9n, 10n, 20n, 21n]);
});

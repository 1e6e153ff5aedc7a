import assert from "node:assert/strict";
import { parseAge, parseBytes, parseCount, parseDuration, parseTimeout } from "../../../lib/cli/options/quantity.ts";
import { UsageError } from "../../../lib/cli/errors.ts";
import * as fc from "../../../lib/conformance/model/fast_check.ts";

Deno.test("counts", () => {
  assert.equal(parseCount("10", "-c"), 10);
  for (const text of ["0", "-1", "1.5", "x", "", "1e3", "99999999999999999999"]) {
    assert.throws(() => parseCount(text, "--count"), /--count takes a whole number from 1, not "/);
  }
});

Deno.test("amounts of bytes", () => {
  const amounts: [string, number][] = [["1", 1], ["64K", 65_536], ["64kB", 65_536], ["1MiB", 1_048_576], [
    "2g",
    2 ** 31,
  ]];
  for (const [text, bytes] of amounts) assert.equal(parseBytes(text, "--max-bytes"), bytes, text);
  for (const text of ["", "0", "0K", "K", "1.5", "1.5B", "1,5G", "-1", "1P", "1 ", "1iB", "0.0001K", "99999999999G"]) {
    assert.throws(
      () => parseBytes(text, "--max-bytes"),
      /--max-bytes takes a number of bytes such as 65536, 64K or 1M, not "/,
    );
  }
});

Deno.test("each spelling of a size gives the same bytes", async () => {
  const spellings = fc.tuple(fc.constantFrom("", " "), fc.constantFrom("", "B", "iB", "b"), fc.boolean());
  const property = fc.property(fc.integer({ min: 1, max: 4000 }), spellings, (quarters, [space, suffix, isLower]) => {
    for (const [index, prefix] of ["K", "M", "G", "T"].entries()) {
      const text = `${quarters / 4}${space}${isLower ? prefix.toLowerCase() : prefix}${suffix}`;
      assert.equal(parseBytes(text, "--max-bytes"), quarters * 256 * 1024 ** index, text);
    }
  });
  await fc.assert(property, { seed: 1 });
  assert.deepEqual(["1.1K", "512 B"].map((text) => parseBytes(text, "--max-bytes")), [1126, 512]);
});

Deno.test("any text is a size or a usage error", async () => {
  const texts = fc.string({ unit: fc.constantFrom(..."0019. KMGiBe-\n", "9".repeat(400)), maxLength: 6 });
  const property = fc.property(texts, (text) => {
    try {
      const bytes = parseBytes(text, "--max-bytes");
      return Number.isSafeInteger(bytes) && bytes > 0;
    } catch (error) {
      return error instanceof UsageError;
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 1000 });
  // In quadratic time, each of these would take minutes or hours.
  for (const filler of ["1", " ", "1."]) {
    assert.throws(() => parseBytes(`1${filler.repeat(2_000_000)}!`, "--max-bytes"), UsageError);
  }
});

Deno.test("lengths of time", () => {
  const durations: [string, number][] = [
    ["5", 5000],
    ["500ms", 500],
    ["1.5s", 1500],
    [".5s", 500],
    ["2m", 120_000],
    ["1h", 3_600_000],
    ["1h30m", 5_400_000],
    ["1d12h0.5s250ms", 129_600_750],
    ["7d", 604_800_000],
    ["3650d", 315_360_000_000],
    ["0", 0],
  ];
  for (const [text, milliseconds] of durations) assert.equal(parseDuration(text, "-W"), milliseconds, text);
  assert.throws(() => parseDuration("36501d", "--older-than"), /--older-than takes at most 36500d, not "36501d"/);
  assert.equal(parseTimeout("24d", "--timeout"), 2_073_600_000);
  assert.throws(() => parseTimeout("25d", "--timeout"), /--timeout takes at most 24d, not "25d"/);
  for (const text of ["", "s", "-1s", "1y", "1h30", "1M", "h30m", "1h.", "Infinity"]) {
    assert.throws(
      () => parseDuration(text, "--timeout"),
      /--timeout takes a duration such as 500ms, 5s, 2m or 1h30m, not "/,
    );
  }
});

Deno.test("ages have a unit", () => {
  assert.equal(parseAge("7d", "--older-than"), 604_800_000);
  for (const text of ["30", "0", ".5", "1y", ""]) {
    assert.throws(
      () => parseAge(text, "--older-than"),
      /--older-than takes a duration with its unit, such as 12h, /,
      text,
    );
  }
});

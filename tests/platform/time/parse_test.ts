import assert from "node:assert/strict";
import { normalizeTime } from "../../../lib/platform/time/parse.ts";

Deno.test("a time may be a date, and keeps its nanoseconds", () => {
  assert.equal(normalizeTime("2026-12-01T08:00:00,123456789+01:00"), "2026-12-01T07:00:00.123456789Z");
  assert.equal(normalizeTime("2026-12-01"), `${new Date("2026-12-01T00:00").toISOString().slice(0, -5)}.000000000Z`);
  for (
    const text of ["1", "2026-13-01", "2027-02-29", "2026-04-31T10:00Z", "2026-12-01T8", "now", "1969-12-31T00:00Z"]
  ) {
    assert.equal(normalizeTime(text), undefined);
  }
});

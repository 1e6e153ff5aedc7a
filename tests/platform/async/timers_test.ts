/** The delay before a retry. */
import assert from "node:assert/strict";
import { computeBackoffMs } from "../../../lib/platform/async/timers.ts";

Deno.test("a backoff doubles up to its maximum, and is a random time in the upper half", () => {
  for (const [failures, longestMs] of [100, 200, 400, 500, 500].entries()) {
    const delays = new Set(Array.from({ length: 20 }, () => computeBackoffMs(failures, 100, 500)));
    assert(delays.size > 1, "clients would reconnect at the same time");
    for (const delayMs of delays) assert(delayMs >= longestMs / 2 && delayMs <= longestMs, `${delayMs} ms`);
  }
});

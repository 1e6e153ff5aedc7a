import assert from "node:assert/strict";
import { computeJobBackoffMs } from "../../../lib/core/work/work.ts";

Deno.test("the delay between two attempts is random in the upper half of a time that doubles up to the longest", () => {
  for (const [failures, longest] of [[1, 4], [2, 8], [3, 16], [9, 20], [2000, 20]]) {
    const options = { retries: Infinity, backoffMs: [4, 20] } as const;
    const delays = Array.from({ length: 1000 }, () => computeJobBackoffMs(failures, options) ?? NaN);
    assert([longest / 2, longest / 2 + 1].includes(Math.min(...delays)));
    assert.equal(Math.max(...delays), longest);
  }
});

Deno.test("a backoff that begins with 0 stays 0", () => {
  assert.equal(computeJobBackoffMs(2000, { retries: Infinity, backoffMs: [0, 10_000] }), 0);
});

Deno.test("a job is dead after its last attempt", () => {
  const delayMs = computeJobBackoffMs(2, { retries: 2 }) ?? NaN;
  assert(delayMs >= 1000 && delayMs <= 2000);
  assert.equal(computeJobBackoffMs(3, { retries: 2 }), undefined);
});

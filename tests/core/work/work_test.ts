import assert from "node:assert/strict";
import { computeJobBackoffMs } from "../../../lib/core/work/work.ts";

Deno.test("the delay between two attempts doubles up to the longest one", () => {
  const delays = (first: number) => {
    return [1, 2, 3, 9, 2000].map((failures) => {
      return computeJobBackoffMs(failures, { retries: Infinity, backoffMs: [first, 10_000] });
    });
  };
  assert.deepEqual(delays(100), [100, 200, 400, 10_000, 10_000]);
  assert.deepEqual(delays(0), [0, 0, 0, 0, 0]);
});

Deno.test("a job is dead after its last attempt", () => {
  assert.equal(computeJobBackoffMs(2, { retries: 2 }), 2000);
  assert.equal(computeJobBackoffMs(3, { retries: 2 }), undefined);
});

import assert from "node:assert/strict";
import { formatSparklinePath } from "../../lib/dashboard/rates.ts";

Deno.test("a sparkline has a bar for each second with events, the oldest at the left", () => {
  assert.equal(formatSparklinePath([]), "");
  assert.equal(formatSparklinePath(Array(60).fill(0)), "");
  assert.equal(formatSparklinePath([4, 0, 0, 2, 6]), "M0 16v-10.7h1v10.7zM3 16v-5.3h1v5.3zM4 16v-16.0h1v16.0z");
});

Deno.test("a single event is a low bar, which can still be seen among many", () => {
  assert.equal(formatSparklinePath([1]), "M0 16v-4.0h1v4.0z");
  assert.equal(formatSparklinePath([0, 1, 0, 1000]), "M1 16v-1.5h1v1.5zM3 16v-16.0h1v16.0z");
});

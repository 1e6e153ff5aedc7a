import assert from "node:assert/strict";
import { sparkline } from "../../../lib/hub/dashboard/topics.ts";

Deno.test("a sparkline has a bar for each second with events, the latest at the right", () => {
  assert.equal(sparkline([]), "");
  assert.equal(sparkline(Array(60).fill(0)), "");
  assert.equal(sparkline([4, 0, 0, 2, 6]), "M55 16v-10.7h1v10.7zM58 16v-5.3h1v5.3zM59 16v-16.0h1v16.0z");
});

Deno.test("a single event is a low bar, which can still be seen among many", () => {
  assert.equal(sparkline([1]), "M59 16v-4.0h1v4.0z");
  assert.equal(sparkline([0, 1, 0, 1000]), "M57 16v-1.5h1v1.5zM59 16v-16.0h1v16.0z");
});

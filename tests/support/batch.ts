/**
 * Registers the tests of the files in its arguments, in one isolate. Deno gives each file its own, which loads and
 * compiles lib again. That takes more CPU time than the tests of most quick files.
 */
import assert from "node:assert/strict";
import { pathToFileURL } from "node:url";
import { realTime } from "../../lib/platform/time/clock.ts";
// It installs the clocks that the tests advance.
import "./turns.ts";

const listClocks = () => [Date.now, performance.now, realTime.now, realTime.dateNow];
const clocks = listClocks();

// Otherwise a later test of another file would fail in its place.
Deno.test.afterEach(() => {
  const left = listClocks();
  [Date.now, performance.now, realTime.now, realTime.dateNow] = clocks;
  assert.deepEqual(left, clocks, "a clock is still replaced");
});

for (const path of Deno.args) await import(pathToFileURL(path).href);

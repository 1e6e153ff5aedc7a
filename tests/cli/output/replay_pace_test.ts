import assert from "node:assert/strict";
import { UsageError } from "../../../lib/cli/errors.ts";
import { ReplayPace } from "../../../lib/cli/output/replay_pace.ts";

const at = (seconds: number) => new Date(Date.UTC(2026, 0, 1) + seconds * 1000).toISOString();

Deno.test("each delay counts from the first event, not from the last wait", () => {
  const pace = new ReplayPace(10);
  const began = performance.now();
  assert(pace.computeDelay(at(0)) <= 0);
  const delays = [3600, 7200, 86_400].map((seconds) => pace.computeDelay(at(seconds)));
  const passed = performance.now() - began;
  for (const [i, expected] of [360_000, 720_000, 8_640_000].entries()) {
    assert(delays[i] <= expected && delays[i] >= expected - passed, `${delays[i]} for ${expected}`);
  }
});

Deno.test("an event without a date, or dated before the first one, is due at once", () => {
  const pace = new ReplayPace(1);
  for (const time of [at(10), at(0), ""]) assert(pace.computeDelay(time) <= 0);
});

Deno.test("a wait ends when its signal is aborted", async () => {
  const pace = new ReplayPace(0.001);
  const stop = new AbortController();
  await pace.waitUntilDue(at(0), stop.signal);
  const waiting = pace.waitUntilDue(at(86_400), stop.signal);
  stop.abort();
  await waiting;
  await pace.waitUntilDue(at(86_400), stop.signal);
});

Deno.test("a speed is a number with or without its x, or max", () => {
  for (const text of ["1x", "10x", "0.5x", ".5", "2"]) assert(ReplayPace.parse(text, "--speed") instanceof ReplayPace);
  assert.equal(ReplayPace.parse("max", "--speed"), undefined);
  for (const text of ["0x", "-1x", "x", "", "fast", "1e3"]) {
    assert.throws(() => ReplayPace.parse(text, "--speed"), UsageError, text);
  }
});

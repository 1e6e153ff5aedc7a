/** How late a hub sends events. */
import assert from "node:assert/strict";
import { LatencyHistogram } from "../../lib/server/latency_histogram.ts";
import { timeAt } from "../../lib/time/clock.ts";

Deno.test("lateness is counted in the bucket of the time that an event took", () => {
  const lateness = new LatencyHistogram();
  const since = "2026-01-01T00:00:00.000000000Z";
  lateness.record(timeAt(Date.now() - 20_000), since);
  lateness.record(timeAt(Date.now() - 3_600_000), since);
  // The clock of a publisher is ahead.
  lateness.record(timeAt(Date.now() + 60_000), since);
  const { bounds, counts, sum } = lateness;
  assert.equal(counts.length, bounds.length + 1);
  assert.deepEqual([counts[0], counts[bounds.indexOf(30)], counts[bounds.length]], [1, 1, 1]);
  assert(sum >= 3620 && sum < 3700);
});

Deno.test("a stored event from before the connection is not late", () => {
  const lateness = new LatencyHistogram();
  lateness.record("2026-01-01T00:00:00.000000000Z", timeAt(Date.now()));
  assert.deepEqual(lateness.counts.filter((count) => count > 0), []);
});

/** How late a hub sends events. */
import assert from "node:assert/strict";
import { formatEpochMs } from "../../../lib/platform/time/clock.ts";
import { LatencyHistogram } from "../../../lib/servers/shared/latency_histogram.ts";

Deno.test("latency is counted in the bucket of the time that an event took", () => {
  const latency = new LatencyHistogram();
  const since = "2026-01-01T00:00:00.000000000Z";
  latency.record(formatEpochMs(Date.now() - 20_000), since);
  latency.record(formatEpochMs(Date.now() - 3_600_000), since);
  // The clock of a publisher is ahead.
  latency.record(formatEpochMs(Date.now() + 60_000), since);
  const { bounds, counts, sum } = latency;
  assert.equal(counts.length, bounds.length + 1);
  assert.deepEqual([counts[0], counts[bounds.indexOf(30)], counts[bounds.length]], [1, 1, 1]);
  assert(sum >= 3620 && sum < 3700);
});

Deno.test("a stored event from before the connection is not late", () => {
  const latency = new LatencyHistogram();
  latency.record("2026-01-01T00:00:00.000000000Z", formatEpochMs(Date.now()));
  assert.deepEqual(latency.counts.filter((count) => count > 0), []);
});

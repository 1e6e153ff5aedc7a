/** The reduction of a topic's numbers for its plot. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { ValueSeries } from "../../lib/dashboard/events/values.ts";

Deno.test("a plot has the minimum and the maximum of each of 2,000 pixels, in whichever order the values come", () => {
  const reading = fc.record({ timeMs: fc.nat(1e9), value: fc.integer() });
  fc.assert(
    fc.property(fc.array(reading, { minLength: 1, maxLength: 3000, size: "max" }), (readings) => {
      const series = new ValueSeries();
      for (const reading of readings) series.add(reading);
      const [points, times] = [series.listPoints(), readings.map(({ timeMs }) => timeMs)];
      const pixelMs = (Math.max(...times) - Math.min(...times)) / 2000;
      for (const { timeMs, value } of readings) {
        const near = points.filter((point) => Math.abs(point.timeMs - timeMs) <= pixelMs).map((point) => point.value!);
        assert(Math.min(...near) <= value && value <= Math.max(...near));
      }
      assert(points.every(({ timeMs }, index) => timeMs >= (points[index - 1]?.timeMs ?? 0)));
    }),
    { seed: 1, numRuns: 10 },
  );
});

Deno.test("a plot of 100,000 values has a bounded number of points, and its spikes", () => {
  const series = new ValueSeries();
  const spikes: Record<number, number> = { 777: 999, 778: -999 };
  for (let i = 0; i < 100_000; i++) series.add({ timeMs: i * 1000, value: spikes[i] ?? i % 5 });
  const points = series.listPoints();
  assert(points.length <= 8200, `${points.length} points`);
  assert.deepEqual(points.filter(({ value }) => Math.abs(value!) > 5), [
    { timeMs: 777_000, value: 999 },
    { timeMs: 778_000, value: -999 },
  ]);
  assert.deepEqual([series.numberCount, series.min, series.max, series.last?.value], [100_000, -999, 999, 4]);
});

Deno.test("a payload that is not a number breaks the line, but hides no number of its pixel", () => {
  const series = new ValueSeries();
  for (const [ms, value] of [[0, 1], [1000, null], [2000, null], [2000, 7]] as const) {
    series.add({ timeMs: ms, value });
  }
  assert.deepEqual(series.listPoints().map(({ value }) => value), [1, null, 7]);
});

/// <reference lib="dom" />
/**
 * The plot of a topic whose payloads are numbers. It has the listed events, so it follows the time and the pause.
 *
 * @module
 */
import { useMemo, useState } from "preact/hooks";
import { parseEpochMs } from "../../platform/time/clock.ts";
import { formatLocalTime, pluralize } from "../format.ts";
import { historyPager, showsHistory, tail } from "../state.ts";
import { bindColor, Plot, type PlotOptions } from "../widgets/plot.tsx";
import { parseNumericPayload } from "./payload.ts";

/** Width of a digit on an axis, in pixels. */
const DIGIT_WIDTH_PX = 7;

/** The plot, if most payloads are numbers. Another payload, such as a sensor's `unavailable`, breaks the line. */
export function ValuePlot() {
  const events = showsHistory.value ? historyPager.events.value : tail.events.value;
  const [pointedIndex, setPointedIndex] = useState<number>();
  const data = useMemo((): [number[], (number | null)[]] => {
    const sorted = events.toSorted((a, b) => a.time < b.time ? -1 : 1);
    return [sorted.map(({ time }) => parseEpochMs(time)), sorted.map(({ line }) => parseNumericPayload(line) ?? null)];
  }, [events]);
  const [times, values] = data;
  const numbers = values.filter((value) => value !== null);
  if (numbers.length < 2 || numbers.length <= values.length / 2) return null;
  const summary = `${pluralize(numbers.length, "value")} from ${Math.min(...numbers)} to ${Math.max(...numbers)}`;
  const index = Math.min(pointedIndex ?? Infinity, values.length - 1);
  return (
    <div class="values">
      <p class="line">
        <span id="value">
          <b>{values[index] ?? "No number"}</b> at {formatLocalTime(times[index])}
        </span>
        <span id="values-note" class="note tools">{summary}</span>
      </p>
      <Plot id="values" label={`Plot of ${summary}`} data={data} createOptions={() => createOptions(setPointedIndex)} />
    </div>
  );
}

function createOptions(onPoint: (index: number | undefined) => void): PlotOptions {
  return {
    cursor: { y: false, drag: { x: false } },
    series: [{}, { stroke: bindColor("--bar"), width: 2 }],
    scales: {
      x: { range: (_plot, min, max) => [Math.min(min, max - 1000), max] },
      y: {
        range(_plot, min, max) {
          // uPlot cannot step through a range that is near the precision of its numbers.
          const margin = Math.max((max - min || Math.abs(max) || 1) / 10, Math.abs(max) * 1e-9, 1e-12);
          return [min - margin, max + margin];
        },
      },
    },
    yAxis: {
      // uPlot would round to three decimals.
      values: (_plot, ticks) => ticks.map(String),
      size: (_plot, labels) => DIGIT_WIDTH_PX * (1 + Math.max(3, ...(labels ?? []).map(({ length }) => length))),
    },
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? undefined)] },
  };
}

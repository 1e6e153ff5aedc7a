/// <reference lib="dom" />
/**
 * The plot of the chosen topic, if most of its payloads are numbers. Another payload, such as a sensor's `unavailable`,
 * breaks the line.
 *
 * @module
 */
import { useMemo, useState } from "preact/hooks";
import type uPlot from "uplot";
import { formatLocalTime, pluralize } from "../format.ts";
import { formatUncounted, renderScanButton } from "../status.tsx";
import { bindColor, Plot, type PlotOptions } from "../widgets/plot.tsx";
import { matches } from "./state.ts";

/** Width of a digit on an axis, in pixels. */
const DIGIT_WIDTH_PX = 7;

/** Distance on either side of the pointer within which it finds a spike, in pixels. */
const POINTER_REACH_PX = 4;

/** The plot of all values in the view's period, or of the part that it names. */
export function ValuePlot() {
  const [pointedIndex, setPointedIndex] = useState<number>();
  const scan = matches.value?.scan;
  const series = scan?.tally.values;
  const points = useMemo(() => series?.listPoints() ?? [], [matches.value]);
  const data = useMemo(
    (): [number[], (number | null)[]] => [points.map(({ timeMs }) => timeMs), points.map(({ value }) => value)],
    [points],
  );
  if (!scan || !series?.last || series.numberCount < 2 || series.numberCount <= series.otherCount) return null;
  const peakTime = formatLocalTime((points.find(({ value }) => value === series.max) ?? series.last).timeMs);
  const summary = `${
    pluralize(series.numberCount, "value")
  } from ${series.min} to ${series.max}, the highest at ${peakTime}`;
  const period = `${formatLocalTime(series.firstMs)} to ${formatLocalTime(series.last.timeMs)}`;
  const { value, timeMs } = points[pointedIndex ?? -1] ?? series.last;
  return (
    <div class="values">
      <p class="line">
        <span id="value">
          <b>{value ?? "No number"}</b> at {formatLocalTime(timeMs)}
        </span>
        <span id="values-note" class="note tools">{summary}</span>
      </p>
      <Plot id="values" label={`Plot of ${summary}`} data={data} createOptions={() => createOptions(setPointedIndex)} />
      <p class="line">
        <span id="values-period" class="note">{[period, formatUncounted(scan)].filter(Boolean).join("; ")}</span>
        {renderScanButton(scan, "plot-all", "Plot all")}
      </p>
    </div>
  );
}

function createOptions(onPoint: (index: number | undefined) => void): PlotOptions {
  return {
    cursor: { y: false, drag: { x: false }, dataIdx: (plot, _series, nearest) => findSpike(plot, nearest) },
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
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idxs?.[1] ?? undefined)] },
  };
}

/**
 * Returns the index of the highest value near the pointer, or of the lowest one if the pointer is below most of them.
 * A pixel may have dozens of values, so the nearest time would hardly ever be that of a spike.
 */
function findSpike(plot: uPlot, nearest: number): number {
  const { left = 0, top = 0 } = plot.cursor;
  const [times, values] = plot.data;
  const near: { index: number; value: number }[] = [];
  for (let index = plot.posToIdx(left - POINTER_REACH_PX); index <= plot.posToIdx(left + POINTER_REACH_PX); index++) {
    const value = values[index];
    const isInReach = Math.abs(plot.valToPos(times[index], "x") - left) <= POINTER_REACH_PX;
    if (isInReach && typeof value === "number") near.push({ index, value });
  }
  if (near.length === 0) return nearest;
  near.sort((a, b) => a.value - b.value);
  const median = (near[near.length >> 1].value + near[(near.length - 1) >> 1].value) / 2;
  return near[plot.posToVal(top, "y") < median ? 0 : near.length - 1].index;
}

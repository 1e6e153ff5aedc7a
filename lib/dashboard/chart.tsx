/// <reference lib="dom" />
/**
 * The chart of stored and live events, and the figures beside it. The pointer shows the value of a bar, and a drag
 * selects the time of the listed events.
 *
 * @module
 */
import { type Signal, useComputed, useSignal } from "@preact/signals";
import uPlot from "uplot";
import { formatSize } from "../platform/encoding/bytes.ts";
import { parseEpochMs } from "../platform/time/clock.ts";
import type { Bar } from "./activity.ts";
import { showsHistory } from "./events/state.ts";
import { navigate, view } from "./events/view.ts";
import { formatCount, formatExactDuration, formatLocalTime, pluralize } from "./format.ts";
import { activityScan, canReadHistory, connection, currentTime, isLive, listUncountedSpans } from "./state.ts";
import { formatUncounted, renderScanButton } from "./status.tsx";
import { DescriptionList, RadioGroup } from "./widgets/controls.tsx";
import { bindColor, Plot, type PlotOptions } from "./widgets/plot.tsx";

/** The spans that the chart can cover, in milliseconds. */
const TIME_SPANS = [[120_000, "2 min"], [3_600_000, "1 h"], [Infinity, "All"]] as const;

/** The chart, with a line that says what it covers. The peak and the total are those of its bars. */
export function Chart() {
  const span = useSignal<number>(Infinity);
  const bars = useComputed(() =>
    activityScan.tally.bars(currentTime.value.getTime(), span.value, listUncountedSpans())
  );
  const pointer = useSignal<Pointer>();
  const data = useComputed(() => toPlotData(bars.value)).value;

  const [first] = bars.value;
  // A bus that stores no events has none from before the page was opened.
  const since = connection.storesEvents.value ? first.since : Math.max(first.since, activityScan.uncounted?.[1] ?? 0);
  const start = span.value === Infinity && connection.storesEvents.value ? -Infinity : since;
  const gaps = listUncountedSpans().filter(([, until]) => until > start);
  const lacksStored = gaps.some((gap) => gap === activityScan.uncounted);
  const atLeast = gaps.length > 0 ? "≥ " : "";
  const total = bars.value.reduce((sum, { count }) => sum + count, 0);
  const barDuration = formatExactDuration(first.until - first.since);
  const summary = `${atLeast && "At least "}${pluralize(total, "event")} since ${formatLocalTime(since)}`;
  const hint = canReadHistory.value && <span class="with-mouse">. Drag over the bars to list their events</span>;
  const remainder = lacksStored ? formatUncounted(activityScan) : undefined;
  const peak = Math.max(...bars.value.map(({ count }) => count));
  const [{ counts }] = activityScan.tally.listRecentSeconds(currentTime.value.getTime(), gaps).slice(-1);
  const rate = [...counts.values()].reduce((sum, count) => sum + count, 0);
  const storage = connection.access.value?.storage;
  return (
    <section class="activity still" aria-label="Activity">
      <div class="figures">
        <h2>Activity</h2>
        <DescriptionList
          facts={[
            ["now", <b key="now" id="rate-now">{isLive.value ? `${formatCount(rate)}/s` : "?"}</b>],
            ["peak", <span key="peak" id="peak">{atLeast}{formatCount(peak)} in {barDuration}</span>],
            ["total", <span key="total" id="total">{atLeast}{formatCount(total)}</span>],
            ...toSizeFacts("bus size", "bus-size", storage?.bytes),
            ...toSizeFacts("disk free", "disk-free", storage?.freeBytes),
          ]}
        />
      </div>
      <div class="plot">
        <div class="line">
          <p id="chart-note" class="note">
            {connection.hasSubscribed.value ? `${summary}, in bars of ${barDuration}` : "Connecting…"}
            {remainder ? `; ${remainder}` : hint}
          </p>
          {lacksStored && renderScanButton(activityScan, "count-all", "Count all")}
          <RadioGroup legend="Time range of the chart" options={TIME_SPANS} selected={span} />
        </div>
        <Plot
          id="chart"
          label={`Chart of ${summary}`}
          data={data}
          createOptions={() => createPlotOptions(() => bars.value, pointer)}
        />
        <Tooltip bars={bars.value} pointer={pointer} />
      </div>
    </section>
  );
}

/** The bar under the pointer, and the pointer's distance from the chart's left edge in pixels. */
type Pointer = { readonly index: number; readonly left: number } | undefined;

function Tooltip({ bars, pointer }: { bars: readonly Bar[]; pointer: Signal<Pointer> }) {
  const bar = pointer.value && bars.at(pointer.value.index);
  if (pointer.value === undefined || bar === undefined) return null;
  const { index, left } = pointer.value;
  const count = pluralize(bar.count, "event");
  // The tooltip moves from the right of the pointer to its left, and so stays within the chart.
  return (
    <p id="chart-value" style={{ left: `${left}px`, translate: `${-100 * index / bars.length}%` }}>
      <b>{!bar.isPartial ? count : bar.count === 0 ? "Not counted" : `At least ${count}`}</b>{" "}
      {formatLocalTime(bar.since)} to {formatLocalTime(bar.until)}
    </p>
  );
}

/** Returns the columns of the chart: the times, which bars are partial, which are listed, and the counts. */
function toPlotData(bars: readonly Bar[]): uPlot.AlignedData {
  const { since, until } = view.value;
  const from = since === undefined ? -Infinity : parseEpochMs(since);
  const to = until === undefined ? Infinity : parseEpochMs(until);
  return [
    bars.map((bar) => (bar.since + bar.until) / 2),
    bars.map((bar) => bar.isPartial ? 1 : null),
    bars.map((bar) => showsHistory.value && from < bar.until && bar.since < to ? 1 : null),
    bars.map((bar) => bar.count || null),
  ];
}

function createPlotOptions(bars: () => readonly Bar[], pointer: Signal<Pointer>): PlotOptions {
  const series = (scale: string, fill: string, size: number): uPlot.Series => ({
    scale,
    fill: bindColor(fill),
    stroke: bindColor(fill),
    // The outline keeps a single event visible beside thousands.
    width: 1,
    points: { show: false },
    paths: uPlot.paths.bars?.({ size: [size, Infinity] }),
  });
  const compact = new Intl.NumberFormat("en", { notation: "compact" });
  return {
    cursor: { y: false, points: { show: false }, drag: { setScale: false, dist: 3 } },
    series: [{}, series("mark", "--raised", 1), series("mark", "--selected", 1), series("y", "--bar", 0.75)],
    scales: {
      x: { range: () => [bars()[0].since, bars()[bars().length - 1].until] },
      // The minimum keeps a single event from filling the chart.
      y: { range: (_plot, _min, max) => [0, Math.max(4, max)] },
      mark: { range: [0, 1] },
    },
    yAxis: { size: 38, values: (_plot, counts) => counts.map((count) => compact.format(count)) },
    hooks: {
      setCursor: [(plot) => {
        const { left = -1 } = plot.cursor;
        pointer.value = left < 0 ? undefined : { index: plot.posToIdx(left), left: left + plot.over.offsetLeft };
      }],
      setSelect: [(plot) => {
        const { left, width } = plot.select;
        plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
        if (width === 0 || !canReadHistory.value) return;
        // Whole bars, so that the list has the events that they count.
        const [{ since }, { until }] = [left, left + width].map((at) => bars()[plot.posToIdx(at)]);
        navigate({ since: new Date(since).toISOString(), until: new Date(until).toISOString() });
      }],
    },
  };
}

/** Returns the row of a size, or none if the hub does not report it. */
function toSizeFacts(name: string, id: string, bytes: number | undefined) {
  return bytes === undefined ? [] : [[name, <span key={id} id={id}>{formatSize(bytes)}</span>] as const];
}

/// <reference lib="dom" />
/**
 * The chart of events a second, and the figures beside it.
 *
 * @module
 */
import { part, setText } from "./elements.ts";
import { countText, rateText, things } from "./words.ts";

/** Number of seconds in the chart: its width in its own units. */
export const SECONDS = 120;
/** Height of the chart, in its own units. */
const HEIGHT = 100;
/** Minimum height of a second with an event, so that it can be seen. */
const LOWEST = 3;

const chart = part("chart", SVGSVGElement);
const bars = part("chart-bars", SVGPathElement);
const away = part("chart-away", SVGPathElement);
const scaleTop = part("scale-top", HTMLElement);
const scaleMiddle = part("scale-middle", HTMLElement);
const now = part("rate-now", HTMLElement);
const mean = part("rate-mean", HTMLElement);
const peak = part("rate-peak", HTMLElement);

/**
 * Draws the chart.
 *
 * @param counts events in each of the last seconds, the oldest first; `undefined` where the number is unknown
 */
export function drawChart(counts: readonly (number | undefined)[]): void {
  const known = counts.filter((count) => count !== undefined);
  const highest = Math.max(0, ...known);
  const average = known.length === 0 ? 0 : known.reduce((sum, count) => sum + count, 0) / known.length;
  const latest = counts.at(-1) ?? 0;
  const top = roundUp(highest);

  bars.setAttribute("d", counts.map((count, at) => bar(at, count ?? 0, top)).join(""));
  // Seconds before the page was opened stay empty. Later ones without a connection are marked.
  const first = counts.findIndex((count) => count !== undefined);
  away.setAttribute(
    "d",
    counts.map((count, at) => first >= 0 && at > first && count === undefined ? gap(at) : "").join(""),
  );
  setText(scaleTop, countText(top));
  setText(scaleMiddle, top % 2 === 0 ? countText(top / 2) : "");
  setText(now, countText(latest));
  setText(mean, rateText(average));
  setText(peak, countText(highest));
  const label = `Events a second over the last two minutes: ${things(latest, "event")} in the last second, ` +
    `${rateText(average)} on average, ${countText(highest)} at most`;
  if (chart.getAttribute("aria-label") !== label) chart.setAttribute("aria-label", label);
}

function bar(at: number, count: number, top: number): string {
  if (count === 0) return "";
  const height = Math.max(LOWEST, count / top * HEIGHT);
  return `M${at + 0.1} ${HEIGHT}V${(HEIGHT - height).toFixed(1)}h0.8V${HEIGHT}Z`;
}

function gap(at: number): string {
  return `M${at} ${HEIGHT}V0h1V${HEIGHT}Z`;
}

/** Returns the end of the scale: a round number, large enough that a single event does not fill the chart. */
function roundUp(highest: number): number {
  for (let power = 1;; power *= 10) {
    for (const step of [1, 2, 4, 6, 8]) {
      if (step * power >= Math.max(highest, 4)) return step * power;
    }
  }
}

/// <reference lib="dom" />
/**
 * A plot over time, as wide as its container.
 *
 * @module
 */
import { useLayoutEffect, useRef } from "preact/hooks";
import uPlot from "uplot";

/** Formats of the time axis, by the minimum distance of its ticks in milliseconds. A new day shows its date. */
const TICK_FORMATS = [
  [28 * 86_400_000, "{YYYY}-{MM}"],
  [86_400_000, "{MM}-{DD}"],
  [60_000, "{HH}:{mm}", null, null, "{MM}-{DD} {HH}:{mm}", null, null, null, 0],
  [1000, "{HH}:{mm}:{ss}"],
  [0, "{HH}:{mm}:{ss}.{fff}"],
];

/** The options in which plots differ. Times are in milliseconds. */
export type PlotOptions = Pick<uPlot.Options, "cursor" | "series" | "scales" | "hooks"> & { yAxis: uPlot.Axis };

interface PlotProps {
  readonly id: string;
  readonly label: string;
  readonly data: uPlot.AlignedData;
  /** Returns the options of the plot. It is called once, when the plot is created. */
  createOptions(): PlotOptions;
}

/** Returns a getter of a CSS variable. A canvas does not follow the style sheet, so each drawing asks again. */
export function bindColor(name: string): () => string {
  return () => getComputedStyle(document.body).getPropertyValue(name);
}

/** The plot. The style sheet sets its height. */
export function Plot({ id, label, data, createOptions }: PlotProps) {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  useLayoutEffect(() => {
    if (container.current === null) return;
    const { yAxis, ...specific } = createOptions();
    const axis = { stroke: bindColor("--soft"), font: "11px system-ui, sans-serif", ticks: { show: false }, gap: 4 };
    const options: uPlot.Options = {
      width: 0,
      height: container.current.clientHeight,
      ms: 1,
      padding: [6, 24, 0, 0],
      legend: { show: false },
      axes: [
        { ...axis, size: 18, space: 90, grid: { show: false }, values: TICK_FORMATS },
        { ...axis, space: 24, grid: { stroke: bindColor("--line"), width: 1 }, ...yAxis },
      ],
      ...specific,
    };
    const instance = plot.current = new uPlot(options, data, container.current);
    const observer = new ResizeObserver(([{ contentRect }]) => instance.setSize(contentRect));
    observer.observe(container.current);
    const darkMode = matchMedia("(prefers-color-scheme: dark)");
    darkMode.onchange = () => instance.redraw();
    return () => {
      darkMode.onchange = null;
      observer.disconnect();
      instance.destroy();
    };
  }, []);
  useLayoutEffect(() => plot.current?.setData(data), [data]);
  return <div id={id} ref={container} role="img" aria-label={label} />;
}

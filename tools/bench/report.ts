/**
 * The page of figures, `docs/benchmarks.md`. Each benchmark has a part there between two comments: `<!-- NAME -->` and
 * `<!-- end -->`. A new run replaces only this part.
 */
import type { Row } from "./measure.ts";

/** The path of the page. */
export const REPORT = new URL("../../docs/benchmarks.md", import.meta.url);

/** Returns rows as a table in Markdown. */
export function tableOf(rows: readonly Row[]): string {
  const lines = rows.map(({ what, target, measured }) => `| ${what} | ${target} | ${measured} |`);
  return ["| what | target | measured |", "| --- | --- | --- |", ...lines].join("\n");
}

/**
 * Replaces the figures of a benchmark, or adds them at the end.
 *
 * @param report the text of the page
 * @param name the benchmark
 * @param setup what it ran on
 * @param rows what it measured
 * @returns the new text
 */
export function withFigures(report: string, name: string, setup: string, rows: readonly Row[]): string {
  const part = `<!-- ${name} -->\n\n${tableOf(rows)}\n\n${setup}.\n\n<!-- end -->`;
  const start = report.indexOf(`<!-- ${name} -->`);
  if (start === -1) return `${report}\n## ${name}\n\n${part}\n`;
  const end = "<!-- end -->";
  return report.slice(0, start) + part + report.slice(report.indexOf(end, start) + end.length);
}

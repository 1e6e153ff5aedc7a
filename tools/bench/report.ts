/**
 * The page of figures, docs/benchmarks.md. A run replaces its sections, each of which lies between two comments:
 * `<!-- NAME -->` and `<!-- end -->`.
 */
import { fileURLToPath } from "node:url";
import type { Row, Unit } from "./measure.ts";

/** The path of the page. */
export const PAGE = fileURLToPath(new URL("../../docs/benchmarks.md", import.meta.url));

/** The units of which more is better. */
const HIGHER_IS_BETTER: readonly Unit[] = ["/s", "% of frames"];

/**
 * Returns rows as a table in Markdown. A ratio above 1 is in Ollie's favour, whatever the unit.
 *
 * @throws {RangeError} If a figure is not a finite number.
 */
export function formatTable(rows: readonly Row[]): string {
  const lines = rows.some(({ baseline }) => baseline !== undefined)
    ? [["what", "Ollie", "against", "ratio"], ["---", "--:", "---", "--:"], ...rows.map(formatCells)]
    : [["what", "Ollie"], ["---", "--:"], ...rows.map((row) => formatCells(row).slice(0, 2))];
  return lines.map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

function formatCells({ label, unit, value, baseline }: Row): string[] {
  const formatFigure = (figure: number) => {
    if (!Number.isFinite(figure)) throw new RangeError(`cannot report "${label}": a figure is ${figure}`);
    return `${figure.toLocaleString("en", { maximumSignificantDigits: 3 })}${unit === "/s" ? "" : " "}${unit}`;
  };
  if (baseline === undefined) return [label, formatFigure(value), "", ""];
  const [peer, theirs] = baseline;
  const ratio = HIGHER_IS_BETTER.includes(unit) ? value / theirs : theirs / value;
  return [label, formatFigure(value), `${peer}: ${formatFigure(theirs)}`, `${ratio.toFixed(ratio < 10 ? 2 : 0)} ×`];
}

/**
 * Returns a page with a new text in one section.
 *
 * @throws {Error} If the page lacks the section.
 */
export function replaceSection(page: string, section: string, text: string): string {
  const [begin, end] = [`<!-- ${section} -->`, "<!-- end -->"];
  const sectionPattern = new RegExp(`${begin}.*?${end}`, "s");
  if (!sectionPattern.test(page)) {
    throw new Error(`cannot write ${section}: the page has no place for it; add ${begin} ${end}`);
  }
  return page.replace(sectionPattern, () => `${begin}\n\n${text}\n\n${end}`);
}

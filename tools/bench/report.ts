/**
 * The pages of figures. A run replaces their sections, each of which lies between two comments: `<!-- NAME -->` and
 * `<!-- end -->`.
 */
import { fileURLToPath } from "node:url";
import type { Row, Unit } from "./measure.ts";

/** The path of the page with all figures. */
export const FULL_PAGE = fileURLToPath(new URL("../../docs/benchmarks-all.md", import.meta.url));

/** The path of the page with the figures that help a user to choose. */
export const SHORT_PAGE = fileURLToPath(new URL("../../docs/benchmarks.md", import.meta.url));

/** On a shared machine, a ratio changes by up to this factor from one run to the next. */
const NOISE_FACTOR = 1.25;

/** The units of which more is better. */
const HIGHER_IS_BETTER: readonly Unit[] = ["/s", "% of frames"];

/**
 * Returns rows as a table in Markdown. A ratio above 1 is in Ollie's favour, whatever the unit. One within the noise is
 * shown as "level".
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
  return [label, formatFigure(value), `${peer}: ${formatFigure(theirs)}`, formatRatio(ratio)];
}

function formatRatio(ratio: number): string {
  if (Math.max(ratio, 1 / ratio) <= NOISE_FACTOR) return "level";
  return `${ratio.toLocaleString("en", { maximumSignificantDigits: 2 })} ×`;
}

/**
 * Returns the text of a section.
 *
 * @throws {Error} If the page lacks the section.
 */
export function readSection(page: string, section: string): string {
  return page.slice(...findSection(page, section)).trim();
}

/**
 * Returns a page with a new text in one section.
 *
 * @throws {Error} If the page lacks the section.
 */
export function replaceSection(page: string, section: string, text: string): string {
  const [start, end] = findSection(page, section);
  return `${page.slice(0, start)}\n\n${text}\n\n${page.slice(end)}`;
}

function findSection(page: string, section: string): [start: number, end: number] {
  const [opening, closing] = [`<!-- ${section} -->`, "<!-- end -->"];
  const start = page.indexOf(opening);
  const end = page.indexOf(closing, start);
  if (start < 0 || end < 0) {
    throw new Error(`cannot find the section ${section} in the page; add ${opening} ${closing}`);
  }
  return [start + opening.length, end];
}

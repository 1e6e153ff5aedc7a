/**
 * The page of figures, docs/benchmarks.md. A run replaces its sections, each of which lies between two comments:
 * `<!-- NAME -->` and `<!-- end -->`.
 */
import type { Row, Unit } from "./measure.ts";

/** The path of the page. */
export const PAGE = new URL("../../docs/benchmarks.md", import.meta.url).pathname;

/** The units of which more is better. */
const GAINS: readonly Unit[] = ["/s", "% of frames"];

/**
 * Returns rows as a table in Markdown. A ratio above 1 is in Ollie's favour, whatever the unit.
 *
 * @throws {RangeError} If a figure is not a finite number.
 */
export function tableOf(rows: readonly Row[]): string {
  const lines = rows.some(({ against }) => against !== undefined)
    ? [["what", "Ollie", "against", "ratio"], ["---", "--:", "---", "--:"], ...rows.map(cellsOf)]
    : [["what", "Ollie"], ["---", "--:"], ...rows.map((row) => cellsOf(row).slice(0, 2))];
  return lines.map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

function cellsOf({ what, unit, value, against }: Row): string[] {
  const shown = (figure: number) => {
    if (!Number.isFinite(figure)) throw new RangeError(`cannot report "${what}": a figure is ${figure}`);
    return `${figure.toLocaleString("en", { maximumSignificantDigits: 3 })}${unit === "/s" ? "" : " "}${unit}`;
  };
  if (against === undefined) return [what, shown(value), "", ""];
  const [peer, theirs] = against;
  const ratio = GAINS.includes(unit) ? value / theirs : theirs / value;
  return [what, shown(value), `${peer}: ${shown(theirs)}`, `${ratio.toFixed(ratio < 10 ? 2 : 0)} ×`];
}

/**
 * Returns a page with a new text in one section.
 *
 * @throws {Error} If the page lacks the section.
 */
export function withSection(page: string, section: string, text: string): string {
  const [begin, end] = [`<!-- ${section} -->`, "<!-- end -->"];
  const old = new RegExp(`${begin}.*?${end}`, "s");
  if (!old.test(page)) throw new Error(`cannot write ${section}: the page has no place for it; add ${begin} ${end}`);
  return page.replace(old, () => `${begin}\n\n${text}\n\n${end}`);
}

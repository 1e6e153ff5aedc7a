/** The README and docs/benchmarks.md quote the last run of the benchmarks. */
import assert from "node:assert/strict";
import { FULL_PAGE, SHORT_PAGE } from "../../tools/bench/report.ts";
import { updateSelection } from "../../tools/bench/selection.ts";

/** Returns the two figures and the ratio of each comparison in a page. */
function readComparisons(page: string): string[] {
  const rows = page.matchAll(/\| +(\d[^|]*?) +\|[^|]*: (\d[^|]*?) +\| +([\d.]+ ×|level) \|/g);
  return Array.from(rows, (match) => match.slice(1).join(" "));
}

const shortPage = Deno.readTextFileSync(SHORT_PAGE);

Deno.test("docs/benchmarks.md has the current figures of its rows", () => {
  const current = readComparisons(updateSelection(shortPage, Deno.readTextFileSync(FULL_PAGE)));
  assert.notDeepEqual(current, []);
  assert.deepEqual(readComparisons(shortPage), current);
});

Deno.test("each comparison in the README is in docs/benchmarks.md", () => {
  const quoted = readComparisons(Deno.readTextFileSync(new URL("../../README.md", import.meta.url)));
  const measured = readComparisons(shortPage);
  assert.notDeepEqual(quoted, []);
  assert.deepEqual(quoted.filter((figures) => !measured.includes(figures)), []);
});

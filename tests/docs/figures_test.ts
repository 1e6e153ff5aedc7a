/** The README quotes the last run of the benchmarks. */
import assert from "node:assert/strict";

/** Returns the two rates and the ratio of each comparison in a page. */
function readComparisons(path: string): string[] {
  const page = Deno.readTextFileSync(new URL(`../../${path}`, import.meta.url));
  return Array.from(page.matchAll(/ ([\d,]+)\/s .* ([\d,]+)\/s .* ([\d.]+) ×/g), (match) => match.slice(1).join(" "));
}

Deno.test("each comparison in the README is in docs/benchmarks.md", () => {
  const quoted = readComparisons("README.md");
  const measured = readComparisons("docs/benchmarks.md");
  assert.notDeepEqual(quoted, []);
  assert.deepEqual(quoted.filter((figures) => !measured.includes(figures)), []);
});

/** `deno task bench NAME --write` replaces one part of docs/benchmarks.md. */
import assert from "node:assert/strict";
import { REPORT, withFigures } from "../../tools/bench/report.ts";

const ROWS = [{ what: "one event", target: "under 1 ms", measured: "0.5 ms" }];
const FIGURES = `<!-- filters -->

| what | target | measured |
| --- | --- | --- |
| one event | under 1 ms | 0.5 ms |

Deno 2.9.6.

<!-- end -->`;

Deno.test("new figures of a benchmark replace the old ones, and leave the text around them", () => {
  const report = "# Figures\n\n<!-- filters -->\nold\n<!-- end -->\n\nA note.\n\n<!-- hub -->\nolder\n<!-- end -->\n";
  assert.equal(
    withFigures(report, "filters", "Deno 2.9.6", ROWS),
    `# Figures\n\n${FIGURES}\n\nA note.\n\n<!-- hub -->\nolder\n<!-- end -->\n`,
  );
});

Deno.test("the figures of a new benchmark get a heading at the end of the page", () => {
  assert.equal(withFigures("# Figures\n", "filters", "Deno 2.9.6", ROWS), `# Figures\n\n## filters\n\n${FIGURES}\n`);
});

Deno.test("each part of docs/benchmarks.md has an end", () => {
  const marks = Array.from(Deno.readTextFileSync(REPORT).matchAll(/^<!-- (\w+) -->$/gm), ([, name]) => name);
  assert(marks.length > 10);
  assert(marks.every((name, i) => (name === "end") === (i % 2 === 1)));
});

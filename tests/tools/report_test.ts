/** `deno task bench --write` turns rows into the tables of docs/benchmarks-all.md. */
import assert from "node:assert/strict";
import { formatTable, replaceSection } from "../../tools/bench/report.ts";

Deno.test("a ratio is above 1 when Ollie has the higher rate or the shorter time", () => {
  const table = formatTable([
    { label: "events", unit: "/s", value: 30_012, baseline: ["Bun", 15_000] },
    { label: "one event", unit: "ms", value: 0.5, baseline: ["Bun", 2] },
    { label: "memory", unit: "MB", value: 80 },
  ]);
  assert.deepEqual(table.split("\n").slice(2), [
    "| events | 30,000/s | Bun: 15,000/s | 2 × |",
    "| one event | 0.5 ms | Bun: 2 ms | 4 × |",
    "| memory | 80 MB |  |  |",
  ]);
});

Deno.test("a ratio within the noise is shown as level", () => {
  const table = formatTable([79, 81, 124, 127].map((value) => ({ label: "", unit: "/s", value, baseline: ["", 100] })));
  assert.deepEqual(table.split("\n").slice(2).map((line) => line.split("|")[4].trim()), [
    "0.79 ×",
    "level",
    "level",
    "1.3 ×",
  ]);
});

Deno.test("a table is refused when a peer has printed no number", () => {
  assert.throws(() => formatTable([{ label: "jobs", unit: "/s", value: 1, baseline: ["huey", NaN] }]), /"jobs".*NaN/);
});

Deno.test("a new text replaces only its own section of the page", () => {
  const rest = "\n\nA note.\n\n<!-- hub -->\nolder\n<!-- end -->\n";
  assert.equal(
    replaceSection(`# Figures\n\n<!-- filters -->\nold\n<!-- end -->${rest}`, "filters", "new"),
    `# Figures\n\n<!-- filters -->\n\nnew\n\n<!-- end -->${rest}`,
  );
});

Deno.test("a text is refused when the page lacks its section", () => {
  assert.throws(() => replaceSection("# Figures\n", "filters", "new"), /add <!-- filters -->/);
});

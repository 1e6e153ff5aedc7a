/** The table of the features that NATS lacks. */
import assert from "node:assert/strict";
import { MISSING_FEATURES, type MissingFeature } from "../../../lib/backends/nats/missing_features.ts";

Deno.test("the page of NATS shows the table of missing features", () => {
  const page = Deno.readTextFileSync(new URL("../../../docs/stores/nats.md", import.meta.url));
  const [section] = page.split("## What NATS lacks")[1].split("\n## ");
  const [, , ...rows] = section.split("\n").filter((line) => line.startsWith("|"));
  assert.deepEqual(
    rows.map((row) => row.split("|").slice(1, -1).map((cell) => cell.trim())),
    Object.values<MissingFeature>(MISSING_FEATURES)
      .map(({ name, usage, reason }) => [name, usage === undefined ? "" : `\`${usage}\``, reason]),
  );
});

/** The bundles for browsers, which esbuild builds again from their source. */
import assert from "node:assert/strict";
import { buildServedFiles } from "../../../tools/release/browser_bundle.ts";
import served from "../../../lib/dashboard/served.json" with { type: "json" };

Deno.test("the files that a hub serves are the output of `deno task pack`", async () => {
  assert(
    JSON.stringify(served) === JSON.stringify(await buildServedFiles()),
    "served.json is old: run `deno task pack`",
  );
});

Deno.test("no script of a page has the scheduler of a server's clients", () => {
  for (const [name, text] of Object.entries(served)) assert(!/getStore|debtMs/.test(text), name);
});

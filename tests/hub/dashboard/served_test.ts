/** The JavaScript that the hub serves to browsers. */
import assert from "node:assert/strict";
import served from "../../../lib/hub/dashboard/served.json" with { type: "json" };
import { bundle, servedFiles } from "../../../tools/release/browser_bundle.ts";

Deno.test("the files that a hub serves are the output of `deno task page`", async () => {
  assert(JSON.stringify(served) === JSON.stringify(await servedFiles()), "served.json is old: run `deno task page`");
});

Deno.test("the client alone is smaller than 60 KiB", async () => {
  const { length } = await bundle("lib/hub/spoke/mod.ts", "--minify");
  assert(length < 60 * 1024, `${length} characters`);
});

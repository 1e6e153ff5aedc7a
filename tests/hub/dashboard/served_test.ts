/** The JavaScript that the hub serves to browsers. */
import assert from "node:assert/strict";
import { bundle, PAGE } from "../../../tools/release/browser_bundle.ts";

Deno.test("the dashboard's script is the output of `deno task page`, apart from comments", async () => {
  const [served, fresh] = await Promise.all(
    [PAGE.file, PAGE.entry].map((path) => bundle(path, "--minify-whitespace")),
  );
  assert(served === fresh, `${PAGE.file} is out of date: run \`deno task page\``);
});

Deno.test("the client alone is smaller than 50 KiB", async () => {
  const { length } = await bundle("lib/hub/spoke/mod.ts", "--minify");
  assert(length < 50 * 1024, `${length} characters`);
});

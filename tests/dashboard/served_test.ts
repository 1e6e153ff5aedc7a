/** The JavaScript that the hub serves to browsers. */
import assert from "node:assert/strict";
import served from "../../lib/dashboard/served.json" with { type: "json" };
import { serveHub, Tokens } from "../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../mod.ts";
import { buildServedFiles, bundle } from "../../tools/release/browser_bundle.ts";

Deno.test("the files that a hub serves are the output of `deno task page`", async () => {
  assert(
    JSON.stringify(served) === JSON.stringify(await buildServedFiles()),
    "served.json is old: run `deno task page`",
  );
});

Deno.test("the dashboard has the licenses of its packages", () => {
  const names = served["page.js"].join("\n").matchAll(/^\/\*! (\S+)\n\n.*MIT License/gm);
  assert.deepEqual(Array.from(names, ([, name]) => name), [
    "preact",
    "@preact/signals",
    "@preact/signals-core",
    "uplot",
  ]);
});

Deno.test("a hub with tokens serves /spoke.js without a token to a page of an allowed origin", async () => {
  const origin = "https://shop.example";
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, {
    port: 0,
    tokens: await Tokens.parse("secret ann"),
    allowedOrigins: [origin],
  });
  const response = await fetch(`${hub.url}/spoke.js`, { headers: { origin } });
  assert.equal(await response.text(), served["spoke.js"].join("\n"));
  assert.equal(response.headers.get("content-type"), "text/javascript; charset=utf-8");
  assert.equal(response.headers.get("access-control-allow-origin"), origin);
});

Deno.test("the client alone is smaller than 73 KiB", async () => {
  const { length } = await bundle("lib/spoke/mod.ts", "--minify");
  assert(length < 73 * 1024, `${length} characters`);
});

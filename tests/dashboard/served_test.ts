/** The JavaScript that the hub serves to browsers. */
import assert from "node:assert/strict";
import { serveHub, Tokens } from "../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../mod.ts";
import served from "../../lib/dashboard/served.json" with { type: "json" };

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

/** The JavaScript that the hub serves to browsers. */
import assert from "node:assert/strict";
import { get, type IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import { brotliDecompressSync, gunzipSync } from "node:zlib";
import { serveHub, Tokens } from "../../lib/servers/hub/mod.ts";
import type { Spoke } from "../../lib/spoke/mod.ts";
import { MemoryBus } from "../../lib/backends/mod.ts";
import served from "../../lib/dashboard/served.json" with { type: "json" };

Deno.test("the dashboard has the licenses of its packages", () => {
  const names = served["page.js"].matchAll(/^\/\*! (\S+)\n\n.*MIT License/gm);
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
    tokens: await Tokens.parse("secret ann all"),
    allowedOrigins: [origin],
  });
  const response = await fetch(`${hub.url}/spoke.js`, { headers: { origin } });
  assert.equal(await response.text(), served["spoke.js"]);
  assert.equal(response.headers.get("content-type"), "text/javascript; charset=utf-8");
  assert.equal(response.headers.get("access-control-allow-origin"), origin);
});

const FILES = {
  "/": served["index.html"],
  "/page/icon.svg": served["icon.svg"],
  "/page/page.css": served["page.css"],
  "/page/page.js": served["page.js"],
  "/spoke.js": served["spoke.js"],
};

/** Returns a response as it was sent. `fetch` would decompress it. */
async function download(url: string, headers: Record<string, string> = {}) {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    get(url, { headers, agent: false }, resolve).on("error", reject);
  });
  return { status: response.statusCode, headers: response.headers, body: await buffer(response) };
}

for (const transport of ["deno", "ws"] as const) {
  Deno.test(`the transport ${transport} compresses files in an encoding that the client accepts`, async () => {
    await using bus = new MemoryBus();
    await using hub = await serveHub(bus, { port: 0, transport });
    for (const [path, text] of Object.entries(FILES)) {
      for (const [accepted, encoding] of [["gzip, deflate, br, zstd", "br"], ["br;q=0, GZIP ; q=0.5", "gzip"]]) {
        const { headers, body } = await download(hub.url + path, { "accept-encoding": accepted });
        assert.deepEqual([headers["content-encoding"], headers.vary], [encoding, "accept-encoding"]);
        assert.equal((encoding === "br" ? brotliDecompressSync : gunzipSync)(body).toString(), text);
      }
      for (const accepted of ["", "identity", "gzip;q=0"]) {
        const { headers, body } = await download(hub.url + path, { "accept-encoding": accepted });
        assert.deepEqual([headers["content-encoding"], body.toString()], [undefined, text]);
      }
    }
  });

  Deno.test(`the transport ${transport} answers 304 to a client that has a file from another hub`, async () => {
    await using bus = new MemoryBus();
    await using first = await serveHub(bus, { port: 0, transport });
    await using second = await serveHub(bus, { port: 0, transport });
    const tags = ['"old"'];
    for (const path of Object.keys(FILES)) {
      const { status, headers: { etag = "" } } = await download(first.url + path, { "if-none-match": tags.join() });
      assert.equal(status, 200);
      tags.push(etag);
      const again = await download(second.url + path, { "if-none-match": tags.join() });
      assert.deepEqual([again.status, again.headers.etag, again.body.length], [304, etag, 0]);
    }
  });
}

Deno.test("the minified client subscribes, publishes and enters a presence", async () => {
  const client: { Spoke: typeof Spoke } = await import(
    `data:text/javascript,${encodeURIComponent(served["spoke.js"])}`
  );
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using spoke = new client.Spoke(hub.url);
  await using events = spoke.subscribe("a");
  using presence = spoke.presence("room");
  await Promise.all([events.ready, presence.ready]);
  await spoke.publish("a", "expired", { ttlMs: 0 });
  await spoke.publish("a", "stays");
  assert.deepEqual([(await events.next()).value?.detail, presence.members.length], ["stays", 1]);
});

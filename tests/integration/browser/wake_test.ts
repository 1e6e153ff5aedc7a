/// <reference lib="dom" />
/** The client of a page that wakes up, whose socket may have died without closing. */
import assert from "node:assert/strict";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { bundle } from "../../../tools/release/browser_bundle.ts";
import { until } from "../../support/deadline.ts";
import { startTcpProxy } from "../../support/tcp_proxy.ts";
import { startBrowser } from "./browser.ts";

const formatPage = (url: string) =>
  `<!doctype html><link rel="icon" href="data:,"><script type="module">
  import { Spoke } from "/spoke.js";
  const spoke = new Spoke("${url}");
  globalThis.heard = [];
  spoke.addEventListener("color", ({ detail }) => heard.push(detail));
  globalThis.ready = spoke.ready;
</script>`;

const WAKE_EVENTS = [
  'dispatchEvent(new Event("online"))',
  'dispatchEvent(new Event("pageshow"))',
  'document.dispatchEvent(new Event("visibilitychange"))',
  'document.dispatchEvent(new Event("resume"))',
];

Deno.test("a page that wakes up replaces a dead connection, and keeps one that answers", async (t) => {
  await using bus = new MemoryBus();
  const files: Record<string, string> = { "/spoke.js": await bundle("lib/spoke/mod.ts") };
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, ({ url }) => {
    const { pathname } = new URL(url);
    const type = pathname === "/" ? "text/html" : "text/javascript";
    return new Response(files[pathname], { headers: { "content-type": type } });
  });
  const origin = `http://127.0.0.1:${server.addr.port}`;
  let subscriptions = 0;
  await using hub = await serveHub(bus, { port: 0, allowedOrigins: [origin], onSubscribe: () => subscriptions++ });
  const silencers: (() => void)[] = [];
  using proxy = await startTcpProxy(Number(new URL(hub.url).port), (client, server) => {
    client.pipe(server).pipe(client);
    silencers.push(() => [client.unpipe(), server.unpipe()]);
  });
  files["/"] = formatPage(`ws://127.0.0.1:${proxy.port}/`);
  await using browser = await startBrowser();
  const page = await browser.newPage();
  await page.goto(origin);
  await page.evaluate("ready");

  for (const wake of WAKE_EVENTS) {
    await t.step(`${wake} replaces it`, async () => {
      const expected = subscriptions + 1;
      for (const silence of silencers) silence();
      const start = performance.now();
      await page.evaluate(wake);
      await until("the new subscription", () => subscriptions === expected);
      // The heartbeat would take 25 seconds.
      assert(performance.now() - start < 12_000);
      await bus.publish("color", wake);
      await page.waitForFunction(`heard.filter((detail) => detail === ${JSON.stringify(wake)}).length === 1`);
    });
  }

  await t.step("a connection that answers stays", async () => {
    const connections = silencers.length;
    await page.evaluate(WAKE_EVENTS.join(";"));
    // No event marks the end of a probe that succeeds.
    await page.waitForTimeout(3000);
    assert.equal(silencers.length, connections);
  });
});

/// <reference lib="dom" />
/** Tabs of a browser that share one connection to a hub. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { BATCH_PROTOCOL, Hub } from "../../../lib/servers/hub/mod.ts";
import type { SpokeEvent } from "../../../lib/spoke/mod.ts";
import { MemoryBus } from "../../../mod.ts";
import { bundle } from "../../../tools/release/browser_bundle.ts";
import { until } from "../../support/deadline.ts";
import { startBrowser } from "./browser.ts";

const WORKER = `
  import { SpokeRelay } from "/spoke.js";
  const relay = new SpokeRelay(location.origin.replace("http", "ws"));
  onconnect = ({ ports }) => relay.addConnection(ports[0]);`;

const PAGE = `<!doctype html><link rel="icon" href="data:,"><script type="module">
  import { Spoke } from "/spoke.js";
  globalThis.spoke = new Spoke(new SharedWorker("/worker.js", { type: "module" }));
</script>`;

/** Opens a tab that listens to filters, and records the events that it receives. */
async function openTab(page: Page, url: string, filters: readonly string[]): Promise<() => Promise<string[]>> {
  await page.goto(url);
  await page.waitForFunction("globalThis.spoke");
  await page.evaluate(async (filters) => {
    const tab = globalThis as unknown as { spoke: EventTarget & { ready: Promise<void> }; heard: string[] };
    tab.heard = [];
    for (const filter of filters) {
      tab.spoke.addEventListener(filter, (event) => {
        const { topic, detail } = event as SpokeEvent;
        tab.heard.push(`${topic} ${detail}`);
      });
    }
    await tab.spoke.ready;
  }, filters);
  return () => page.evaluate("globalThis.heard");
}

Deno.test("three tabs share a connection to a hub, and a tab that closes leaves no subscription", async () => {
  await using bus = new MemoryBus();
  let connections = 0;
  const hub = new Hub(bus, { onConnect: () => connections++ });
  const files: Record<string, string> = { "/spoke.js": await bundle("lib/spoke/mod.ts"), "/worker.js": WORKER };
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    if (request.headers.has("upgrade")) {
      const { socket, response } = Deno.upgradeWebSocket(request, { protocol: BATCH_PROTOCOL });
      socket.onopen = () => hub.addConnection(socket);
      return response;
    }
    const script = files[new URL(request.url).pathname];
    return new Response(script ?? PAGE, {
      headers: { "content-type": script === undefined ? "text/html" : "text/javascript" },
    });
  });
  const browser = await startBrowser();
  try {
    const context = await browser.newContext();
    const url = `http://127.0.0.1:${server.addr.port}/`;
    const pages = [await context.newPage(), await context.newPage(), await context.newPage()];
    const heard = await Promise.all(
      pages.map((page, i) => openTab(page, url, ["news", `tab.${i}`])),
    );
    assert.equal(hub.stats.connections, 1);
    assert.equal(hub.stats.subscriptions, 4);

    for (const topic of ["tab.0", "tab.1", "tab.2", "news"]) await bus.publish(topic, "red");
    for (const [i, heardByTab] of heard.entries()) {
      const expected = [`tab.${i} red`, "news red"];
      await until("the events", async () => (await heardByTab()).length === expected.length);
      assert.deepEqual(await heardByTab(), expected);
    }
    assert.equal(hub.stats.delivered, 4);

    await pages[1].close();
    await until("the end of the subscription of one tab", () => hub.stats.subscriptions === 3);
    await bus.publish("news", "green");
    await until(
      "the event in the other tabs",
      async () => (await heard[0]()).length + (await heard[2]()).length === 6,
    );
    assert.equal(hub.stats.delivered, 5);

    for (const page of [pages[0], pages[2]]) await page.close();
    await until("the end of the connection", () => hub.stats.connections === 0);
    assert.equal(connections, 1);
  } finally {
    await browser.close();
    await hub.close();
  }
});

/// <reference lib="dom" />
/** Tabs of a browser that talk to one `SharedWorker`. */
import assert from "node:assert/strict";
import { bundle } from "../../../tools/release/browser_bundle.ts";
import { until } from "../../support/deadline.ts";
import { startBrowser } from "./browser.ts";

/** Has a `Spoke` for each tab, which reports how many tabs are connected. */
const WORKER = `
  import { reply, Spoke } from "/spoke.js";
  let tabs = 0;
  onconnect = ({ ports }) => {
    const spoke = new Spoke(ports[0]);
    tabs++;
    spoke.addEventListener("__disconnected", () => tabs--);
    spoke.addEventListener("count", (event) => reply(spoke, event, tabs));
  };`;

const PAGE = `<!doctype html><link rel="icon" href="data:,"><script type="module">
  import { Spoke } from "/spoke.js";
  const spoke = new Spoke(new SharedWorker("/worker.js", { type: "module" }));
  globalThis.countTabs = async () => (await spoke.request("count")).detail;
</script>`;

Deno.test("the Spoke in a SharedWorker disconnects when its tab closes", async () => {
  const files: Record<string, string> = { "/spoke.js": await bundle("lib/spoke/mod.ts"), "/worker.js": WORKER };
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    const script = files[new URL(request.url).pathname];
    return new Response(script ?? PAGE, {
      headers: { "content-type": script === undefined ? "text/html" : "text/javascript" },
    });
  });
  await using browser = await startBrowser();
  const context = await browser.newContext();
  const pages = [await context.newPage(), await context.newPage()];
  for (const [i, page] of pages.entries()) {
    await page.goto(`http://127.0.0.1:${server.addr.port}/`);
    assert.equal(await page.evaluate("countTabs()"), i + 1);
  }
  await pages[1].close();
  await until("the end of one tab", async () => await pages[0].evaluate("countTabs()") === 1);
});

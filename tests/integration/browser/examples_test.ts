/** The examples of the documentation that run in a browser. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { startHub } from "../../servers/hub/running_hub.ts";
import { within } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { readExamples } from "../docs/examples.ts";
import { parseExamples } from "../../support/page.ts";
import { startBrowser } from "./browser.ts";

/** Opens a page from a site of its own, beside a hub with the events of a sensor. */
async function openPage(
  html: string,
  test: (tab: Page, bus: DirectoryBus) => Promise<void>,
): Promise<void> {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const degrees of [20, 21.5]) await bus.publish("sensor.1", `${degrees}`);
  let port = 0;
  await using site = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    () => new Response(html.replaceAll("8080", `${port}`), { headers: { "content-type": "text/html" } }),
  );
  const origin = `http://localhost:${site.addr.port}`;
  await using hub = await startHub(directory.path, { args: ["--allow-origin", origin] });
  port = hub.port;
  const browser = await startBrowser();
  try {
    const tab = await browser.newPage();
    await tab.goto(origin);
    await test(tab, bus);
  } finally {
    await browser.close();
  }
}

Deno.test("the page in docs/guides/browser.md publishes what it then shows", async () => {
  const [page] = readExamples("docs/guides/browser.md", "\n## Show events in a page\n", "html");
  await openPage(page, async (tab) => {
    await tab.getByText("sensor.1: 21.5").waitFor();
    await tab.getByText("Reset").click();
    await tab.getByText("sensor.1: 0", { exact: true }).waitFor();
  });
});

Deno.test("the Spoke in docs/guides/browser.md publishes, and logs what others publish", async () => {
  const { code } = parseExamples("docs/guides/browser.md").find(({ language }) => language === "js") ??
    assert.fail("no script");
  const test = async (tab: Page, bus: DirectoryBus) => {
    await using messages = bus.subscribe("message.*", { from: "start" });
    const { value: published } = await within(messages.next(), "the event of the page");
    assert.deepEqual([published?.topic, published?.text()], ["message.sent:conv-123", '{"text":"hello"}']);
    // The page has subscribed before it published.
    const logged = tab.waitForEvent("console", (message) => message.text().includes("welcome"));
    await bus.publish("message.sent:conv-123", '{"text":"welcome"}');
    await logged;
  };
  await openPage(`<script type="module">${code}</script>`, test);
});

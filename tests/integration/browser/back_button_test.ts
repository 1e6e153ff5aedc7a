/// <reference lib="dom" />
/** Pages that Chromium keeps for the Back button, in its back/forward cache. */
import assert from "node:assert/strict";
import { chromium, type Page } from "playwright-core";
import { openBus } from "../../../mod.ts";
import { parseExamples } from "../../support/page.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { browserPath, startHub } from "./browser.ts";

/** More pages than a browser has connections for one host. */
const PAGE_COUNT = 9;

const TOKEN_TOPIC = "session.s1.answer.1";

const SPOKE_PAGE = `<pre id="answer"></pre>
<script type="module">
import { Spoke } from "http://127.0.0.1:8080/spoke.js";
const tokens = new Spoke("ws://127.0.0.1:8080/").subscribe("${TOKEN_TOPIC}", { from: "start" });
for await (const { detail } of tokens) answer.append(detail);
</script>`;

function readPage(guide: string): string {
  return parseExamples(`docs/guides/${guide}.md`).find(({ language }) => language === "html")?.code ?? assert.fail();
}

/** Serves a page at each path of a site, beside a hub, and opens a tab. */
async function openSite(resources: AsyncDisposableStack, html: string) {
  const address = `sqlite:${resources.use(temporaryDirectory()).path}/bus.db`;
  const bus = resources.use(await openBus(address));
  const port = `${await freePort()}`;
  const site = resources.use(Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    () => new Response(html.replaceAll("8080", port), { headers: { "content-type": "text/html" } }),
  ));
  const origin = `http://localhost:${site.addr.port}`;
  const { hub, url } = await startHub("--listen", port, "--allow-origin", origin, address);
  resources.use(hub);
  const browser = resources.use(
    await chromium.launch({
      executablePath: browserPath ?? assert.fail("cannot start a browser: chromium is not in PATH; install it"),
      args: ["--no-sandbox"],
      ignoreDefaultArgs: ["--disable-back-forward-cache"],
    }),
  );
  const tab = await browser.newPage();
  await tab.addInitScript('addEventListener("pageshow", ({ persisted }) => globalThis.isRestored = persisted)');
  return { bus, tab, origin, hubUrl: url };
}

/** Waits until an expression is true in a tab. Playwright's own calls lose a page that returns from the cache. */
async function waitInPage(tab: Page, expression: string): Promise<void> {
  const session = await tab.context().newCDPSession(tab);
  // A stream that finds no free connection waits for a minute, until Chromium drops a page from the cache.
  for (const deadline = performance.now() + 30_000;;) {
    // A navigation rejects the call.
    const answer = await session.send("Runtime.evaluate", { expression }).catch(() => undefined);
    if (answer?.result.value === true) return await session.detach();
    assert(performance.now() < deadline, `the page does not reach ${expression}`);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

const showsAnswer = (text: string) => `answer.textContent === "${text}"`;

for (
  const { name, html, topic, shows } of [
    {
      name: "the page of the guide to browsers",
      html: readPage("browser"),
      topic: "sensor.1",
      shows: (text: string) => `sensors.textContent === "sensor.1: ${text.at(-1)}"`,
    },
    { name: "the page of the guide to agents", html: readPage("agents"), topic: TOKEN_TOPIC, shows: showsAnswer },
    { name: "a page with a Spoke", html: SPOKE_PAGE, topic: TOKEN_TOPIC, shows: showsAnswer },
    {
      name: "the dashboard",
      topic: "color",
      shows: (text: string) => `document.body.textContent.includes("color.${text.at(-1)}")`,
    },
  ]
) {
  Deno.test(`${name} is live on each of nine visits, and after the Back button`, async () => {
    await using resources = new AsyncDisposableStack();
    const { bus, tab, origin, hubUrl } = await openSite(resources, html ?? "");
    const publish = (letter: string) => bus.publish(html ? topic : `${topic}.${letter}`, letter);
    const site = html ? origin : hubUrl;
    await publish("a");
    for (let visit = 1; visit <= PAGE_COUNT; visit++) {
      await tab.goto(`${site}/?${visit}`);
      await waitInPage(tab, shows("a"));
    }
    const session = await tab.context().newCDPSession(tab);
    let text = "a";
    // The second round shows that a restored page can be left and restored again.
    for (const [missed, live] of ["bc", "de"]) {
      await session.send("Runtime.evaluate", { expression: `location.href = "${origin}/other"` });
      await waitInPage(tab, 'location.pathname === "/other" && document.readyState === "complete"');
      await publish(missed);
      await session.send("Runtime.evaluate", { expression: "history.back()" });
      await waitInPage(tab, `isRestored && ${shows(text += missed)}`);
      await publish(live);
      await waitInPage(tab, shows(text += live));
    }
  });
}

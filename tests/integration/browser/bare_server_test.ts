/** A `Spoke` in a browser, at a server that knows only the basic protocol. */
import assert from "node:assert/strict";
import { bundle } from "../../../tools/release/browser_bundle.ts";
import { BareServer } from "../../servers/hub/bare_server.ts";
import { startBrowser } from "./browser.ts";

const PAGE = `<!doctype html><script type="module">
import { Spoke } from "/spoke.js";
const spoke = new Spoke("ws://" + location.host);
spoke.addEventListener("color", ({ detail }) => document.body.append(detail));
spoke.addEventListener("__error", ({ detail }) => document.body.append(detail.reason));
spoke.dispatchEvent(new CustomEvent("color", { detail: "red" }));
</script>`;

Deno.test("a Spoke in a browser works at a bare server that selects no subprotocol", async () => {
  const script = await bundle("lib/spoke/mod.ts");
  await using server = new BareServer({
    respond: ({ url }) =>
      url.endsWith("/spoke.js")
        ? new Response(script, { headers: { "content-type": "text/javascript" } })
        : new Response(PAGE, { headers: { "content-type": "text/html" } }),
  });
  const browser = await startBrowser();
  try {
    const tab = await browser.newPage();
    await tab.goto(server.url.replace("ws", "http"));
    await tab.getByText("red").waitFor();
    assert.equal(await tab.locator("body").textContent(), "red");
    assert.deepEqual(server.received, [
      { type: "__subscribe", id: "", payload: { topic: "color:" } },
      { type: "color", id: "", payload: "red" },
    ]);
  } finally {
    await browser.close();
  }
});

/** The state of a `Spoke` in a browser. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { HUB_SUBPROTOCOL } from "../../../lib/protocols/hub/agreement.ts";
import { Hub } from "../../../lib/servers/hub/mod.ts";
import { bundle } from "../../../tools/release/browser_bundle.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startBrowser } from "./browser.ts";

Deno.test("the page in docs/browser.md shows the last event of each topic and follows them", async () => {
  const documentation = Deno.readTextFileSync(new URL("../../../docs/browser.md", import.meta.url));
  const [, page] = /```html\n(.*?)```/s.exec(documentation) ?? assert.fail("there is no page");
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const color of ["red", "green"]) await bus.publish("light.north", color);
  const hub = new Hub(bus);
  const script = await bundle("lib/spoke/mod.ts");
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    if (request.headers.has("upgrade")) {
      const { socket, response } = Deno.upgradeWebSocket(request, { protocol: HUB_SUBPROTOCOL });
      socket.onopen = () => hub.addConnection(socket);
      return response;
    }
    const { host, pathname } = new URL(request.url);
    return pathname === "/spoke.js"
      ? new Response(script, { headers: { "content-type": "text/javascript" } })
      : new Response(page.replaceAll("127.0.0.1:8080", host), { headers: { "content-type": "text/html" } });
  });
  const browser = await startBrowser();
  try {
    const tab = await browser.newPage();
    await tab.goto(`http://127.0.0.1:${server.addr.port}/`);
    const lines = () => tab.locator("li").allTextContents();
    await tab.getByText("light.north is green").waitFor();
    assert.deepEqual(await lines(), ["light.north is green"]);
    await bus.publish("light.south", "red");
    await bus.publish("light.north", "yellow");
    await tab.getByText("light.north is yellow").waitFor();
    assert.deepEqual(await lines(), ["light.north is yellow", "light.south is red"]);
  } finally {
    await browser.close();
    await hub.close();
  }
});

/** A browser beside clients over Iroh. */
import assert from "node:assert/strict";
import { startIrohHub } from "../../servers/iroh/iroh_hub.ts";
import { Running, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startBrowser, Tabs } from "./browser.ts";
import { tailIs } from "./page_parts.ts";

Deno.test({
  name: "a browser, a shell and a client over Iroh receive an event that began as a file",
}, async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  await using hub = await startIrohHub([bus]);
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());
  await using tabs = await Tabs.of(browser, hub.url);
  const page = await tabs.openConnected();
  await using inShell = await Running.sub("-m", "-f", "text", bus);
  await using peer = await Running.sub("-m", "-f", "text", hub.address);
  await succeed("pub", "-d", "red", bus, "color");
  assert.equal(await inShell.stdout.next(), "color red");
  assert.equal(await peer.stdout.next(), "color red");
  await tailIs(page, ["color red"]);
});

/** The token stream of docs/guides/agents.md, in a real browser. */
import assert from "node:assert/strict";
import { shell, startListening, succeed } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { parseExamples } from "../../support/page.ts";
import { startBrowser } from "./browser.ts";

Deno.test("the page of the guide to agents shows each token once and as text, also after a reload", async () => {
  using directory = temporaryDirectory();
  const bus = `sqlite:${directory.path}/agents.db`;
  const port = `${await freePort()}`;
  const findExample = (text: string) =>
    parseExamples("docs/guides/agents.md").find(({ code }) => code.includes(text))?.code.replaceAll("8080", port) ??
      assert.fail(`the guide lacks ${text}`);
  await using site = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => {
    return new Response(findExample("EventSource"), { headers: { "content-type": "text/html" } });
  });
  const origin = `http://localhost:${site.addr.port}`;
  await using _hub = (await startListening("hub", ["--listen", port, "--allow-origin", origin, bus])).running;
  await using browser = await startBrowser();
  const tab = await browser.newPage();

  async function publishTokens(): Promise<void> {
    assert.equal((await shell(findExample("for token"))).code, 0);
  }

  let expected = "";
  async function expectAdded(text: string): Promise<void> {
    expected += text;
    await tab.waitForFunction(`answer.textContent.length >= ${expected.length}`);
    assert.equal(await tab.locator("#answer").textContent(), expected);
  }

  await tab.goto(origin);
  await publishTokens();
  await expectAdded("Version 1.10");
  await Promise.all([tab.reload(), publishTokens()]);
  await expectAdded("Version 1.10");

  await succeed("pub", "-d", " <b>text</b>\n", bus, "session.s1.answer.1");
  await expectAdded(" <b>text</b>\n");
});

/** The guide docs/guides/webhooks.md, from a signed webhook to the output of its job in a real browser. */
import assert from "node:assert/strict";
import { freePort } from "../../support/ports.ts";
import { runPage } from "../../support/page.ts";
import { startBrowser, Tabs } from "./browser.ts";
import { says } from "./page_parts.ts";

Deno.test("the guide to webhooks leads to a retried job and its output in the browser", async () => {
  const port = await freePort();
  const checkDashboard = async (home: string) => {
    await using browser = await startBrowser();
    await using tabs = await Tabs.of(browser, `http://127.0.0.1:${port}`);
    const page = await tabs.open();
    await page.getByLabel("Token", { exact: true }).fill(Deno.readTextFileSync(`${home}/me.token`).trim());
    await page.getByLabel("Token", { exact: true }).press("Enter");
    await page.getByRole("button", { name: "deploy", exact: true }).click();
    await says(page, "#job .state", "done");
    assert.deepEqual(await page.locator("#jobs .topic").allTextContents(), ["github.shop"]);
    await says(page, "#job-payload", 'ref: "refs/heads/main"');
    const [second, first] = await page.locator("#attempts .result").allTextContents();
    assert.match(first, /^failed after .* m?s: exit status 1$/);
    assert.match(second, /^done after .* m?s$/);
    assert.deepEqual(await page.locator("#attempts pre").allTextContents(), [
      'push: {"ref":"refs/heads/main"}\ndeployed\n',
      'push: {"ref":"refs/heads/main"}\nthe registry is down\n',
    ]);
  };
  await runPage("docs/guides/webhooks.md", { ports: { 8080: port }, afterwards: checkDashboard });
});

/** examples/webhook, from a signed webhook to the output of its job in a real browser. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { installOllie } from "../../support/ollie.ts";
import { Background, parseExamples } from "../../support/page.ts";
import { freePort } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { startBrowser, Tabs } from "../browser/browser.ts";
import { says } from "../browser/page_parts.ts";

const SCRIPT = fileURLToPath(new URL("../../../examples/webhook/run.sh", import.meta.url));

Deno.test("the webhook example leads to a retried job and its output in the browser", async () => {
  using home = temporaryDirectory();
  installOllie(home.path);
  const port = await freePort();
  await using script = new Background(`PATH="$PWD:$PATH" PORT=${port} '${SCRIPT}'\n`, home.path);
  const [{ prints = "" }] = parseExamples("examples/webhook/README.md");
  const lines = prints.trimEnd().split("\n");
  assert.deepEqual(await script.stdout.take(lines.length), lines);
  const [, token] = / the token (\S+)$/.exec(await script.stdout.next() ?? "") ?? assert.fail("it printed no token");

  await using browser = await startBrowser();
  await using tabs = await Tabs.of(browser, `http://127.0.0.1:${port}`);
  const page = await tabs.open();
  await page.getByLabel("Token", { exact: true }).fill(token);
  await page.getByLabel("Token", { exact: true }).press("Enter");
  await page.getByRole("button", { name: "deploy", exact: true }).click();
  await page.locator("#jobs .job").first().click();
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
});

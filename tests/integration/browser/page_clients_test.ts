/// <reference lib="dom" />
/** The clients on the dashboard, in a real browser, against a real hub. */
import assert from "node:assert/strict";
import { HubBus } from "../../../lib/backends/hub/hub_bus.ts";
import { until } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { connected, startBrowser, startHub, Tabs } from "./browser.ts";
import { says } from "./page_parts.ts";

Deno.test({ name: "the clients on the dashboard" }, async (t) => {
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());
  const { path } = stack.use(temporaryDirectory());
  await Deno.writeTextFile(`${path}/tokens`, "s3cret ana all\nl1mited bob sub=color.>\n");
  const { hub, url } = await startHub("--listen", "127.0.0.1:0", "--tokens", `${path}/tokens`, "mem:");
  stack.use(hub);
  const open = async (token: string) => {
    const tabs = await Tabs.of(browser, url);
    const page = await tabs.open();
    await page.getByLabel("Token", { exact: true }).fill(token);
    await page.getByLabel("Token", { exact: true }).press("Enter");
    await connected(page);
    return { page, [Symbol.asyncDispose]: () => tabs[Symbol.asyncDispose]() };
  };

  await t.step("an operator sees who is connected, and for which events", async () => {
    await using tab = await open("s3cret");
    const { page } = tab;
    await says(page, "#clients-button", "1 client");
    // The list is needed only once it is open.
    assert.equal(await page.evaluate(() => performance.getEntriesByName(`${location.origin}/connections`).length), 0);
    await using bus = new HubBus(url.replace("http://", "ws://:l1mited@"));
    await using subscription = bus.subscribe(["color.wall", "color.<b>"]);
    await subscription.ready;
    await page.getByRole("button", { name: /client/ }).click();
    const rows = () =>
      page.locator("#clients tr").evaluateAll((rows) =>
        rows.map((row) => Array.from(row.children, (cell) => cell.textContent).slice(0, 3).join(" ")).sort()
      );
    await until("the clients", async () => (await rows()).length === 2);
    assert.deepEqual(await rows(), ["ana websocket >", "bob websocket color.wall color.<b>"]);
    await subscription.return();
    await bus.close();
    await says(page, "#clients-button", "1 client");
  });

  await t.step("a user who may not see the others has no button", async () => {
    await using tab = await open("l1mited");
    // The page asks again only after it has drawn the first response.
    for (let count = 0; count < 2; count++) await tab.page.waitForResponse("**/access");
    assert(await tab.page.locator("#clients-button").isHidden());
  });
});

/// <reference lib="dom" />
/** The keys of the dashboard, in a real browser, against a real hub. */
import assert from "node:assert/strict";
import { HubBus } from "../../../lib/backends/hub/hub_bus.ts";
import { startBrowser, startHub, Tabs } from "./browser.ts";
import { publish, says, tailIs } from "./page_parts.ts";
import { openStore } from "./stores.ts";

Deno.test({ name: "the keys of the dashboard" }, async (t) => {
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());
  const { hub, url } = await startHub("--listen", "127.0.0.1:0", stack.use(await openStore("memory")).address);
  stack.use(hub);
  const tabs = stack.use(await Tabs.of(browser, url));
  const page = await tabs.openConnected();
  const { keyboard } = page;
  const focused = () => page.evaluate(() => document.activeElement?.id);
  const help = page.getByRole("dialog", { name: "Keyboard shortcuts" });

  await t.step("a letter is a key, but not while the user types", async () => {
    await keyboard.press("p");
    await says(page, "#pause", "Resume");
    await keyboard.press("/");
    assert.equal(await focused(), "search");
    await keyboard.type("p?/");
    assert.equal(await page.locator("#search").inputValue(), "p?/");
    assert(await help.isHidden());
    await keyboard.press("Escape");
    await page.locator("#search").blur();
    await says(page, "#pause", "Pause");
    await keyboard.press("Control+p");
    await says(page, "#pause", "Pause");
    await keyboard.press("n");
    assert.equal(await focused(), "publish-topic");
  });

  await t.step("the list of shortcuts opens with ?, and switches them off", async () => {
    await page.locator("#publish-topic").blur();
    await keyboard.press("?");
    await help.waitFor();
    await keyboard.press("p");
    await says(page, "#pause", "Pause");
    await help.getByLabel("Enable these single-key shortcuts").uncheck();
    await keyboard.press("Escape");
    assert(await help.isHidden());
    await keyboard.press("p");
    await says(page, "#pause", "Pause");
    await page.reload();
    await page.getByRole("button", { name: "Shortcuts" }).click();
    assert(!await help.getByLabel("Enable these single-key shortcuts").isChecked());
    await help.getByLabel("Enable these single-key shortcuts").check();
    await help.getByRole("button", { name: "Close" }).click();
  });

  await t.step("the keys lead to each of thousands of topics, and to its events", async () => {
    await using bus = new HubBus(url.replace("http", "ws"));
    const names = Array.from({ length: 3000 }, (_, i) => `item.${String(i).padStart(4, "0")}`);
    await Promise.all(names.map((name) => bus.publish(name, "x")));
    await says(page, "#topics-note", "3,000");
    await page.getByRole("button", { name: "Topic", exact: true }).click();
    const topic = () => page.evaluate(() => document.activeElement?.textContent);
    await keyboard.press("t");
    assert.equal(await focused(), "topics-scroller");
    await keyboard.press("ArrowDown");
    assert.equal(await topic(), "item.0000");
    await keyboard.press("End");
    assert.equal(await topic(), "item.2999");
    await keyboard.press("ArrowUp");
    assert.equal(await topic(), "item.2998");
    assert(await page.locator("#topics tr").count() < 100);
    await keyboard.press("Enter");
    await publish(url, "item.2998", "y");
    await tailIs(page, ["item.2998 y", "item.2998 x"]);
    await keyboard.press("Home");
    assert.equal(await topic(), "item.0000");
    await keyboard.press("e");
    assert.equal(await focused(), "tail-scroller");
    await keyboard.press("ArrowDown");
    await keyboard.press("Enter");
    await page.locator(".detail").waitFor();
  });
});

/** An outage of the bus on the dashboard, in a real browser. */
import { temporaryDirectory } from "../../support/temporary.ts";
import { connected, startBrowser, startHub, Tabs } from "./browser.ts";
import { says } from "./page_parts.ts";

Deno.test("the dashboard shows why its hub is not ready, until the bus is back", async () => {
  await using stack = new AsyncDisposableStack();
  const browser = stack.adopt(await startBrowser(), (started) => started.close());
  const { path } = stack.use(temporaryDirectory());
  const { hub, url } = await startHub("--listen", "127.0.0.1:0", `${path}/bus`);
  stack.use(hub);
  const page = await stack.use(await Tabs.of(browser, url)).open();
  await connected(page);
  // With this list, the page polls more often.
  await page.locator("#clients-button").click();
  // A confined hub would exit if its whole directory moved.
  await Deno.rename(`${path}/bus/events`, `${path}/moved`);
  await says(page, "#outage", /^The hub is not ready: .* its directory is gone/);
  await Deno.rename(`${path}/moved`, `${path}/bus/events`);
  await page.locator("#outage").waitFor({ state: "detached" });
});

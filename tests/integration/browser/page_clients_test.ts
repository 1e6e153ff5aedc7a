/// <reference lib="dom" />
/** The clients on the dashboard, in a real browser, against a real hub. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { HubBus } from "../../../lib/backends/hub/hub_bus.ts";
import { PacketClient } from "../../servers/mqtt/packet_client.ts";
import { startServers } from "../../support/all_servers.ts";
import { until } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { logIn, startBrowser, Tabs } from "./browser.ts";
import { says } from "./page_parts.ts";

Deno.test({ name: "the clients on the dashboard" }, async (t) => {
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());
  const { path } = stack.use(temporaryDirectory());
  await Deno.writeTextFile(`${path}/tokens`, "s3cret ana all\nl1mited bob sub=color.>\n");
  const servers = stack.use(
    await startServers("--9p-anonymous", "--tokens", `${path}/tokens`, `sqlite:${path}/bus.db`),
  );
  const url = servers.hub;
  const open = async (token: string) => {
    const tabs = await Tabs.of(browser, url);
    const page = await tabs.open();
    await logIn(page, token);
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

  await t.step("an operator sees the device that fills the bus, its lag, and the space that is left", async () => {
    await using tab = await open("s3cret");
    const { page } = tab;
    await says(page, "#bus-size", "0 bytes");
    assert.match(await page.locator("#disk-free").innerText(), /^[\d.]+ [MG]iB$/);
    using device = await PacketClient.connect(servers.mqtt, {
      clientId: "porch",
      username: "u",
      password: Buffer.from("s3cret"),
    });
    await device.subscribe("camera/#");
    await device.publish("camera/porch", "x".repeat(2048));
    await page.getByRole("button", { name: /client/ }).click();
    const row = page.locator("#clients tr").filter({ has: page.getByTitle("mqtt-1:porch from 127.0.0.1") });
    // The device does not acknowledge its own message.
    await row.locator("td:last-child").filter({ hasText: /\d s/ }).waitFor();
    assert.deepEqual((await row.locator("td").allTextContents()).slice(0, 3), ["mqtt", "camera/#", "2.0 KiB"]);
    await says(page, "#bus-size", "2.3 KiB");
  });

  await t.step("a phone shows the list when its button is pressed, and cuts none of its columns", async () => {
    await using tab = await open("s3cret");
    const { page } = tab;
    await page.setViewportSize({ width: 360, height: 640 });
    await page.locator("#clients-button").click();
    await page.waitForFunction(() => {
      const { top = 0, bottom = Infinity } = document.querySelector("#clients tr")?.getBoundingClientRect() ?? {};
      return top >= 0 && bottom <= innerHeight;
    });
    const listCut = (cells: Element[]) =>
      cells.filter((cell) => cell.scrollWidth > cell.clientWidth).map((cell) => cell.textContent);
    assert.deepEqual(await page.locator("#clients-scroller, #clients-scroller thead th").evaluateAll(listCut), []);
  });

  await t.step("a user who may read only some topics sees neither the clients nor the size of the bus", async () => {
    await using tab = await open("l1mited");
    // The page asks again only after it has drawn the first response.
    for (let count = 0; count < 2; count++) await tab.page.waitForResponse("**/access");
    assert(await tab.page.locator("#clients-button").isHidden());
    assert.equal(await tab.page.locator("#bus-size, #disk-free").count(), 0);
  });
});

/// <reference lib="dom" />
/** The delayed and the recurring events on the dashboard, in a real browser, against a real hub. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { logIn, startBrowser, Tabs } from "./browser.ts";
import { rowsAre, says } from "./page_parts.ts";
import { openStore } from "./stores.ts";

const FAR_FUTURE = { due: "2099-06-15T12:00Z" };
const LEAP_DAYS = { cron: "0 3 29 2 *", timeZone: "Asia/Tokyo" };

/** Waits until the table has these rows, without their times. */
function scheduledAre(page: Page, rows: string[]): Promise<void> {
  return rowsAre(page, "#scheduled tr:not(.gone)", "th, td:not(.number)", rows);
}

function click(page: Page, name: string): Promise<void> {
  return page.locator(".hub").getByRole("button", { name, exact: true }).click();
}

Deno.test("the scheduled events on the dashboard", async (t) => {
  await using browser = await startBrowser();

  await t.step("a user inspects and cancels a recurring and a delayed event", async () => {
    await using store = await openStore("memory");
    const { bus } = store;
    await bus.publish("image", Uint8Array.of(255, 0), FAR_FUTURE);
    const { time } = await bus.publish("report", "<b>sales</b>", { ...LEAP_DAYS, headers: { team: "shop" } });
    await using hub = await serveHub(bus, { port: 0 });
    await using tabs = await Tabs.of(browser, hub.url);
    // A poll of the dialog may cross the cancellation.
    tabs.expectStatus(404);
    const page = await tabs.openConnected();
    await scheduledAre(page, ["report <b>sales</b> 0 3 29 2 *", "image binary, 2 bytes once"]);
    assert.equal(await page.locator("#scheduled time").first().getAttribute("datetime"), time);
    await says(page, "#scheduled tr:last-child time", /^in [\d,]+ d$/);

    await click(page, "report");
    await says(page, "#scheduled-event pre", "<b>sales</b>");
    await says(page, "#scheduled-event dl", /\(Asia\/Tokyo\)next runFeb 2[89].*teamshop$/);
    await click(page, "Cancel all future runs");
    await click(page, "Cancel 1 schedule");
    await scheduledAre(page, ["image binary, 2 bytes once"]);
    await click(page, "Close");
    await click(page, "image");
    await click(page, "Cancel event");
    await click(page, "Cancel 1 delayed event");
    await page.locator("#scheduled-panel").waitFor({ state: "hidden" });
    assert.deepEqual(await bus.later!.list(), []);
  });

  await t.step("a user pages through thousands of events, and finds one", async () => {
    await using store = await openStore("memory");
    const { bus } = store;
    for (let i = 0; i < 5000; i++) await bus.publish(`mail.${i}`, "x", FAR_FUTURE);
    await bus.publish("report", "€".repeat(1000), LEAP_DAYS);
    await using hub = await serveHub(bus, { port: 0 });
    await using tabs = await Tabs.of(browser, hub.url);
    const page = await tabs.openConnected();
    await click(page, "Next page");
    await says(page, "#scheduled-range", "26–50 of 5,001");
    await scheduledAre(page, Array.from({ length: 25 }, (_, i) => `mail.${24 + i} x once`));
    for (const [query, topic] of [["4321", "mail.4321"], ["*.77", "mail.77"]]) {
      await page.getByLabel("Find scheduled events").fill(query);
      await scheduledAre(page, [`${topic} x once`]);
    }
    await page.getByLabel("Find scheduled events").clear();
    await page.getByText("Recurring 1").click();
    await scheduledAre(page, [`report ${"€".repeat(66)} 0 3 29 2 *`]);
  });

  await t.step("a restricted token sees and cancels only its own events", async () => {
    await using store = await openStore("memory");
    const { bus } = store;
    await bus.publish("own", "x", { ...FAR_FUTURE, headers: { "published-by": "bob" } });
    for (const topic of ["seen", "secret"]) await bus.publish(topic, "x", FAR_FUTURE);
    await using hub = await serveHub(bus, {
      port: 0,
      tokens: await Tokens.parse("l1mited bob sub=own sub=seen pub=own"),
    });
    await using tabs = await Tabs.of(browser, hub.url, 360);
    const page = await tabs.open();
    await logIn(page, "l1mited");
    await scheduledAre(page, ["own x once"]);
    await says(page, "#scheduled-kinds", /Delayed 1Recurring 0$/);
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360);
    await click(page, "own");
    await says(page, "#scheduled-event .line", "Cancel event");
  });
});

/// <reference lib="dom" />
/** On a phone and in a low window, all of the dashboard is readable and in reach. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { formatLocalTime } from "../../../lib/dashboard/format.ts";
import { formatEpochMs } from "../../../lib/platform/time/clock.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { until } from "../../support/deadline.ts";
import { succeed } from "../../support/ollie.ts";
import { connected, startBrowser } from "./browser.ts";
import { says } from "./page_parts.ts";
import { openStore } from "./stores.ts";

/** Names of 30 characters. */
const [GROUP, TOPIC] = ["invoice-pdf-generator-eu-west1", "invoices.created.customer-4711"];

const SPIKE_MS = Date.UTC(2020, 0, 1, 0, 1500);

/** Returns the width and the height of the part of an element that is on the screen. */
function measureVisible(page: Page, selector: string): Promise<{ width: number; height: number }> {
  return page.locator(selector).evaluate((element) =>
    new Promise((resolve) =>
      new IntersectionObserver(([{ intersectionRect: { width, height } }]) => resolve({ width, height }))
        .observe(element)
    )
  );
}

async function expectVisible(page: Page, selector: string, width: number, height: number): Promise<void> {
  const size = await measureVisible(page, selector);
  assert(size.width >= width && size.height >= height, `${selector} has ${JSON.stringify(size)}`);
}

Deno.test("the dashboard on small screens", async (t) => {
  await using browser = await startBrowser();
  await using store = await openStore("sqlite");
  const { bus } = store;
  await Promise.all(Array.from({ length: 3000 }, (_, minute) => {
    const timeMs = Date.UTC(2020, 0, 1, 0, minute);
    return bus.publish("sensor", timeMs === SPIKE_MS ? "999" : `${20 + minute % 3}`, { time: formatEpochMs(timeMs) });
  }));
  await using jobs = bus.work(GROUP, "invoices.>", { retries: 0 });
  await jobs.ready;
  for (let count = 0; count < 6; count++) {
    await bus.publish(TOPIC, "x");
    await (await jobs.next()).value?.fail("no disk");
  }
  await using hub = await serveHub(bus, { port: 0 });
  const open = async (width: number, height: number, hash = "") => {
    const page = await browser.newPage({ viewport: { width, height }, hasTouch: width < 900, isMobile: width < 900 });
    await page.goto(`${hub.url}/${hash}`);
    await connected(page);
    return page;
  };

  for (const [width, height] of [[390, 664], [734, 343]]) {
    await t.step(`a group has room at ${width} × ${height}`, async () => {
      await using page = await open(width, height, `#group=${GROUP}&state=dead`);
      await page.locator("#jobs .job").first().waitFor();
      await expectVisible(page, ".facts", 200, 15);
      await page.locator("#jobs-scroller").evaluate((list) => list.scrollIntoView());
      await expectVisible(page, "#jobs-scroller", 250, 170);
      await page.getByRole("button", { name: "Drop all" }).tap();
      await says(page, "#confirm", "Drop 6 dead jobs");
      await expectVisible(page, "#confirm", 100, 30);
    });

    await t.step(`a tapped topic, its pause and an outcome show at ${width} × ${height}`, async () => {
      await using page = await open(width, height);
      await page.locator("#publish-topic").fill(TOPIC);
      await page.locator("#topics button", { hasText: TOPIC }).evaluate((row) => row.scrollIntoView());
      await page.locator("#topics button", { hasText: TOPIC }).tap();
      await page.locator("#chosen").waitFor();
      await expectVisible(page, "#tail-scroller", 300, 150);
      await page.locator("#pause").tap();
      for (let count = 0; count < 3; count++) await bus.publish(TOPIC, "new");
      await says(page, "#tail-state", "Paused; 3 new events.");
      await expectVisible(page, "#tail-state", 200, 15);
      await page.locator("#publish-payload").fill(`at ${width}`);
      await page.locator("#publish-button").tap();
      await says(page, "#publish-outcomes output", /^Published/);
      await expectVisible(page, "#publish-outcomes li", 300, 36);
      const [publish, reuse] = await Promise.all(
        ["#publish-button", "#publish-outcomes button"].map((button) => page.locator(button).boundingBox()),
      );
      assert(reuse && publish && reuse.x + reuse.width < publish.x, "a second tap on Publish could hit Reuse");
      assert.match(await succeed("events", "-e", TOPIC, store.address), new RegExp(`at ${width}\n$`));
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width);
    });
  }

  await t.step("the plot of a tapped topic is on a phone's screen", async () => {
    await using page = await open(390, 664);
    await page.locator("#topics-panel").evaluate((panel) => panel.scrollIntoView());
    await page.locator("#topics button", { hasText: "sensor" }).tap();
    await says(page, "#values-note", /^3,000 values/);
    await expectVisible(page, "#values", 300, 80);
    await expectVisible(page, "#pause", 60, 30);
  });

  await using page = await open(1280, 600, "#topic=sensor&since=2019-12-31T00:00Z&until=2020-02-01T00:00Z");

  await t.step("a plot and a period leave room for the list in a low window", async () => {
    await says(page, "#values-note", `3,000 values from 20 to 999, the highest at ${formatLocalTime(SPIKE_MS)}`);
    await page.locator("#groups tr").waitFor();
    await expectVisible(page, "#past-scroller", 600, 150);
  });

  await t.step("the pointer finds a spike", async () => {
    const { x, y, width, height } = await page.locator("#values .u-over").boundingBox() ?? assert.fail("no plot");
    await page.mouse.move(x + width / 2 + 2, y + height / 2);
    await says(page, "#value", `999 at ${formatLocalTime(SPIKE_MS)}`);
  });

  await t.step("the plot follows a switch to dark mode", async () => {
    const capture = () => page.locator("#values canvas").evaluate((canvas: HTMLCanvasElement) => canvas.toDataURL());
    const light = await capture();
    await page.emulateMedia({ colorScheme: "dark" });
    await until("other colours", async () => await capture() !== light);
  });
});

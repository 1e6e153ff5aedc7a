/// <reference lib="dom" />
/** The chart of the dashboard: stored events, the value under the pointer, and a drag that selects a time. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { DirectoryBus } from "../../../lib/backends/directory/directory_bus.ts";
import { formatEpochMs } from "../../../lib/platform/time/clock.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { connected, startBrowser, startHub, Tabs } from "./browser.ts";
import { says, tailIs } from "./page_parts.ts";

/** Returns a local time in January 2020, in milliseconds. */
const at = (day: number, hour: number, minute = 0) => new Date(2020, 0, day, hour, minute).getTime();

/** The page's clock stands at 12:10 on the 10th. So the chart has 97 bars of an hour, from 12:00 on the 6th. */
const NOW = at(10, 12, 10);
const [START, END] = [at(6, 12), at(10, 13)];

/** Moves the pointer to a time in the chart. */
async function pointAt(page: Page, time: number): Promise<void> {
  const { x, y, width, height } = (await page.locator("#chart .u-over").boundingBox())!;
  await page.mouse.move(x + width * (time - START) / (END - START), y + height / 2, { steps: 3 });
}

/** Whether the canvas has the colour of a bar at a time, just above the axis. */
function hasBar(page: Page, time: number): Promise<boolean> {
  return page.locator("#chart .u-over").evaluate((over: HTMLElement, share) => {
    const [x, y] = [over.offsetLeft + over.offsetWidth * share, over.offsetTop + over.offsetHeight - 2];
    return document.querySelector("canvas")!.getContext("2d")!.getImageData(x, y, 1, 1).data.join() ===
      "47,127,137,255";
  }, (time - START) / (END - START));
}

Deno.test({ name: "the chart of the dashboard" }, async (t) => {
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());
  const open = async (path: string) => {
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", path);
    stack.use(hub);
    const tabs = stack.use(await Tabs.of(browser, url));
    const page = await tabs.open();
    await page.clock.setFixedTime(NOW);
    await page.reload();
    await connected(page);
    return page;
  };
  const { path } = stack.use(temporaryDirectory());
  const bus = stack.use(new DirectoryBus(`${path}/bus`));
  const record = (payload: string, time: number) => bus.publish("n", payload, { time: formatEpochMs(time) });
  // The page begins with the last 50, so it receives some of them twice.
  for (let i = 0; i < 60; i++) await record("old", at(6, 12, i));
  await record("before", at(8, 9) - 1);
  await record("first", at(8, 9));
  await record("second", at(8, 9, 59));
  await record("last", at(9, 15) - 1);
  await record("after", at(9, 15));
  const page = await open(`${path}/bus`);

  await t.step("it covers stored events that are days old, and counts each event once", async () => {
    await says(
      page,
      "#chart-note",
      "65 events since 01-06 12:00:00, in bars of 1 h. Drag over the bars to list their events",
    );
    await record("live", at(10, 12, 5));
    await says(page, "#chart-note", /^66 events since 01-06 12:00:00/);
    assert(await hasBar(page, at(6, 12, 30)));
  });

  await t.step("the figures beside it are those of its bars", async () => {
    await says(page, "#peak", "60 in 1 h");
    await says(page, "#total", "66");
  });

  await t.step("it shows the value under the pointer", async () => {
    await pointAt(page, at(6, 12, 30));
    await says(page, "#chart-value", "60 events 01-06 12:00:00 to 01-06 13:00:00");
    await pointAt(page, at(8, 9, 30));
    await says(page, "#chart-value", "2 events 01-08 09:00:00 to 01-08 10:00:00");
    await pointAt(page, at(10, 11, 30));
    await says(page, "#chart-value", "0 events 11:00:00 to 12:00:00");
    await page.mouse.move(0, 0);
    await page.locator("#chart-value").waitFor({ state: "detached" });
  });

  await t.step("a drag lists the events of its bars, and the fields change that time", async () => {
    await pointAt(page, at(9, 14, 30));
    await page.mouse.down();
    await pointAt(page, at(8, 9, 30));
    await page.mouse.up();
    await tailIs(page, ["n first", "n second", "n last"], "#past");
    await says(page, "#past-state", /^3 events, from 01-08 09:00:00 to 01-09 14:59:59\. There is no later one in this/);
    const link = new URLSearchParams(new URL(page.url()).hash.slice(1));
    assert.deepEqual([link.get("since"), link.get("until")].map((time) => Date.parse(time!)), [at(8, 9), at(9, 15)]);
    assert.equal(await page.getByLabel("Start time").inputValue(), "2020-01-08T09:00");
    await page.getByLabel("End time").fill("2020-01-08T09:30");
    await tailIs(page, ["n first"], "#past");
    await page.getByRole("button", { name: "Back to live" }).click();
    await page.locator("#tail .event", { hasText: "live" }).waitFor();
    assert.equal(new URL(page.url()).hash, "");
  });

  await t.step("a drag beyond the right edge lists the events up to now", async () => {
    await pointAt(page, at(9, 15, 30));
    await page.mouse.down();
    await pointAt(page, at(10, 13, 20));
    await page.mouse.up();
    await tailIs(page, ["n after", "n live"], "#past");
  });

  await t.step("it says so if it counts only the last stored events", async () => {
    await using large = new DirectoryBus(`${path}/large`);
    for (let i = 0; i < 20; i++) await large.publish("n", "x".repeat(1_000_000), { time: formatEpochMs(at(6, 12, i)) });
    const page = await open(`${path}/large`);
    await says(page, "#chart-note", /^At least 16 events since .*; events before 01-06 12:03:00 are left out$/);
    await pointAt(page, at(6, 12, 30));
    await says(page, "#chart-value", "At least 16 events 01-06 12:00:00 to 01-06 13:00:00");
  });
});

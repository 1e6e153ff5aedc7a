/// <reference lib="dom" />
/** The order of the dashboard's tables, and the sparklines of its topics, in a real browser, against a real hub. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { formatSparklinePath } from "../../../lib/dashboard/rates.ts";
import { formatEpochMs } from "../../../lib/platform/time/clock.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { connected, startBrowser, Tabs } from "./browser.ts";
import { rowsAre, says } from "./page_parts.ts";

/** The time at which the page's clock stands in the tests of sparklines. */
const NOW = Date.UTC(2020, 0, 10, 12);

const topicsAre = (page: Page, names: string[]) => rowsAre(page, "#topics tr", "th", names);

/** Returns the paths of the only sparkline: the seconds that were not counted, and the bars. */
function readSparkline(page: Page): Promise<(string | null)[]> {
  return page.locator("#topics path").evaluateAll((paths) => paths.map((path) => path.getAttribute("d")));
}

Deno.test("the tables of the dashboard", async (t) => {
  await using stack = new AsyncDisposableStack();
  const browser = stack.use(await startBrowser());
  const createBus = () => stack.use(new SqliteBus(`${stack.use(temporaryDirectory()).path}/bus.db`));
  const open = async (bus: SqliteBus, time?: number) => {
    const hub = stack.use(await serveHub(bus, { port: 0 }));
    const page = await stack.use(await Tabs.of(browser, hub.url, 1600)).open();
    if (time !== undefined) {
      await page.clock.setFixedTime(time);
      await page.reload();
    }
    await connected(page);
    return page;
  };

  await t.step("topics are sorted by name, and keep their rows under the pointer and the focus", async () => {
    const bus = createBus();
    await using page = await open(bus);
    for (const topic of ["b", "c", "c"]) await bus.publish(topic, "x");
    await topicsAre(page, ["b", "c"]);
    await page.locator("#topics tr").first().hover();
    await bus.publish("a", "x");
    await topicsAre(page, ["b", "c", "a"]);
    await page.mouse.move(0, 0);
    await topicsAre(page, ["a", "b", "c"]);

    await page.getByRole("button", { name: "Age" }).click();
    await topicsAre(page, ["a", "c", "b"]);
    await bus.publish("b", "new");
    await rowsAre(page, "#topics tr", "th, .payload", ["a x", "c x", "b new"]);
    await page.mouse.move(0, 0);
    await topicsAre(page, ["b", "a", "c"]);

    await page.keyboard.press("t");
    await page.keyboard.press("ArrowDown");
    await bus.publish("c", "new");
    await rowsAre(page, "#topics tr", "th, .payload", ["b new", "a x", "c new"]);
  });

  await t.step("groups and jobs keep their rows under the pointer", async () => {
    const bus = createBus();
    const jobs = stack.use(bus.work("resize", "image.*"));
    await jobs.ready;
    const finishJob = async (topic: string) => {
      await bus.publish(topic, "x");
      await (await jobs.next()).value?.ack();
    };
    await finishJob("image.a");
    await using page = await open(bus);
    await page.locator("#groups tr").hover();
    await stack.use(bus.work("archive", "file.*")).ready;
    await rowsAre(page, "#groups tr", "th", ["resize", "archive"]);
    await page.locator("#groups").getByRole("button", { name: "resize" }).click();
    await page.locator("#jobs li").hover();
    await finishJob("image.b");
    await rowsAre(page, "#jobs li", ".topic", ["image.a", "image.b"]);
    await page.mouse.move(0, 0);
    await rowsAre(page, "#jobs li", ".topic", ["image.b", "image.a"]);
  });

  await t.step("a sparkline and the rates start with the stored events, each counted once", async () => {
    const bus = createBus();
    const counts = Array.from({ length: 60 }, (_, index) => index % 2 === 0 ? 1 : 3);
    for (const [index, count] of counts.entries()) {
      const second = NOW - (60 - index) * 1000;
      for (let i = 0; i < count; i++) await bus.publish("n", "x", { time: formatEpochMs(second + i) });
    }
    await using page = await open(bus, NOW);
    await says(page, "#topics .rate", "2.0");
    await says(page, "#rate-now", "3/s");
    assert.deepEqual(await readSparkline(page), ["", formatSparklinePath(counts)]);
  });

  await t.step("a sparkline is grey, and the rate is right, if the page loads only a few seconds", async () => {
    const bus = createBus();
    // Of such large events, the page loads the last 16.
    for (let ago = 20; ago > 0; ago--) {
      await bus.publish("n", "x".repeat(1_000_000), { time: formatEpochMs(NOW - ago * 250) });
    }
    await using page = await open(bus, NOW);
    await says(page, "#chart-note", /^At least 16 events/);
    // They are all events since the one before them, 4.25 seconds ago.
    await says(page, "#topics .rate", "3.8");
    const [uncounted, bars] = await readSparkline(page);
    assert.equal(uncounted, formatSparklinePath(Array(56).fill(1), 1));
    assert.equal(bars, formatSparklinePath([...Array(56).fill(0), 4, 4, 4, 4]));
  });
});

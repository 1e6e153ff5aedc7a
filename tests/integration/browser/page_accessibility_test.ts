/// <reference lib="dom" />
/** Searches the views of the dashboard for what WCAG 2 forbids at levels A and AA, in a real browser. */
import assert from "node:assert/strict";
import axe from "axe-core";
import type { Page } from "playwright-core";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { logIn, startBrowser, startHub, Tabs } from "./browser.ts";
import { says } from "./page_parts.ts";

const RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"];

/**
 * A monitor, and a phone in both directions. The monitor is so high that all is in sight: axe does not judge the
 * contrast of a text that it has to scroll to.
 */
const SIZES = [[1280, 1400], [360, 740], [740, 360]] as const;

/** Checks what the page shows now, light and dark, at each size. */
async function check(page: Page, view: string): Promise<void> {
  const session = await page.context().newCDPSession(page);
  // The security policy of the page prevents all other ways to run the script.
  await session.send("Runtime.evaluate", { expression: axe.source });
  await session.detach();
  const found: string[] = [];
  for (const [width, height] of SIZES) {
    await page.setViewportSize({ width, height });
    for (const colorScheme of ["light", "dark"] as const) {
      await page.emulateMedia({ colorScheme });
      // In the page, `axe` is the global variable that the source has set.
      const { violations } = await page.evaluate((values) => axe.run({ runOnly: { type: "tag", values } }), RULES);
      for (const { id, nodes } of violations) {
        for (const { html, failureSummary } of nodes.slice(0, 3)) {
          found.push(`${width}x${height} ${colorScheme} ${id}: ${html.slice(0, 200)} ${failureSummary}`);
        }
      }
    }
  }
  assert.deepEqual(found, [], `${view} breaks WCAG 2`);
}

Deno.test({ name: "the dashboard is accessible" }, async (t) => {
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());
  const { path } = stack.use(temporaryDirectory());
  await Deno.writeTextFile(`${path}/tokens`, "s3cret ana all\n");
  const bus = stack.use(new DirectoryBus(`${path}/bus`));
  const jobs = stack.use(bus.work("resize", "image.*", { retries: 0 }));
  await jobs.ready;
  const long = { text: "word ".repeat(100), list: [1, 2.0], deep: { er: { a: null } } };
  for (let i = 0; i < 8; i++) await bus.publish(`sensor.${i}.place${"-place".repeat(i)}`, JSON.stringify(long));
  for (const topic of ["image.a", "image.b"]) await bus.publish(topic, new Uint8Array([0, 255]));
  const { value: job } = await jobs.next();
  job?.log("a line of output\n".repeat(5000));
  await job?.fail("no disk");
  await bus.groups.pause("resize");
  await bus.publish("report", "sales", { cron: "0 3 29 2 *" });
  const { hub, url } = await startHub("--listen", "127.0.0.1:0", "--tokens", `${path}/tokens`, `${path}/bus`);
  stack.use(hub);
  const tabs = stack.use(await Tabs.of(browser, url));
  const page = await tabs.open();

  await t.step("the form for a token", async () => {
    await page.getByLabel("Token", { exact: true }).fill("wrong");
    await page.getByLabel("Token", { exact: true }).press("Enter");
    await says(page, "#token-reason", "Authentication failed: the token is invalid, expired or revoked.");
    await check(page, "the form for a token");
  });

  await t.step("live events with open payloads, work groups and clients", async () => {
    await logIn(page, "s3cret");
    await page.locator("#topics button").first().click();
    await page.locator("#chosen").click();
    await page.locator("#groups button").waitFor();
    await page.getByRole("button", { name: /client/ }).click();
    await page.locator("#clients tr").first().waitFor();
    for (const topic of ["image.b", "sensor.7"]) {
      await page.locator("#tail .event", { hasText: topic }).first().click();
    }
    await page.locator(".tree").waitFor();
    await check(page, "the live view");
  });

  await t.step("a screen reader gets a long topic in one piece", async () => {
    const name = "sensor.2.place-place-place";
    assert.equal(await page.locator("#topics").getByRole("button", { name, exact: true }).count(), 1);
    assert.equal(await page.locator("#tail").getByRole("button", { name }).count(), 1);
  });

  await t.step("a dead job with its payload and output", async () => {
    await page.locator("#groups button").click();
    await page.locator("#job-states").getByText("Dead").click();
    await page.locator("#jobs .job", { hasText: "dead" }).click();
    await says(page, "#attempts .result", /no disk$/);
    await check(page, "the jobs of a group");
    await page.getByRole("button", { name: "Drop all" }).click();
    await says(page, "#confirm", "Drop 1 dead job");
    await check(page, "a question");
    await page.getByRole("button", { name: "Go back" }).click();
    await page.keyboard.press("Escape");
  });

  await t.step("a recurring event", async () => {
    await page.locator("#scheduled button").click();
    await says(page, "#scheduled-event pre", "sales");
    await check(page, "a recurring event");
    await page.keyboard.press("Escape");
  });

  await t.step("a search without a result, and an invalid one", async () => {
    await page.getByLabel("Search", { exact: true }).fill("nothing has this");
    await says(page, "#search-count", "0 topics and 0 events match");
    await page.getByLabel("Search", { exact: true }).fill("a..>");
    await says(page, "#search-reason", /empty segment/);
    await check(page, "a search");
    await page.getByLabel("Search", { exact: true }).press("Escape");
  });

  await t.step("events of the past", async () => {
    await page.getByLabel("Time", { exact: true }).selectOption("between two times");
    await page.locator("#past .event").first().click();
    await check(page, "the past");
    await page.getByRole("button", { name: "Back to live" }).click();
  });

  await t.step("the list of shortcuts", async () => {
    await page.setViewportSize({ width: 1280, height: 800 });
    await page.getByRole("button", { name: "Shortcuts" }).click();
    await check(page, "the list of shortcuts");
    await page.keyboard.press("Escape");
  });

  await t.step("a page without a connection", async () => {
    // A request that connects while the hub dies can fail with any error of a socket.
    await page.route("**", (route) => route.abort("connectionrefused"));
    hub.signal("SIGKILL");
    await says(page, "#connection-state", "Reconnecting");
    await check(page, "a page without a connection");
  });
});

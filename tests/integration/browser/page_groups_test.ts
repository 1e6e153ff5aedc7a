/// <reference lib="dom" />
/** The work groups on the dashboard, in a real browser, against a real hub. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { DirectoryBus } from "../../../lib/backends/directory/directory_bus.ts";
import { until } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { connected, startBrowser, startHub, Tabs } from "./browser.ts";
import { says } from "./page_parts.ts";

/** Waits until the table of groups has these rows. The rate and the age change by themselves. */
async function groupsAre(page: Page, rows: string[]): Promise<void> {
  let last: string[] = [];
  try {
    await until("the groups", async () => {
      last = await page.locator("#groups tr").evaluateAll((rows) =>
        rows.map((row) => Array.from(row.children, (cell) => cell.textContent).slice(0, 5).join(" "))
      );
      return JSON.stringify(last) === JSON.stringify(rows);
    });
  } catch {
    assert.deepEqual(last, rows);
  }
}

async function deadJobs(page: Page): Promise<string[]> {
  return await page.locator("#dead li").evaluateAll((rows) =>
    rows.map((row) => [".topic", ".note", ".reason"].map((part) => row.querySelector(part)?.textContent).join(" "))
  );
}

Deno.test({ name: "the groups on the dashboard" }, async (t) => {
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());

  await t.step("a user retries and drops dead jobs", async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", directory.path);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.openConnected();
    assert(await page.locator("#groups-panel").isHidden());

    await using jobs = bus.work("resize", "image.*", { retries: 0 });
    await jobs.ready;
    for (const topic of ["image.a", "image.b", "image.c", "image.d"]) await bus.publish(topic, "x");
    for (let count = 0; count < 3; count++) await (await jobs.next()).value?.fail("<b>no disk</b>");
    await groupsAre(page, ["resize 1 0 0 3"]);
    await page.locator("#groups button").click();
    await says(page, "#dead-title", "3 dead jobs of resize");
    assert.deepEqual(await deadJobs(page), ["a", "b", "c"].map((name) => `image.${name} 1 attempt <b>no disk</b>`));

    await page.getByRole("button", { name: "Retry image.b" }).click();
    await says(page, "#groups-note", "1 job to be tried again");
    await groupsAre(page, ["resize 2 0 0 2"]);
    await page.getByRole("button", { name: "Drop image.a" }).click();
    await says(page, "#dead-title", "1 dead job of resize");
    await page.getByRole("button", { name: "Drop all" }).click();
    await says(page, "#dead-title", "resize has no dead jobs");
    assert.deepEqual((await bus.groups.jobs("resize")).map(({ topic, state }) => `${topic} ${state}`), [
      "image.b waiting",
      "image.d waiting",
    ]);
    for (let count = 0; count < 2; count++) await (await jobs.next()).value?.ack();
    await groupsAre(page, ["resize 0 0 0 0"]);
    await until("a rate", async () => await page.locator("#groups .rate").textContent() !== "0");
    await page.locator("#groups button").click();
    assert(await page.locator("#dead-panel").isHidden());

    await jobs.return();
    await bus.groups.delete("resize");
    await page.locator("#groups-panel").waitFor({ state: "hidden" });
  });

  await t.step("a user sees the groups that the token grants, also on a phone", async () => {
    using directory = temporaryDirectory();
    const tokens = `${directory.path}/tokens`;
    await Deno.writeTextFile(tokens, "s3cret ana\nl1mited bob sub=image.> work=resize\n");
    await using bus = new DirectoryBus(`${directory.path}/bus`);
    for (const name of ["other", "resize"]) {
      await using jobs = bus.work(name, "image.*");
      await jobs.ready;
    }
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", "--tokens", tokens, `${directory.path}/bus`);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url, 360);
    const page = await tabs.open();
    const enter = async (token: string) => {
      await page.getByLabel("Token", { exact: true }).fill(token);
      await page.getByLabel("Token", { exact: true }).press("Enter");
      await connected(page);
    };
    await enter("l1mited");
    await groupsAre(page, ["resize 0 0 0 0"]);
    const overflow = () => document.documentElement.scrollWidth - document.documentElement.clientWidth;
    assert.equal(await page.evaluate(overflow), 0);
    await page.context().clearCookies();
    await page.reload();
    await enter("s3cret");
    await groupsAre(page, ["other 0 0 0 0", "resize 0 0 0 0"]);
  });
});

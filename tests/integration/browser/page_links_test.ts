/// <reference lib="dom" />
/** The URLs of jobs, groups and events on the dashboard, in a real browser, against a real hub. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { logIn, startBrowser, Tabs } from "./browser.ts";
import { rowsAre, says, tailIs } from "./page_parts.ts";
import { openStore } from "./stores.ts";

const readHash = (page: Page) => Object.fromEntries(new URLSearchParams(new URL(page.url()).hash.slice(1)));

async function copyLink(page: Page): Promise<string> {
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.getByRole("button", { name: "Copy link" }).click();
  await page.getByRole("button", { name: "Copied" }).waitFor();
  return await page.evaluate(() => navigator.clipboard.readText());
}

Deno.test("the links of the dashboard", async (t) => {
  await using stack = new AsyncDisposableStack();
  const browser = stack.use(await startBrowser());
  const { bus } = stack.use(await openStore("sqlite"));
  const jobs = stack.use(bus.work("resize", "image.*", { retries: 0 }));
  await jobs.ready;
  const [dead, running] = [await bus.publish("image.a", "one"), await bus.publish("image.b", "two")];
  await (await jobs.next()).value?.fail("no disk");
  // NATS would not remember a job that is done.
  await jobs.next();
  const tokens = await Tokens.parse("s3cret ana all\nl1mited bob sub=image.b work=resize\n0ther eve sub=image.b");
  const hub = stack.use(await serveHub(bus, { port: 0, tokens }));
  const { origin } = new URL(hub.url);
  /** Opens a link as a new user, who has to log in first. */
  const open = async (link: string, token = "s3cret") => {
    const tabs = stack.use(await Tabs.of(browser, link));
    for (const status of [404, 501]) tabs.expectStatus(status);
    const page = await tabs.open();
    await logIn(page, token);
    return page;
  };
  const formatLink = (view: Record<string, string>) => `${origin}/#${new URLSearchParams(view)}`;
  const deadJobLink = formatLink({ group: "resize", job: dead.id });

  await t.step("the URL names the open job; Back and Escape close it", async () => {
    await using page = await open(origin);
    await page.locator("#groups button").click();
    await page.locator("#jobs .job").first().click();
    await says(page, "#job h3", "image.b");
    assert.deepEqual(readHash(page), { group: "resize", job: running.id });
    await page.locator("#jobs").getByText("image.a").click();
    await says(page, "#job h3", "image.a");
    assert.equal(page.url(), deadJobLink);
    await page.goBack();
    await page.locator("#group").waitFor({ state: "detached" });
    await page.goForward();
    await says(page, "#job h3", "image.a");
    await page.keyboard.press("Escape");
    await page.locator("#group").waitFor({ state: "detached" });
    assert.deepEqual(readHash(page), {});
  });

  await t.step("a link opens its job after the login, and the copied link has no query", async () => {
    await using page = await open(deadJobLink.replace("#", "?secret=1#"));
    await says(page, "#job-payload", "one");
    assert.equal(await copyLink(page), deadJobLink);
  });

  await t.step("a link opens the dead letters of a group", async () => {
    await using page = await open(formatLink({ group: "resize", state: "dead" }));
    await rowsAre(page, "#jobs li", ".state, .topic", ["dead image.a"]);
  });

  await t.step("the page says so if the job or the group is gone or forbidden", async () => {
    const cases = [
      [formatLink({ group: "resize", job: "gone" }), "s3cret", "#job", /^This job was not found/],
      [deadJobLink, "l1mited", "#job", /your token may not read its topic/],
      [deadJobLink, "0ther", "#missing-group-note", /^This group does not exist, or/],
    ] as const;
    for (const [link, token, selector, text] of cases) {
      await using page = await open(link, token);
      await says(page, selector, text);
    }
  });

  await t.step("the link of an event opens it, and a dialog leaves that list as it is", async () => {
    await using page = await open(origin);
    await page.locator("#tail .event", { hasText: "image.a" }).click();
    await page.goto(await copyLink(page));
    await says(page, "#linked-event pre", "one");
    await page.keyboard.press("Escape");
    await tailIs(page, ["image.a one"], "#past");
    await page.locator("#past .event").click();
    await page.locator("#groups button").click();
    await page.locator("#jobs .job").first().click();
    await says(page, "#job h3", "image.b");
    assert.equal(await page.locator("#past .detail").count(), 1);
  });

  await t.step("a link opens a recurring event that is not on the first page", async () => {
    const { id } = await bus.publish("report", "sales", { cron: "0 3 29 2 *" });
    const due = new Date(Date.now() + 600_000).toISOString();
    for (let i = 0; i < 25; i++) await bus.publish("mail", "x", { due });
    await using page = await open(formatLink({ scheduled: id }));
    await says(page, "#scheduled-event dl", /^schedule0 3 29 2 \*/);
    await page.getByRole("button", { name: "Cancel all future runs" }).click();
    await page.getByRole("button", { name: "Cancel 1 schedule" }).click();
    await says(page, "#scheduled-outcome", "1 schedule cancelled");
    await page.reload();
    await says(page, "#scheduled-event-note", /^This event has been published or cancelled/);
  });
});

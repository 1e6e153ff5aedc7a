/// <reference lib="dom" />
/** The work groups on the dashboard, in a real browser, against a real hub. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { DirectoryBus } from "../../../lib/backends/directory/directory_bus.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { until } from "../../support/deadline.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { logIn, startBrowser, startHub, Tabs } from "./browser.ts";
import { rowsAre, says } from "./page_parts.ts";
import { openStore, stores } from "./stores.ts";

/** Waits until the table of groups has these rows. The rate and the age change by themselves. */
function groupsAre(page: Page, rows: string[]): Promise<void> {
  return rowsAre(page, "#groups tr", "th, td:not(.rate, .worker-count, :last-child)", rows);
}

function click(page: Page, name: string): Promise<void> {
  return page.locator("#group").getByRole("button", { name, exact: true }).click();
}

/** Lists the jobs in a state, and waits until the list has these rows, without their times. */
async function jobsAre(page: Page, state: string, rows: string[]): Promise<void> {
  await page.locator("#job-states").getByText(state).click();
  await rowsAre(page, "#jobs li:not(.gone)", ".state, .topic, .note", rows);
}

Deno.test({ name: "the groups on the dashboard" }, async (t) => {
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());

  await t.step("a user retries and drops dead jobs", async () => {
    await using store = await openStore("directory");
    const { bus } = store;
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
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
    const dead = (...names: string[]) => names.map((name) => `dead image.${name} 1 failure: <b>no disk</b>`);
    await jobsAre(page, "Dead", dead("c", "b", "a"));

    await page.locator("#jobs").getByText("image.b").click();
    await says(page, "#job h3", "image.b");
    await click(page, "Retry");
    await says(page, "#job-outcome", "1 job queued for retry");
    await groupsAre(page, ["resize 2 0 0 2"]);
    await page.locator("#jobs").getByText("image.a").click();
    await says(page, "#job h3", "image.a");
    await click(page, "Drop");
    await jobsAre(page, "Dead", dead("c"));
    await click(page, "Drop all");
    await click(page, "Drop 1 dead job");
    await says(page, "#jobs-note", "No dead jobs.");
    assert.deepEqual((await bus.groups!.jobs("resize")).map(({ topic, state }) => `${topic} ${state}`), [
      "image.b waiting",
      "image.d waiting",
    ]);
    for (let count = 0; count < 2; count++) await (await jobs.next()).value?.ack();
    await groupsAre(page, ["resize 0 0 0 0"]);
    await until("a rate", async () => Number(await page.locator("#groups .rate").textContent()) > 0);

    await jobs.return();
    // The page may ask for a job that was dropped, which NATS cannot look up, or for the group after it is deleted.
    for (const status of [404, 501, 409]) tabs.expectStatus(status);
    await bus.groups!.delete("resize");
    await page.locator("#groups-panel").waitFor({ state: "hidden" });
    await says(page, "#missing-group-note", "This group does not exist, or your token may not see it.");
  });

  await t.step("the list of jobs says that it has only the newest, and offers more", async () => {
    await using store = await openStore("sqlite");
    await using jobs = store.bus.work("resize", "image.*");
    await jobs.ready;
    await Promise.all(Array.from({ length: 200 }, () => store.bus.publish("image.a", "x")));
    await using hub = await serveHub(store.bus, { port: 0 });
    await using tabs = await Tabs.of(browser, `${hub.url}/#group=resize&state=waiting`);
    const page = await tabs.openConnected();
    await says(page, "#jobs-note", "Showing the newest 100 jobs. Show more");
    await click(page, "Show more");
    await says(page, "#jobs-note", "");
    assert.equal(await page.locator("#jobs li").count(), 200);
  });

  // NATS stores no attempts, and restarts no job.
  if (stores.override !== undefined) return;

  await t.step("a user watches a running job, cancels it, and pauses its group", async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    await using jobs = bus.work("resize", "image.*", { rate: { jobs: 10, periodMs: 60_000 }, limit: 4 });
    await jobs.ready;
    for (const topic of ["image.a", "image.b"]) await bus.publish(topic, `<i>${topic}</i>`);
    await (await jobs.next()).value?.ack();
    const job = (await jobs.next()).value ?? assert.fail("no job");
    await using hub = await serveHub(bus, { port: 0 });
    await using tabs = await Tabs.of(browser, hub.url);
    const page = await tabs.openConnected();
    await groupsAre(page, ["resize 10/m, 4 at once 0 1 0 0"]);
    await page.locator("#groups button").click();
    await jobsAre(page, "Recent", ["running image.b", "done image.a"]);
    await page.locator("#jobs .job").first().click();
    await says(page, "#job-payload", "<i>image.b</i>");
    job.log("<b>one</b>\n");
    await says(page, "#attempts pre", "<b>one</b>\n");
    job.log("\x1b[32mtwo\x1b[0m\n");
    await says(page, "#attempts pre", "<b>one</b>\ntwo\n");

    await click(page, "Cancel job");
    await until("the cancellation", () => job.signal.aborted);
    await job.release();
    await says(page, "#job .state", "cancelled");
    await jobsAre(page, "Cancelled", ["cancelled image.b"]);
    await jobsAre(page, "Done", ["done image.a"]);
    await page.locator("#jobs .job").first().click();
    await says(page, "#job-payload", "<i>image.a</i>");

    await click(page, "Pause");
    await groupsAre(page, ["resize paused, 10/m, 4 at once 0 0 0 0"]);
    await click(page, "Resume");
    await groupsAre(page, ["resize 10/m, 4 at once 0 0 0 0"]);
    await click(page, "Close");
    assert(await page.locator("#groups button").evaluate((button) => button === document.activeElement));
  });

  await t.step("a user restarts a running job", async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    await bus.publish("image.a", "x");
    await using jobs = bus.work("resize");
    const job = (await jobs.next()).value ?? assert.fail("no job");
    job.log("hangs");
    await using hub = await serveHub(bus, { port: 0 });
    await using tabs = await Tabs.of(browser, hub.url);
    const page = await tabs.openConnected();
    await page.locator("#groups button").click();
    await page.locator("#jobs .job").first().click();
    await says(page, "#attempts pre", "hangs");
    await click(page, "Restart");
    await says(page, "#job", /restarts once its worker has stopped it/);
    await until("the signal", () => job.signal.aborted);
    await job.release();
    assert.equal((await jobs.next()).value?.id, job.id);
    await says(page, "#attempts", /restarted by an operator/);
  });

  await t.step("a user sees each worker, with the jobs that the token may read", async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    await using busy = bus.work("resize", "image.*", { worker: "busy" });
    await busy.ready;
    await using idle = bus.work("resize", "image.*", { worker: "spare" });
    await idle.ready;
    for (const topic of ["image.a", "image.secret", "image.a"]) await bus.publish(topic, "x");
    for (let count = 0; count < 2; count++) await busy.next();
    await using hub = await serveHub(bus, {
      port: 0,
      tokens: await Tokens.parse("s3cret ana all\nl1mited bob sub=image.a work=resize"),
    });
    const headers = { authorization: "Bearer s3cret" };
    await (await fetch(`${hub.url}/work/resize?worker=curl&lease=1h`, { method: "POST", headers })).text();
    await using tabs = await Tabs.of(browser, hub.url);
    const page = await tabs.open();
    await logIn(page, "l1mited");
    await says(page, "#groups .worker-count", "3");
    await page.locator("#groups button").click();
    await says(
      page,
      "#workers tr:nth-child(1)",
      /^busy2image\.a \([^)]+\), 1 on topics that your token may not readconnected/,
    );
    await says(page, "#workers tr:nth-child(2)", /^spare0idleconnected/);
    await says(page, "#workers tr:nth-child(3)", /^ana curl1image\.a .*(now|ago), lease ends in \d+ min/);
    const workers = await (await fetch(`${hub.url}/work/resize/workers`, { headers })).json();
    assert.equal(workers.at(-1).address, "127.0.0.1");
    await idle.return();
    await rowsAre(page, "#workers tr", "th", ["busy", "ana curl"]);
  });

  await t.step("a worker is not idle beside its running jobs, even if the list of workers is older", async () => {
    await using bus = new MemoryBus();
    await using jobs = bus.work("resize", "image.*", { worker: "busy" });
    await jobs.ready;
    await using hub = await serveHub(bus, { port: 0 });
    const idleWorkers = await (await fetch(`${hub.url}/work/resize/workers`)).json();
    await using tabs = await Tabs.of(browser, hub.url);
    const page = await tabs.openConnected();
    await page.route("**/workers", (route) => route.fulfill({ json: idleWorkers }));
    await page.locator("#groups button").click();
    await says(page, "#workers tr", /^busy0idle/);
    await bus.publish("image.a", "x");
    await jobs.next();
    await page.locator("#jobs").getByText("running").waitFor();
    assert.match(await page.locator("#workers tr").textContent() ?? "", /^busy1image\.a/);
    assert.match(await page.locator("#job-states").textContent() ?? "", /Running 1/);
  });

  await t.step("a user sees the groups that the token grants, also on a phone", async () => {
    using directory = temporaryDirectory();
    const tokens = `${directory.path}/tokens`;
    await Deno.writeTextFile(tokens, "s3cret ana all\nl1mited bob sub=image.> work=resize\n");
    await using bus = new DirectoryBus(`${directory.path}/bus`);
    for (const name of ["other", "resize"]) {
      await using jobs = bus.work(name, "image.*");
      await jobs.ready;
    }
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", "--tokens", tokens, `${directory.path}/bus`);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url, 360);
    const page = await tabs.open();
    await logIn(page, "l1mited");
    await groupsAre(page, ["resize 0 0 0 0"]);
    const overflow = () => document.documentElement.scrollWidth - document.documentElement.clientWidth;
    assert.equal(await page.evaluate(overflow), 0);
    await page.context().clearCookies();
    await page.reload();
    await logIn(page, "s3cret");
    await groupsAre(page, ["other 0 0 0 0", "resize 0 0 0 0"]);
  });
});

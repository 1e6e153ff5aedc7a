/// <reference lib="dom" />
/** The dashboard of a bus that stores events: the state of each topic, the results of a search, and earlier events. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { until } from "../../support/deadline.ts";
import { logIn, startBrowser, startHub, Tabs } from "./browser.ts";
import { publish, says, tailIs } from "./page_parts.ts";
import { openStore } from "./stores.ts";

/** Returns the topics and their last payloads, in the order of the table. */
async function state(page: Page): Promise<string[]> {
  return await page.locator("#topics tr").evaluateAll((rows) =>
    rows.map((row) => ["button", ".payload"].map((part) => row.querySelector(part)?.textContent).join(" "))
  );
}

/** Waits until the table has a row. */
async function topicIs(page: Page, row: string): Promise<void> {
  await until(row, async () => (await state(page)).includes(row));
}

Deno.test({ name: "the dashboard of a bus that keeps events" }, async (t) => {
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());
  const { path, address, bus } = stack.use(await openStore("directory"));
  /** When each event was published. */
  const times: string[] = [];
  const record = async (topic: string, payload: string) => times.push((await bus.publish(topic, payload)).time);
  await record("sensor.kitchen", '{"celsius":20}');
  await record("sensor.kitchen", '{"celsius":21.0}');
  await record("door", "open");
  for (let i = 0; i < 450; i++) await record(`item.${i}`, `number ${i}`);
  const { hub, url } = await startHub("--listen", "127.0.0.1:0", address);
  stack.use(hub);
  const open = async (hash = "") => {
    const tabs = await Tabs.of(browser, `${url}/${hash}`);
    return { page: await tabs.openConnected(), [Symbol.asyncDispose]: () => tabs[Symbol.asyncDispose]() };
  };

  await t.step("the last event of each topic is there when the page opens, and changes with the next", async () => {
    await using tab = await open();
    const { page } = tab;
    await says(page, "#topics-note", "452");
    await page.getByRole("button", { name: "Topic", exact: true }).click();
    await until("the first topic", async () => (await state(page))[0] === "door open");
    assert.match(await page.locator("#topics .time").first().textContent() ?? "", /^\d\d:\d\d:\d\d$/);
    await publish(url, "door", "shut");
    await topicIs(page, "door shut");
  });

  await t.step("a search finds every topic and payload, and counts them", async () => {
    await using tab = await open();
    const { page } = tab;
    await says(page, "#topics-note", "452");
    const search = page.getByLabel("Search", { exact: true });
    await search.fill("ITCH");
    await topicIs(page, 'sensor.kitchen { "celsius": 21.0 }');
    await tailIs(page, ['sensor.kitchen { "celsius": 21.0 }', 'sensor.kitchen { "celsius": 20 }']);
    await says(page, "#search-count", "1 topic and 2 events match");
    await says(page, "#search-said", "1 topic and 2 events match");
    await search.fill('"celsius": 21');
    await tailIs(page, ['sensor.kitchen { "celsius": 21.0 }']);
    await search.fill('"celsius": 20');
    await tailIs(page, ['sensor.kitchen { "celsius": 20 }']);
    await search.fill("item.*");
    await says(page, "#search-count", "450 topics and 450 events match");
    await says(page, "#topics-note", "450 of 452");
    await search.fill("nothing has this");
    await says(page, "#topics-empty", "No topic matches by its name or its last event.");
  });

  await t.step("a click on a topic shows its last events", async () => {
    await using tab = await open("#search=kitchen");
    const { page } = tab;
    await page.locator("#topics button", { hasText: "sensor.kitchen" }).click();
    await page.getByLabel("Search", { exact: true }).press("Escape");
    await tailIs(page, ['sensor.kitchen { "celsius": 21.0 }', 'sensor.kitchen { "celsius": 20 }']);
    assert.equal(new URL(page.url()).hash, "#topic=sensor.kitchen");
  });

  await t.step(
    "the page shows the past from a chosen time on, 200 events at a time, and a button returns to the latest events",
    async () => {
      await using tab = await open(`#since=${times[2]}`);
      const { page } = tab;
      const items = (from: number, to: number) =>
        Array.from({ length: to - from }, (_, i) => `item.${from + i} number ${from + i}`);
      await tailIs(page, ["door open", ...items(0, 199)], "#past");
      await page.getByRole("button", { name: "Later" }).click();
      await tailIs(page, items(199, 399), "#past");
      await page.getByRole("button", { name: "Later" }).click();
      await tailIs(page, [...items(399, 450), "door shut"], "#past");
      await page.getByRole("button", { name: "Later" }).click();
      await says(page, "#past-state", "There is no later event.");
      await page.getByRole("button", { name: "Earlier" }).click();
      await tailIs(page, items(199, 399), "#past");
      await page.getByRole("button", { name: "Back to live" }).click();
      assert.equal(new URL(page.url()).hash, "");
      await publish(url, "door", "open");
      await until(
        "the tail",
        async () => await page.locator("#tail .event").first().locator(".payload").textContent() === "open",
      );
    },
  );

  await t.step("the past can be read by keyboard alone", async () => {
    await using tab = await open(`#since=${times[0]}`);
    const { page } = tab;
    await page.locator("#past .event").first().waitFor();
    await page.getByRole("button", { name: "Back to live" }).focus();
    await page.keyboard.press("Tab");
    await page.keyboard.press("ArrowDown");
    await page.keyboard.press("Enter");
    assert.equal(await page.locator("#past .tree").textContent(), "celsius: 20");
  });

  await t.step("a time can be chosen, and the browser goes back to the one before", async () => {
    await using tab = await open();
    const { page } = tab;
    await page.getByLabel("Time", { exact: true }).selectOption("from an hour ago");
    await page.locator("#past .event").first().waitFor();
    await page.getByLabel("Start time").fill("2001-01-01T00:00:00");
    await until(
      "the URL",
      () => new URL(page.url()).hash.startsWith("#since=2001-01-01") || page.url().includes("2000-12"),
    );
    await page.locator("#past .event").first().waitFor();
    await page.goBack();
    await page.goBack();
    await page.locator("#tail .event").first().waitFor();
    assert(await page.locator("#past-scroller").isHidden());
  });

  await t.step("a link shows the same search, topic and time", async () => {
    await using tab = await open(`#search=celsius+20&topic=sensor.kitchen&since=${times[0]}`);
    const { page } = tab;
    assert.equal(await page.getByLabel("Search", { exact: true }).inputValue(), "celsius 20");
    await says(page, "#chosen", "sensor.kitchen");
    await tailIs(page, ['sensor.kitchen { "celsius": 20 }'], "#past");
  });

  await t.step("a click copies a payload as it is on the bus", async () => {
    await using tab = await open("#topic=sensor.kitchen");
    const { page } = tab;
    await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
    await page.locator(".event").first().click();
    await page.getByRole("button", { name: "Copy payload" }).click();
    await page.getByRole("button", { name: "Copied" }).waitFor();
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), '{"celsius":21.0}');
  });

  await t.step("a user who may read some topics sees their state and their past", async () => {
    await Deno.writeTextFile(`${path}/tokens`, "l1mited bob sub=sensor.> sub=door\n");
    const limited = await startHub("--listen", "127.0.0.1:0", "--tokens", `${path}/tokens`, address);
    await using _ = limited.hub;
    await using tabs = await Tabs.of(browser, `${limited.url}/#since=${times[0]}`);
    const page = await tabs.open();
    await logIn(page, "l1mited");
    await says(page, "#topics-note", "2");
    const past = ['sensor.kitchen { "celsius": 20 }', 'sensor.kitchen { "celsius": 21.0 }', "door open"];
    await tailIs(page, [...past, "door shut", "door open"], "#past");
    await page.getByLabel("Search", { exact: true }).fill("*.kitchen");
    await tailIs(page, past.slice(0, 2), "#past");
    assert(await page.locator("#notice").isHidden());
  });
});

Deno.test({ name: "the dashboard searches all of the past" }, async () => {
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());
  const { address, bus } = stack.use(await openStore("sqlite"));
  await bus.publish("door", "a needle");
  // The first request of a page has 2,000 events.
  await Promise.all(Array.from({ length: 5000 }, () => bus.publish("door", "open")));
  const { hub, url } = await startHub("--listen", "127.0.0.1:0", address);
  stack.use(hub);
  const tabs = stack.use(await Tabs.of(browser, url));
  const page = await tabs.openConnected();
  await page.getByLabel("Search", { exact: true }).fill("needle");
  await says(page, "#search-count", "1 topic and 1 event match");

  await page.getByLabel("Time", { exact: true }).selectOption("up to a time");
  await tailIs(page, ["door a needle"], "#past");
  await says(page, "#past-state", /^1 event, from .* There is no earlier one\.$/);
  assert.match(new URL(page.url()).hash, /^#search=needle&until=/);

  // The hub cannot answer, so the search lasts until the user stops it.
  hub.signal("SIGSTOP");
  await page.getByRole("button", { name: "Earlier" }).click();
  await says(page, "#past-state", "Reading…");
  await page.locator("#events-panel").getByRole("button", { name: "Stop" }).click();
  await says(page, "#past-state", "Stopped");
  hub.signal("SIGCONT");
  await page.getByRole("button", { name: "Earlier" }).click();
  await says(page, "#past-state", "There is no earlier matching event.");
  await tailIs(page, ["door a needle"], "#past");

  await page.goBack();
  await tailIs(page, ["door a needle"]);
});

Deno.test({ name: "the dashboard says that a bus keeps no events" }, async () => {
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());
  const { hub, url } = await startHub("--listen", "127.0.0.1:0", "mem:");
  stack.use(hub);
  const tabs = stack.use(await Tabs.of(browser, `${url}/#since=2001-01-01`));
  const page = await tabs.openConnected();
  await page.getByText("This bus stores no events. The page shows only those published since you opened it.").waitFor();
  assert(await page.getByLabel("Time", { exact: true }).isHidden());
  await publish(url, "color", "red");
  await tailIs(page, ["color red"]);
  await topicIs(page, "color red");
});

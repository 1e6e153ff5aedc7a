/// <reference lib="dom" />
/** The dashboard on a bus with too many topics to load them all. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { logIn, startBrowser, startHub, Tabs } from "./browser.ts";
import { rowsAre, says, tailIs } from "./page_parts.ts";

Deno.test("the dashboard of a large bus", async (t) => {
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(temporaryDirectory());
  const bus = stack.use(new SqliteBus(`${path}/bus.db`, { sync: false }));
  await bus.publish("home.door", "x");
  await Promise.all(Array.from({ length: 21_000 }, (_, id) => bus.publish(`order:${id}-a`, "x")));
  await Promise.all(Array.from({ length: 21_000 }, () => bus.publish("home.meter", "x")));
  Deno.writeTextFileSync(`${path}/tokens`, "all-t0ken ann sub=>\nhome-t0ken bob sub=home.>\n");
  const { hub, url } = await startHub("--listen", "127.0.0.1:0", "--tokens", `${path}/tokens`, `sqlite:${path}/bus.db`);
  stack.use(hub);
  const browser = stack.use(await startBrowser());
  const sent: string[] = [];
  const open = async (token: string) => {
    const page = await stack.use(await Tabs.of(browser, url)).open();
    page.on("websocket", (socket) => socket.on("framesent", ({ payload }) => sent.push(String(payload))));
    await logIn(page, token);
    return page;
  };
  const page = await open("all-t0ken");
  const search = (text: string) => page.locator("#search").fill(text);
  const topicsAre = (...names: string[]) => rowsAre(page, "#topics tr", "th", names);

  await t.step("loads only the recently active topics", async () => {
    await says(page, "#chart-note", /^At least 3,000 events .* left out$/);
    assert.deepEqual(sent.filter((frame) => frame.includes("latest")), []);
    await says(page, "#topics-note", "at least 1");
  });

  await t.step("finds a quiet topic by a filter", async () => {
    await search("home.*");
    await topicsAre("home.door", "home.meter");
    await says(page, "#topics-note", "2 of all topics");
  });

  await t.step("finds a quiet topic and its events by its name", async () => {
    await search("order:7-a");
    await topicsAre("order:7-a");
    await tailIs(page, ["order:7-a x"]);
  });

  await t.step("finds the oldest topic when a word narrows a broad filter", async () => {
    await search("order:*");
    await says(page, "#topics-note", /^21,000 of all topics; the last [\d,]+ are listed, so narrow the search$/);
    await search("order:* :0-a");
    await topicsAre("order:0-a");
  });

  await t.step("finishes a search for text that is not a valid topic", async () => {
    await search("a..b c.");
    await says(page, "#topics-note", "at least 0");
  });

  await t.step("returns to the recent topics after a search", async () => {
    await search("");
    await topicsAre("home.meter");
  });

  await t.step("counts all topics if the user asks", async () => {
    await page.getByRole("button", { name: "Search all topics" }).click();
    await says(page, "#topics-note", /^21,002; the last/);
    await search("door");
    await says(page, "#topics-note", /^at least/);
    await page.getByRole("button", { name: "Search all topics" }).click();
    await says(page, "#topics-note", "1 of all topics");
  });

  await t.step("shows all topics to a user who may read few, however many events they have", async () => {
    await says(await open("home-t0ken"), "#topics-note", "2");
  });
});

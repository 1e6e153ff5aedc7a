/// <reference lib="dom" />
/** The dashboard's lists and searches agree with the command line, and what is stale says so. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { formatEpochMs } from "../../../lib/platform/time/clock.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { succeed } from "../../support/ollie.ts";
import { freePort } from "../../support/ports.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { connected, logIn, startBrowser } from "./browser.ts";
import { rowsAre, says } from "./page_parts.ts";
import { openStore } from "./stores.ts";

/** As Python writes it. */
const MULLER = String.raw`{"name": "M\u00fcller"}`;

async function listLines(...args: string[]): Promise<string[]> {
  return (await succeed(...args)).split("\n").filter(Boolean);
}

/** Turns pages up to the end, and returns the payloads of each. */
async function walk(page: Page, button: "Earlier" | "Later"): Promise<string[][]> {
  const state = page.locator('#past-state[aria-busy="false"]');
  const pages: string[][] = [];
  for (;;) {
    const text = await state.textContent() ?? "";
    if (!text.startsWith("There is no")) pages.push(await page.locator("#past .payload").allTextContents());
    if (text.includes(`no ${button.toLowerCase()}`)) return pages;
    await page.getByRole("button", { name: button }).click();
  }
}

Deno.test("the dashboard tells the truth", async (t) => {
  await using browser = await startBrowser();
  const step = (name: string, run: (scene: Awaited<ReturnType<typeof createScene>>) => Promise<void>) =>
    t.step(name, async () => {
      await using resources = new AsyncDisposableStack();
      await run(await createScene(resources));
    });
  const createScene = async (resources: AsyncDisposableStack) => {
    const store = resources.use(await openStore("sqlite"));
    const page = await resources.use(await browser.newContext()).newPage();
    const listen = `127.0.0.1:${await freePort()}`;
    const startHub = async (...args: string[]) => resources.use(await HubProcess.start("--listen", listen, ...args));
    const open = async (hash = "", ...options: string[]) => {
      const hub = await startHub(...options, store.address);
      await page.goto(`${hub.url}/${hash}`);
      return hub;
    };
    const tokens = `${store.path}/tokens`;
    return { ...store, resources, page, startHub, open, tokens };
  };

  await step(
    "Earlier and Later walk two imports of the same days in one order",
    async ({ bus, address, page, open }) => {
      for (const offset of [0, 1]) {
        await Promise.all(Array.from({ length: 600 }, (_, index) => {
          const number = 2 * index + offset;
          return bus.publish(`file.${offset}`, `n${number}`, { time: formatEpochMs(Date.UTC(2020, 0, 1, 0, number)) });
        }));
      }
      await open("#since=2019-12-31T00:00Z");
      const expected = await listLines("events", address);
      assert.deepEqual((await walk(page, "Later")).flat(), expected);
      await says(page, "#past li:first-child .time", /^2020-01-0\d /);
      assert.deepEqual((await walk(page, "Earlier")).reverse().flat(), expected);
    },
  );

  await step("the end of the stored events goes when a later one arrives", async ({ bus, page, open }) => {
    await bus.publish("n", "first");
    await open("#since=1h");
    await says(page, "#past-state", /There is no later one\.$/);
    await bus.publish("n", "second");
    await says(page, "#past-state", /Later events have arrived\.$/);
    await page.getByRole("button", { name: "Later" }).click();
    await rowsAre(page, "#past li", ".payload", ["second"]);
    await says(page, "#past-state", /There is no later one\.$/);
  });

  await step("a search finds an escaped letter among stored and live events", async ({ bus, address, page, open }) => {
    const publish = (topic: string) => bus.publish(topic, new TextEncoder().encode(MULLER));
    await publish("old");
    for (let index = 0; index < 60; index++) await bus.publish("other", "Meier");
    await open("#search=MÜLLER");
    await says(page, "#search-count", "1 topic and 1 event match");
    await publish("new");
    await says(page, "#search-count", "2 topics and 2 events match");
    await rowsAre(page, "#tail li", ".payload", Array(2).fill('{ "name": "Müller" }'));
    assert.equal((await listLines("events", address)).filter((line) => line === MULLER).length, 2);
  });

  await step("a search finds a job by its id, its payload and its output", async ({ bus, address, page, open }) => {
    await using jobs = bus.work("resize", "image.*", { retries: 0 });
    await jobs.ready;
    for (const [topic, payload, output] of [["a", MULLER, ""], ["b", "x", "\x1b[1mDisk\x1b[0m-full"], ["c", "x", ""]]) {
      await bus.publish(`image.${topic}`, new TextEncoder().encode(payload));
      const job = (await jobs.next()).value ?? assert.fail("no job");
      job.log(output);
      await job.fail("exit status 1\nTraceback\n\x1b[31mValueError\x1b[0m: bad");
    }
    const [, , { id }] = (await listLines("jobs", "list", "-g", "resize", "--json", address)).map((it) =>
      JSON.parse(it)
    );
    await open("#group=resize");
    for (const [text, topic] of [["müller", "image.a"], ["DISK-FULL", "image.b"], [id.toLowerCase(), "image.c"]]) {
      await page.locator("#job-search").fill(text);
      await rowsAre(page, "#jobs li", ".topic, .note", [`${topic} 1 failure: exit status 1: ValueError: bad`]);
    }
    await bus.groups?.retry("resize");
    await page.locator("#job-search").fill("disk-full");
    await rowsAre(page, "#jobs li", ".state, .topic", ["waiting image.b"]);
  });

  await step("a search finds a schedule, whose dialog follows a change", async ({ bus, address, page, open }) => {
    await bus.publish("Mail", new TextEncoder().encode(MULLER), { due: "2099-06-15T12:00Z" });
    await bus.publish("report", "x", { cron: "0 3 29 2 *", key: "Leap-Day" });
    await open();
    for (const [text, topic] of [["mAIL", "Mail"], ["leap-d", "report"], ["müller", "Mail"], ["29 2 *", "report"]]) {
      await page.getByLabel("Find scheduled events").fill(text);
      await rowsAre(page, "#scheduled tr", "th", [topic]);
    }
    await page.locator("#scheduled button").click();
    await says(page, "#scheduled-event dl", /^schedule0 3 29 2 \*/);
    await bus.publish("report", "x", { cron: "5 4 29 2 *", key: "Leap-Day" });
    assert.match(await succeed("later", address), /5 4 29 2 \*/);
    await says(page, "#scheduled-event dl", /^schedule5 4 29 2 \*/);
  });

  await step("no rate is exact while NATS is down", async ({ resources, page, startHub }) => {
    const nats = resources.use(await NatsServer.start({ jetStream: true }));
    await page.goto((await startHub(nats.url())).url);
    await says(page, "#rate-now", "0/s");
    await nats.kill();
    await says(page, "#connection-state", /^(Degraded|Reconnecting)$/);
    await says(page, "#rate-now", "?");
    await says(page, "#total", "≥ 0");
  });

  await step("the page does not mix two buses", async ({ bus, resources, page, open, startHub }) => {
    await bus.publish("n", "old");
    const hub = await open();
    await rowsAre(page, "#tail li", ".payload", ["old"]);
    await hub[Symbol.asyncDispose]();
    const other = resources.use(await openStore("sqlite"));
    await other.bus.publish("n", "new");
    await startHub(other.address);
    await says(page, "#notice-text", /the hub serves another bus/);
    await rowsAre(page, "#tail li", ".payload", await listLines("events", other.address));
  });

  await step("a logout clears the view of another tab", async ({ bus, page, open, tokens }) => {
    await Deno.writeTextFile(tokens, "s3cret ana all\n0ther bob all\n");
    for (const topic of ["salary", "color"]) await bus.publish(topic, topic);
    const hub = await open("", "--tokens", tokens);
    await logIn(page, "s3cret");
    const other = await page.context().newPage();
    const [socket] = await Promise.all([other.waitForEvent("websocket"), other.goto(`${hub.url}/#topic=salary`)]);
    await rowsAre(other, "#tail li", ".payload", ["salary"]);
    // On a slow network, a poll is refused during the reload. The tab then closes its socket.
    const closed = socket.waitForEvent("close");
    await other.route(`${hub.url}/`, (route) => closed.then(() => route.continue()), { times: 1 });
    await Promise.all([other.waitForEvent("load"), page.locator("#log-out").click()]);
    await other.locator("#token").waitFor();
    assert.equal(new URL(other.url()).hash, "");
    await logIn(other, "0ther");
    await rowsAre(other, "#tail li", ".payload", ["color", "salary"]);
  });

  await step("a revocation clears the view while new permissions load", async ({ bus, page, open, tokens }) => {
    await Deno.writeTextFile(tokens, "s3cret ana sub=salary\n");
    for (const topic of ["salary", "color"]) await bus.publish(topic, topic);
    const hub = await open("#topic=salary", "--tokens", tokens);
    const changeTokens = (text: string) => Deno.writeTextFile(tokens, text).then(() => hub.running.signal("SIGHUP"));
    await logIn(page, "s3cret");
    await rowsAre(page, "#tail li", ".payload", ["salary"]);
    await page.route(`${hub.url}/`, async (route) => {
      const refusal = page.waitForEvent("requestfinished", async (it) => (await it.response())?.status() === 401);
      await changeTokens("0ther bob all\n");
      await refusal;
      await route.continue();
    }, { times: 1 });
    await Promise.all([page.waitForEvent("load"), changeTokens("s3cret ana all\n")]);
    await logIn(page, "0ther");
    await rowsAre(page, "#tail li", ".payload", ["color", "salary"]);
  });

  await step("a revocation stays on a hub with anonymous users", async ({ page, open, tokens }) => {
    await Deno.writeTextFile(tokens, "s3cret ana all\n");
    const hub = await open("", "--tokens", tokens, "--anonymous");
    await page.getByRole("button", { name: "Log in" }).click();
    await logIn(page, "s3cret");
    await says(page, "#user", "ana");
    await Deno.writeTextFile(tokens, "0ther bob all\n");
    hub.running.signal("SIGHUP");
    await says(page, "#token-reason", /^Authentication failed/);
    await page.waitForTimeout(2000);
    await says(page, "#token-reason", /^Authentication failed/);
  });

  await step("a limit of connections is named", async ({ resources, page, open, tokens }) => {
    await Deno.writeTextFile(tokens, "l1mited bob sub=a\n");
    const hub = await open("", "--tokens", tokens, "--limit", "connections=2");
    const headers = { authorization: "Bearer l1mited" };
    const [first, second] = await Promise.all([0, 1].map(() => fetch(`${hub.url}/sub/a`, { headers })));
    resources.defer(() => Promise.all([first, second].map(({ body }) => body?.cancel())).then(() => {}));
    await page.locator("#token").fill("l1mited");
    await page.keyboard.press("Enter");
    await says(page, "#outage", /^Cannot connect: .*connections/);
    await first.body?.cancel();
    await says(page, "#outage", /^Cannot read stored events: .*connections/);
    await second.body?.cancel();
    await connected(page);
  });

  await step("the login takes a pasted header, and names each failure", async ({ page, open, tokens }) => {
    await Deno.writeTextFile(tokens, "s3cret ana all\n");
    const hub = await open("", "--tokens", tokens);
    const submit = async (token: string, reason: RegExp) => {
      await page.locator("#token").fill(token);
      await page.keyboard.press("Enter");
      await says(page, "#token-reason", reason);
    };
    await submit(" ", /^Enter your token/);
    await submit("two wörds", /^Authentication failed: the token is invalid/);
    await logIn(page, "Bearer s3cret");
    await page.locator("#log-out").click();
    await page.locator("#token").waitFor();
    await hub[Symbol.asyncDispose]();
    await submit("s3cret", /^The hub has not answered the request to log in\.$/);
  });
});

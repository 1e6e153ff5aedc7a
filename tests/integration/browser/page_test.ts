/// <reference lib="dom" />
/**
 * The dashboard in a real browser, against a real hub.
 */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { DirectoryBus } from "../../../lib/backends/directory/directory_bus.ts";
import { RestartedHub } from "../../servers/hub/running_hub.ts";
import { until } from "../../support/deadline.ts";
import { pruneDirectory } from "../../support/prune.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { connected, logIn, startBrowser, startHub, Tabs } from "./browser.ts";
import { publish, says, tailIs } from "./page_parts.ts";
import { openStore } from "./stores.ts";

async function overflow(page: Page): Promise<number> {
  return await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
}

const LAST_OUTCOME = "#publish-outcomes li:first-child output";

Deno.test({ name: "the dashboard" }, async (t) => {
  const browser = await startBrowser();
  await using stack = new AsyncDisposableStack();
  stack.defer(() => browser.close());

  await t.step("an event published in one tab appears in another", async () => {
    await using store = await openStore("memory");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const [one, other] = [await tabs.openConnected(), await tabs.openConnected()];

    await one.getByLabel("Topic", { exact: true }).fill("color.wall");
    await one.getByLabel("Payload", { exact: true }).fill("red");
    await one.getByRole("button", { name: "Publish" }).click();
    await says(one, LAST_OUTCOME, /^Published to color.wall at \d\d:\d\d:\d\d\.\d{3}$/);
    for (const page of [one, other]) await tailIs(page, ["color.wall red"]);

    await one.getByText("JSON", { exact: true }).click();
    await one.getByLabel("Payload", { exact: true }).fill('{ "n": 12345678901234567890,\n "list": [1.0] }');
    await one.getByRole("button", { name: "Publish" }).click();
    await tailIs(other, ['color.wall { "n": 12345678901234567890, "list": [ 1.0 ] }', "color.wall red"]);

    await says(other, "#total", "2");
    await until("a rate", async () => await other.locator("#topics .rate").textContent() !== "0");
    await says(other, "#chart-note", /^2 events since /);
  });

  await t.step("a double click is one action, but quick clicks turn pages", async () => {
    await using store = await openStore("sqlite");
    for (let i = 0; i < 80; i++) await store.bus.publish("mail", "x", { due: "2099-06-15T12:00Z" });
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using page = await browser.newPage();
    await page.goto(url);
    await connected(page);
    await page.locator("#publish-topic").fill("color");
    await page.locator("#publish-button").dblclick({ delay: 100 });
    await says(page, LAST_OUTCOME, /^Published/);
    await page.locator("#pause").dblclick({ delay: 100 });
    await says(page, "#pause", "Resume");
    await page.getByRole("button", { name: "Next page" }).dblclick({ delay: 100 });
    await says(page, "#scheduled-range", "51–75 of 80");
  });

  await t.step("a logout or a login in one tab clears the others", async () => {
    await using store = await openStore("sqlite");
    await store.bus.publish("salary", "9000");
    const tokens = `${store.path}/tokens`;
    await Deno.writeTextFile(tokens, "s3cret ana all\n");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", "--tokens", tokens, "--anonymous", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const [one, other] = [await tabs.openConnected(), await tabs.openConnected()];
    await says(other, "#user", "anonymous");
    await one.getByRole("button", { name: "Log in" }).click();
    await logIn(one, "s3cret");
    await says(other, "#user", "ana");
    await other.getByLabel("Payload", { exact: true }).fill("a draft");
    await one.getByRole("button", { name: "Log out" }).click();
    await says(other, "#user", "anonymous");
    assert.equal(await other.getByLabel("Payload", { exact: true }).inputValue(), "");
  });

  await t.step("the form publishes text to the byte and shows errors", async () => {
    await using store = await openStore("memory");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.openConnected();
    const stream = await fetch(`${url}/sub/%3E`);
    const received = stream.body!.pipeThrough(new TextDecoderStream()).getReader();

    await page.locator("#publish-topic").fill("number");
    await page.locator("#publish-payload").fill("1e3 ");
    await page.locator("#publish-button").click();
    await says(page, LAST_OUTCOME, /^Published/);
    let text = "";
    while (!/"payload".*\n/.test(text)) text += (await received.read()).value ?? assert.fail("the stream ended");
    assert.match(text, /"payload":"1e3 ","headers":\{"content-type":"text\/plain;charset=UTF-8"\}/);
    await received.cancel();

    await page.locator("#publish-topic").fill("two words");
    await page.locator("#publish-button").click();
    await says(page, LAST_OUTCOME, /^Cannot publish to two words: the topic "two words" holds white space/);
    await page.locator("#publish-topic").fill("__ping");
    await page.locator("#publish-button").click();
    await says(page, LAST_OUTCOME, /reserved for control/);
    await page.getByText("JSON", { exact: true }).click();
    await page.locator("#publish-topic").fill("color");
    await page.locator("#publish-payload").fill("{");
    await page.locator("#publish-button").click();
    await says(page, LAST_OUTCOME, /^Cannot publish to color: the payload is not JSON: /);
    await says(page, "#total", "1");
  });

  await t.step("a search applies to earlier and new events, and an invalid filter shows why", async () => {
    await using store = await openStore("memory");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.openConnected();
    const search = page.getByLabel("Search", { exact: true });
    for (const topic of ["a.x", "b.x", "a.y.z", "m:1"]) await publish(url, topic, topic);
    await tailIs(page, ["m:1 m:1", "a.y.z a.y.z", "b.x b.x", "a.x a.x"]);
    await search.fill("a.>");
    await tailIs(page, ["a.y.z a.y.z", "a.x a.x"]);
    await publish(url, "b.y", "no");
    await publish(url, "a.new", "yes");
    await tailIs(page, ["a.new yes", "a.y.z a.y.z", "a.x a.x"]);
    await search.fill("a..>");
    await says(
      page,
      "#search-reason",
      'The filter "a..>" has an empty segment: to match any one segment there, use *. Still showing a.>.',
    );
    assert.equal(await search.getAttribute("aria-invalid"), "true");
    await search.fill("m:* *.y");
    await tailIs(page, ["b.y no", "m:1 m:1"]);
    await says(page, "#search-reason", "");
    await search.fill("YE");
    await tailIs(page, ["a.new yes"]);
    await search.press("Escape");
    await tailIs(page, ["a.new yes", "b.y no", "m:1 m:1", "a.y.z a.y.z", "b.x b.x", "a.x a.x"]);
    await page.locator("#topics button", { hasText: "b.x" }).click();
    await tailIs(page, ["b.x b.x"]);
    await page.locator("#chosen").click();
    await tailIs(page, ["a.new yes", "b.y no", "m:1 m:1", "a.y.z a.y.z", "b.x b.x", "a.x a.x"]);
    await page.getByRole("button", { name: "Clear" }).click();
    await tailIs(page, []);
  });

  await t.step("a paused tail queues up to 1,000 events", async () => {
    await using store = await openStore("memory");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.openConnected();
    await publish(url, "n", "0");
    await tailIs(page, ["n 0"]);
    await page.getByRole("button", { name: "Pause" }).click();
    for (let n = 1; n <= 3; n++) await publish(url, "n", String(n));
    await says(page, "#tail-state", "Paused; 3 new events.");
    await tailIs(page, ["n 0"]);
    await page.getByRole("button", { name: "Resume" }).click();
    await tailIs(page, ["n 3", "n 2", "n 1", "n 0"]);
    await says(page, "#tail-state", "");

    await page.getByRole("button", { name: "Pause" }).click();
    for (let n = 4; n < 1009; n++) await publish(url, "n", String(n));
    await says(page, "#tail-state", "Paused; 1,005 new events. The newest 1,000 are kept.");
    await page.getByRole("button", { name: "Resume" }).click();
    await tailIs(page, Array.from({ length: 1000 }, (_, i) => `n ${1008 - i}`));
  });

  await t.step("scrolling pauses the tail, and resuming returns to its start", async () => {
    await using store = await openStore("memory");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.openConnected();
    for (let n = 0; n < 200; n++) await publish(url, "n", String(n));
    // The list grows in steps, and only a whole one can be scrolled to its end.
    await page.locator(".event", { hasText: /^\S+ n 199$/ }).waitFor();
    assert(await page.locator("#tail > li").count() < 100);
    const scroller = page.locator("#tail-scroller");
    await scroller.evaluate((element) => element.scrollTop = element.scrollHeight);
    await page.locator(".event", { hasText: /^\S+ n 0$/ }).waitFor();
    await publish(url, "n", "200");
    await says(page, "#tail-state", "Paused; 1 new event.");
    await page.getByRole("button", { name: "Resume" }).click();
    await page.locator(".event", { hasText: /^\S+ n 200$/ }).waitFor();
    assert.equal(await scroller.evaluate(({ scrollTop }) => scrollTop), 0);
  });

  await t.step("opening an event pauses the tail", async () => {
    await using store = await openStore("memory");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.openConnected();
    await publish(url, "a.b", '{"a":{"b":1.0}}');
    await publish(url, "bytes", new Uint8Array([0, 255]));
    await tailIs(page, ["bytes binary, 2 bytes", 'a.b { "a": { "b": 1.0 } }']);
    const row = page.locator(".event", { hasText: "a.b" });
    await row.click();
    assert.equal(await row.getAttribute("aria-expanded"), "true");
    assert.deepEqual(await page.locator(".tree .key").allTextContents(), ["a", "b"]);
    assert.deepEqual(await page.locator(".tree .value").allTextContents(), ["1.0"]);
    await publish(url, "later", "x");
    await says(page, "#tail-state", "Paused; 1 new event.");
    await row.click();
    await page.locator(".detail").waitFor({ state: "detached" });
  });

  await t.step("an event that the user opens in a flood stays open", async () => {
    await using store = await openStore("memory");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.openConnected();
    const publisher = new WebSocket(url.replace("http", "ws"));
    await new Promise((resolve) => publisher.onopen = resolve);
    const flood = setInterval(() => {
      for (let i = 0; i < 50; i++) publisher.send('{"type":"n","payload":{"a":1}}');
    }, 10);
    try {
      await page.locator(".event").first().click();
      await says(page, "#tail-state", /^Paused; [\d,]+ new events\. The newest 1,000 are kept/);
      assert.equal(await page.locator(".detail .tree").textContent(), "a: 1");
    } finally {
      clearInterval(flood);
      publisher.close();
    }
  });

  await t.step("JSON is a tree whose branches open, a hundred members at a time", async () => {
    await using store = await openStore("memory");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.openConnected();
    await publish(url, "x", JSON.stringify({ list: Array.from({ length: 250 }, (_, i) => i), few: { a: [], b: "c" } }));
    await page.locator(".event").click();
    const members = () => page.locator(".tree li:has(> .value)").allTextContents();
    assert.deepEqual(await members(), ["a: []", 'b: "c"']);
    await page.getByText("list 250 items").click();
    await until("the first hundred", async () => (await members()).length === 102);
    await page.getByRole("button", { name: "Show more: 150 left" }).press("Enter");
    await page.getByRole("button", { name: "Show more: 50 left" }).press("Enter");
    assert.equal((await members())[249], "249: 249");
    assert.equal(await page.evaluate(() => document.activeElement?.textContent), "list 250 items");
    await page.keyboard.press("Enter");
    assert(await page.getByText("249: 249").isHidden());
  });

  await t.step("the page shows every payload and topic as text", async () => {
    await using store = await openStore("memory");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.openConnected();
    const hostile = [
      "<img src=x onerror=alert(1)>",
      "</script><script>alert(2)</script>",
      '"><svg onload=alert(3)>',
      '{"__proto__":{"x":"<b>"},"constructor":"<i>"}',
    ];
    for (const payload of hostile) await publish(url, "x", payload);
    await publish(url, "<img/src=x/onerror=alert(4)>", "topic");
    await publish(url, "__proto__".slice(1), "inherited");
    await tailIs(page, [
      "_proto__ inherited",
      "<img/src=x/onerror=alert(4)> topic",
      'x { "__proto__": { "x": "<b>" }, "constructor": "<i>" }',
      ...hostile.slice(0, 3).reverse().map((payload) => `x ${payload}`),
    ]);
    for (const row of await page.locator(".event").all()) await row.click();
    assert.deepEqual((await page.locator(".detail pre").allTextContents()).slice(-3), hostile.slice(0, 3).reverse());
    assert.deepEqual(await page.locator(".tree .key").allTextContents(), ["__proto__", "x", "constructor"]);
    assert.deepEqual(await page.locator(".tree .value").allTextContents(), ['"<b>"', '"<i>"']);
    await page.locator("#topics button", { hasText: "<img" }).waitFor();
    assert.equal(await page.locator("img, script:not([src]), #tail svg, #tail b, #tail i").count(), 0);
  });

  await t.step(
    "the page resumes after kills of the hub and misses no event of the directory",
    async () => {
      using directory = temporaryDirectory();
      await using bus = new DirectoryBus(directory.path);
      await using hub = await RestartedHub.start(directory.path);
      await using tabs = await Tabs.of(browser, hub.url.replace("ws:", "http:"));
      const page = await tabs.openConnected();
      await bus.publish("n", "0");
      await tailIs(page, ["n 0"]);

      const publishUntil = async (last: number) => {
        for (; published < last; published++) await bus.publish("n", String(published + 1));
      };
      let published = 0;
      await publishUntil(100);
      await says(page, "#total", "101");
      for (let round = 1; round <= 2; round++) {
        const goingOn = publishUntil(published + 200);
        await hub.kill();
        await page.locator('#connection[data-state="waiting"]').waitFor();
        await says(page, "#connection-state", "Reconnecting");
        await page.locator("#publish-topic").fill("n");
        await page.locator("#publish-topic").press("Enter");
        await says(page, LAST_OUTCOME, "Cannot publish to n: there is no connection to the hub now.");
        await goingOn;
        await hub.restart();
        const alsoGoingOn = publishUntil(published + 50);
        await connected(page);
        await alsoGoingOn;
      }
      await says(page, "#total", "601");
      await tailIs(page, Array.from({ length: 601 }, (_, i) => `n ${600 - i}`));
      assert(await page.locator("#notice").isHidden());
    },
  );

  await t.step("the page counts down to the next attempt to connect, and connects at once if asked", async () => {
    await using hub = await RestartedHub.start("mem:");
    await using tabs = await Tabs.of(browser, hub.url.replace("ws:", "http:"));
    const page = await tabs.open();
    // The page's clock can then be stopped, so that only the button can end the wait.
    await page.clock.install();
    await page.reload();
    await connected(page);
    await hub.kill();
    await says(page, "#connection-wait", /^in ([3-9]|\d\d) s$/);
    await page.clock.pauseAt(await page.evaluate(() => Date.now() + 1000));
    await hub.restart();
    await says(page, "#connection-state", "Reconnecting");
    await page.getByRole("button", { name: "Connect now" }).click();
    await connected(page);
    assert(await page.getByRole("button", { name: "Connect now" }).isHidden());
  });

  await t.step("the page reports that it may have missed events if the bus stores none", async () => {
    await using hub = await RestartedHub.start("mem:");
    const url = new URL(hub.url.replace("ws:", "http:")).origin;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.openConnected();
    await publish(url, "n", "1");
    await tailIs(page, ["n 1"]);
    await hub.kill();
    await hub.restart();
    await says(page, "#notice-text", /^Events may have been missed: the connection was lost at \d\d:\d\d:\d\d, /);
    await publish(url, "n", "2");
    await tailIs(page, ["n 2", "n 1"]);
    await page.getByRole("button", { name: "Dismiss" }).click();
    assert(await page.locator("#notice").isHidden());
  });

  await t.step("the page reports a gap if events were removed while the hub was away", async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    await using hub = await RestartedHub.start(directory.path);
    await using tabs = await Tabs.of(browser, hub.url.replace("ws:", "http:"));
    const page = await tabs.openConnected();
    await bus.publish("n", "1");
    await tailIs(page, ["n 1"]);
    await hub.kill();
    for (const payload of ["2", "3"]) await bus.publish("n", payload);
    await pruneDirectory(directory.path, { keep: 1 });
    await hub.restart();
    await says(page, "#notice-text", /^Some events up to \d\d:\d\d:\d\d\.\d{3} are missing: they were removed/);
    await tailIs(page, ["n 3", "n 1"]);
  });

  await t.step("the page asks for a token and keeps it, out of reach of scripts", async () => {
    using directory = temporaryDirectory();
    const tokens = `${directory.path}/tokens`;
    await Deno.writeTextFile(tokens, "s3cret ana all\nl1mited bob sub=color.> pub=color.>\n");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", "--transport", "ws", "--tokens", tokens, "mem:");
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.open();
    await says(page, "#token-reason", "This hub requires authentication. Enter your token.");
    const enter = async (token: string) => {
      await page.getByLabel("Token", { exact: true }).fill(token);
      await page.keyboard.press("Enter");
    };
    await enter("two words");
    await says(page, "#token-reason", /^Authentication failed/);
    tabs.expectStatus(431);
    await enter("t".repeat(40_000));
    await says(page, "#token-reason", /^The token is too long/);
    await enter("wrong");
    await says(page, "#token-reason", "Authentication failed: the token is invalid, expired or revoked.");
    await logIn(page, "s3cret");
    assert(await page.locator("#token-form").isHidden());
    await page.locator("#publish-topic").fill("color.wall");
    await page.locator("#publish-button").click();
    await tailIs(page, ["color.wall "]);
    await page.reload();
    await connected(page);
    assert(await page.locator("#token-form").isHidden());

    // The user logs in with another token once this one is revoked.
    await Deno.writeTextFile(tokens, "l1mited bob sub=color.> pub=color.>\n");
    hub.signal("SIGHUP");
    await says(page, "#token-reason", "Authentication failed: the token is invalid, expired or revoked.");
    await says(page, "#connection-state", "Token needed");
    await logIn(page, "l1mited");
    await page.locator("#publish-topic").fill("color.floor");
    await page.locator("#publish-button").click();
    await tailIs(page, ["color.floor "]);
    await page.locator("#publish-topic").fill("shape");
    await page.locator("#publish-button").click();
    await says(page, LAST_OUTCOME, 'Cannot publish to shape: the hub: bob may not publish "shape".');
  });

  await t.step("the page fits on a phone", async () => {
    await using store = await openStore("memory");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url, 360);
    const page = await tabs.openConnected();
    assert.equal(await overflow(page), 0);
    await publish(url, "a".repeat(190), "word".repeat(500));
    await publish(url, "json", JSON.stringify({ ["key".repeat(100)]: "x".repeat(1000) }));
    await page.locator("#tail > li").nth(1).waitFor();
    for (const row of await page.locator(".event").all()) await row.click();
    await page.getByLabel("Search", { exact: true }).fill(`${"a".repeat(100)}..>`);
    await says(page, "#search-reason", /empty segment/);
    await page.locator("#publish-topic").fill("__".repeat(90));
    await page.locator("#publish-button").click();
    await says(page, LAST_OUTCOME, /reserved/);
    await page.locator("#topics button", { hasText: "aaa" }).click();
    await page.locator("#chosen").waitFor();
    assert(await overflow(page) <= 0);
    for (const id of ["tail-scroller", "topics-scroller"]) {
      const { width, height } = (await page.locator(`#${id}`).boundingBox())!;
      assert(width <= 360 && height <= 400, `${id} is ${width} × ${height}`);
    }
    await page.setViewportSize({ width: 740, height: 360 });
    assert(await overflow(page) <= 0);
    const [topics, events] = [".topics", ".events"].map((section) => page.locator(section).boundingBox());
    assert.equal((await topics)!.y, (await events)!.y);
  });

  await t.step("every control can be used by keyboard alone", async () => {
    await using store = await openStore("memory");
    const { hub, url } = await startHub("--listen", "127.0.0.1:0", store.address);
    await using _ = hub;
    await using tabs = await Tabs.of(browser, url);
    const page = await tabs.openConnected();
    const { keyboard } = page;
    const focused = () => page.evaluate(() => document.activeElement?.id || document.activeElement?.textContent || "");
    const tabTo = async (id: string) => {
      const passed: string[] = [];
      while (await focused() !== id) {
        await keyboard.press("Tab");
        passed.push(await focused());
        assert(passed.length < 30, `${id} is not among ${passed}`);
        const outline = await page.evaluate(() => {
          const focus = document.activeElement!;
          // After the page's last control, the focus moves to the browser.
          if (focus === document.body) return "solid";
          const seen = focus.matches("input[type=radio]") ? focus.nextElementSibling! : focus;
          return getComputedStyle(seen).outlineStyle;
        });
        assert.equal(outline, "solid", `the focus on ${await focused()} is not seen`);
      }
    };
    await tabTo("publish-topic");
    await keyboard.type("color");
    await tabTo("publish-payload");
    await keyboard.type("red");
    await tabTo("publish-button");
    await keyboard.press("Enter");
    await says(page, LAST_OUTCOME, /^Published/);
    await keyboard.press("Shift+Tab");
    await keyboard.type("dish");
    await keyboard.press("Control+Enter");
    await tailIs(page, ["color reddish", "color red"]);

    await page.evaluate(() => (document.activeElement as HTMLElement).blur());
    await tabTo("tail-scroller");
    await keyboard.press("ArrowDown");
    await keyboard.press("ArrowDown");
    await keyboard.press("Enter");
    assert.equal(await page.locator('.event[aria-expanded="true"] .payload').textContent(), "red");
    await says(page, "#tail-state", /^Paused/);
    await keyboard.press("Home");
    await keyboard.press("ArrowUp");
    assert.equal(await focused(), "tail-scroller");
  });
});

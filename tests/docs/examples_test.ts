/** Examples of the README and docs/ that need more than `pages_test.ts` has: events, a handler or a browser. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { NinepBus } from "../../lib/ninep/mod.ts";
import { bundle } from "../../tools/release/browser_bundle.ts";
import { shell, startServer } from "../cli/ollie.ts";
import { until, within } from "../deadline.ts";
import { browserPath, startBrowser } from "../hub/browser.ts";
import { startHub } from "../hub/running_hub.ts";
import { temporaryDirectory } from "../temporary.ts";
import { examplesOf } from "./page.ts";

/** Returns the blocks of code in a language that follow a text of a document, up to the next heading. */
function examplesIn(document: string, after: string, language: string): string[] {
  const text = Deno.readTextFileSync(new URL(`../../${document}`, import.meta.url));
  const [, section = assert.fail(`${document} has no ${after}`)] = text.split(after);
  const [own] = section.split("\n## ");
  return Array.from(own.matchAll(/^```(\w+)\n(.*?)^```/gms)).filter(([, name]) => name === language).map(([, , code]) =>
    code
  );
}

Deno.test("the commands of docs/guides/history.md print what their comments say", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/a`;
  await shell(`for n in 1 2; do ollie pub -d $n ${bus} number; done; ollie pub -d red ${bus} color`);
  const examples = examplesIn("docs/guides/history.md", "# The state now, and the past\n", "sh").map((code) =>
    code.replaceAll(/\/tmp\/|~\//g, `${directory.path}/`)
  );
  const [questions, before] = examples;
  const { stdout, stderr } = await shell(questions);
  assert.equal(stderr, "");
  const all = "number 1\nnumber 2\ncolor red\n";
  const topics = /color\t1\t\S+\t3\nnumber\t2\t\S+\t2\n$/;
  assert.equal(stdout.replace(topics, ""), `number 2\ncolor red\n${all}${all}${all}`);
  assert.match(stdout, topics);
  assert.equal((await shell(`ollie events -f text ${directory.path}/b`)).stdout, all);
  assert.equal((await shell(before)).stdout, "number 1\nnumber 2\n");
});

Deno.test("the loop in docs/reference/hub.md handles each order once, though it is stopped and restarted", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  await using hub = await startHub(path);
  const [loop] = examplesIn("docs/reference/hub.md", "**Polling.**", "sh");
  // The test's loop exits after a second without an order, not after half a minute.
  const script = `hub=http://127.0.0.1:${hub.port}\n${loop.replace("wait=30", "wait=1")}`
    .replace("; do\n", '; do\n  [ -n "$order" ] || break\n');
  const handled: number[] = [];
  for (const orders of [[1, 2, 3], [4, 5]]) {
    for (const n of orders) await bus.publish(`order.${n}`, `${n}`);
    const { stdout } = await shell(script, { cwd: directory.path });
    handled.push(...stdout.trim().split("\n").map((line) => JSON.parse(line).payload));
  }
  assert.deepEqual(handled, [1, 2, 3, 4, 5]);
});

Deno.test("the commands for tokens in docs/reference/hub.md make, list and revoke them", async () => {
  using directory = temporaryDirectory();
  const [commands] = examplesIn("docs/reference/hub.md", "\n## Tokens\n", "sh");
  const { code, stdout, stderr } = await shell(`set -e\n${commands}`, { cwd: directory.path });
  assert.deepEqual([code, stderr], [0, ""]);
  assert.match(stdout, /^([\w-]{32}\n){2}\S+\talice\teverything\tnever\n\S+\tlamp\tpub=light\.> sub=light\.>\t\S+\n$/);
  assert.match(Deno.readTextFileSync(`${directory.path}/tokens`), /^#.*\nsha256:\S+ alice\n$/);
});

Deno.test("the trace of docs/reference/hub.md reaches a subscriber from a shell and from curl", async () => {
  using directory = temporaryDirectory();
  await using hub = await startHub(directory.path);
  const [commands] = examplesIn("docs/reference/hub.md", "**Traces.**", "sh");
  const script = `hub=http://127.0.0.1:${hub.port}\n${commands.replaceAll("127.0.0.1:8080", `127.0.0.1:${hub.port}`)}`;
  const { stdout } = await shell(script);
  const trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
  assert.match(stdout, new RegExp(`${trace} red\n${trace} green\n$`));
});

Deno.test("the loop with ollie 9p in docs/reference/9p.md works off jobs, and retries one that fails", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`);
  await using bus = new NinepBus(address);
  const [, loop] = examplesIn("docs/reference/9p.md", "\n## Work groups\n", "sh");
  const handler = `${directory.path}/resize.sh`;
  // The command fails at its first job.
  Deno.writeTextFileSync(handler, '#!/bin/sh\necho "$1" >> handled; [ "$(wc -l < handled)" -gt 1 ]\n', { mode: 0o755 });
  const ended = shell(loop, { cwd: directory.path, env: { OLLIE_9P: address } });
  await until("the group", async () => (await bus.groups.list()).length === 1);
  for (const topic of ["image.a", "text", "image.b"]) await bus.publish(topic, `about ${topic}`);
  await until("the jobs", async () => (await bus.groups.list())[0].done === 2);
  await running[Symbol.asyncDispose]();
  await ended;
  assert.deepEqual(Deno.readTextFileSync(`${directory.path}/handled`).split("\n").sort(), [
    "",
    "about image.a",
    "about image.a",
    "about image.b",
  ]);
});

if (browserPath === undefined) console.error("there is no browser here: the pages in the documentation are not tested");

/** Opens a page from a site of its own, which also has `spoke.js`, beside a hub with the events of a sensor. */
async function openPage(
  html: string,
  test: (tab: Page, bus: DirectoryBus) => Promise<void>,
  spoke = "",
): Promise<void> {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const degrees of [20, 21.5]) await bus.publish("sensor.1", `${degrees}`);
  let port = 0;
  await using site = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {} },
    ({ url }) =>
      url.endsWith("/spoke.js")
        ? new Response(spoke, { headers: { "content-type": "text/javascript" } })
        : new Response(html.replace("8080", `${port}`), { headers: { "content-type": "text/html" } }),
  );
  const origin = `http://localhost:${site.addr.port}`;
  await using hub = await startHub(directory.path, { args: ["--allow-origin", origin] });
  port = hub.port;
  const browser = await startBrowser();
  try {
    const tab = await browser.newPage();
    await tab.goto(origin);
    await test(tab, bus);
  } finally {
    await browser.close();
  }
}

Deno.test({
  name: "the page in the README shows the last event of each topic and follows them",
  ignore: browserPath === undefined,
  async fn() {
    const [page] = examplesIn("README.md", "\n## Browser\n", "html");
    await openPage(page, async (tab, bus) => {
      await tab.getByText("sensor.1: 21.5").waitFor();
      await bus.publish("sensor.2", "19");
      await tab.getByText("sensor.2: 19").waitFor();
      assert.deepEqual(await tab.locator("li").allTextContents(), ["sensor.1: 21.5", "sensor.2: 19"]);
    });
  },
});

Deno.test({
  name: "the page in docs/guides/browser.md publishes what it then shows",
  ignore: browserPath === undefined,
  async fn() {
    const [page] = examplesIn("docs/guides/browser.md", "\n## Show events in a page\n", "html");
    await openPage(page, async (tab) => {
      await tab.getByText("sensor.1: 21.5").waitFor();
      await tab.getByText("Reset").click();
      await tab.getByText("sensor.1: 0", { exact: true }).waitFor();
    });
  },
});

Deno.test({
  name: "the Spoke in docs/guides/browser.md publishes, and logs what others publish",
  ignore: browserPath === undefined,
  async fn() {
    const { code } = examplesOf("docs/guides/browser.md").find(({ language }) => language === "js") ??
      assert.fail("no script");
    const test = async (tab: Page, bus: DirectoryBus) => {
      await using messages = bus.subscribe("message.*", { from: "start" });
      const { value: published } = await within(messages.next(), "the event of the page");
      assert.deepEqual([published?.topic, published?.json()], ["message.sent:conv-123", { text: "hello" }]);
      // The page has subscribed before it published.
      const logged = tab.waitForEvent("console", (message) => message.text().includes("welcome"));
      await bus.publish("message.sent:conv-123", '{"text":"welcome"}');
      await logged;
    };
    await openPage(`<script type="module">${code}</script>`, test, await bundle("lib/hub/spoke/mod.ts"));
  },
});

/// <reference lib="dom" />
/** The last event of each topic, as programs and pages follow it. */
import assert from "node:assert/strict";
import { BusError, FilterError } from "../../../mod.ts";
import { DirectoryBus } from "../../../lib/backends/directory/mod.ts";
import { BATCH_PROTOCOL, Hub } from "../../../lib/hub/mod.ts";
import { bundle } from "../../../tools/release/browser_bundle.ts";
import { Spoke, type SpokeState } from "../../../lib/hub/spoke/mod.ts";
import { until, within } from "../../deadline.ts";
import { temporaryDirectory } from "../../temporary.ts";
import { browserPath, startBrowser } from "../browser.ts";
import { RestartedHub, startHub } from "../running_hub.ts";

/** Returns the topics and payloads of a state. */
function contentOf(state: SpokeState): Record<string, unknown> {
  return Object.fromEntries(Array.from(state, ([topic, { detail }]) => [topic, detail]));
}

Deno.test("a state holds the last event of each topic that matches, and follows them", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const [topic, color] of [["light.a", "red"], ["door", "open"], ["light.b", "red"], ["light.a", "green"]]) {
    await bus.publish(topic, color);
  }
  await using hub = await startHub(directory.path);
  await using spoke = new Spoke(hub.url);
  const state = spoke.state<string>("light.*");
  const changes: string[] = [];
  state.addEventListener("change", ({ topic, detail }) => changes.push(`${topic} ${detail}`));
  await within(state.ready, "the state");
  assert.deepEqual(contentOf(state), { "light.a": "green", "light.b": "red" });
  assert.deepEqual([state.size, state.has("light.b"), state.has("door")], [2, true, false]);
  const { id, time } = await bus.publish("light.c", "blue");
  await until("the change", () => changes.length === 3);
  assert.deepEqual(changes, ["light.b red", "light.a green", "light.c blue"]);
  const last = state.get("light.c");
  assert.deepEqual([last?.detail, last?.id, last?.time], ["blue", id, time]);
});

Deno.test("a state reports once each topic that changed while the hub was away", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const topic of ["a", "b", "c"]) await bus.publish(topic, "0");
  await using hub = await RestartedHub.start(directory.path);
  await using spoke = new Spoke(hub.url);
  const state = spoke.state(">");
  await within(state.ready, "the state");
  const changes: string[] = [];
  state.addEventListener("change", ({ topic, detail }) => changes.push(`${topic} ${detail}`));
  await hub.kill();
  for (let i = 1; i <= 5; i++) await bus.publish("a", `${i}`);
  await bus.publish("d", "6");
  await hub.restart();
  await until("the last change", () => state.has("d"));
  await bus.publish("b", "7");
  await until("a later change", () => state.get("b")?.detail === 7);
  assert.deepEqual(changes, ["a 5", "d 6", "b 7"]);
});

Deno.test("a state reports that a hub stores no events, and closes with its Spoke", async () => {
  await using hub = await startHub("mem:");
  const spoke = new Spoke(hub.url);
  const refused = spoke.state("a");
  const reason = new Promise<string>((resolve) => {
    refused.addEventListener("error", ({ detail }) => resolve(detail.reason));
  });
  await assert.rejects(refused.ready, /a mem: bus keeps no events/);
  assert.match(await reason, /keeps no events/);
  assert.throws(() => spoke.state("a..b"), FilterError);
  await spoke.close();
  await assert.rejects(refused.ready, BusError);
  await assert.rejects(spoke.state("a").ready, /was closed/);
  const { port1, port2 } = new MessageChannel();
  await using overPort = new Spoke(port1);
  assert.throws(
    () => overPort.state("a"),
    /^BusError: cannot follow "a" over the given MessagePort: .* URL of the hub$/,
  );
  port2.close();
});

if (browserPath === undefined) console.error("there is no browser here: the page that shows a state is not tested");
Deno.test({
  name: "the page in docs/reference/hub.md shows the last event of each topic and follows them",
  ignore: browserPath === undefined,
  async fn() {
    const documentation = Deno.readTextFileSync(new URL("../../../docs/reference/hub.md", import.meta.url));
    const [, page] = /```html\n(.*?)```/s.exec(documentation) ?? assert.fail("there is no page");
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    for (const color of ["red", "green"]) await bus.publish("light.north", color);
    const hub = new Hub(bus);
    const script = await bundle("lib/hub/spoke/mod.ts");
    await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
      if (request.headers.has("upgrade")) {
        const { socket, response } = Deno.upgradeWebSocket(request, { protocol: BATCH_PROTOCOL });
        socket.onopen = () => hub.addConnection(socket);
        return response;
      }
      const { host, pathname } = new URL(request.url);
      return pathname === "/spoke.js"
        ? new Response(script, { headers: { "content-type": "text/javascript" } })
        : new Response(page.replace("127.0.0.1:8080", host), { headers: { "content-type": "text/html" } });
    });
    const browser = await startBrowser();
    try {
      const tab = await browser.newPage();
      await tab.goto(`http://127.0.0.1:${server.addr.port}/`);
      const lines = () => tab.locator("li").allTextContents();
      await tab.getByText("light.north is green").waitFor();
      assert.deepEqual(await lines(), ["light.north is green"]);
      await bus.publish("light.south", "red");
      await bus.publish("light.north", "yellow");
      await tab.getByText("light.north is yellow").waitFor();
      assert.deepEqual(await lines(), ["light.north is yellow", "light.south is red"]);
    } finally {
      await browser.close();
      await hub.close();
    }
  },
});

/** An event that a client sends again, since the connection closed before its acknowledgement. */
import assert from "node:assert/strict";
import { HubBus, MemoryBus, openRawBus } from "../../lib/backends/mod.ts";
import { serveHub } from "../../lib/servers/hub/mod.ts";
import { Spoke } from "../../lib/spoke/mod.ts";
import { startLossyProxy } from "../support/lossy_proxy.ts";
import { storedTexts } from "../support/reading.ts";
import { temporaryDirectory } from "../support/temporary.ts";

const FAR = "2999-12-24T18:00:00.000000000Z";

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  Deno.test(`${store} stores a resent event once, whatever its options are`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openRawBus(`${scheme}${directory.path}/bus`);
    await bus.publish("start", "");
    await using hub = await serveHub(bus, { port: 0 });
    using proxy = await startLossyProxy(Number(new URL(hub.url).port));
    await using spoke = new Spoke(`ws://127.0.0.1:${proxy.port}`);
    await spoke.publish("n", 0);
    const keyed = { key: "k" };
    const options = [{}, keyed, { due: FAR }, { ...keyed, due: "2020-01-01T00:00Z" }, {
      cron: "0 3 29 2 *",
      timeZone: "UTC",
    }];
    proxy.loseAnswer();
    const results = await Promise.all(options.map((options, n) => spoke.publish("n", n + 1, options)));
    assert.deepEqual(results.filter(({ duplicate }) => duplicate), []);
    assert.deepEqual((await storedTexts(bus)).sort(), ["", "0", "1", "2", "4"]);
    assert.deepEqual((await bus.later?.list())?.map(({ id }) => id), [results[4].id, results[2].id]);
  });
}

Deno.test("a hub whose store has no producers answers each retry with an unknown outcome", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`);
  Object.defineProperty(bus, "capabilities", { value: { ...bus.capabilities, producers: false } });
  await using hub = await serveHub(bus, { port: 0 });
  using proxy = await startLossyProxy(Number(new URL(hub.url).port));
  await using spoke = new Spoke(`ws://127.0.0.1:${proxy.port}`);
  await spoke.publish("n", "first");
  proxy.loseAnswer();
  // That is more than the errors after which a hub disconnects a client.
  const publishing = Array.from({ length: 200 }, (_, n) => spoke.publish("n", n));
  await Promise.all(publishing.map((result) => assert.rejects(result, { code: "unknown-outcome" })));
  await spoke.publish("n", "last");
  const texts = await storedTexts(bus);
  assert.equal(new Set(texts).size, texts.length);
});

Deno.test("a hub that has just started takes an event although its upstream hub has no producers", async () => {
  await using memory = new MemoryBus();
  await using upstream = await serveHub(memory, { port: 0 });
  await using bus = new HubBus(upstream.url);
  await using hub = await serveHub(bus, { port: 0 });
  assert.equal(bus.capabilities.producers, false);
  await using spoke = new Spoke(hub.url);
  const events = memory.subscribe("n");
  await spoke.publish("n", 1);
  assert.equal((await events.next()).value?.text(), "1");
});

/** An event that a client sends again, since the connection closed before its acknowledgement. */
import assert from "node:assert/strict";
import { HubBus, MemoryBus, NinepBus, openRawBus } from "../../lib/backends/mod.ts";
import { serveHub } from "../../lib/servers/hub/mod.ts";
import { serveNinep } from "../../lib/servers/ninep/mod.ts";
import { Spoke } from "../../lib/spoke/mod.ts";
import { type Asked, ScriptedHub } from "../servers/hub/scripted_hub.ts";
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

Deno.test("a 9P server stores a resent event once", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus`);
  await using server = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
  using proxy = await startLossyProxy(Number(server.addresses[0].split(":")[2]));
  await using client = new NinepBus(`tcp:127.0.0.1:${proxy.port}`);
  await client.publish("n", "1");
  proxy.loseAnswer();
  await client.publish("n", "2");
  assert.deepEqual(await storedTexts(bus), ["1", "2"]);
});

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

Deno.test("a failure after a lost answer is an unknown outcome, also for the rest of a series", async () => {
  await using hub = new ScriptedHub();
  await using bus = new HubBus(hub.url);
  const series = {};
  const results = Promise.allSettled([
    bus.enqueue("n", "1", {}, series),
    bus.enqueue("n", "2", {}, series),
    bus.publish("n", "3"),
  ]);
  const first = await hub.next();
  for (let n = 0; n < 3; n++) await first.next();
  first.close(1001);
  const peer = await hub.next();
  const [locked, , refused] = [await peer.next(), await peer.next(), await peer.next()];
  peer.send({ type: "__error", payload: { ref: locked.ref, code: "failed", reason: "the database is locked" } });
  peer.send({ type: "__error", payload: { ref: refused.ref, code: "forbidden", reason: "no", refused: true } });
  const codes = (await results).map((result) => result.status === "rejected" && result.reason.code);
  assert.deepEqual(codes, Array(3).fill("unknown-outcome"));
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

Deno.test("a Spoke sends no event 1024 beyond the oldest unanswered one", async () => {
  await using hub = new ScriptedHub();
  await using spoke = new Spoke(hub.url);
  const published = Array.from({ length: 1025 }, (_, n) => spoke.publish("n", n));
  const peer = await hub.next();
  const acknowledge = ({ ref }: Asked) => peer.send({ type: "__published", payload: { receipts: [[ref, "1", ""]] } });
  const first = await peer.next();
  for (let n = 1; n < 1024; n++) await peer.publish();
  await published[1023];
  acknowledge(first);
  const last = await peer.next();
  acknowledge(last);
  assert.deepEqual(last.producer, { ...first.producer, sequence: 1024, oldest: 1024 });
  await Promise.all(published);
});

/** An event that a Spoke sends again, since the connection closed before its acknowledgement. */
import assert from "node:assert/strict";
import { HubBus, serveHub } from "../../lib/servers/hub/mod.ts";
import { Spoke } from "../../lib/spoke/mod.ts";
import { MemoryBus, openBus } from "../../mod.ts";
import { type Asked, ScriptedHub } from "../servers/hub/scripted_hub.ts";
import { temporaryDirectory } from "../support/temporary.ts";

for (const [store, scheme] of [["a directory", ""], ["a database", "sqlite:"]]) {
  Deno.test(`${store} stores a resent event once, unless its publisher declines that`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openBus(`${scheme}${directory.path}/bus`);
    await bus.publish("start", "");
    await using hub = await serveHub(bus, { port: 0 });
    let acknowledgements = 0;
    const connect = () => {
      const socket = new WebSocket(hub.url, "ollie.batch.v1");
      socket.addEventListener("message", (event) => {
        // Every other acknowledgement is lost.
        if (!event.data.includes("__published") || ++acknowledgements % 2 === 0) return;
        event.stopImmediatePropagation();
        socket.close();
      });
      return socket;
    };
    await using spoke = new Spoke({ name: "the hub", canReconnect: true, connect });
    await spoke.publish("n", 1);
    await spoke.publish("n", 2);
    await spoke.publish("n", 3, { deduplicationId: null });
    const stored = bus.subscribe("n", { from: { last: 10 }, until: "now" });
    assert.deepEqual(await Array.fromAsync(stored, (event) => event.text()), ["1", "2", "3", "3"]);
  });
}

Deno.test("a hub that has just started takes an event although its upstream hub cannot deduplicate", async () => {
  await using memory = new MemoryBus();
  await using upstream = await serveHub(memory, { port: 0 });
  await using bus = new HubBus(upstream.url);
  await using hub = await serveHub(bus, { port: 0 });
  assert.equal(bus.capabilities.deduplication, false);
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
  const acknowledge = ({ ref }: Asked) => peer.send({ type: "__published", payload: { ref, at: "1", time: "" } });
  const first = await peer.next();
  for (let n = 1; n < 1024; n++) await peer.publish();
  await published[1023];
  acknowledge(first);
  const last = await peer.next();
  acknowledge(last);
  assert.deepEqual(last.producer, { ...first.producer, sequence: 1024, oldest: 1024 });
  await Promise.all(published);
});

/** An event that a Spoke sends again, since the connection closed before its acknowledgement. */
import assert from "node:assert/strict";
import { HubBus, serveHub } from "../../lib/servers/hub/mod.ts";
import { Spoke } from "../../lib/spoke/mod.ts";
import { MemoryBus, openBus } from "../../mod.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("a resent event is stored once, unless its publisher declines the key", async () => {
  using directory = temporaryDirectory();
  await using bus = await openBus(`sqlite:${directory.path}/bus`);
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

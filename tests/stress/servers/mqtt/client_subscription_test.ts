/** A subscription whose filter skips many events. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { serveMqtt } from "../../../../lib/servers/mqtt/mod.ts";
import { DURABLE, PacketClient } from "../../../servers/mqtt/packet_client.ts";
import { serveDirectory } from "../../../servers/mqtt/served_directory.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { steppedClock, TurnCounter } from "../../../support/turns.ts";

const RETAINED = { headers: { retain: "true" } };

Deno.test("a client that resumes does not wait for events that its filter skips", async () => {
  await using served = await serveDirectory();
  using first = await PacketClient.connect(served.url, DURABLE);
  await first.subscribe("+");
  await first.disconnect();
  for (let i = 0; i < 2000; i++) await served.bus.publish("a.b", "x", { sync: false });
  await served.bus.publish("a", "end");
  using second = await PacketClient.connect(served.url, DURABLE);
  assert.deepEqual(await second.texts(1), ["end"]);
});

Deno.test("other work has its turn while a filter passes by many retained events", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  for (let i = 0; i < 200; i++) await bus.publish(`a.${i}`, "x", RETAINED);
  await bus.publish("b", "end", RETAINED);
  await using served = await serveMqtt(bus, { port: 0 });
  const reads = new TurnCounter();
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (filter, options) => {
    const subscription = subscribe(filter, options);
    const next = subscription.next.bind(subscription);
    subscription.next = () => {
      reads.count();
      return next();
    };
    return subscription;
  };
  using client = await PacketClient.connect(served.url);
  using _clock = steppedClock(0.1);
  await client.subscribe("+");
  assert.deepEqual(await client.texts(1), ["end"]);
  assert(Math.max(...reads.turns) < 100, `${reads.turns} events in each turn`);
});

/** A subscription sends retained messages, and then live ones. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/directory/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { type Bus, MemoryBus } from "../../../mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { steppedClock, TurnCounter } from "../../support/turns.ts";
import { DURABLE, PacketClient } from "./packet_client.ts";
import { serveDirectory } from "./served_directory.ts";

const RETAINED = { headers: { retain: "true" } };

/** Calls a function whenever a search for retained events is about to begin. */
function beforeSearch(bus: Bus, call: () => void): void {
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (filter, options) => {
    if (options?.from === "retained") call();
    return subscribe(filter, options);
  };
}

for (const [published, expected] of [[["1"], ["1"]], [["1", "2"], ["2", "1", "2"]]]) {
  Deno.test(`a client ends with the last of ${published.length} values that are retained while it subscribes`, async () => {
    await using bus = new MemoryBus();
    await using served = await serveMqtt(bus, { port: 0 });
    beforeSearch(bus, () => published.forEach((text) => bus.publish("a", text, RETAINED)));
    using client = await PacketClient.connect(served.url);
    await client.subscribe("a");
    await client.publish("a", "end");
    assert.deepEqual(await client.texts(expected.length + 1), [...expected, "end"]);
  });
}

Deno.test("a client that leaves during its retained messages receives all of them when it returns", async () => {
  await using served = await serveDirectory();
  for (const topic of ["a", "b"]) await served.bus.publish(topic, topic, RETAINED);
  const properties = { ...DURABLE.properties, receiveMaximum: 1 };
  using first = await PacketClient.connect(served.url, { ...DURABLE, properties });
  await first.subscribe("#");
  const { messageId } = await first.next("publish");
  using second = await PacketClient.connect(served.url, DURABLE);
  assert.partialDeepStrictEqual({ ...await second.next("publish") }, {
    topic: "a",
    messageId,
    dup: true,
    retain: true,
  });
  assert.deepEqual(await second.texts(2), ["a", "b"]);
});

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

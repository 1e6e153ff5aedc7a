/** A subscription sends retained messages, and then live ones. */
import assert from "node:assert/strict";
import type { ISubscribePacket } from "mqtt-packet";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { MemoryBus, type RawBus } from "../../../lib/backends/mod.ts";
import { DURABLE, PacketClient } from "./packet_client.ts";
import { serveDirectory } from "./served_directory.ts";

const RETAINED = { headers: { retain: "true" } };

/** Calls a function whenever a search for retained events is about to begin. */
function beforeSearch(bus: RawBus, call: (filters: readonly string[]) => void): void {
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (filter, options) => {
    if (options?.from === "retained") call([filter].flat());
    return subscribe(filter, options);
  };
}

for (const published of [["1"], ["1", "2"]]) {
  Deno.test(`a client gets each value once and in order, if ${published.join(" and ")} get retained while it subscribes`, async () => {
    await using bus = new MemoryBus();
    await using served = await serveMqtt(bus, { port: 0 });
    beforeSearch(bus, () => published.forEach((text) => bus.publish("a", text, RETAINED)));
    using client = await PacketClient.connect(served.url);
    await client.subscribe("a");
    assert.deepEqual(await client.texts(1), ["1"]);
    await client.publish("a", "end");
    assert.deepEqual(await client.texts(published.length), [...published.slice(1), "end"]);
  });
}

/** Makes the live events of a bus lag behind its searches, until the returned function is called. */
function holdLiveEvents(bus: RawBus): () => void {
  const { promise: released, resolve } = Promise.withResolvers<void>();
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (filter, options) => {
    const subscription = subscribe(filter, options);
    const next = subscription.next.bind(subscription);
    if (options?.until === undefined) subscription.next = () => released.then(next);
    return subscription;
  };
  return resolve;
}

Deno.test("a client ends with the newest value if an older live one follows the retained one", async () => {
  await using served = await serveDirectory();
  const release = holdLiveEvents(served.bus);
  using client = await PacketClient.connect(served.url);
  await client.subscribe("end");
  for (const text of "12") await served.bus.publish("a", text, RETAINED);
  await client.subscribe("a");
  assert.deepEqual(await client.texts(1), ["2"]);
  release();
  await served.bus.publish("end", "end");
  assert.deepEqual(await client.texts(3), ["1", "2", "end"]);
});

Deno.test("a subscription gets a live event that another one has got as a retained message", async () => {
  await using served = await serveDirectory();
  const release = holdLiveEvents(served.bus);
  using client = await PacketClient.connect(served.url);
  await client.subscribe("+", { rh: 2 }, 1);
  await served.bus.publish("a", "1", RETAINED);
  await client.subscribe("a", {}, 2);
  const nextIdentifier = async () => (await client.next("publish")).properties?.subscriptionIdentifier;
  assert.equal(await nextIdentifier(), 2);
  release();
  assert.equal(await nextIdentifier(), 1);
});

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

/** Returns a SUBSCRIBE for each topic. Its identifier is the number of the topic, from 1. */
function toSubscribes(topics: readonly string[]): ISubscribePacket[] {
  return topics.map((topic, at) => ({ cmd: "subscribe", messageId: at + 1, subscriptions: [{ topic, qos: 0 }] }));
}

Deno.test("SUBSCRIBEs that arrive together share a search, and each retained message follows its SUBACK", async () => {
  await using bus = new MemoryBus();
  await using served = await serveMqtt(bus, { port: 0 });
  const topics = Array.from({ length: 50 }, (_, at) => `${at + 1}`);
  for (const topic of topics) await bus.publish(topic, "on", RETAINED);
  const searches: (readonly string[])[] = [];
  beforeSearch(bus, (filters) => searches.push(filters));
  using client = await PacketClient.connect(served.url);
  await client.send(...toSubscribes(topics));
  const acknowledged = new Set<string>();
  const received = [];
  while (received.length < topics.length) {
    const packet = await client.nextOfAnyType();
    if (packet?.cmd === "suback") acknowledged.add(`${packet.messageId}`);
    else received.push(packet?.cmd === "publish" && acknowledged.has(packet.topic) && packet.topic);
  }
  assert.deepEqual([received, searches], [topics, [topics]]);
});

Deno.test("a SUBSCRIBE with many long filters searches only their topics", async () => {
  await using served = await serveDirectory();
  const topics = Array.from({ length: 300 }, (_, at) => `${at}`.padEnd(55, "x"));
  await Promise.all(topics.map((topic) => served.bus.publish(topic, topic, RETAINED)));
  const searched: string[] = [];
  beforeSearch(served.bus, (filters) => searched.push(...filters));
  using client = await PacketClient.connect(served.url);
  await client.send({ cmd: "subscribe", messageId: 1, subscriptions: topics.map((topic) => ({ topic, qos: 0 })) });
  assert.deepEqual(new Set(await client.texts(topics.length)), new Set(topics));
  assert.deepEqual(searched, topics);
});

Deno.test("a refused SUBSCRIBE does not hold up the retained message of the one before it", async () => {
  await using bus = new MemoryBus();
  await using served = await serveMqtt(bus, { port: 0 });
  await bus.publish("a", "on", RETAINED);
  using client = await PacketClient.connect(served.url);
  await client.send(...toSubscribes(["a", "#/invalid"]));
  assert.deepEqual(await client.texts(1), ["on"]);
});

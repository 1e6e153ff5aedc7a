/** The tests of a session's one feed, which must pass on each bus. */
import assert from "node:assert/strict";
import type { RawBus } from "../../../lib/backends/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { DURABLE, PacketClient } from "./packet_client.ts";

/** The topics in turn. They are uneven, so filters that merely take turns do not keep the order. */
const TOPICS = ["oven/set/mode", "oven/start", "door", "oven/set/mode", "oven/start", "door", "door", "door", "door"];
const FILTERS = ["door", "oven/set/#", "oven/start"];

/** 300 such events overflow the queue of a feed that has positions, and fit in any other. */
const LONG_BYTES = 20_000;

function findTopic(number: number): string {
  return TOPICS[number % TOPICS.length];
}

/** Publishes numbered events to the topics in turn, and returns their numbers. */
async function publishNumbers(bus: RawBus, first: number, count: number, bytes = 0): Promise<number[]> {
  const numbers = Array.from({ length: count }, (_, i) => first + i);
  await Promise.all(
    numbers.map((number) => bus.publish(findTopic(number).replaceAll("/", "."), `${number}`.padEnd(bytes))),
  );
  return numbers;
}

/** Receives and acknowledges messages, and returns their numbers. */
async function takeNumbers(client: PacketClient, count: number): Promise<number[]> {
  const numbers = [];
  while (numbers.length < count) {
    const { payload, messageId } = await client.next("publish");
    numbers.push(Number(`${payload}`));
    if (messageId !== undefined) await client.send({ cmd: "puback", messageId, reasonCode: 0 });
  }
  return numbers;
}

/** Registers the tests for one kind of bus. */
export function testFeeds(name: string, openBus: (resources: AsyncDisposableStack) => Promise<RawBus> | RawBus): void {
  async function start() {
    await using resources = new AsyncDisposableStack();
    const bus = resources.use(await openBus(resources));
    const log: string[] = [];
    const { url } = resources.use(await serveMqtt(bus, { port: 0, log: (line) => log.push(line) }));
    const connect = () =>
      PacketClient.connect(url, { ...DURABLE, properties: { ...DURABLE.properties, receiveMaximum: 5 } });
    const witness = resources.use(await PacketClient.connect(url));
    await witness.subscribe("routed", { qos: 0 });
    /** Waits until the server has read all events so far. */
    const settle = () => bus.publish("routed", "").then(() => witness.next("publish"));
    return Object.assign(resources.move(), { bus, url, log, connect, settle });
  }

  Deno.test(`on ${name}, a slow MQTT client receives the events of three filters in order`, async () => {
    await using server = await start();
    using client = await server.connect();
    for (const filter of FILTERS) await client.subscribe(filter);
    const backlog = await publishNumbers(server.bus, 0, 300, LONG_BYTES);
    const received = await takeNumbers(client, 50);
    const later = await publishNumbers(server.bus, 300, 300, LONG_BYTES);
    assert.deepEqual([...received, ...await takeNumbers(client, 550)], [...backlog, ...later]);
    assert.deepEqual(server.log, []);
  });

  Deno.test(`on ${name}, an MQTT client that returns receives the events of three filters in order`, async () => {
    await using server = await start();
    using first = await server.connect();
    for (const filter of FILTERS) await first.subscribe(filter);
    const unacknowledged = await publishNumbers(server.bus, 0, 10);
    await first.texts(5);
    await first.disconnect();
    const missed = await publishNumbers(server.bus, 10, 30);
    using second = await server.connect();
    const live = await publishNumbers(server.bus, 40, 30);
    assert.deepEqual(await takeNumbers(second, 70), [...unacknowledged, ...missed, ...live]);
    await server.settle();
    assert.deepEqual([await second.ping(), server.log], [0, []]);
  });

  Deno.test(`on ${name}, UNSUBSCRIBE keeps the queued messages that a newer filter covers`, async () => {
    await using server = await start();
    using first = await server.connect();
    for (const filter of ["door", "oven/start"]) await first.subscribe(filter);
    await first.disconnect();
    const before = await publishNumbers(server.bus, 0, 60);
    await server.settle();
    using second = await server.connect();
    await second.subscribe("oven/#");
    await second.send({ cmd: "unsubscribe", messageId: 9, unsubscriptions: ["oven/start"] });
    await second.next("unsuback");
    const after = await publishNumbers(server.bus, 60, 6);
    const expected = [...before.filter((number) => findTopic(number) !== "oven/set/mode"), ...after];
    assert.deepEqual(await takeNumbers(second, expected.length), expected);
  });

  Deno.test(`on ${name}, an MQTT client that is behind receives only the events of its present filters`, async () => {
    await using server = await start();
    using first = await server.connect();
    for (const filter of ["door", "oven/start"]) await first.subscribe(filter);
    await first.disconnect();
    const before = await publishNumbers(server.bus, 0, 60);
    await server.settle();
    using second = await server.connect();
    await second.subscribe("oven/set/#");
    const after = await publishNumbers(server.bus, 60, 6);
    const inFlight = [];
    while (inFlight.length < 5) inFlight.push(await second.next("publish"));
    await second.send({ cmd: "unsubscribe", messageId: 9, unsubscriptions: ["door"] });
    await second.next("unsuback");
    for (const { messageId } of inFlight) await second.send({ cmd: "puback", messageId, reasonCode: 0 });
    assert.deepEqual(inFlight.map(({ payload }) => `${payload}`), [..."12456"]);
    const expected = [
      ...before.filter((number) => number > 6 && findTopic(number) === "oven/start"),
      ...after.filter((number) => findTopic(number) !== "door"),
    ];
    assert.deepEqual(await takeNumbers(second, expected.length), expected);
  });

  Deno.test(`on ${name}, an MQTT client that returns gets no old message that would have QoS 0`, async () => {
    await using server = await start();
    using first = await server.connect();
    await first.subscribe("door", { qos: 0 });
    await first.subscribe("config", { qos: 1 });
    await first.disconnect();
    using publisher = await PacketClient.connect(server.url);
    await publisher.publish("door", "toggle");
    if (server.bus.capabilities.headers) await publisher.publish("config", "at most once", { qos: 0 });
    await publisher.publish("config", "kept");
    await server.settle();
    using second = await server.connect();
    await publisher.publish("door", "live", { qos: 0 });
    assert.deepEqual(await second.texts(2), ["kept", "live"]);
  });

  Deno.test(`on ${name}, the QoS from before an MQTT client's absence decides what is kept for it`, async () => {
    await using server = await start();
    using first = await server.connect();
    await first.subscribe("door", { qos: 1 });
    await first.subscribe("oven/#", { qos: 0 });
    await first.disconnect();
    const missed = await publishNumbers(server.bus, 0, 27);
    await server.settle();
    using second = await server.connect();
    await second.subscribe("door", { qos: 0 });
    await second.subscribe("oven/#", { qos: 1 });
    await server.bus.publish("door", "27");
    const expected = [...missed.filter((number) => findTopic(number) === "door"), 27];
    assert.deepEqual(await takeNumbers(second, expected.length), expected);
  });

  Deno.test(`on ${name}, an MQTT client that returns gets no event from before its SUBSCRIBE`, async () => {
    await using server = await start();
    await server.settle();
    await server.bus.publish("door", "too early");
    // A server that reads all events must have passed that one. A selection must not see another.
    if (!server.bus.capabilities.select) await server.settle();
    using first = await server.connect();
    await first.subscribe("door");
    await first.disconnect();
    await server.bus.publish("door", "missed");
    await server.settle();
    using second = await server.connect();
    assert.deepEqual(await second.texts(1), ["missed"]);
  });

  Deno.test(`on ${name}, an MQTT client with 100 long filters receives the events that it has missed`, async () => {
    await using server = await start();
    using first = await server.connect();
    const subscriptions = Array.from(
      { length: 100 },
      (_, i) => ({ topic: `${i}/${"+/".repeat(200)}#`, qos: 1 as const }),
    );
    await first.send({ cmd: "subscribe", messageId: 1, subscriptions });
    await first.subscribe("door");
    await first.disconnect();
    for (const text of "123") await server.bus.publish("door", text);
    await server.settle();
    using second = await server.connect();
    assert.deepEqual(await second.texts(3), [..."123"]);
  });

  Deno.test(`on ${name}, overlapping filters give one message, with the highest QoS and all identifiers`, async () => {
    await using server = await start();
    using client = await server.connect();
    await client.subscribe("home/#", { qos: 0 }, 7);
    await client.subscribe("home/door", { qos: 1 }, 8);
    await client.subscribe("+/door", { qos: 0 });
    await server.bus.publish("home.door", "ring");
    await server.bus.publish("home.light", "on");
    const received = [await client.next("publish"), await client.next("publish")];
    assert.deepEqual(
      received.map((
        { payload, qos, properties },
      ) => [`${payload}`, qos, [properties?.subscriptionIdentifier].flat().sort()]),
      [["ring", 1, [7, 8]], ["on", 0, [7]]],
    );
  });
}

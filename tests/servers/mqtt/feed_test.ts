/** A session has one ordered feed, and no other session or search delays it. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus, openRawBus, type RawBus } from "../../../lib/backends/mod.ts";
import { markPublic } from "../../../lib/platform/errors/bus_error.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { BusError } from "../../../mod.ts";
import { moveEvent } from "../../backends/directory/move_event.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { testFeeds } from "./feed_suite.ts";
import { DURABLE, PacketClient } from "./packet_client.ts";
import { serveDirectory, serveMemory } from "./served_directory.ts";

const RETAINED = { headers: { retain: "true" } };

// tests/slow has a directory, and the buses behind a hub and a 9P server.
testFeeds("mem:", () => new MemoryBus());
testFeeds("a SQLite bus", (resources) => openRawBus(`sqlite:${resources.use(temporaryDirectory()).path}/bus.db`));

Deno.test("on mem:, a burst of 30 MB on one topic disconnects no MQTT subscriber of another", async () => {
  await using served = await serveMemory();
  using flooded = await PacketClient.connect(served.url);
  using other = await PacketClient.connect(served.url);
  await flooded.subscribe("camera");
  await other.subscribe("door");
  const burst = Array.from({ length: 300 }, () => ({ topic: "camera", payload: new Uint8Array(100_000) }));
  await served.bus.publishBatch([...burst, { topic: "door", payload: "ring" }]);
  assert.deepEqual([await other.texts(1), await other.ping()], [["ring"], 0]);
});

/** Makes each search for retained events wait with its results, until the returned function is called. */
function blockSearches(bus: RawBus): () => void {
  const { promise: released, resolve } = Promise.withResolvers<void>();
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (filter, options) => {
    const subscription = subscribe(filter, options);
    const next = subscription.next.bind(subscription);
    if (options?.from === "retained") subscription.next = () => released.then(next);
    return subscription;
  };
  return resolve;
}

Deno.test("the live events of a new MQTT subscription follow its retained ones", async () => {
  await using served = await serveMemory();
  await served.bus.publish("state.a", "retained", RETAINED);
  const release = blockSearches(served.bus);
  using client = await PacketClient.connect(served.url);
  await client.subscribe("state/#");
  await client.publish("state/end", "live");
  assert.equal(await client.ping(), 0);
  release();
  assert.deepEqual(await client.texts(2), ["retained", "live"]);
});

Deno.test("a search for retained events delays no live event of another MQTT subscription", async () => {
  await using served = await serveMemory();
  for (const topic of ["state.a", "state.b"]) await served.bus.publish(topic, `old ${topic}`, RETAINED);
  const release = blockSearches(served.bus);
  using client = await PacketClient.connect(served.url);
  await client.subscribe("alarm", { rh: 2 });
  await client.subscribe("state/#");
  await served.bus.publish("state.a", "new state.a", RETAINED);
  await served.bus.publish("alarm", "fire");
  assert.deepEqual(await client.texts(2), ["new state.a", "fire"]);
  release();
  assert.deepEqual([await client.texts(1), await client.ping()], [["old state.b"], 0]);
});

Deno.test("a retained message does not follow a newer live one that is not retained", async () => {
  await using served = await serveMemory();
  // One search has room for only some of the subscriptions.
  const topics = Array.from({ length: 20 }, (_, i) => `state${i}`);
  for (const topic of topics) await served.bus.publish(topic, `old ${topic}`, RETAINED);
  const release = blockSearches(served.bus);
  using client = await PacketClient.connect(served.url);
  await client.subscribe("alarm", { rh: 2 });
  await client.send({ cmd: "subscribe", messageId: 9, subscriptions: topics.map((topic) => ({ topic, qos: 0 })) });
  await client.next("suback");
  for (const topic of ["state0", "state18", "alarm"]) await served.bus.publish(topic, "new");
  assert.deepEqual(await client.texts(3), ["new", "new", "new"]);
  release();
  const unchanged = topics.filter((topic) => !["state0", "state18"].includes(topic));
  assert.deepEqual(await client.texts(18), unchanged.map((topic) => `old ${topic}`));
});

for (const [name, serve] of [["a directory", serveDirectory], ["mem:", serveMemory]] as const) {
  Deno.test(`on ${name}, a retained message overtakes no value that an MQTT client has yet to get`, async () => {
    await using server = await startWithSlowClient(serve);
    using away = await server.connect();
    await away.subscribe("#", { qos: 1 });
    await away.disconnect();
    for (const text of "123") await server.publish("counter", text, RETAINED);
    for (const text of "ab") await server.publish("letter", text, RETAINED);
    using back = await server.connect();
    await back.subscribe("#", { qos: 1 });
    for (const text of "cd") await server.publish("letter", text, RETAINED);
    await server.publish("end", ".");
    assert.equal(await takeUpToDot(back), "123ab(3)cd.");
  });
}

/** Serves a bus to a client with a session, which takes one message at a time. */
async function startWithSlowClient(serve: typeof serveMemory = serveDirectory) {
  await using resources = new AsyncDisposableStack();
  const { url, bus } = resources.use(await serve({ log() {} }));
  const witness = resources.use(await PacketClient.connect(url));
  await witness.subscribe("#", { qos: 0, rh: 2 });
  const publish = async (topic: string, text: string, options = {}) => {
    await bus.publish(topic, text, options);
    await witness.next("publish");
  };
  /** Overflows the queue of the client, with events that it receives as an empty text. */
  const overflow = async () => {
    for (let i = 0; i < 8; i++) await publish("camera", " ".repeat(600_000));
  };
  const connect = () =>
    PacketClient.connect(url, { ...DURABLE, properties: { ...DURABLE.properties, receiveMaximum: 1 } });
  return Object.assign(resources.move(), { publish, overflow, connect });
}

/** Acknowledges messages up to one with a dot. Returns their texts, those of retained ones in parentheses. */
async function takeUpToDot(client: PacketClient): Promise<string> {
  let received = "";
  while (!received.endsWith(".")) {
    const { payload, retain, messageId } = await client.next("publish");
    received += retain ? `(${payload})` : `${payload}`.trim();
    if (messageId !== undefined) await client.send({ cmd: "puback", messageId, reasonCode: 0 });
  }
  return received;
}

Deno.test("a retained message overtakes no value that has overflowed the queue since the SUBSCRIBE", async () => {
  await using server = await startWithSlowClient();
  using client = await server.connect();
  await client.subscribe("other", { qos: 1 });
  for (const text of "ab") await server.publish("other", text);
  await client.subscribe("#", { qos: 1 });
  for (const text of "123") await server.publish("counter", text, RETAINED);
  await server.overflow();
  await server.publish("end", ".");
  assert.equal(await takeUpToDot(client), "ab123.");
});

Deno.test("an overflowed message from before a SUBSCRIBE does not replace the retained one", async () => {
  await using server = await startWithSlowClient();
  using client = await server.connect();
  await client.subscribe("#", { qos: 1, rh: 2 });
  await server.publish("state", "a", RETAINED);
  await server.publish("state", "b");
  await client.subscribe("#", { qos: 1 });
  await server.overflow();
  const received = [];
  while (received.length < 3) {
    const { topic, payload, messageId } = await client.next("publish");
    if (topic === "state") received.push(`${payload}`);
    await client.send({ cmd: "puback", messageId, reasonCode: 0 });
  }
  assert.deepEqual(received, [..."aba"]);
});

Deno.test("after an interrupted search, a retained message does not follow a newer one that was missed", async () => {
  await using server = await startWithSlowClient();
  for (const topic of "abc") await server.publish(topic, topic, RETAINED);
  using first = await server.connect();
  await first.subscribe("#", { qos: 1 });
  await first.next("publish");
  await first.disconnect();
  await server.publish("c", "new");
  await server.publish("end", ".");
  using second = await server.connect();
  assert.doesNotMatch(await takeUpToDot(second), /new.*\(c\)/);
  await server.publish("end", ".");
  assert.doesNotMatch(await takeUpToDot(second), /\(c\)/);
});

Deno.test("after an interrupted search with QoS 0, an MQTT client gets no outdated retained message", async () => {
  await using server = await startWithSlowClient();
  await server.publish("state", "old", RETAINED);
  using first = await server.connect();
  await first.subscribe("#", { qos: 1, rh: 2 });
  for (const text of "12") await server.publish("other", text);
  await first.subscribe("state", { qos: 0 });
  await first.disconnect();
  await server.publish("state", "new.");
  using second = await server.connect();
  assert.equal(await takeUpToDot(second), "12new.");
  await second.subscribe("end", { qos: 1 });
  await server.publish("end", ".", RETAINED);
  assert.doesNotMatch(await takeUpToDot(second), /old/);
});

Deno.test("an MQTT client that lowers its QoS to 0 gets the messages that were kept before, also later", async () => {
  await using server = await startWithSlowClient();
  using first = await server.connect();
  await first.subscribe("a", { qos: 1 });
  for (const text of "123") await server.publish("a", text);
  await first.subscribe("a", { qos: 0 });
  await first.disconnect();
  using second = await server.connect();
  await server.publish("a", ".");
  assert.equal(await takeUpToDot(second), "123.");
});

Deno.test("a returning MQTT client reads only the events of its own filters", async () => {
  await using served = await serveDirectory();
  const { bus } = served;
  using witness = await PacketClient.connect(served.url);
  await witness.subscribe("meter", { qos: 0 });
  using away = await PacketClient.connect(served.url, DURABLE);
  await away.subscribe("valve", { qos: 1 });
  await away.subscribe("door", { qos: 0 });
  await away.disconnect();
  for (const topic of ["valve", "door", "meter"]) await bus.publish(topic, topic);
  await witness.texts(1);
  const queried = new Set<string>();
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (filter, options) => {
    for (const text of [filter].flat()) queried.add(text);
    return subscribe(filter, options);
  };
  using back = await PacketClient.connect(served.url, DURABLE);
  await bus.publish("valve", "live");
  assert.deepEqual([await back.texts(2), [...queried]], [["valve", "live"], ["valve"]]);
});

Deno.test("on mem:, messages with QoS 0 take no room in the queue of an absent MQTT client", async () => {
  await using served = await serveMemory();
  using away = await PacketClient.connect(served.url, DURABLE);
  await away.subscribe("#");
  await away.disconnect();
  const picture = { topic: "camera", payload: new Uint8Array(100_000), options: { headers: { "mqtt-qos": "0" } } };
  await served.bus.publishBatch([...Array.from({ length: 300 }, () => picture), { topic: "door", payload: "ring" }]);
  using back = await PacketClient.connect(served.url, DURABLE);
  assert.deepEqual([await back.texts(1), await back.ping()], [["ring"], 0]);
});

/** Returns a function that makes the live subscriptions of a bus fail at their next event. */
function prepareFailure(bus: RawBus): () => void {
  const subscribe = bus.subscribe.bind(bus);
  let failures = 0;
  bus.subscribe = (filter, options) => {
    const subscription = subscribe(filter, options);
    const [next, failuresBefore] = [subscription.next.bind(subscription), failures];
    subscription.next = async () => {
      const result = await next();
      if (failures > failuresBefore) throw new BusError("failed", markPublic("the disk is gone"));
      return result;
    };
    return subscription;
  };
  return () => failures++;
}

/** Makes a bus refuse each position, as another bus in its place would. */
function forgetPositions(bus: RawBus): void {
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (filter, options) =>
    subscribe(filter, { ...options, from: typeof options?.from === "object" ? { after: "foreign" } : options?.from });
}

Deno.test("after a failure of the bus, an MQTT session misses nothing, and a new one gets no old events", async () => {
  await using served = await serveDirectory();
  const fail = prepareFailure(served.bus);
  using first = await PacketClient.connect(served.url, DURABLE);
  await first.subscribe("a");
  fail();
  await served.bus.publish("a", "1");
  assert.match((await first.next("disconnect")).properties?.reasonString ?? "", /the disk is gone/);
  await served.bus.publish("a", "2");
  using stranger = await PacketClient.connect(served.url);
  await stranger.subscribe("a");
  using second = await PacketClient.connect(served.url, DURABLE);
  await served.bus.publish("a", "3");
  assert.deepEqual([await second.texts(3), await stranger.texts(1)], [["1", "2", "3"], ["3"]]);
});

Deno.test("an MQTT client that returns after a failure of the bus gets no old message with QoS 0", async () => {
  await using served = await serveDirectory({ log() {} });
  const fail = prepareFailure(served.bus);
  using first = await PacketClient.connect(served.url, DURABLE);
  await first.subscribe("a");
  fail();
  await served.bus.publish("a", "toggle", { headers: { "mqtt-qos": "0" } });
  await first.next("disconnect");
  await served.bus.publish("a", "kept");
  using second = await PacketClient.connect(served.url, DURABLE);
  assert.deepEqual(await second.texts(1), ["kept"]);
});

Deno.test("an MQTT server goes on, and logs the loss, if the bus no longer knows its position", async () => {
  const log: string[] = [];
  await using served = await serveDirectory({ log: (line) => log.push(line) });
  const { bus } = served;
  const fail = prepareFailure(bus);
  using first = await PacketClient.connect(served.url, DURABLE);
  await first.subscribe("a");
  fail();
  await bus.publish("a", "lost");
  await first.next("disconnect");
  forgetPositions(bus);
  using second = await PacketClient.connect(served.url, DURABLE);
  await bus.publish("a", "new");
  assert.deepEqual(await second.texts(1), ["new"]);
  assert(log.some((line) => line.startsWith('"durable" has missed events: ')), log.join("\n"));
});

Deno.test("an absent MQTT client misses no event that is dated before an earlier one", async () => {
  await using served = await serveDirectory();
  using witness = await PacketClient.connect(served.url);
  await witness.subscribe("#", { qos: 0 });
  using away = await PacketClient.connect(served.url, DURABLE);
  for (const filter of ["a", "b"]) await away.subscribe(filter);
  await away.disconnect();
  await served.bus.publish("a", "first");
  await witness.texts(1);
  moveEvent(served.path, "2020-01-01T00:00:00,000000000+00:00_b", "late");
  await witness.texts(1);
  await served.bus.publish("other", "for the witness");
  using back = await PacketClient.connect(served.url, DURABLE);
  await back.publish("a", "live");
  assert.deepEqual([await back.texts(3), await back.ping()], [["first", "late", "live"], 0]);
});

Deno.test("an MQTT client that returns many times without reading gets each event once", async () => {
  await using served = await serveDirectory();
  using witness = await PacketClient.connect(served.url);
  await witness.subscribe("a", { qos: 0 });
  const expected = [];
  for (let round = 0; round < 8; round++) {
    const properties = { ...DURABLE.properties, receiveMaximum: 1 };
    using client = await PacketClient.connect(served.url, { ...DURABLE, properties });
    await client.subscribe("a");
    await client.disconnect();
    for (const text of ["x", "y", "z"]) expected.push(`${round}${text}`);
    for (const text of expected.slice(-3)) await served.bus.publish("a", text);
    await witness.texts(3);
  }
  using client = await PacketClient.connect(served.url, DURABLE);
  await served.bus.publish("a", "end");
  assert.deepEqual(await client.texts(25), [...expected, "end"]);
});

Deno.test("an MQTT session goes on, and the loss is logged, if the bus refuses the position of its missed events", async () => {
  const log: string[] = [];
  await using served = await serveDirectory({ log: (line) => log.push(line) });
  using witness = await PacketClient.connect(served.url);
  await witness.subscribe("a");
  using away = await PacketClient.connect(served.url, DURABLE);
  await away.subscribe("a");
  await away.disconnect();
  await served.bus.publish("a", "lost");
  await witness.texts(1);
  forgetPositions(served.bus);
  using back = await PacketClient.connect(served.url, DURABLE);
  await served.bus.publish("a", "new");
  assert.deepEqual(await back.texts(1), ["new"]);
  assert.match(log.join("\n"), /^"durable" has missed events: /m);
});

/** A directory with selections, which refuse each filter until that is allowed. */
class RefusingBus extends DirectoryBus {
  isAllowed = false;

  override get capabilities(): RawBus["capabilities"] {
    return { ...super.capabilities, select: true };
  }

  override select(options: Parameters<RawBus["select"]>[0]): ReturnType<RawBus["select"]> {
    const add = () => this.isAllowed ? undefined : Promise.reject(new BusError("forbidden", "no such right"));
    return Object.assign(this.subscribe(">", { ...options, resumable: true }), { add, delete() {} });
  }
}

Deno.test("an MQTT session resumes once the bus allows a filter that it has refused", async () => {
  using directory = temporaryDirectory();
  await using bus = new RefusingBus(directory.path);
  await using served = await serveMqtt(bus, { port: 0, log() {} });
  using refused = await PacketClient.connect(served.url, DURABLE);
  await refused.send({ cmd: "subscribe", messageId: 1, subscriptions: [{ topic: "a", qos: 1 }] });
  await refused.next("disconnect");
  bus.isAllowed = true;
  using client = await PacketClient.connect(served.url, DURABLE);
  await bus.publish("a", "allowed");
  assert.deepEqual(await client.texts(1), ["allowed"]);
});

Deno.test("an MQTT session keeps its missed events if one read of them fails", async () => {
  await using served = await serveDirectory({ log() {} });
  const { bus } = served;
  using witness = await PacketClient.connect(served.url);
  await witness.subscribe("a");
  using away = await PacketClient.connect(served.url, DURABLE);
  await away.subscribe("a");
  await away.disconnect();
  await bus.publish("a", "kept");
  await witness.texts(1);
  const subscribe = bus.subscribe.bind(bus);
  bus.subscribe = (filter, options) => {
    bus.subscribe = subscribe;
    const next = () => Promise.reject(new BusError("failed", "the disk has stumbled"));
    return Object.assign(subscribe(filter, options), { next });
  };
  using _failed = await PacketClient.connect(served.url, DURABLE);
  using back = await PacketClient.connect(served.url, DURABLE);
  await bus.publish("a", "new");
  assert.deepEqual(await back.texts(1), ["kept"]);
});

/** The flags and properties of a message reach the subscribers, as their subscriptions ask. */
import assert from "node:assert/strict";
import { NO_CAPABILITIES } from "../../../lib/core/bus/capabilities.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { RefusedEventError } from "../../../mod.ts";
import { secondsLater } from "../../support/clock.ts";
import { pruneDirectory } from "../../support/prune.ts";
import { take, takeTexts } from "../../support/reading.ts";
import { DURABLE, PacketClient } from "./packet_client.ts";
import { serveDirectory, serveMemory } from "./served_directory.ts";

const RETAINED = { headers: { retain: "true" } };

Deno.test("a new subscriber does not receive a message that is not retained", async () => {
  await using served = await serveDirectory();
  using client = await PacketClient.connect(served.url);
  await client.publish("door", "toggle");
  await client.subscribe("door");
  await client.publish("door", "live");
  assert.deepEqual(await client.texts(1), ["live"]);
});

Deno.test("a retained message outlasts later messages and a prune", async () => {
  await using served = await serveDirectory();
  using client = await PacketClient.connect(served.url);
  await client.publish("door", "keep", { retain: true });
  await client.publish("door", "other");
  await pruneDirectory(served.path, { keep: 0 });
  await client.subscribe("door");
  const { payload, retain } = await client.next("publish");
  assert.deepEqual([`${payload}`, retain], ["keep", true]);
});

Deno.test("an empty retained message removes the retained one", async () => {
  await using served = await serveMemory();
  using client = await PacketClient.connect(served.url);
  await client.publish("door", "keep", { retain: true });
  await client.publish("door", "", { retain: true });
  await client.subscribe("door");
  await client.publish("door", "live");
  assert.deepEqual(await client.texts(1), ["live"]);
});

Deno.test("Retain Handling decides whether a new and a repeated subscription get retained messages", async () => {
  await using served = await serveMemory();
  await served.bus.publish("a", "kept", RETAINED);
  for (const [rh, expected] of [[0, ["kept", "kept"]], [1, ["kept", "live"]], [2, ["live", "live"]]] as const) {
    using client = await PacketClient.connect(served.url);
    for (const first of expected) {
      await client.subscribe("a", { rh });
      await client.publish("a", "live");
      const texts = first === "kept" ? ["kept", "live"] : ["live"];
      assert.deepEqual(await client.texts(texts.length), texts);
    }
  }
});

Deno.test("a live message keeps its retain flag only with Retain As Published", async () => {
  await using served = await serveMemory();
  for (const rap of [false, true]) {
    using client = await PacketClient.connect(served.url);
    await client.subscribe("a", { rap, rh: 2 });
    for (const retain of [false, true]) {
      await client.publish("a", "x", { retain });
      assert.equal((await client.next("publish")).retain, rap && retain);
    }
  }
});

for (const protocolVersion of [4, 5] as const) {
  Deno.test(`a message of version ${protocolVersion} has the lower quality of publisher and subscriber`, async () => {
    await using served = await serveMemory();
    for (const max of [0, 1, 2] as const) {
      using client = await PacketClient.connect(served.url, { protocolVersion });
      assert.equal(await client.subscribe("a", { qos: max }), max);
      for (const qos of [0, 1, 2] as const) {
        await client.publish("a", "x", { qos });
        assert.equal((await client.next("publish")).qos, Math.min(qos, max));
      }
      await served.bus.publish("a", "not from MQTT");
      assert.equal((await client.next("publish")).qos, Math.min(1, max));
    }
  });
}

Deno.test("an event has a header only for a flag that differs from the default", async () => {
  await using served = await serveMemory();
  await using events = served.bus.subscribe("a");
  using client = await PacketClient.connect(served.url);
  await client.publish("a", "x");
  await client.publish("a", "x", { qos: 0, retain: true });
  assert.deepEqual((await take(events, 2)).map(({ headers }) => headers), [undefined, {
    "retain": "true",
    "mqtt-qos": "0",
  }]);
});

Deno.test("a bus that refuses headers takes messages with any flags", async () => {
  class Channels extends MemoryBus {
    override get capabilities() {
      return NO_CAPABILITIES;
    }

    override publish(...[topic, payload, options]: Parameters<MemoryBus["publish"]>): ReturnType<MemoryBus["publish"]> {
      if (options?.headers !== undefined) throw new RefusedEventError("no headers");
      return super.publish(topic, payload);
    }

    override subscribe(...[filter, options]: Parameters<MemoryBus["subscribe"]>): ReturnType<MemoryBus["subscribe"]> {
      if (options?.from === "retained" || options?.resumable) throw new RefusedEventError("no stored events");
      return super.subscribe(filter, options);
    }
  }
  await using bus = new Channels();
  await using served = await serveMqtt(bus, { port: 0 });
  await using events = bus.subscribe("a");
  using client = await PacketClient.connect(served.url);
  await client.publish("a", "x", { qos: 2, retain: true });
  assert.deepEqual(await takeTexts(events, 1), ["x"]);
  assert.equal(await client.subscribe("a", { nl: true }), 0x83);
});

Deno.test("a subscriber receives the payload format, and the identifier of its subscription", async () => {
  await using served = await serveMemory();
  using client = await PacketClient.connect(served.url);
  await client.subscribe("a", {}, 300);
  await client.publish("a", "x", { qos: 2, properties: { payloadFormatIndicator: true } });
  const { properties } = await client.next("publish");
  assert.deepEqual(properties, { payloadFormatIndicator: true, subscriptionIdentifier: 300 });
});

Deno.test("a subscriber receives user properties unchanged, also those that are not headers", async () => {
  await using served = await serveMemory();
  using client = await PacketClient.connect(served.url);
  await client.subscribe("a", { rap: true });
  const userProperties = { "Room": "hall", "tag": ["1", "2"], "my name": " x\n", "retain": "true", "mqtt-qos": "0" };
  await client.publish("a", "x", { properties: { userProperties } });
  const { properties, qos, retain } = await client.next("publish");
  assert.deepEqual([{ ...properties?.userProperties }, qos, retain], [userProperties, 1, false]);
});

Deno.test("a publisher cannot forge its name in the header of the user properties", async () => {
  await using served = await serveMemory();
  using client = await PacketClient.connect(served.url);
  await client.subscribe("a");
  for (const json of ['{"Published-By":"bob","a":[],"b":1,"c":"\\u0000"}', "null", "{"]) {
    await served.bus.publish("a", "x", { headers: { "published-by": "ann", "mqtt-user-properties": json } });
    assert.deepEqual({ ...(await client.next("publish")).properties?.userProperties }, { "published-by": "ann" });
  }
});

Deno.test("a message expires while it is retained or waits for a session", async () => {
  await using served = await serveDirectory();
  using away = await PacketClient.connect(served.url, DURABLE);
  await away.subscribe("+");
  await away.disconnect();
  using publisher = await PacketClient.connect(served.url);
  await publisher.publish("a", "short", { retain: true, properties: { messageExpiryInterval: 1000 } });
  await publisher.publish("b", "long", { retain: true, properties: { messageExpiryInterval: 5000 } });
  using _ = secondsLater(2000);
  using back = await PacketClient.connect(served.url, DURABLE);
  await publisher.subscribe("+");
  for (const client of [back, publisher]) {
    const { payload, properties: { messageExpiryInterval: left = 0 } = {} } = await client.next("publish");
    assert.equal(`${payload}`, "long");
    assert(left > 2000 && left <= 3000, `${left} s`);
  }
});

Deno.test("No Local leaves out only the messages of the same client", async () => {
  await using served = await serveMemory();
  using ann = await PacketClient.connect(served.url);
  using bob = await PacketClient.connect(served.url);
  for (const client of [ann, bob]) await client.subscribe("chat", { nl: true });
  await ann.publish("chat", "from ann");
  await bob.publish("chat", "from bob");
  assert.deepEqual(await ann.texts(1), ["from bob"]);
  const { payload, properties } = await bob.next("publish");
  assert.deepEqual([`${payload}`, properties], ["from ann", undefined]);
});

Deno.test("a bridge receives retain flags, but not its own messages", async () => {
  await using served = await serveMemory();
  const will = { topic: "$SYS/broker/connection/b/state", payload: "0", retain: true };
  using bridge = await PacketClient.connect(served.url, { protocolVersion: 4, bridgeMode: true, will });
  await bridge.subscribe("#");
  await bridge.publish("a", "own");
  await served.bus.publish("a", "other", RETAINED);
  const { payload, retain } = await bridge.next("publish");
  assert.deepEqual([`${payload}`, retain], ["other", true]);
});

Deno.test("only a filter that begins with $ matches a topic that does", async () => {
  await using served = await serveMemory();
  using all = await PacketClient.connect(served.url);
  using system = await PacketClient.connect(served.url);
  await all.subscribe("#");
  await system.subscribe("$SYS/#");
  await all.publish("$SYS/a", "system");
  await all.publish("a", "plain");
  assert.deepEqual([await all.texts(1), await system.texts(1)], [["plain"], ["system"]]);
});

Deno.test("client and server abbreviate topics with aliases", async () => {
  await using served = await serveMemory();
  using client = await PacketClient.connect(served.url, { properties: { topicAliasMaximum: 1 } });
  await client.subscribe("+");
  const received = [];
  for (const [topic, topicAlias] of [["a", 5], ["b", 6], ["", 5], ["", 6]] as const) {
    await client.publish(topic, "x", { properties: { topicAlias } });
    const message = await client.next("publish");
    received.push([message.topic, message.properties?.topicAlias]);
  }
  assert.deepEqual(received, [["a", 1], ["b", undefined], ["", 1], ["b", undefined]]);
});

Deno.test("the server disconnects a client whose alias is unknown or out of range", async () => {
  await using served = await serveMemory();
  for (const [topic, topicAlias, reason] of [["a", 0, 0x94], ["a", 17, 0x94], ["", 1, 0x82]] as const) {
    using client = await PacketClient.connect(served.url);
    await client.publish(topic, "x", { qos: 0, properties: { topicAlias } });
    assert.equal((await client.next("disconnect")).reasonCode, reason);
  }
});

Deno.test("a client receives no more unacknowledged messages than its Receive Maximum", async () => {
  await using served = await serveMemory();
  using client = await PacketClient.connect(served.url, { properties: { receiveMaximum: 1 } });
  await client.subscribe("a");
  for (const text of ["1", "2"]) await client.publish("a", text, { qos: 2 });
  const { messageId } = await client.next("publish");
  await client.send({ cmd: "pubrec", messageId, reasonCode: 0 });
  assert.equal((await client.next("pubrel")).messageId, messageId);
  assert.equal(await client.ping(), 0);
  await client.send({ cmd: "pubcomp", messageId, reasonCode: 0 });
  assert.deepEqual(await client.texts(1), ["2"]);
});

Deno.test("a client receives no packet that is larger than it accepts", async () => {
  const logged: string[] = [];
  await using served = await serveMemory({ log: (line) => void logged.push(line) });
  using client = await PacketClient.connect(served.url, { clientId: "a", properties: { maximumPacketSize: 40 } });
  await client.subscribe("a");
  for (const text of ["x".repeat(40), "short"]) await client.publish("a", text);
  assert.deepEqual(await client.texts(1), ["short"]);
  assert.match(logged.join(), /^"a" has missed events: cannot send the event .* on "a": .* Maximum Packet Size/);
  await client.publish("a/+", "x", { qos: 0 });
  const { reasonCode, properties } = await client.next("disconnect");
  assert.deepEqual([reasonCode, properties], [0x90, undefined]);
});

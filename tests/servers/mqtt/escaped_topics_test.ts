/** Topics with a character that MQTT reserves, such as `sms:+4915`. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { Tokens } from "../../../lib/servers/mqtt/mod.ts";
import { awaitReady, take } from "../../support/reading.ts";
import { PacketClient } from "./packet_client.ts";
import { serveDirectory, serveMemory } from "./served_directory.ts";

Deno.test("a subscriber of # receives the events whose ids have a plus, a slash or a hash", async () => {
  await using served = await serveDirectory();
  using client = await PacketClient.connect(served.url);
  await client.subscribe("#");
  const names = { "sms:+4915": "sms:%%2B4915", "build:feature/x": "build:feature%%2Fx", "room:#a": "room:%%23a" };
  for (const [topic, name] of Object.entries(names)) {
    await served.bus.publish(topic, "x");
    assert.equal((await client.next("publish")).topic, name);
  }
});

Deno.test("an escaped name serves as a topic, a filter and a response topic", async () => {
  await using served = await serveDirectory();
  await using events = await awaitReady(served.bus.subscribe(">"));
  using client = await PacketClient.connect(served.url);
  await client.publish("sms:%%2B49/in", "x", { retain: true, properties: { responseTopic: "reply/a%%2Fb" } });
  const [event] = await take(events, 1);
  assert.deepEqual([event.topic, event.headers?.["reply-to"]], ["sms:+49.in", "reply.a/b"]);
  await client.subscribe("sms:%%2B49/+");
  const { topic, retain, properties } = await client.next("publish");
  assert.deepEqual([topic, retain, properties?.responseTopic], ["sms:%%2B49/in", true, "reply/a%%2Fb"]);
});

Deno.test("a token applies to the topic that an escaped name stands for", async () => {
  await using served = await serveMemory({
    tokens: await Tokens.parse("s3cret app pub=sms:+49 pub=a.> sub=sms:+49 sub=a.>"),
  });
  using client = await PacketClient.connect(served.url, { password: Buffer.from("s3cret") });
  assert.equal(await client.subscribe("sms:%%2B49"), 2);
  await client.publish("sms:%%2B49", "x");
  for (const name of ["sms:%%2B50", "sms:%2B49", "a%%2Fb"]) {
    assert.equal(await client.subscribe(name), 0x87);
    await assert.rejects(client.publish(name, "x"), { actual: 0x87 });
  }
});

/** Clients of MQTT 3.1, whose CONNACK and SUBACK have fewer fields. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import mqtt from "mqtt-packet";
import { Tokens } from "../../../lib/servers/mqtt/mod.ts";
import { TestClient } from "./mqtt_client.ts";
import { PacketClient } from "./packet_client.ts";
import { ending, open, read } from "./raw_client.ts";
import { serveMemory } from "./served_directory.ts";

const VERSION = { protocolId: "MQIsdp", protocolVersion: 3, clientId: "a name with more than 23 characters" } as const;

for (const scheme of ["mqtt:", "ws:"]) {
  Deno.test(`a client of MQTT 3.1 publishes and subscribes at a ${scheme} address`, async () => {
    await using served = await serveMemory();
    await using device = await TestClient.connect(served.url.replace("mqtt:", scheme), VERSION);
    await device.client.publishAsync("lamp", "on", { qos: 2, retain: true });
    await device.client.subscribeAsync("lamp", { qos: 2 });
    assert.deepEqual(await device.take(1), ["lamp on"]);
    await device.client.unsubscribeAsync("lamp");
  });
}

Deno.test("a session of MQTT 3.1 resumes without a flag in the CONNACK", async () => {
  await using served = await serveMemory();
  using away = await PacketClient.connect(served.url, { ...VERSION, clean: false });
  await away.subscribe("lamp");
  await away.disconnect();
  await served.bus.publish("lamp", "on");
  using back = await PacketClient.connect(served.url, { ...VERSION, clean: false });
  assert.deepEqual([back.isSessionPresent, await back.texts(1)], [false, ["on"]]);
});

Deno.test("a client of MQTT 3.1 needs an identifier", async () => {
  await using served = await serveMemory({ log() {} });
  using client = await open(served.url, Uint8Array.of(0x10, 14, 0, 6, ...Buffer.from("MQIsdp"), 3, 2, 0, 0, 0, 0));
  assert.deepEqual(await ending(client), [0x20, 2, 0, 2]);
});

Deno.test("a client of MQTT 3.1 may mark a SUBSCRIBE as repeated", async () => {
  await using served = await serveMemory();
  const subscribe = Uint8Array.of(0x8a, 6, 0, 1, 0, 1, 97, 1);
  using client = await open(served.url, mqtt.generate({ cmd: "connect", ...VERSION }), subscribe);
  assert.deepEqual(await read(client, 9), [0x20, 2, 0, 0, 0x90, 3, 0, 1, 1]);
});

Deno.test("a forbidden filter or message of MQTT 3.1 is acknowledged and logged, and has no effect", async () => {
  const logged: string[] = [];
  const tokens = await Tokens.parse("s3cret sensor pub=home.> sub=home.>");
  await using served = await serveMemory({ tokens, log: (line) => void logged.push(line) });
  using client = await PacketClient.connect(served.url, { ...VERSION, username: "a", password: Buffer.from("s3cret") });
  for (const filter of ["away/#", "home/#"]) assert.equal(await client.subscribe(filter, { qos: 1 }), 1);
  await served.bus.publish("away.door", "secret");
  await client.publish("away/door", "forbidden");
  await client.publish("home/door", "open");
  assert.deepEqual(await client.texts(1), ["open"]);
  assert.match(logged.join("\n"), /^refused a subscription .*"away\/#"\ndropped a message on "away\/door"/);
});

Deno.test("the server disconnects a client of MQTT 3.1 whose filter exceeds a limit", async () => {
  await using served = await serveMemory({ maxSubscriptions: 1, log() {} });
  using client = await PacketClient.connect(served.url, VERSION);
  await client.subscribe("a");
  await assert.rejects(client.subscribe("b"), /closed the connection before a suback/);
});

/** User properties keep their order. The tests use bytes, since the objects of `mqtt-packet` have no such order. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import mqtt from "mqtt-packet";
import { open, read } from "./raw_client.ts";
import { serveDirectory } from "./served_directory.ts";

/** Returns a short PUBLISH on the topic `a` with QoS 0. */
function encodePublish(properties: readonly string[]): number[] {
  const encodeText = (text: string) => [0, text.length, ...Buffer.from(text)];
  const bytes = properties.flatMap((property) => [0x26, ...property.split(":").flatMap(encodeText)]);
  return [0x30, bytes.length + 4, ...encodeText("a"), bytes.length, ...bytes];
}

async function connectSubscriber(url: string): Promise<Deno.Conn> {
  const connect = mqtt.generate({ cmd: "connect", clientId: "a", protocolVersion: 5 });
  const client = await open(url, connect, Uint8Array.of(0x82, 7, 0, 1, 0, 0, 1, 97, 0));
  const [, connackBytes] = await read(client, 2);
  const subackBytes = 6;
  await read(client, connackBytes + subackBytes);
  return client;
}

Deno.test("user properties arrive in their order, also with repeated and numeric names", async () => {
  await using served = await serveDirectory();
  using client = await connectSubscriber(served.url);
  const lists = ["z:1 a:2", "unit:C value:21 unit:hPa value:990", "20:a 3:b", "b:1 7:2", "__proto__:1 A:\x7f a:"];
  // As headers, these would be fields of the message, or be refused by NATS.
  lists.push("reply-to:a/b", "Content-Type:x", "correlation-data:AA==", "retain:true", "nats-x:1");
  for (const list of lists) {
    const packet = encodePublish(list.split(" "));
    await client.write(Uint8Array.from(packet));
    assert.deepEqual(await read(client, packet.length), packet, list);
  }
});

Deno.test("a stored event may have its user properties as a JSON object", async () => {
  await using served = await serveDirectory();
  using client = await connectSubscriber(served.url);
  const headers = { "room": "hall", "tag": "1, 2", "mqtt-user-properties": '{"Room":"hall","tag":["1","2"]}' };
  await served.bus.publish("a", "", { headers });
  const packet = encodePublish(["Room:hall", "tag:1", "tag:2"]);
  assert.deepEqual(await read(client, packet.length), packet);
});

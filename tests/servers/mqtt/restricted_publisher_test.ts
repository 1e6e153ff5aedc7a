/** The messages of a restricted token keep their order, and its answers come to its inbox. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import mqtt from "mqtt-packet";
import { Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { MemoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { reply } from "../../../mod.ts";
import { take, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { TestClient } from "./mqtt_client.ts";
import { open } from "./raw_client.ts";

Deno.test("the will of a restricted client comes after all its messages", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(directory.path);
  await using served = await serveMqtt(bus, { port: 0, tokens: await Tokens.parse("lamp lamp pub=state") });
  await using events = bus.subscribe("state");
  await events.ready;
  const texts = Array.from({ length: 200 }, (_, index) => `${index}`);
  const will = { topic: "state", payload: "offline" };
  using connection = await open(
    served.url,
    mqtt.generate({ cmd: "connect", clientId: "lamp", username: "x", password: Buffer.from("lamp"), will }),
    ...texts.map((payload) =>
      mqtt.generate({ cmd: "publish", topic: "state", payload, qos: 0, dup: false, retain: false })
    ),
  );
  await connection.closeWrite();
  assert.deepEqual(await takeTexts(events, 201), [...texts, "offline"]);
});

Deno.test("an MQTT client gets an answer under its response information", async () => {
  await using bus = new MemoryBus();
  await using requests = bus.subscribe("double");
  await using server = await serveMqtt(bus, { port: 0, tokens: await Tokens.parse("s3cret ann pub=double") });
  const properties = { requestResponseInformation: true };
  await using ann = await TestClient.connect(server.url, {
    protocolVersion: 5,
    username: "any",
    password: "s3cret",
    properties,
  });
  const responseTopic = `${ann.responseInformation}/1`;
  await ann.client.subscribeAsync(`${ann.responseInformation}/#`);
  await ann.client.publishAsync("double", "21", { qos: 1, properties: { responseTopic } });
  await reply(bus, (await take(requests, 1))[0], "42");
  assert.deepEqual(await ann.take(1), [`${responseTopic} 42`]);
});

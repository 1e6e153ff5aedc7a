/** A restricted token over MQTT: its limits, the order of its messages, and the inbox for its answers. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import mqtt from "mqtt-packet";
import { ClientLimiter, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { MemoryBus, openRawBus } from "../../../lib/backends/mod.ts";
import { reply } from "../../../mod.ts";
import { take, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { FewFiltersLimiter, USER_FILTERS } from "../shared/few_filters.ts";
import { TestClient } from "./mqtt_client.ts";
import { PacketClient } from "./packet_client.ts";
import { open } from "./raw_client.ts";
import { serveMemory } from "./served_directory.ts";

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

Deno.test("the server refuses a connection beyond the limit of its user", async () => {
  const tokens = await Tokens.parse("lamp lamp pub=state\ndoor door pub=state");
  await using served = await serveMemory({ tokens, limiter: new ClientLimiter({ connections: 1 }), log() {} });
  const connect = (token: string) => PacketClient.connect(served.url, { username: "x", password: Buffer.from(token) });
  using _lamp = await connect("lamp");
  using _door = await connect("door");
  await assert.rejects(connect("lamp"), { actual: 0x97 });
});

Deno.test("the connections of a user share one quota of filters", async () => {
  const tokens = await Tokens.parse("lamp lamp sub=>\ndoor door sub=>");
  await using served = await serveMemory({ tokens, limiter: new FewFiltersLimiter(), log() {} });
  using clients = new DisposableStack();
  const answers = [];
  for (const token of ["lamp", "door", "lamp"]) {
    const client = clients.use(await PacketClient.connect(served.url, { username: "x", password: Buffer.from(token) }));
    await client.send({
      cmd: "subscribe",
      messageId: 1,
      subscriptions: USER_FILTERS.map((topic) => ({ topic, qos: 0 })),
    });
    answers.push((await client.next("suback")).granted.at(-1));
  }
  assert.deepEqual(answers, [0, 0, 0x97]);
});

Deno.test("No Local hides nothing from another user who has the same client identifier", async () => {
  await using served = await serveMemory({ tokens: await Tokens.parse("one ann sub=a pub=a\ntwo bob sub=a pub=a") });
  const connect = (token: string) =>
    PacketClient.connect(served.url, { clientId: "bridge", username: "u", password: Buffer.from(token) });
  using ann = await connect("one");
  using bob = await connect("two");
  for (const client of [ann, bob]) await client.subscribe("a", { nl: true });
  await ann.publish("a", "from ann");
  await bob.publish("a", "from bob");
  assert.deepEqual([await ann.texts(1), await bob.texts(1)], [["from bob"], ["from ann"]]);
});

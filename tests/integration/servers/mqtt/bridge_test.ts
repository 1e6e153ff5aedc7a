/** A real mosquitto, with the bridge of docs/mqtt.md. */
import assert from "node:assert/strict";
import { Tokens } from "../../../../lib/servers/mqtt/mod.ts";
import { ROOT } from "../../../../tools/release/program.ts";
import { PacketClient } from "../../../servers/mqtt/packet_client.ts";
import { serveDirectory } from "../../../servers/mqtt/served_directory.ts";
import { within } from "../../../support/deadline.ts";
import { takeTexts } from "../../../support/reading.ts";
import { startMosquitto } from "../../docs/mosquitto.ts";

const [BRIDGE] = /^connection ollie\n[^`]*(?=\n```)/m.exec(
  Deno.readTextFileSync(new URL("docs/mqtt.md", ROOT)),
) ?? assert.fail("the page has no bridge");

/** Returns the topics of the retained messages of a broker. */
async function retainedTopics(url: string): Promise<string[]> {
  using client = await PacketClient.connect(url);
  await client.subscribe("+");
  await client.publish("end", "x");
  const topics = [];
  for (let message; (message = await client.next("publish")).topic !== "end";) {
    if (message.retain) topics.push(message.topic);
  }
  return topics.sort();
}

const SETTINGS = { "default settings": "", "quality 2": " 2", "version 5": " 1\nbridge_protocol_version mqttv50" };

for (const [name, settings] of Object.entries(SETTINGS)) {
  Deno.test(`a bridge of mosquitto with ${name} carries each message once, in both directions`, async () => {
    await using served = await serveDirectory();
    await served.bus.publish("before", "retained before", { headers: { retain: "true" } });
    await using events = served.bus.subscribe(["there", "here"]);
    await events.ready;
    await using broker = await startMosquitto(BRIDGE.replace("1883", served.port) + settings);
    const url = `mqtt://127.0.0.1:${broker.port}`;
    using remote = await PacketClient.connect(url);
    await remote.subscribe("#", { qos: 0 });
    assert.deepEqual(await remote.texts(1), ["retained before"]);

    // An echo of a message would arrive before the next one from the same side.
    for (const text of ["1", "2", "3"]) {
      const retain = text === "2";
      await remote.publish("there", `there ${text}`, { qos: 2, retain });
      await remote.send({ cmd: "pubrel", messageId: remote.lastId, reasonCode: 0 });
      assert.deepEqual(await takeTexts(events, 1), [`there ${text}`]);
      await served.bus.publish("here", `here ${text}`, { headers: { "retain": `${retain}`, "mqtt-qos": "2" } });
      assert.deepEqual(await takeTexts(events, 1), [`here ${text}`]);
      assert.deepEqual(await remote.texts(2), [`there ${text}`, `here ${text}`]);
    }
    for (const side of [url, served.url]) assert.deepEqual(await retainedTopics(side), ["before", "here", "there"]);
  });
}

Deno.test("a bridge with a token brings the message that mosquitto has retained before, without an echo", async () => {
  const refused = Promise.withResolvers<string>();
  await using served = await serveDirectory({
    tokens: await Tokens.parse("0ther admin all\n"),
    onReport: refused.resolve,
  });
  await using events = served.bus.subscribe("there");
  await events.ready;
  const login = "\nremote_username bridge\nremote_password s3cret\nrestart_timeout 1";
  await using broker = await startMosquitto(BRIDGE.replace("1883", served.port) + login);
  assert.match(await within(refused.promise, "a refusal"), /does not know that password/);
  using remote = await PacketClient.connect(`mqtt://127.0.0.1:${broker.port}`);
  await remote.publish("there", "retained", { retain: true });
  await remote.subscribe("#", { qos: 0, rh: 2 });
  await served.changeTokens(await Tokens.parse("s3cret bridge pub=there pub=$SYS.> sub=>\n"));
  assert.deepEqual(await takeTexts(events, 1), ["retained"]);
  await served.bus.publish("here", "live");
  assert.deepEqual(await remote.texts(1), ["live"]);
  await remote.publish("there", "end");
  assert.deepEqual(await takeTexts(events, 1), ["end"]);
});

Deno.test("the bus learns from the will of a bridge that mosquitto has gone", async () => {
  await using served = await serveDirectory();
  await using states = served.bus.subscribe("$SYS.broker.connection.*.state");
  await states.ready;
  {
    await using _broker = await startMosquitto(BRIDGE.replace("1883", served.port));
    assert.deepEqual(await takeTexts(states, 1), ["1"]);
  }
  assert.deepEqual(await takeTexts(states, 1), ["0"]);
});

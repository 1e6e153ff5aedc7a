/** The messages of a restricted token wait for its window at the bus, and keep their order. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import mqtt from "mqtt-packet";
import { Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { openRawBus } from "../../../lib/backends/mod.ts";
import { takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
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

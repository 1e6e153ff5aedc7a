/** The MQTT sessions of a sample resume in this version, and a bus of an older format takes new ones. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/open_raw.ts";
import { FIRST_FORMAT, FORMAT } from "../../../../lib/backends/store/format.ts";
import { serveMqtt } from "../../../../lib/servers/mqtt/mod.ts";
import { DURABLE, PacketClient } from "../../../servers/mqtt/packet_client.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { rewindClock, STORES, unpackSample } from "./sample.ts";

const FIRST_FORMAT_WITH_SESSIONS = 9;

for (const store of STORES) {
  for (let format = FIRST_FORMAT; format < FIRST_FORMAT_WITH_SESSIONS; format++) {
    Deno.test(`a ${store} of format ${format} stores a session through a restart`, async () => {
      using directory = temporaryDirectory();
      const { address } = unpackSample(format, store, directory.path);
      {
        await using bus = await openRawBus(address, { log() {} });
        await using served = await serveMqtt(bus, { port: 0 });
        using client = await PacketClient.connect(served.url, DURABLE);
        await client.subscribe("color");
      }
      await using bus = await openRawBus(address);
      await bus.publish("color", "green");
      await using served = await serveMqtt(bus, { port: 0 });
      using client = await PacketClient.connect(served.url, DURABLE);
      assert.deepEqual(await client.texts(1), ["green"]);
    });
  }

  for (let format = FIRST_FORMAT_WITH_SESSIONS; format <= FORMAT; format++) {
    Deno.test(`a session in a ${store} of format ${format} gets its missed and its shared message`, async () => {
      using directory = temporaryDirectory();
      await using bus = await openRawBus(unpackSample(format, store, directory.path).address, { log() {} });
      await using served = await serveMqtt(bus, { port: 0 });
      using client = await PacketClient.connect(served.url, { ...DURABLE, clientId: "porch" });
      assert.deepEqual((await client.texts(2)).sort(), ["cancelled", "waiting"]);
    });

    Deno.test(`a will in a ${store} of format ${format} waits, and is published when its session ends`, async () => {
      using directory = temporaryDirectory();
      const { address } = unpackSample(format, store, directory.path);
      using _clock = rewindClock(directory.path);
      await using bus = await openRawBus(address, { log() {} });
      await using served = await serveMqtt(bus, { port: 0 });
      using watcher = await PacketClient.connect(served.url);
      await watcher.subscribe("status");
      using _client = await PacketClient.connect(served.url, { clientId: "porch" });
      assert.deepEqual(await watcher.texts(1), ["gone"]);
    });
  }
}

/** A session has one ordered feed on NATS and Redis, too, and outlasts an outage of the server. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { serveMqtt } from "../../../../lib/servers/mqtt/mod.ts";
import { testFeeds } from "../../../servers/mqtt/feed_suite.ts";
import { DURABLE, PacketClient } from "../../../servers/mqtt/packet_client.ts";
import { NatsServer } from "../../backends/nats/nats_server.ts";
import { TestRedis } from "../../backends/redis/redis_server.ts";

const STORES = {
  "NATS": () => NatsServer.start({ jetStream: true }),
  "a Redis stream": () => TestRedis.start(["--appendonly", "yes", "--appendfsync", "always"]),
};

testFeeds("Redis channels", async (resources) => openRawBus(resources.use(await TestRedis.start()).url("")));

for (const [name, start] of Object.entries(STORES)) {
  testFeeds(name, async (resources) => openRawBus(resources.use(await start()).url()));

  Deno.test(`MQTT clients miss nothing when the server of ${name} restarts`, async () => {
    await using server = await start();
    await using bus = await openRawBus(server.url());
    await using served = await serveMqtt(bus, { port: 0 });
    using online = await PacketClient.connect(served.url);
    using away = await PacketClient.connect(served.url, DURABLE);
    for (const client of [online, away]) for (const filter of ["a", "b"]) await client.subscribe(filter, { rh: 2 });
    await away.disconnect();
    await bus.publish("b", "1");
    await server.restart();
    await using publisher = await openRawBus(server.url());
    await publisher.publish("a", "2");
    await publisher.publish("b", "3");
    assert.deepEqual(await online.texts(3), [..."123"]);
    using back = await PacketClient.connect(served.url, DURABLE);
    assert.deepEqual(await back.texts(3), [..."123"]);
  });
}

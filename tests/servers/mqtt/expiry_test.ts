/** A message with an expiry of 0 is only for the subscribers that are connected. */
import assert from "node:assert/strict";
import { awaitReady, takeTexts } from "../../support/reading.ts";
import { DURABLE, PacketClient } from "./packet_client.ts";
import { serveDirectory, serveMemory } from "./served_directory.ts";

const NOW_OR_NEVER = { properties: { messageExpiryInterval: 0 } };

for (const [store, serve] of [["a directory", serveDirectory], ["memory", serveMemory]] as const) {
  Deno.test(`a message with an expiry of 0 reaches the connected subscribers of ${store}`, async () => {
    await using served = await serve();
    await using events = await awaitReady(served.bus.subscribe("bell"));
    using client = await PacketClient.connect(served.url);
    await client.subscribe("bell");
    await client.publish("bell", "zero", NOW_OR_NEVER);
    await client.publish("bell", "later");
    const { payload, qos, properties } = await client.next("publish");
    assert.deepEqual([`${payload}`, qos, properties], ["zero", 1, NOW_OR_NEVER.properties]);
    assert.deepEqual(await takeTexts(events, 1), ["zero"]);
  });

  Deno.test(`a message with an expiry of 0 is neither retained nor kept for a session on ${store}`, async () => {
    await using served = await serve();
    using away = await PacketClient.connect(served.url, DURABLE);
    await away.subscribe("bell");
    await away.disconnect();
    using witness = await PacketClient.connect(served.url);
    await witness.subscribe("bell");
    await witness.publish("bell", "old", { retain: true });
    await witness.publish("bell", "zero", { ...NOW_OR_NEVER, retain: true });
    await witness.publish("bell", "later");
    assert.deepEqual(await witness.texts(3), ["old", "zero", "later"]);
    using back = await PacketClient.connect(served.url, DURABLE);
    assert.deepEqual(await back.texts(2), ["old", "later"]);
    using newcomer = await PacketClient.connect(served.url);
    await newcomer.subscribe("bell");
    await newcomer.publish("bell", "live");
    assert.deepEqual(await newcomer.texts(1), ["live"]);
  });
}

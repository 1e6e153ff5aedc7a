/** A page from NATS or Redis is bounded in bytes, also where long events follow short ones. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../lib/backends/open_raw.ts";
import { measuredBy } from "../../support/garbage.ts";
import { NatsServer } from "./nats/nats_server.ts";
import { TestRedis } from "./redis/redis_server.ts";

const SHORT_COUNT = 200;
const LONG_COUNT = 60;
const STORES = { NATS: () => NatsServer.start({ jetStream: true }), Redis: () => TestRedis.start() };

/** Publishes a retained event on each of many topics, and returns the topics. */
async function fill(address: string, longBytes: number): Promise<string[]> {
  await using bus = await openRawBus(address);
  const topics = Array.from({ length: SHORT_COUNT + LONG_COUNT }, (_, i) => `cam.${i}`);
  for (const [i, topic] of topics.entries()) {
    await bus.publish(topic, "x".repeat(i < SHORT_COUNT ? 1 : longBytes), { headers: { retain: "true" } });
  }
  return topics;
}

for (const [name, start] of Object.entries(STORES)) {
  for (const from of ["start", "latest", "retained"]) {
    Deno.test(`a reader that stalls in a replay from "${from}" on ${name} holds a few megabytes`, async () => {
      await using server = await start();
      await fill(server.url(), 900_000);
      const held = await measuredBy(`
        await import("@ollie/ollie/${name.toLowerCase()}");
        const { openBus } = await import("@ollie/ollie");
        await using bus = await openBus("${server.url()}");
        await bus.ping();
        const before = await heldBytes();
        const readers = Array.from({ length: 10 }, () => bus.subscribe("cam.>", { from: "${from}" }));
        for (const reader of readers) while ((await reader.next()).value.payload.length === 1);
        console.log(Math.max(0, Math.round((await heldBytes() - before) / readers.length)));`);
      assert(held < 5_000_000, `each holds ${held} bytes`);
    });
  }
}

for (const from of ["latest", "retained"] as const) {
  Deno.test(`40 readers from "${from}" get each event, and NATS does not cut off their connection`, async () => {
    await using server = await STORES.NATS();
    const topics = await fill(server.url(), 100_000);
    await using bus = await openRawBus(server.url());
    await Promise.all(Array.from({ length: 40 }, async () => {
      const received = await Array.fromAsync(bus.subscribe("cam.>", { from, until: "now" }), ({ topic }) => topic);
      assert.deepEqual(received, topics);
    }));
    const { slow_consumers } = await (await fetch(`${server.monitorUrl}/varz`)).json();
    assert.equal(slow_consumers, 0);
  });
}

/** The identity of a bus on NATS and on Redis. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { checkVia } from "../../../core/bus/via.ts";
import { take } from "../../../support/reading.ts";
import { NatsServer } from "../../backends/nats/nats_server.ts";
import { TestRedis } from "../../backends/redis/redis_server.ts";

Deno.test("a NATS bus has another identity with another prefix, and after its stream was created again", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  const options = { stream: "EVENTS" };
  const fetchIdentity = async (prefix: string, how: typeof options | Record<never, never> = options) => {
    await using bus = new NatsBus(server.url(prefix), how);
    return await bus.identity();
  };
  const first = await fetchIdentity("a");
  assert.equal(await fetchIdentity("a"), first);
  const others = [await fetchIdentity("b", {}), await fetchIdentity("a.b")];
  assert.equal(new Set([first, ...others]).size, 3);
  await using bus = new NatsBus(server.url("a"), options);
  await checkVia(bus);
  await server.administer(({ streams }) => streams.delete("EVENTS"));
  assert.notEqual(await fetchIdentity("a"), first);
});

Deno.test("a NATS stream recognizes a repeated event by its idempotency key, and sets the time of each event", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), { stream: "EVENTS" });
  const before = new Date().toISOString();
  const first = await bus.publish("n", "1", { key: "a/2026_\n\ud800é" });
  const again = await bus.publish("n", "1", { key: "a/2026_\n\ud800é" });
  const other = await bus.publish("n", "2", { key: "b" });
  assert.equal(again.id, first.id);
  await using events = bus.subscribe(">", { from: "start" });
  const told = await take(events, 2);
  assert.deepEqual(told.map(({ id }) => id), [first.id, other.id]);
  assert(told.every(({ time }) => time >= before && time <= new Date(Date.now() + 1000).toISOString()));
});

Deno.test("a Redis stream has the same identity for all clients, and after a restart", async () => {
  await using server = await TestRedis.start(["--appendfsync", "always"]);
  const fetchIdentity = async (key: string) => {
    await using bus = new RedisBus(server.url(key));
    return await bus.identity();
  };
  const first = await fetchIdentity("a");
  await server.kill();
  await server.restart();
  assert.equal(await fetchIdentity("a"), first);
  assert.equal(new Set([first, await fetchIdentity("b"), await fetchIdentity("")]).size, 3);
  await using bus = new RedisBus(server.url("a"));
  await checkVia(bus);
});

/** The readiness probe on a Redis server that answers PING but refuses events. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { freePort } from "../../../support/ports.ts";
import { TestRedis } from "./redis_server.ts";

async function checkOutage(begin: string, end: string, reason: RegExp): Promise<void> {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await bus.ping();
  await server.run(...begin.split(" "));
  await assert.rejects(bus.ping(), reason);
  await server.run(...end.split(" "));
  await bus.ping();
  assert.equal(Number(await server.run("DBSIZE")), 0);
}

Deno.test("ping fails while Redis refuses writes", async () => {
  // They run together, since a ping retries for some seconds.
  await Promise.all([
    checkOutage(`REPLICAOF 127.0.0.1 ${await freePort()}`, "REPLICAOF NO ONE", /it is a replica/),
    checkOutage("CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0", /NOREPLICAS/),
  ]);
});

Deno.test("ping names a key of the bus that has another type", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await bus.publish("a", "1");
  for (const key of ["ollie", "{ollie}:latest", "{ollie}:retained"]) {
    await server.run("SET", key, "text");
    await assert.rejects(bus.ping(), new RegExp(`the key "${key}"`));
    await server.run("DEL", key);
  }
});

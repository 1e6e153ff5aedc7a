/** A bus that is closed with a backlog, which its server takes longer to acknowledge than a silent one is awaited. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../lib/backends/nats/nats_bus.ts";
import { RedisBus } from "../../../lib/backends/redis/redis_bus.ts";
import { HubBus, MemoryBus, type RawBus } from "../../../lib/backends/mod.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { forwardSlowly } from "../../support/slow_link.ts";
import { NatsServer } from "./nats/nats_server.ts";
import { TestRedis } from "./redis/redis_server.ts";

/** The backlog takes at least six seconds. */
const EVENT_COUNT = 6000;
const BYTES_PER_MS = 200;

async function checkClose(port: number, open: (host: string) => RawBus | Promise<RawBus>): Promise<void> {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  forwardSlowly(listener, port, BYTES_PER_MS).catch(() => {});
  const bus = await open(`127.0.0.1:${listener.addr.port}`);
  const payload = "x".repeat(BYTES_PER_MS);
  const results = Promise.allSettled(Array.from({ length: EVENT_COUNT }, () => bus.publish("n", payload)));
  await bus.close();
  assert.equal((await results).find(({ status }) => status === "rejected"), undefined);
}

Deno.test("close() sends the whole backlog to a slow hub", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0 });
  await checkClose(Number(new URL(hub.url).port), (host) => new HubBus(`ws://${host}`));
});

Deno.test("close() sends the whole backlog to a slow NATS server", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await checkClose(server.port, (host) => NatsBus.open(`nats://${host}/app`, { stream: "APP" }));
});

Deno.test("close() sends the whole backlog to a slow Redis server", async () => {
  await using server = await TestRedis.start();
  await checkClose(server.port, (host) => new RedisBus(`redis://${host}/app`));
});

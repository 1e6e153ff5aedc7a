/** Delayed events on each backend, and through each server. */
import assert from "node:assert/strict";
import { DirectoryBus, prune } from "../../lib/backends/directory/mod.ts";
import { HubBus, serveHub } from "../../lib/hub/mod.ts";
import { type Bus, MemoryBus } from "../../mod.ts";
import { NatsBus } from "../../lib/backends/nats/mod.ts";
import { RedisBus } from "../../lib/backends/redis/mod.ts";
import { NinepBus, serveNinep } from "../../lib/ninep/mod.ts";
import { ignore as noNats, NatsServer } from "../nats/nats_server.ts";
import { ignore as noRedis, TestRedis } from "../redis/redis_server.ts";
import { temporaryDirectory } from "../temporary.ts";

const FAR = "2999-12-24T18:00:00.000000000Z";

/** Publishes an event on one bus, and expects it on another when it is due. */
async function checkDelay(publisher: Bus, subscriber: Bus): Promise<void> {
  await using events = subscriber.subscribe("n");
  await events.ready;
  await publisher.publish("n", "at once", { due: "2000-01-01T00:00Z" });
  assert.equal((await events.next()).value?.text(), "at once");
  const due = new Date(Date.now() + 30).toISOString();
  await publisher.publish("n", "later", { due, headers: { a: "b" }, via: ["0".repeat(32)] });
  const { value } = await events.next();
  assert.equal(value?.text(), "later");
  assert(value.time >= due.slice(0, -1));
  assert.deepEqual([value.headers, value.via], [{ a: "b" }, ["0".repeat(32)]]);
}

/** Delays events on a bus and on its servers, and cancels one. */
async function checkBus(bus: Bus): Promise<void> {
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using ninep = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
  await using hubClient = new HubBus(hub.url.replace("http", "ws"));
  await using ninepClient = new NinepBus(ninep.addresses[0]);
  for (const publisher of [bus, hubClient, ninepClient]) await checkDelay(publisher, bus);

  // The + of a time zone stands for a space here.
  const byHttp = await fetch(`${hub.url}/pub/n?due=${FAR.replace("Z", "+00:00")}`, { method: "POST", body: "1" });
  const { id, time } = await byHttp.json();
  assert.equal(time, FAR);
  assert.deepEqual(await bus.later?.list(), [{ id, time, topic: "n" }]);
  assert.deepEqual([await bus.later?.cancel(id), await bus.later?.cancel(id)], [true, false]);
  assert.deepEqual(await bus.later?.list(), []);
  const wrong = await fetch(`${hub.url}/pub/n?due=soon`, { method: "POST", body: "1" });
  assert.equal(await wrong.text(), 'due= takes a time, or a length of time such as 10m, not "soon"\n');
}

/**
 * Lists events in the order in which they are due. Events that are due at the same moment are in the order of
 * publication.
 */
async function checkOrder(bus: Bus): Promise<void> {
  const ids = [];
  for (let i = 0; i < 3; i++) ids.push((await bus.publish("n", `${i}`, { due: FAR })).id);
  const first = await bus.publish("a", "", { due: "2999-01-01T00:00Z" });
  assert.deepEqual((await bus.later?.list())?.map(({ id }) => id), [first.id, ...ids]);
}

Deno.test("a directory, a mem: bus, and their servers publish an event when it is due", async () => {
  using directory = temporaryDirectory();
  for (const bus of [new DirectoryBus(directory.path), new MemoryBus()]) {
    await using _bus = bus;
    await checkBus(bus);
  }
});

Deno.test("a Redis stream and its servers publish an event when it is due", { ignore: noRedis }, async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await checkBus(bus);
  await checkOrder(bus);
});

Deno.test("a JetStream stream and its servers publish an event when it is due", { ignore: noNats }, async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = new NatsBus(server.url(), { stream: "EVENTS", createStream: true });
  await checkBus(bus);
  await checkOrder(bus);
});

Deno.test("an event that cannot be delayed is refused", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using nats = new NatsBus("nats://127.0.0.1:1/app");
  await using redis = new RedisBus("redis://127.0.0.1:1");
  await using memory = new MemoryBus({ maxQueueBytes: 600 });
  await assert.rejects(bus.publish("n", "", { due: "soon" }), /cannot publish "n" later: "soon" is not a time/);
  await assert.rejects(bus.publish("n", "", { due: FAR, time: FAR }), /leave out one of due and time/);
  await assert.rejects(bus.publish("n", "", { due: FAR, deduplicationId: "1" }), /leave out the id or the due time/);
  await assert.rejects(nats.publish("n", "", { due: FAR }), /cannot publish "n" later: .* without a stream; name a/);
  await assert.rejects(
    redis.publish("n", "", { due: FAR }),
    /cannot publish "n" later: .* has only channels, .* name a/,
  );
  for (let i = 0; i < 2; i++) await memory.publish("n", "", { due: FAR });
  await assert.rejects(memory.publish("n", "", { due: FAR }), /2 events \(512 bytes\) wait already/);
});

Deno.test("delayed events are listed in the order in which they are due, and then in that of publication", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await checkOrder(bus);
  assert.equal((await prune(directory.path, { keep: 1 })).events, 0);
  assert.equal((await bus.later.list()).length, 4);
});

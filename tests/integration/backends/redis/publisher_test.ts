/** What a publisher on Redis promises while the server is away: a limit of bytes and of time, and a clear error. */
import assert from "node:assert/strict";
import { parseRedisAddress } from "../../../../lib/backends/redis/address.ts";
import { ChannelPublisher } from "../../../../lib/backends/redis/channels/publisher.ts";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { RedisServer } from "../../../../lib/backends/redis/redis_server.ts";
import { StreamKeys } from "../../../../lib/backends/redis/stream/keys.ts";
import { RedisPublisher } from "../../../../lib/backends/redis/stream/publisher.ts";
import { Topology } from "../../../../lib/backends/redis/topology.ts";
import { BusError } from "../../../../mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { startLossyProxy } from "../../../support/lossy_proxy.ts";
import { storedTexts, takeTexts } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";

const NOT_ACKNOWLEDGED = /has not acknowledged the event: .+; the server may or may not have received it/;

/** How long a publisher waits for an acknowledgement in these tests, in milliseconds. */
const PATIENCE_MS = 500;

const PUBLISHERS: Readonly<Record<string, (server: RedisServer) => ChannelPublisher | RedisPublisher>> = {
  channels: (server) => new ChannelPublisher(server, Infinity, PATIENCE_MS),
  "a stream": (server) => {
    const options = { maxBytes: Infinity, channels: false, retention: undefined, ackTimeoutMs: PATIENCE_MS };
    return new RedisPublisher(server, new StreamKeys("a"), options);
  },
};

for (const [name, open] of Object.entries(PUBLISHERS)) {
  Deno.test(`all events that wait too long for ${name} fail with the reason`, async () => {
    await using redis = await TestRedis.start();
    const server = new RedisServer(new Topology(parseRedisAddress(redis.url(""))));
    const publisher = open(server);
    // To connect may take longer than an event waits.
    const acknowledged = () => publisher.publish("n", Uint8Array.of(1)).then(() => true, () => false);
    await until("an acknowledgement", acknowledged);
    await redis.kill();
    // For a stream, these are twenty batches. If each waited for its own attempt to connect, they would take a minute.
    const published = Array.from({ length: 10_000 }, () => publisher.publish("n", Uint8Array.of(2)));
    const results = await within(Promise.allSettled(published), "the errors", 30_000);
    for (const result of results) {
      assert(result.status === "rejected" && result.reason instanceof BusError);
      assert.match(result.reason.message, NOT_ACKNOWLEDGED);
    }
    await redis.restart();
    await until("another acknowledgement", acknowledged);
    server.close();
  });
}

Deno.test("a publisher waits long enough for a server that takes no events", async () => {
  await using redis = await TestRedis.start();
  const server = new RedisServer(new Topology(parseRedisAddress(redis.url(""))));
  const publisher = PUBLISHERS["a stream"](server);
  await redis.run("CONFIG", "SET", "min-replicas-to-write", "1");
  // While other commands succeed, there is little time between the attempts.
  const pings = setInterval(() => server.runWithRetry((connection) => connection.send(["PING"])).catch(() => {}), 5);
  const waited: Promise<number>[] = [];
  for (let count = 0; count < 50; count++) {
    const began = performance.now();
    waited.push(publisher.publish("n", Uint8Array.of(2)).then(() => 0, () => performance.now() - began));
    await new Promise((resolve) => setTimeout(resolve, PATIENCE_MS / 20));
  }
  const shortest = Math.min(...await within(Promise.all(waited), "the errors"));
  clearInterval(pings);
  server.close();
  assert(shortest >= PATIENCE_MS, `an event failed after ${shortest} ms`);
});

for (const key of ["", "a"]) {
  const name = key === "" ? "channels" : "a stream";
  Deno.test(`the queue for ${name} is limited while Redis is away, and loses no event that it has accepted`, async () => {
    await using redis = await TestRedis.start();
    await using bus = new RedisBus(redis.url(key), { maxQueueBytes: 10_000 });
    await using subscriber = new RedisBus(redis.url(key));
    let gaps = 0;
    await using events = subscriber.subscribe("n", { onGap: () => gaps++ });
    await events.ready;
    await bus.publish("n", "first");
    assert.deepEqual(await takeTexts(events, 1), ["first"]);
    const next = takeTexts(events, 1);
    await redis.kill();
    const published = Array.from({ length: 20 }, (_, i) => bus.publish("n", `${i}`.padEnd(744)));
    const failed = Promise.allSettled(published.slice(10));
    for (const result of await within(failed, "the errors")) {
      assert(result.status === "rejected" && result.reason instanceof BusError);
      assert.match(result.reason.message, /the queue is full \(10 events, 10000 bytes unacknowledged\)/);
    }
    await redis.restart();
    await within(Promise.all(published.slice(0, 10)), "the acknowledgements");
    // Channels lose the events that are published before the gap is reported.
    if (key === "") await until("the gap", () => gaps === 1);
    await bus.publish("n", "last");
    const texts = await next;
    while (texts.at(-1) !== "last") texts.push(...await takeTexts(events, 1));
    if (key !== "") assert.deepEqual(texts.map((text) => text?.trim()), [..."0123456789", "last"]);
  });
}

Deno.test("events for channels still arrive when their bus is closed right away", async () => {
  await using redis = await TestRedis.start();
  await using subscriber = new RedisBus(redis.url(""));
  await using events = subscriber.subscribe("n");
  await events.ready;
  const bus = new RedisBus(redis.url(""));
  const published = ["1", "2", "3"].map((text) => bus.publish("n", text));
  await bus.close();
  await Promise.all(published);
  assert.deepEqual(await takeTexts(events, 3), ["1", "2", "3"]);
});

Deno.test("an error of Redis after a lost reply is an unknown outcome", async () => {
  await using redis = await TestRedis.start();
  using proxy = await startLossyProxy(redis.port);
  await using bus = new RedisBus(`redis://127.0.0.1:${proxy.port}/a`);
  await bus.publish("n", "1");
  proxy.loseAnswer(() => redis.run("ACL", "SETUSER", "default", "-eval"));
  await assert.rejects(bus.publish("n", "2"), { code: "unknown-outcome" });
  await assert.rejects(bus.publish("n", "3"), { code: "forbidden" });
  await redis.run("ACL", "SETUSER", "default", "+eval");
  assert.deepEqual(await storedTexts(bus), ["1", "2"]);
});

Deno.test("a publisher does not send a chained event after an earlier one has failed", async () => {
  await using redis = await TestRedis.start();
  await redis.run("ACL", "SETUSER", "default", "resetchannels");
  const server = new RedisServer(new Topology(parseRedisAddress(redis.url(""))));
  const options = { maxBytes: Infinity, channels: true, retention: undefined };
  const publisher = new RedisPublisher(server, new StreamKeys("a"), options);
  // The second event is too long for the first batch.
  const published = [1, 1024 * 1024].map((size) => publisher.publish("n", new Uint8Array(size), { isChained: true }));
  await Promise.all(published.map((result) => assert.rejects(result, /does not allow the channel/)));
  await publisher.close();
  server.close();
  assert.equal(await redis.run("XLEN", "a"), "1");
});

Deno.test("a stream remembers each idempotency key of a batch for its own window", async () => {
  await using redis = await TestRedis.start();
  await using bus = new RedisBus(redis.url("a"), { channels: true });
  const days = { key: "long", keyForMs: 4 * 86_400_000 };
  const all = [days, {}, { key: "short" }, days, { headers: { a: "b" } }];
  await Promise.all(all.map((options, at) => bus.publish("n", `${at}`, options)));
  assert.deepEqual(await takeTexts(bus.subscribe("n", { from: "start" }), 4), ["0", "1", "2", "4"]);
  const [short, long, ...others] = (await Promise.all((await listReceipts(redis)).map((key) => redis.run("TTL", key))))
    .map(Number).sort((a, b) => a - b);
  assert(short > 60 && short <= 250, `${short}`);
  assert(long > 95 * 3600 && long < 193 * 3600, `${long}`);
  assert.deepEqual(others, []);
});

Deno.test("a stream keeps a key with any other time in a key of Redis, which expires then", async () => {
  await using redis = await TestRedis.start();
  await using bus = new RedisBus(redis.url("a"));
  const first = await bus.publish("n", "", { key: "k", keyForMs: 3_600_000 });
  assert.deepEqual(await bus.publish("n", "", { key: "k" }), { ...first, duplicate: true });
  const [receipt, ...others] = await listReceipts(redis);
  const seconds = Number(await redis.run("TTL", receipt));
  assert(seconds > 3000 && seconds <= 3600, `${seconds}`);
  assert.deepEqual(others, []);
});

/** Returns the keys with the receipts of the stream `a`. */
async function listReceipts(redis: TestRedis): Promise<string[]> {
  const script = "return table.concat(redis.call('KEYS', ARGV[1]), ',')";
  return String(await redis.run("EVAL", script, "0", `${new StreamKeys("a").deduplicationPrefix}*`)).split(",");
}

Deno.test("a long idempotency key or producer takes less than 100 bytes, and is recognized", async () => {
  await using redis = await TestRedis.start();
  await using bus = new RedisBus(redis.url("a"), { retention: { keep: 1 } });
  const ids = Array.from({ length: 1000 }, (_, at) => `${at}`.padStart(1000, "0"));
  const options = ids.flatMap((id) => [{ key: id }, { producer: { id, sequence: 0, oldest: 0 } }]);
  const publishAll = () => Promise.all(options.map(async (options) => (await bus.publish("n", "", options)).id));
  const first = await publishAll();
  assert.equal(new Set(first).size, options.length);
  assert.deepEqual(await publishAll(), first);
  const sizes = await Promise.all((await listReceipts(redis)).map((key) => redis.run("MEMORY", "USAGE", key)));
  assert(sizes.map(Number).reduce((sum, size) => sum + size) < 100 * options.length);
});

Deno.test("a receipt counts in the next period, and an idempotency key only within its window", async () => {
  await using redis = await TestRedis.start();
  await using bus = new RedisBus(redis.url("a"));
  const options = [{ key: "k" }, { producer: { id: "p", sequence: 0, oldest: 0 } }];
  const publishAll = () => Promise.all(options.map(async (options) => (await bus.publish("n", "", options)).id));
  const first = await publishAll();
  for (const key of await listReceipts(redis)) {
    await redis.run("RENAME", key, key.replace(/:([01]):/, (_, set) => `:${1 - Number(set)}:`));
  }
  assert.deepEqual(await publishAll(), first);

  const [hash] = (await listReceipts(redis)).filter((key) => key.includes(":120:"));
  const backdate = "redis.call('HSET', KEYS[1], redis.call('HKEYS', KEYS[1])[1], ARGV[1])";
  await redis.run("EVAL", backdate, "1", hash, `${Date.now() - 125_000}-0`);
  assert.equal((await bus.publish("n", "", options[0])).duplicate, undefined);
});

Deno.test("a stream refuses a retry whose receipt may have expired", async () => {
  await using redis = await TestRedis.start();
  await using bus = new RedisBus(redis.url("a"));
  const producer = { id: "p", sequence: 0, oldest: 0, firstSentAt: Date.now() - 3_600_000 };
  await assert.rejects(() => bus.publish("n", "", { producer }), { code: "unknown-outcome" });
  assert.deepEqual(await storedTexts(bus), []);
});

Deno.test("a user who may not expire receipts stores no event", async () => {
  await using redis = await TestRedis.start();
  await redis.run("ACL", "SETUSER", "default", "-expire");
  await using bus = new RedisBus(redis.url("a"));
  await assert.rejects(bus.publish("n", "", { key: "k" }), /does not permit this user/);
  assert.equal(Number(await redis.run("XLEN", "a")), 0);
});

/** The format of a Redis stream: its layout, and the refusal of other formats. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { takeTexts } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";

// A change that fails this test needs a new FORMAT.
Deno.test("a Redis stream of format 2 has these keys and fields", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const read = async (...command: string[]) => (await server.run(...command)).split("\n");
  const [via, time] = ["a".repeat(32), "2026-05-08T12:34:56.000000000Z"];
  const producer = { id: "p", sequence: 7, oldest: 7 };
  const { id } = await bus.publish("a:1", "x", { key: "k", producer, headers: { "retain": "true" }, via: [via], time });
  assert.deepEqual([await bus.identity()], await read("GET", "{ollie}:identity"));
  const keys = (await read("KEYS", "*")).sort();
  assert.deepEqual(keys.map((key) => key.replace(/:[01]:/, ":PERIOD:").replace(/[\da-f-]{36}$/, "UUID")), [
    "ollie",
    "{ollie}:format",
    "{ollie}:identity",
    "{ollie}:latest",
    "{ollie}:name:120:PERIOD:49",
    "{ollie}:name:3600:PERIOD:61",
    "{ollie}:publisher:UUID",
    "{ollie}:retained",
  ]);
  const fields = ["topic", "a:1", "payload", "x", "headers", '{"retain":"true"}', "via", via, "original_time", time];
  assert.deepEqual(await read("XRANGE", "ollie", "-", "+"), [id, ...fields]);
  assert.deepEqual(await read("GET", "{ollie}:format"), ["2"]);
  assert.deepEqual(await read("HGETALL", "{ollie}:latest"), ["a:1", id, "", "1"]);
  assert.deepEqual(await read("HGETALL", keys[4]), ["c46d72b20544bf814567", id]);
  assert.deepEqual(await read("HGETALL", keys[5]), ["47abe95e9fddda955e72", `7 ${id}`]);
  assert.deepEqual(await read("GET", keys[6]), [`1 ${id}`]);
  const unpack = "return cmsgpack.unpack(redis.call('HGET', KEYS[1], 'a:1'))";
  assert.deepEqual(await read("EVAL", unpack, "1", "{ollie}:retained"), [id, ...fields]);
});

Deno.test("new and running buses refuse a Redis stream of another format, and leave it unchanged", async () => {
  await using server = await TestRedis.start(["--enable-debug-command", "yes"]);
  await using running = new RedisBus(server.url(), { retention: { keep: 1 } });
  await running.publish("a", "1");
  await server.run("SET", "{ollie}:format", "3");
  await server.run("XADD", "ollie", "*", "topic", "a", "payload", "2");
  const digest = await server.run("DEBUG", "DIGEST");
  const message = /it has format 3, and this Ollie knows format 2; upgrade Ollie$/;
  const refusal = { code: "unsupported", message };
  await using fresh = new RedisBus(server.url());
  for (const bus of [running, fresh]) {
    // So many events make a removal due.
    await Promise.all(Array.from({ length: 100 }, () => assert.rejects(bus.publish("a", "3"), refusal)));
    await assert.rejects(bus.ping(), refusal);
  }
  await assert.rejects(fresh.identity(), refusal);
  await assert.rejects(fresh.subscribe("a").ready, refusal);
  assert.equal(await server.run("DEBUG", "DIGEST"), digest);
  await server.run("SET", "{ollie}:format", "2");
  await fresh.publish("a", "4");
});

Deno.test("a running bus records the format again in a stream that another program creates after a flush", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await bus.publish("a", "lost");
  await server.run("FLUSHALL");
  await server.run("XADD", "ollie", "*", "topic", "a", "payload", "1");
  await bus.publish("a", "2");
  assert.equal(await server.run("GET", "{ollie}:format"), "2");
});

Deno.test("a Redis user who may not read the format can subscribe", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await bus.publish("a", "1");
  await server.run("ACL", "SETUSER", "me", "on", ">x", "~*", "+@read", "+@connection", "+eval", "-get");
  await using reader = new RedisBus(server.url("ollie", "me:x@"));
  await reader.ping();
  assert.deepEqual(await takeTexts(reader.subscribe("a", { from: "start" }), 1), ["1"]);
});

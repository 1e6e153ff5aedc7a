/** The rights that docs/stores/redis.md lists suffice for every method of a bus, and for nothing else. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { take, takeTexts } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";

const DOCUMENT = Deno.readTextFileSync(new URL("../../../../docs/stores/redis.md", import.meta.url));
const [, RIGHTS = ""] = /^echo "(ACL SETUSER .*)"/m.exec(DOCUMENT) ?? [];

Deno.test("a user with the documented rights can use one bus, and no other", async () => {
  await using server = await TestRedis.start();
  assert.equal(await server.run(...RIGHTS.split(" ")), "OK");
  const login = "ollie:secret@";
  await using bus = new RedisBus(server.url("app", login), { retention: { keep: 2 }, channels: true });
  await bus.identity();
  for (const payload of ["1", "2", "3"]) await bus.publish("n", payload, { key: payload });
  for (const from of ["latest", { last: 1 }] as const) {
    assert.deepEqual(await takeTexts(bus.subscribe("n", { from }), 1), ["3"]);
  }
  await using channels = new RedisBus(server.url("", login));
  await using events = channels.subscribe("n");
  await events.ready;
  await channels.identity();
  await bus.publish("n", "4");
  assert.deepEqual(await takeTexts(events, 1), ["4"]);
  await using other = new RedisBus(server.url("other", login));
  await assert.rejects(other.publish("n", "1"), /does not permit this user/);
});

Deno.test("an event whose channel the ACL refuses is stored once, and others are published", async () => {
  await using server = await TestRedis.start();
  await server.run(...RIGHTS.replace("&*", "&fine").split(" "));
  await using bus = new RedisBus(server.url("app", "ollie:secret@"), { channels: true });
  const [first, second, third] = await Promise.allSettled(["fine", "odd", "fine"].map((n) => bus.publish(n, "")));
  assert.deepEqual([first.status, third.status], ["fulfilled", "fulfilled"]);
  assert(second.status === "rejected");
  assert.match(second.reason.message, /has stored the event, but the ACL .* the channel "odd"; add the right "&odd"$/);
  assert.equal(await server.run("XLEN", "app"), "3");
});

Deno.test("a user with the documented rights to channels can use these, and no others", async () => {
  await using server = await TestRedis.start();
  const [, rights = ""] = /^echo "(ACL SETUSER sensors .*)"/m.exec(DOCUMENT) ?? [];
  assert.equal(await server.run(...rights.split(" ")), "OK");
  await using bus = new RedisBus(server.url("", "sensors:secret@"));
  await bus.identity();
  await using events = bus.subscribe(["color", "sensor.>", "sensor.1"]);
  await events.ready;
  for (const topic of ["color", "sensor.1", "sensor.1.state"]) await bus.publish(topic, topic);
  assert.deepEqual(await takeTexts(events, 3), ["color", "sensor.1", "sensor.1.state"]);
  await assert.rejects(bus.subscribe("sensor.*.state").ready, /add the rights \+@pubsub and "&sensor\.\*\.state"$/);
  await assert.rejects(bus.publish("shape", "round"), /does not permit this user/);
});

Deno.test("a subscription that the ACL refuses receives nothing, and the next one asks again", async () => {
  await using server = await TestRedis.start();
  // The bus subscribes to at most 20 patterns. For a further filter, it asks for all channels.
  const filters = Array.from({ length: 20 }, (_, i) => `${i}.*`);
  await server.run("ACL", "SETUSER", "me", "on", ">x", "+@all", "&color", ...filters.map((filter) => `&${filter}`));
  await using bus = new RedisBus(server.url("", "me:x@"));
  await using steady = bus.subscribe(filters);
  await steady.ready;
  const refused = bus.subscribe(["color", "20.*"]);
  await assert.rejects(refused.ready, /add the rights/);
  await server.run("PUBLISH", "color", "red");
  await bus.publish("0.a", "1");
  await take(steady, 1);
  await assert.rejects(refused.next(), /add the rights/);
  await server.run("ACL", "SETUSER", "me", "allchannels");
  await using allowed = bus.subscribe("20.*");
  await allowed.ready;
  await bus.publish("20.a", "2");
  assert.deepEqual(await takeTexts(allowed, 1), ["2"]);
});

Deno.test("a selection fails to begin if Redis no longer accepts the login", async () => {
  await using server = await TestRedis.start();
  await server.run("ACL", "SETUSER", "me", "on", ">x", "+@all", "allchannels");
  await using bus = new RedisBus(server.url("", "me:x@"));
  await bus.identity();
  await server.run("ACL", "SETUSER", "me", "resetpass", ">y");
  await assert.rejects(async () => await bus.select().ready, /refuses this login/);
});

/** Behaviour of a Redis bus that other buses do not have. */
import assert from "node:assert/strict";
import { Redis } from "ioredis";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { HubBus } from "../../../../lib/backends/mod.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { until } from "../../../support/deadline.ts";
import { take, takeTexts } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";

Deno.test("a bus that is closed at once still publishes", async () => {
  await using server = await TestRedis.start();
  for (const count of [1, 2000]) {
    const bus = new RedisBus(server.url(`n${count}`));
    const published = Promise.all(Array.from({ length: count }, (_, at) => bus.publish("n", `${at}`)));
    await bus.close();
    assert.equal(new Set((await published).map(({ id }) => id)).size, count);
    assert.equal(await server.run("XLEN", `n${count}`), `${count}`);
  }
  // The publishers have closed their connections.
  assert.equal(await server.run("KEYS", "*publisher*"), "");
});

Deno.test("an entry of another program is an event if it has a topic", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await using events = bus.subscribe(">");
  await events.ready;
  await server.run("XADD", "ollie", "*", "temperature", "21");
  await server.run("XADD", "ollie", "*", "topic", "a", "payload", "x", "headers", '{"content-type":"text/plain"}');
  await server.run("XADD", "ollie", "5000000000000-7", "topic", "a", "headers", "odd", "via", "nowhere");
  const received = await take(events, 2);
  assert.deepEqual(received.map((event) => [event.text(), event.headers, event.via]), [
    ["x", { "content-type": "text/plain" }, undefined],
    ["", undefined, undefined],
  ]);
  assert.deepEqual([received[1].id, received[1].time], ["5000000000000-7", "2128-06-11T08:53:20.000000007Z"]);
  // The hash of last events lacks these entries, so the bus reads the stream.
  await bus.publish("b", "y");
  const latest = await take(bus.subscribe(">", { from: "latest" }), 2);
  assert.deepEqual(latest.map((event) => `${event.topic} ${event.text()}`), ["a ", "b y"]);
});

Deno.test("events arrive after entries of another program that have any id and fields of any length", async () => {
  await using server = await TestRedis.start();
  using clients = new DisposableStack();
  const other = clients.adopt(new Redis(server.port), (client) => client.disconnect());
  await using bus = new RedisBus(server.url());
  await using events = bus.subscribe(">");
  await events.ready;
  const long = " ".repeat(100_000);
  await other.xadd("ollie", "*", "topic", `too.long${long}`, "payload", "1");
  await other.xadd("ollie", "*", "topic", "a", "payload", "2", "headers", `{"a":"b"}${long}`, "via", long);
  // This id has the largest possible time, beyond any date. Ids only increase, so all later ones have the same time.
  await other.xadd("ollie", "18446744073709551615-1", "topic", "a", "payload", "3");
  const { id, time } = await bus.publish("a", "4");
  assert.deepEqual([id, time], ["18446744073709551615-2", "9999-12-31T23:59:59.999000002Z"]);
  const received = await take(events, 3);
  assert.deepEqual(received.map((event) => [event.text(), event.headers]), [
    ["2", undefined],
    ["3", undefined],
    ["4", undefined],
  ]);
  assert.deepEqual(await takeTexts(bus.subscribe(">", { from: { after: received[1].id }, until: "now" }), 2), ["4"]);
});

Deno.test("if entries have long fields, the bus reads fewer of them at a time", async () => {
  await using server = await TestRedis.start();
  using clients = new DisposableStack();
  const other = clients.adopt(new Redis(server.port), (client) => client.disconnect());
  const image = "x".repeat(256 * 1024);
  for (let i = 0; i < 100; i++) await other.xadd("ollie", "*", "topic", "a", "payload", `${i}`, "image", image);
  const monitor = clients.adopt(await other.monitor(), (client) => client.disconnect());
  const counts: string[] = [];
  monitor.on("monitor", (_time: string, [command, , count]: string[]) => {
    if (command.toUpperCase() === "XREAD") counts.push(count);
  });
  await using bus = new RedisBus(server.url());
  assert.equal((await takeTexts(bus.subscribe(">", { from: "start", until: "now" }), 100)).length, 100);
  await until("the end of the reading", () => counts.length >= 18);
  assert.deepEqual(counts.slice(0, 3), ["4", "4", "4"]);
});

Deno.test("topics whose events were removed take no memory at the server", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url(), { retention: { keep: 10 } });
  for (let round = 0; round < 30; round++) {
    await Promise.all(Array.from({ length: 100 }, (_, at) => bus.publish(`session.${round}-${at}`, "x")));
  }
  await until("the removal", async () => await server.run("XLEN", "ollie") === "10");
  assert(Number(await server.run("HLEN", "{ollie}:latest")) < 2500);
  assert.equal((await takeTexts(bus.subscribe(">", { from: "latest", until: "now" }), 10)).length, 10);
});

Deno.test("a subscriber that is slow for a while receives each event once", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await using slow = bus.subscribe("n");
  await using fast = bus.subscribe(">");
  await Promise.all([slow.ready, fast.ready]);
  const payload = "x".repeat(10_000);
  const count = 600;
  for (let number = 0; number < count; number++) {
    await bus.publish(number % 3 === 0 ? "m" : "n", `${number} ${payload}`);
  }
  const numbers = async (events: typeof slow, count: number) => {
    return (await takeTexts(events, count)).map((text) => parseInt(text ?? ""));
  };
  const all = Array.from({ length: count }, (_, number) => number);
  assert.deepEqual(await numbers(slow, 200), all.filter((number) => number % 3 !== 0).slice(0, 200));
  const more = Promise.all(Array.from({ length: 10 }, (_, at) => bus.publish("n", `${count + at}`)));
  assert.deepEqual(await numbers(fast, count + 10), [...all, ...Array.from({ length: 10 }, (_, at) => count + at)]);
  assert.deepEqual(
    (await numbers(slow, 210)).slice(-11),
    [599, ...Array.from({ length: 10 }, (_, at) => count + at)].slice(-11),
  );
  await more;
});

Deno.test("an event that was not acknowledged comes again, however old it is", async () => {
  await using server = await TestRedis.start();
  await using stored = new RedisBus(server.url());
  await using hub = await serveHub(stored, { port: 0 });
  for (const id of ["10000-0", "20000-0", "30000-0"]) {
    await server.run("XADD", "ollie", id, "topic", "n", "payload", id);
  }
  for (const open of [() => new RedisBus(server.url()), () => new HubBus(hub.url.replace("http", "ws"))]) {
    let saved: string | undefined;
    const cursor = { load: () => saved, save: (text: string) => void (saved = text) };
    await using bus = open();
    /** Reads some events, and acknowledges the last of them. */
    const read = async (count: number, acknowledged: number) => {
      await using events = bus.subscribe("n", { cursor, ack: "manual" });
      const read = await take(events, count);
      for (const event of read.slice(count - acknowledged)) await event.ack();
      return read.map(({ id }) => id);
    };
    assert.deepEqual(await read(3, 1), ["10000-0", "20000-0", "30000-0"]);
    assert.deepEqual(await read(2, 0), ["10000-0", "20000-0"]);
    assert.deepEqual(await read(2, 1), ["10000-0", "20000-0"]);
    assert.deepEqual(await read(1, 1), ["10000-0"]);
  }
});

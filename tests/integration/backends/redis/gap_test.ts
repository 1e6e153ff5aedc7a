/** Events that a Redis stream has removed or lost: which subscribers get a gap. */
import assert from "node:assert/strict";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import type { RawSubscribeOptions } from "../../../../lib/backends/mod.ts";
import type { GapError } from "../../../../mod.ts";
import { until } from "../../../support/deadline.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";
import { startTcpProxy } from "../../../support/tcp_proxy.ts";
import { TestRedis } from "./redis_server.ts";

/** Returns the payloads of the stored events, and `GAP` in place of removed ones. */
async function read(bus: RedisBus, from: RawSubscribeOptions["from"]): Promise<string> {
  const found: string[] = [];
  const onGap = (_: GapError) => found.push("GAP");
  for await (const event of bus.subscribe(">", { from, until: "now", onGap })) found.push(event.text());
  return found.join(" ");
}

async function publish(bus: RedisBus, count: number): Promise<string[]> {
  const ids = [];
  for (let number = 1; number <= count; number++) ids.push((await bus.publish("n", `${number}`)).id);
  return ids;
}

Deno.test("a subscriber resumes without a gap exactly if it has missed nothing", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const ids = await publish(bus, 5);
  // Publishing removes the first two events, and the new one is the fourth of the stream.
  await using limited = new RedisBus(server.url(), { retention: { keep: 4 } });
  await limited.publish("n", "6");
  await until("the removal", async () => await server.run("XLEN", "ollie") === "4");
  assert.deepEqual(await Promise.all(ids.slice(0, 4).map((after) => read(bus, { after }))), [
    "GAP 3 4 5 6",
    // The second event was removed, and none after it.
    "3 4 5 6",
    "4 5 6",
    "5 6",
  ]);
  assert.equal(await read(bus, "start"), "3 4 5 6");
  assert.equal(await read(bus, { after: "0-0" }), "GAP 3 4 5 6");
});

Deno.test("events older than an age are removed, and a subscriber that has received them gets no gap", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const ids = await publish(bus, 3);
  await new Promise((resolve) => setTimeout(resolve, 60));
  const all = new RedisBus(server.url(), { retention: { olderThanMs: 50 } });
  const { id } = await all.publish("m", "x");
  await all.close();
  await until("the removal", async () => await server.run("XLEN", "ollie") === "1");
  assert.equal(await read(bus, { after: ids[2] }), "x");
  assert.equal(await read(bus, { after: ids[1] }), "GAP x");
  assert.equal(await read(bus, { after: id }), "");
});

Deno.test("retention removes no event that is within its limits", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url(), { retention: { keep: 2, olderThanMs: 3_600_000 } });
  // The first event starts a removal, which the server runs before it stores the second.
  await publish(bus, 2);
  assert.equal(await read(bus, "start"), "1 2");
});

Deno.test("retention removes old events also while its bus publishes none", async () => {
  await using server = await TestRedis.start();
  await using limited = new RedisBus(server.url(), { retention: { keep: 2, olderThanMs: 3_600_000 } });
  await limited.ping();
  await using bus = new RedisBus(server.url());
  await publish(bus, 5);
  await until("the removal", async () => await read(bus, "start") === "4 5");
});

Deno.test("only a subscriber that was away gets a gap when the stream was deleted and created again", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const [id] = await publish(bus, 1);
  const found: (string | undefined)[] = [];
  await using live = bus.subscribe(">", { from: "start", onGap: () => found.push("GAP") });
  found.push(...await takeTexts(live, 1));
  await server.run("DEL", "ollie");
  await bus.publish("n", "new");
  found.push(...await takeTexts(live, 1));
  assert.deepEqual(found, ["1", "new"]);
  assert.equal(await read(bus, { after: id }), "GAP new");
  assert.equal(await read(bus, "latest"), "new");
});

Deno.test("a slow subscriber gets a gap for the events that were removed before it read them", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const gaps: GapError[] = [];
  await using slow = bus.subscribe(">", { onGap: (gap) => gaps.push(gap) });
  await slow.ready;
  const payload = "x".repeat(100_000);
  for (let number = 0; number < 60; number++) await bus.publish("n", `${number} ${payload}`);
  await using limited = new RedisBus(server.url(), { retention: { keep: 10 } });
  await limited.publish("n", "60");
  await until("the removal", async () => await server.run("XLEN", "ollie") === "10");
  const numbers: number[] = [];
  while (numbers.at(-1) !== 60) numbers.push(parseInt((await takeTexts(slow, 1)).join()));
  assert.equal(gaps.length, 1);
  const missing = 61 - numbers.length;
  assert(missing > 20);
  assert.deepEqual(numbers, Array.from(numbers, (_, at) => at < numbers.length - 10 ? at : at + missing));
});

Deno.test("a subscriber that resumes after an event that the server has lost gets a gap", async () => {
  await using server = await TestRedis.start(["--appendonly", "no"]);
  await using bus = new RedisBus(server.url());
  const [, after] = await publish(bus, 2);
  await server.kill();
  await server.restart();
  assert.equal(await read(bus, { after }), "GAP");
  const found: (string | undefined)[] = [];
  await using live = bus.subscribe(">", { from: { after }, onGap: () => found.push("GAP") });
  await live.ready;
  await bus.publish("n", "new");
  found.push(...await takeTexts(live, 1));
  assert.deepEqual(found, ["GAP", "new"]);
});

Deno.test("a subscriber catches up, with one gap at most, when another program has removed the last events", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const [after, , last] = await publish(bus, 3);
  const found: string[] = [];
  /** Reads until the subscriber has all events that the server has. */
  const catchUp = async (from: RawSubscribeOptions["from"]) => {
    found.length = 0;
    await using events = bus.subscribe(">", { from, onGap: () => found.push("GAP") });
    const reading = (async () => {
      for await (const event of events) found.push(event.text());
    })();
    await until("the end of the stored events", () => events.caughtUp === true);
    await events.return();
    await reading;
    return found.join(" ");
  };
  await server.run("XDEL", "ollie", last);
  assert.equal(await catchUp("start"), "1 2");
  await server.run("XTRIM", "ollie", "MAXLEN", "0");
  assert.equal(await catchUp("start"), "");
  assert.equal(await catchUp({ after }), "GAP");
});

Deno.test("a slow subscriber gets a gap exactly for the events that it misses", async () => {
  await using server = await TestRedis.start();
  await using writer = new RedisBus(server.url(), { retention: { keep: 500 } });
  await using reader = new RedisBus(server.url());
  const received = new Set<string>();
  const gaps: GapError[] = [];
  await using events = reader.subscribe(">", { onGap: (gap) => gaps.push(gap) });
  await events.ready;
  const ids: string[] = [];
  const reading = (async () => {
    for await (const { id, topic } of events) {
      received.add(id);
      if (topic === "end") return;
      if (received.size % 200 !== 0) continue;
      const enough = Math.min(ids.length + 5000, 50_000);
      await until("more events", () => ids.length >= enough);
    }
  })();
  for (let round = 0; round < 100; round++) {
    const published = await Promise.all(Array.from({ length: 500 }, () => writer.publish("n", "x".repeat(1000))));
    ids.push(...published.map(({ id }) => id));
  }
  ids.push((await writer.publish("end", "")).id);
  await reading;
  const missing = ids.filter((id) => !received.has(id));
  const inGaps = gaps.map(({ after = "", until }) => {
    return ids.slice(ids.indexOf(after) + 1, ids.indexOf(until.id) + 1).filter((id) => !received.has(id));
  });
  assert(missing.length > 0);
  assert.deepEqual(inGaps.flat(), missing);
  assert(inGaps.every((gap) => gap.length > 0));
});

for (const [count, expected] of [[2, "GAP 1 2"], [7, "GAP 1 2 3 4 5 6 7"]] as const) {
  Deno.test(`a subscriber gets one gap and all ${count} events that follow 5 lost ones`, async () => {
    await using server = await TestRedis.start(["--appendonly", "no"]);
    await using bus = new RedisBus(server.url());
    await bus.publish("n", "kept");
    await server.run("SAVE");
    const after = (await publish(bus, 5))[4];
    await server.kill();
    await server.restart();
    await publish(bus, count);
    assert.equal(await read(bus, { after }), expected);
  });
}

Deno.test("a cursor gets one gap if the server has lost the last event that the subscriber had handled", async () => {
  await using server = await TestRedis.start(["--appendonly", "no"]);
  await using bus = new RedisBus(server.url());
  let text: string | undefined;
  const cursor = { load: () => text, save: (saved: string) => void (text = saved) };
  const run = async () => {
    const found: string[] = [];
    const onGap = () => found.push("GAP");
    const events = bus.subscribe(">", { from: "start", until: "now", cursor, onGap });
    for await (const event of events) found.push(event.text());
    return found;
  };
  await publish(bus, 1);
  await server.run("SAVE");
  await bus.publish("n", "2");
  assert.deepEqual(await run(), ["1", "2"]);
  await bus.publish("n", "lost");
  await server.kill();
  await server.restart();
  assert.deepEqual(await run(), ["GAP"]);
  await bus.publish("n", "3");
  assert.deepEqual(await run(), ["3"]);
});

Deno.test("a subscriber that resumes after a gap gets no second one if another program has trimmed the stream", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const [after] = await publish(bus, 3);
  await server.run("XTRIM", "ollie", "MAXLEN", "1");
  await using events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: { after } });
  await assert.rejects(events.next(), { name: "GapError" });
  assert.equal(await read(bus, { after: events.position ?? after }), "3");
});

Deno.test("a subscriber that resumes gets no gap for removed events of other topics that it had passed", async () => {
  await using server = await TestRedis.start();
  const found: Record<string, string> = {};
  for (const from of ["start", "now"] as const) {
    for (const topics of ["n other n", "n other other", "other other"]) {
      const key = `bus${Object.keys(found).length}`;
      await using bus = new RedisBus(server.url(key));
      const publishAll = () => Promise.all(topics.split(" ").map((topic) => bus.publish(topic, topic)));
      const stored = from === "start" ? await publishAll() : [];
      await using events = bus.subscribe("n", { from });
      await using all = bus.subscribe(">", { from });
      await Promise.all([events.ready, all.ready]);
      const published = [...stored, ...from === "now" ? await publishAll() : []];
      await takeTexts(all, published.length);
      if (topics.startsWith("n")) await takeTexts(events, 1);
      const removed = published.slice(0, topics.endsWith("n") ? -1 : undefined);
      await server.run("XDEL", key, ...removed.map(({ id }) => id));
      found[`${from}: ${topics}`] = await read(bus, { after: events.position ?? "" });
    }
  }
  assert.deepEqual(Object.values(found), ["n", "", "", "n", "", ""], JSON.stringify(found));
});

/** Publishes an event, and removes all others. */
async function trim(server: TestRedis): Promise<void> {
  await using limited = new RedisBus(server.url(), { retention: { keep: 1 } });
  await limited.publish("n", "last");
  await until("the removal", async () => await server.run("XLEN", "ollie") === "1");
}

Deno.test("a subscriber gets a gap for events that are removed just before the server reads them", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const [after] = await publish(bus, 3);
  using proxy = await startTcpProxy(server.port, (client, redis) => {
    redis.pipe(client);
    client.on("data", async (bytes) => {
      const at = bytes.indexOf("$5\r\nXREAD");
      if (at < 0) return void redis.write(bytes);
      // The server runs the commands of other clients when it has only a part of the next one.
      client.pause();
      redis.write(bytes.slice(0, at));
      await trim(server);
      redis.write(bytes.slice(at));
      client.resume();
    });
  });
  await using reader = new RedisBus(`redis://127.0.0.1:${proxy.port}/ollie`);
  assert.equal(await read(reader, { after }), "GAP");
});

Deno.test("a read of the latest events gets one gap for those that are removed meanwhile", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await Promise.all(Array.from({ length: 300 }, (_, number) => bus.publish(`room.${number}`, "")));
  const gaps: GapError[] = [];
  const events = bus.subscribe(">", { from: "latest", until: "now", onGap: (gap) => gaps.push(gap) });
  await events.next();
  await trim(server);
  await Array.fromAsync(events);
  assert.equal(gaps.length, 1);
  assert.equal(await read(bus, "latest"), "last");
});

Deno.test("a read of the latest events gets no gap for those that another program has removed before", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  const published = await Promise.all([..."abcd"].map((topic) => bus.publish(topic, topic)));
  await server.run("XDEL", "ollie", published[2].id);
  assert.equal(await read(bus, "latest"), "a b d");
});

Deno.test("a read from the start gets no gap while it passes other topics before its first event", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url());
  await bus.publishBatch(Array(2000).fill({ topic: "other", payload: "" }));
  await bus.publish("n", "kept");
  let reads = 0;
  using proxy = await startTcpProxy(server.port, (client, redis) => {
    redis.pipe(client);
    client.on("data", async (bytes) => {
      client.pause();
      if (bytes.includes("XREAD") && ++reads === 2) await server.run("XTRIM", "ollie", "MAXLEN", "1");
      redis.write(bytes);
      client.resume();
    });
  });
  await using reader = new RedisBus(`redis://127.0.0.1:${proxy.port}/ollie`);
  await using events = reader.subscribe("n", { ...REJECT_ON_LOSS, from: "start", until: "now" });
  assert.deepEqual([await takeTexts(events, 1), reads], [["kept"], 2]);
});

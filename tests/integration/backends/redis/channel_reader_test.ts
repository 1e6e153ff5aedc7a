/** Redis sends a bus only the channels that its subscriptions want, and each event is delivered once. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { parseRedisAddress } from "../../../../lib/backends/redis/address.ts";
import { ChannelReader } from "../../../../lib/backends/redis/channels/reader.ts";
import { RedisBus } from "../../../../lib/backends/redis/redis_bus.ts";
import { RedisServer } from "../../../../lib/backends/redis/redis_server.ts";
import { Topology } from "../../../../lib/backends/redis/topology.ts";
import { LiveSelection } from "../../../../lib/backends/redis/channels/live_source.ts";
import { LiveBudget } from "../../../../lib/core/bus/subscription/queued.ts";
import { compileFilter } from "../../../../lib/backends/mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { take, takeTexts } from "../../../support/reading.ts";
import { TestRedis } from "./redis_server.ts";

/** Filters that all match `a.b`. */
const OVERLAPPING = ["a.b", "a.*", "*.b", ">", "*.*"];

/** Runs a test with a selection on a new server. It drops a filter as soon as no reader wants it. */
function testSelection(name: string, run: (selection: LiveSelection, server: TestRedis) => Promise<void>): void {
  Deno.test({
    name,
    fn: async () => {
      await using server = await TestRedis.start();
      await using selection: LiveSelection = new LiveSelection(new LiveBudget(Infinity), {}, () => selection.leave());
      selection.join(new ChannelReader(new RedisServer(new Topology(parseRedisAddress(server.url("")))), () => {}, 1));
      selection.begin();
      await run(selection, server);
    },
  });
}

testSelection("each event arrives once, in order, while overlapping filters come and go", async (selection, server) => {
  await using publisher = new RedisBus(server.url(""));
  await selection.add("a.b");
  const published: Promise<unknown>[] = [];
  const publish = () => {
    // Events in a row may be equal.
    for (let i = 0; i < 20; i++) published.push(publisher.publish("a.b", `${Math.floor(published.length / 3)}`));
  };
  for (let round = 0; round < 500; round++) {
    publish();
    const started = selection.add(OVERLAPPING[(round + 1) % OVERLAPPING.length]);
    publish();
    await started;
    // The timer drops this filter while events come.
    selection.delete(OVERLAPPING[round % OVERLAPPING.length]);
    if (round % 10 === 0) await new Promise((resolve) => setTimeout(resolve, 2));
  }
  await Promise.all(published);
  await publisher.publish("a.b", "last");
  const texts = await within(takeTexts(selection, published.length + 1), "the events");
  assert.deepEqual(texts, [...published.map((_, at) => `${Math.floor(at / 3)}`), "last"]);
});

testSelection("all events come, even if more patterns are wanted than the bus lets Redis compare", async (
  selection,
  server,
) => {
  const patterns = async () => Number(await server.run("PUBSUB", "NUMPAT"));
  const filters = Array.from({ length: 30 }, (_, i) => `${i}.*`);
  await Promise.all(filters.map((filter) => selection.add(filter)));
  assert.equal(await patterns(), 21);
  for (const topic of ["0.a", "29.a", "other"]) await server.run("PUBLISH", topic, topic);
  assert.deepEqual(await takeTexts(selection, 3), ["0.a", "29.a", "other"]);
  for (const filter of filters.slice(20)) selection.delete(filter);
  await until("the end of the subscription to all events", async () => await patterns() === 20);
  for (const filter of filters.slice(0, 20)) selection.delete(filter);
  await until("the end of all subscriptions", async () => await patterns() === 0);
});

Deno.test("Redis still sends the events of a filter for a while after its last subscription has ended", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url(""));
  await using events = bus.subscribe("steady");
  await events.ready;
  const brief = bus.subscribe(["a", "b.*"]);
  await brief.ready;
  await brief.return();
  assert.deepEqual((await server.run("PUBSUB", "CHANNELS")).split("\n").sort(), ["a", "steady"]);
  assert.equal(await server.run("PUBSUB", "NUMPAT"), "1");
  await events.return();
  await until("the end of the connection", async () => await server.run("PUBSUB", "CHANNELS") === "");
});

Deno.test("Redis sends every topic that a filter matches", async () => {
  await using server = await TestRedis.start();
  await using publisher = new RedisBus(server.url(""));
  const segment = fc.stringMatching(/^([ab*?[\]\\^:é-]|:|%2E|%2A|%20|%25){1,4}$/).filter((text) =>
    !/(^|:)\*$/.test(text)
  );
  const topic = fc.array(segment, { minLength: 1, maxLength: 5 });
  // Each segment of the filter is that of the topic, or a wildcard that matches it.
  const wildcards = fc.array(fc.constantFrom("same", "any", "id", "rest"), { minLength: 5, maxLength: 5 });
  await fc.assert(
    fc.asyncProperty(topic, wildcards, async (segments, kinds) => {
      const filter = segments.map((text, at) => {
        if (kinds[at] === "any") return "*";
        if (kinds[at] === "rest" && at === segments.length - 1) return ">";
        return kinds[at] === "id" ? text.replace(at % 2 === 0 ? /(?<=.:).+$/ : /(?<=.:)[^:]+$/, "*") : text;
      }).join(".");
      assert(compileFilter(filter)(segments.join(".")), filter);
      await using bus = new RedisBus(server.url(""));
      await using events = bus.subscribe([filter, "end"]);
      await events.ready;
      await publisher.publish(segments.join("."), "x");
      await publisher.publish("end", "");
      assert.equal((await take(events, 1))[0].topic, segments.join("."), filter);
    }),
    { numRuns: 300 },
  );
});

Deno.test("after a lost connection, a gap has the place of the lost events", async () => {
  await using server = await TestRedis.start();
  await using bus = new RedisBus(server.url(""));
  await using publisher = new RedisBus(server.url(""));
  const received: (number | "gap")[] = [];
  await using events = bus.subscribe(["n", "*", "n.*", ...Array.from({ length: 1000 }, (_, i) => `other.${i}`)], {
    onGap: () => received.push("gap"),
  });
  await events.ready;
  let sent = 0;
  let isDone = false;
  const publishing = (async () => {
    while (!isDone) await Promise.all(Array.from({ length: 20 }, () => publisher.publish("n", `${sent++}`)));
  })();
  const receive = async () => received.push(Number((await take(events, 1))[0].text()));
  for (let kills = 1; kills <= 3; kills++) {
    await receive();
    await server.run("CLIENT", "KILL", "TYPE", "pubsub");
    while (received.filter((item) => item === "gap").length < kills) await receive();
  }
  isDone = true;
  await publishing;
  while (received.at(-1) !== sent - 1) await receive();
  assert.equal(received.filter((item) => item === "gap").length, 3);
  for (const [at, item] of received.entries()) {
    const before = received[at - 1];
    if (typeof item === "number" && typeof before === "number") assert.equal(item, before + 1);
  }
});

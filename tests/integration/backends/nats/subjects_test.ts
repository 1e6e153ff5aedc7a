/** Filters on a real server, for topics with ids and for the subjects of other programs. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { compileFilter } from "../../../../lib/core/filter/filter.ts";
import { until } from "../../../support/deadline.ts";
import { awaitReady, REJECT_ON_LOSS, take, takeJob } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" };

const TOPICS =
  "a a:1 a: a:.b a:> a:1.b a:b:1 a.b a.b:1 a.b:1.c a.b.c a.b.c:1 a.b.c.d.e b.a:1 b:1.a:2 b:1.a:2.c b:1.a.c a* 50%"
    .split(
      " ",
    );

/** Subjects of other programs, with their topics. */
const FOREIGN = { "a.b:2": "a.b%3A2", "a.:.2": "a.%3A.2", "a.b:.2": "a.b%3A.2", "a.b:.:.2": "a.b:2", "60%": "60%" };

const FILTERS = "a:* a.b:* a.> a.* a.*.> a.*.* a.*.c *.a:* a:*.b a:b:* a:> a.b%3A2 a* 60% *.* b:1.*".split(" ");

/** Publishes an event on each topic, and returns the topics in their order. */
async function publishAll(bus: NatsBus, server: NatsServer, prefix = "ollie"): Promise<string[]> {
  await Promise.all(TOPICS.map((topic) => bus.publish(topic, "")));
  const nats = await server.connect();
  for (const subject of Object.keys(FOREIGN)) {
    if (bus.capabilities.replay) await nats.request(`${prefix}.${subject}`, "");
    else nats.publish(`${prefix}.${subject}`, "");
  }
  await nats.drain();
  return [...TOPICS, ...Object.values(FOREIGN)];
}

function readTopics(bus: NatsBus, filter: string, from: "start" | "latest" | "retained"): Promise<string[]> {
  return Array.fromAsync(bus.subscribe(filter, { from, until: "now", ...REJECT_ON_LOSS }), ({ topic }) => topic);
}

testOnNats("a live subscriber receives the events of its filter once", STREAM, async (bus, server) => {
  for (const filter of FILTERS) {
    await using reader = await NatsBus.open(server.url(), STREAM);
    await using events = await awaitReady(reader.subscribe([filter, "end"], REJECT_ON_LOSS));
    const expected = [...(await publishAll(bus, server)).filter(compileFilter(filter)), "end"];
    await bus.publish("end", "");
    assert.deepEqual((await take(events, expected.length)).map(({ topic }) => topic), expected, filter);
  }
});

testOnNats("a read of stored, latest or retained events has those of its filter", STREAM, async (bus, server) => {
  const topics = await publishAll(bus, server);
  await using other = new NatsBus(server.url("other"));
  await Promise.all(TOPICS.map((topic) => other.publish(topic, "x", { headers: { retain: "true" } })));
  for (const filter of FILTERS) {
    const matches = compileFilter(filter);
    assert.deepEqual(await readTopics(bus, filter, "start"), topics.filter(matches), filter);
    assert.deepEqual(await readTopics(bus, filter, "latest"), topics.filter(matches), filter);
    assert.deepEqual((await readTopics(other, filter, "retained")).sort(), TOPICS.filter(matches).sort(), filter);
  }
});

testOnNats("the consumer of a group with name:* has no events of other names", STREAM, async (bus, server) => {
  for (const topic of ["order.viewed:1", "order.placed.twice", "order.placed:1"]) await bus.publish(topic, "");
  await using jobs = bus.work("g", "order.placed:*");
  assert.equal((await takeJob(jobs)).topic, "order.placed:1");
  await server.administer(async ({ consumers }) => {
    assert.equal((await consumers.info("EVENTS", "work-g")).delivered.consumer_seq, 1);
  });
});

if (NatsServer.program === "nats-server-current") {
  testOnNats("a prune removes the events of its filter, and no others", STREAM, async (_, server) => {
    for (const [at, filter] of FILTERS.entries()) {
      await using bus = await NatsBus.open(server.url(`bus${at}`));
      const topics = await publishAll(bus, server, `bus${at}`);
      const kept = topics.filter((topic) => !compileFilter(filter)(topic));
      const escaped = filter === "a*" ? "\\a*" : filter;
      assert.equal((await bus.prune({ filter: escaped, keep: 0 })).events, topics.length - kept.length, filter);
      assert.deepEqual(await readTopics(bus, ">", "start"), kept, filter);
      await server.administer(async ({ streams }) => {
        assert.equal((await streams.info(`bus${at}`)).state.messages, kept.length, filter);
      });
    }
  });

  testOnNats(
    "a group whose subjects stop at a dot keeps its place, and gets ids with dots",
    STREAM,
    async (bus, server) => {
      const drain = async (count: number) => {
        await using jobs = bus.work("g", "order.*");
        const topics = [];
        while (topics.length < count) {
          const job = await takeJob(jobs);
          topics.push(job.topic);
          await job.ack();
        }
        return topics;
      };
      await bus.publish("order.placed:1", "");
      assert.deepEqual(await drain(1), ["order.placed:1"]);
      await server.administer(async ({ consumers }) => {
        await consumers.update("EVENTS", "work-g", { filter_subjects: ["ollie.order.*", "ollie.order.*.:.*"] });
      });
      const waiting = ["order.placed:ann@example.com", "order.placed:2", "order.placed:10.0.0.1"];
      for (const topic of waiting) await bus.publish(topic, "");
      assert.deepEqual(await drain(3), waiting);
      assert.deepEqual((await bus.groups?.list())?.map(({ jobs }) => jobs.waiting), [0]);
    },
  );

  testOnNats("the record of a purge that stopped at a dot hides no event that it left", STREAM, async (bus, server) => {
    for (const topic of ["first", "order.placed:ann.lee", "order.placed:1"]) await bus.publish(topic, "");
    await bus.prune({ filter: "order.placed:1", keep: 0 });
    await server.administer(async ({ streams }) => {
      const { metadata = {} } = (await streams.info("EVENTS")).config;
      const [{ takesIds: _, ...range }] = JSON.parse(metadata["ollie.purges"]);
      const purges = JSON.stringify([{ ...range, filter: "order.*" }]);
      await streams.update("EVENTS", { metadata: { ...metadata, "ollie.purges": purges } });
    });
    await using reader = await NatsBus.open(server.url(), STREAM);
    assert.deepEqual(await readTopics(reader, ">", "start"), ["first", "order.placed:ann.lee"]);
    await reader.prune({ filter: "order.*", keep: 0 });
    assert.deepEqual(await readTopics(reader, ">", "start"), ["first"]);
  });

  testOnNats("a delayed event with an id arrives under its topic, also as the retained one", STREAM, async (bus) => {
    const options = { headers: { retain: "true" }, key: "k" };
    await bus.publish("order.due:1.2", "x", { ...options, due: "2999-12-24" });
    assert.deepEqual((await bus.later?.list())?.map(({ topic }) => topic), ["order.due:1.2"]);
    await bus.publish("order.due:1.2", "x", { ...options, due: new Date(Date.now() + 500).toISOString() });
    for (const from of ["start", "retained"] as const) {
      await until(from, async () => `${await readTopics(bus, "order.due:*", from)}` === "order.due:1.2");
    }
  });
}

/** `--retention` as the limits of a stream, and `ollie prune` as its purge. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import type { PrunePolicy } from "../../../../mod.ts";
import { until } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running } from "../../../support/ollie.ts";
import { REJECT_ON_LOSS, storedTexts, takeJob, takeTexts } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS", createStream: true };

async function publishSix(bus: NatsBus): Promise<void> {
  for (const text of ["a1", "b1", "a2", "b2", "a3", "b3"]) await bus.publish(text[0], text);
}

testOnNats("prune purges the events of a stream beyond each limit", STREAM, async (bus, server) => {
  await publishSix(bus);
  assert.equal((await bus.prune({ olderThanMs: 3_600_000 })).events, 0);
  assert.equal((await bus.prune({ keep: 1, dryRun: true })).events, 5);
  const { stdout, stderr } = await ollie(["prune", "--stream", "EVENTS", "--keep", "4", server.url()]);
  assert.deepEqual([stdout, stderr], ["removed 2 events (518 bytes)\n", ""]);
  assert.deepEqual(await storedTexts(bus), ["a2", "a3", "b2", "b3"]);
  await bus.prune({ maxBytes: 518 });
  assert.deepEqual(await storedTexts(bus), ["a3", "b3"]);
  await bus.prune({ olderThanMs: 1 });
  assert.deepEqual(await storedTexts(bus), []);
});

if (NatsServer.program === "nats-server") {
  testOnNats("NATS 2.9 refuses a prune that leaves older events of other subjects", STREAM, async (bus, server) => {
    await publishSix(bus);
    await assert.rejects(bus.prune({ filter: "b", keep: 1 }), /upgrade to 2.10, or prune without a filter/);
    await using part = new NatsBus(server.url("ollie.part"), STREAM);
    await assert.rejects(part.prune({ keep: 1 }), /upgrade to 2.10, or give ollie.part.> a stream of its own/);
    assert.equal((await storedTexts(bus)).length, 6);
  });
} else {
  testOnNats("prune with a filter purges only the events that match", STREAM, async (bus, server) => {
    await publishSix(bus);
    const { stdout, stderr } = await ollie(["prune", "--stream", "EVENTS", "-e", "b", "--keep", "1", server.url()]);
    assert.deepEqual([stdout, stderr], ["removed 2 events (518 bytes)\n", ""]);
    assert.deepEqual(await storedTexts(bus), ["a1", "a2", "a3", "b3"]);
  });
}

testOnNats("a read gets a gap when a prune passes its end", STREAM, async (bus) => {
  await Promise.all(Array.from({ length: 1000 }, () => bus.publish("a", "")));
  const events = bus.subscribe(">", { ...REJECT_ON_LOSS, from: "start", until: "now" });
  await events.next();
  await publishSix(bus);
  await bus.prune({ keep: 1 });
  await assert.rejects(Array.fromAsync(events), { name: "GapError" });
});

for (const [kind, end] of [["bounded", "now"], ["live", undefined]] as const) {
  testOnNats(`a ${kind} read of the latest events gets a gap for a prune, and no older value`, STREAM, async (bus) => {
    await Promise.all(Array.from({ length: 200 }, (_, number) => bus.publish(`room.${number}`, "room")));
    await publishSix(bus);
    const found: string[] = [];
    await using events = bus.subscribe(">", { from: "latest", until: end, onGap: () => found.push("GAP") });
    await events.next();
    await bus.prune({ keep: 6 });
    for await (const event of events) {
      if (event.text() !== "room") found.push(event.text());
      if (event.topic === "b") break;
    }
    assert.deepEqual(found, ["GAP", "a3", "b3"]);
  });
}

testOnNats("the removal of a retained event does not bring back the one before it", STREAM, async (bus, server) => {
  for (const text of ["open", "closed"]) await bus.publish("valve", text, { headers: { retain: "true" } });
  // A subscriber sees this if a prune removes both events while it reads them.
  await server.administer(({ streams }) => streams.deleteMessage("EVENTS", 2));
  await using events = bus.subscribe("valve", { from: "retained" });
  assert.deepEqual(await takeTexts(events, 1), ["closed"]);
});

/** Opens a bus with retention, whose limits outlast it. */
async function setRetention(address: string, retention: PrunePolicy): Promise<void> {
  await (await NatsBus.open(address, { ...STREAM, retention })).close();
}

for (const method of ["prune", "retention"]) {
  testOnNats(
    `${method} limits the bytes of the headers and the retained events of a stream`,
    STREAM,
    async (bus, server) => {
      const headers = { retain: "true", filler: "x".repeat(4000) };
      for (const topic of "abcde") await bus.publish(topic, topic, { headers });
      for (const text of "123") await bus.publish("plain", text, { headers: { ...headers, retain: "false" } });
      await (method === "prune" ? bus.prune({ maxBytes: 10_000 }) : setRetention(server.url(), { maxBytes: 10_000 }));
      assert.deepEqual(await storedTexts(bus), ["2", "3"]);
      const retained = bus.subscribe(">", { from: "retained", until: "now" });
      assert.deepEqual((await Array.fromAsync(retained, ({ topic }) => topic)).sort(), ["d", "e"]);
    },
  );
}

testOnNats("prune spares the unfinished jobs of a stream unless it is forced", STREAM, async (bus) => {
  await publishSix(bus);
  await using jobs = bus.work("g");
  await jobs.next();
  const { events, unfinished } = await bus.prune({ keep: 2 });
  assert.deepEqual([events, unfinished], [0, 4]);
  assert.equal((await bus.prune({ keep: 2, force: true })).events, 4);
});

testOnNats("prune still spares an unfinished job after it has removed a finished one", STREAM, async (bus) => {
  await publishSix(bus);
  await using jobs = bus.work("g");
  await (await takeJob(jobs)).ack();
  await (await takeJob(jobs)).fail();
  assert.equal((await bus.prune({ keep: 0 })).events, 1);
  assert.equal((await bus.prune({ keep: 0 })).events, 0);
});

testOnNats("a group that begins with new events counts each as a waiting job", STREAM, async (bus) => {
  for (const topic of ["a", "b"]) await bus.publish(topic, "");
  const jobs = bus.work("g", ">", { from: "now" });
  await jobs.ready;
  await jobs.return();
  for (const topic of ["b", "c", "b"]) await bus.publish(topic, "");
  // The server counts an event only a moment after it has acknowledged it.
  await until("the count of all jobs", async () => (await bus.groups?.list())?.[0].jobs.waiting === 3);
});

const GROUP_FILTERS = {
  "an exact subject": ["a.order:1"],
  "a filter on ids": ["a.order:*"],
  "overlapping filters": ["*.order:1", "b.*"],
  "many filters": Array.from({ length: 20 }, (_, i) => `a.order:${i}`),
};

for (const [kind, filters] of Object.entries(GROUP_FILTERS)) {
  testOnNats(`other events do not count as the jobs of a group with ${kind}`, STREAM, async (bus) => {
    {
      await using jobs = bus.work("g", filters);
      await jobs.ready;
    }
    const readBacklog = async () => {
      const [{ jobs, oldest }] = await bus.groups?.list() ?? [];
      const { events, unfinished } = await bus.prune({ keep: 0, dryRun: true });
      return { waiting: jobs.waiting, oldest, events, unfinished };
    };
    await Promise.all(Array.from({ length: 100 }, () => bus.publish("a.sensor", "")));
    assert.deepEqual(await readBacklog(), { waiting: 0, oldest: undefined, events: 100, unfinished: 0 });
    const { time } = await bus.publish("a.order:1", "job");
    assert.deepEqual(await readBacklog(), { waiting: 1, oldest: time, events: 100, unfinished: 1 });
    await bus.prune({ keep: 0 });
    assert.deepEqual(await storedTexts(bus), ["job"]);
  });
}

testOnNats("a server's retention sets the limits of a stream", STREAM, async (bus, server) => {
  await publishSix(bus);
  const rule = "keep=2,older-than=100s,max-bytes=100000";
  await using _ = new Running([...OLLIE, "hub", "--listen", "127.0.0.1:0", "--retention", rule, server.url()]);
  await server.administer(async ({ streams }) => {
    await until("the limit", async () => (await streams.info("EVENTS")).state.messages === 2);
    const { config } = await streams.info("EVENTS");
    assert.deepEqual([config.max_msgs, config.max_age, config.max_bytes], [2, 100e9, 100_000]);
  });
});

testOnNats("a stream refuses by name the rules that it cannot express", STREAM, async (bus, server) => {
  await assert.rejects(setRetention(server.url(), { filter: "a", keep: 1 }), /cannot express topic=/);
  await assert.rejects(setRetention(server.url(), { keep: 1, keepLatest: true }), /cannot express keep-latest/);
  await assert.rejects(setRetention(server.url(), { keep: 0 }), /keep=0/);
  await assert.rejects(setRetention(server.url(), { keepPerTopic: 1 }), /no gaps for a limit per topic/);
  await assert.rejects(bus.prune({ maxBytesPerTopic: 1 }), /no gaps for a limit per topic/);
  await assert.rejects(bus.prune({ keep: 1, keepLatest: true }), /cannot express keep-latest/);
  await assert.rejects(bus.prune({ filter: "a:*", keep: 1 }), /cannot express the filter "a:\*"/);
  await assert.rejects(setRetention(server.url("ollie.part"), { keep: 1 }), /also stores other subjects/);
});

if (NatsServer.hasSchedules) {
  testOnNats("schedules take no place in a stream, and outlast its limits and purges", STREAM, async (bus, server) => {
    const { id } = await bus.publish("n", "far", { due: "2999-12-24" });
    assert.match((await bus.publish("n", "first")).id, /^1-/);
    await setRetention(server.url(), { keep: 1 });
    await publishSix(bus);
    await bus.prune({ keep: 0 });
    await bus.publish("n", "soon", { due: new Date(Date.now() + 100).toISOString() });
    await until("the event", async () => (await storedTexts(bus)).includes("soon"));
    assert.deepEqual((await bus.later?.list())?.map(({ id }) => id), [id]);
  });
}

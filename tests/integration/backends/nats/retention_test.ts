/** `--retention` and `ollie prune` on a stream. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { Stream } from "../../../../lib/backends/nats/stream/stream.ts";
import { HubBus } from "../../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import type { PrunePolicy } from "../../../../mod.ts";
import { secondsLater } from "../../../support/clock.ts";
import { until } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running } from "../../../support/ollie.ts";
import { awaitReady, REJECT_ON_LOSS, storedTexts, takeJob, takeTexts } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { skipTime } from "../../../support/turns.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" };

async function publishSix(bus: NatsBus): Promise<void> {
  for (const text of ["a1", "b1", "a2", "b2", "a3", "b3"]) await bus.publish(text[0], text);
}

function publishMany(bus: NatsBus, topic: string, count: number): Promise<unknown> {
  return Promise.all(Array.from({ length: count }, (_, at) => bus.publish(topic, `${at}`)));
}

function openWithRetention(server: NatsServer, retention: PrunePolicy, log: string[] = []): Promise<NatsBus> {
  return NatsBus.open(server.url(), { ...STREAM, retention, log: (line) => log.push(line) });
}

function waitForCount(server: NatsServer, count: number): Promise<void> {
  return server.administer(({ streams }) =>
    until(`${count} events`, async () => (await streams.info("EVENTS")).state.messages === count)
  );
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

  testOnNats("prune with a filter spares an older event before thousands that match", STREAM, async (bus) => {
    await bus.publish("kept", "kept");
    await publishMany(bus, "n", 2100);
    await bus.prune({ filter: "n", keep: 1 });
    assert.deepEqual(await storedTexts(bus), ["2099", "kept"]);
  });

  testOnNats("keep: 0 with a filter also removes the copy of a retained event", STREAM, async (bus) => {
    for (const topic of ["user:bob", "user:ann"]) await bus.publish(topic, topic, { headers: { retain: "true" } });
    await bus.prune({ filter: "user:ann", keep: 0 });
    const retained = bus.subscribe(">", { from: "retained", until: "now" });
    assert.deepEqual(await Array.fromAsync(retained, ({ topic }) => topic), ["user:bob"]);
    assert.deepEqual(await storedTexts(bus), ["user:bob"]);
  });

  testOnNats("prune with a filter spares the jobs of a group's other filters", STREAM, async (bus) => {
    await bus.publish("b", "older than the group");
    await (await awaitReady(bus.work("g", ["a", "b"], { from: "now" }))).return();
    await bus.publish("a", "job");
    assert.equal((await bus.prune({ filter: "b", keep: 0 })).events, 1);
    await bus.publish("a", "next");
    await using jobs = bus.work("g");
    assert.equal((await takeJob(jobs)).text(), "job");
  });

  Deno.test("prune removes nothing while a group of a cluster has no leader", async () => {
    await using nodes = await NatsServer.startJetStreamCluster();
    let leader = "";
    {
      await using bus = new NatsBus(nodes[0].url(), STREAM);
      await (await awaitReady(bus.work("g"))).return();
      await publishSix(bus);
    }
    await NatsServer.awaitReplicas(nodes);
    await nodes[0].administer(async ({ consumers }) => {
      const { config } = await consumers.info("EVENTS", "work-g");
      await consumers.add("EVENTS", { ...config, durable_name: "work-h", name: "work-h", num_replicas: 1 });
      leader = (await consumers.info("EVENTS", "work-h")).cluster?.leader ?? "";
    });
    {
      await using bus = new NatsBus(nodes[0].url(), STREAM);
      await bus.groups.delete("g");
    }
    const stopped = nodes[Number(leader.slice("node".length))];
    await stopped.kill();
    const [survivor] = nodes.filter((node) => node !== stopped);
    const readState = () => survivor.administer(({ streams }) => streams.info("EVENTS"));
    await until("a new leader", () => readState().then(() => true, () => false));
    await using bus = new NatsBus(survivor.url(), STREAM);
    assert.equal((await storedTexts(bus)).length, 6);
    await assert.rejects(bus.prune({ keep: 0 }), /no leader/);
    assert.equal((await storedTexts(bus)).length, 6);
  });

  testOnNats("retention applies the first rule that matches an event", STREAM, async (bus, server) => {
    const rules = [{ filter: "alert.>" }, { filter: "chat:*", keep: 2 }, { maxBytes: 600 }];
    await using _ = await openWithRetention(server, { rules });
    for (const number of "123") {
      for (const topic of ["alert.fire", `chat:${number}`, "other"]) await bus.publish(topic, topic[0] + number);
    }
    await waitForCount(server, 7);
    assert.deepEqual(await storedTexts(bus), ["a1", "a2", "a3", "c2", "c3", "o2", "o3"]);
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

testOnNats("prune limits the bytes of the headers and the retained events of a stream", STREAM, async (bus) => {
  const headers = { retain: "true", filler: "x".repeat(4000) };
  // The copies have other sequences than their events.
  await publishSix(bus);
  for (const topic of "abcde") await bus.publish(topic, topic, { headers });
  for (const text of "123") await bus.publish("plain", text, { headers: { ...headers, retain: "false" } });
  await bus.prune({ maxBytes: 10_000 });
  assert.deepEqual(await storedTexts(bus), ["2", "3"]);
  const retained = bus.subscribe(">", { from: "retained", until: "now" });
  assert.deepEqual((await Array.fromAsync(retained, ({ topic }) => topic)).sort(), ["d", "e"]);
});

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
  await (await takeJob(jobs)).retry({ delayMs: 3_600_000 });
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

for (const state of ["waiting", "running"]) {
  testOnNats(`prune stops at a ${state} job among thousands of other events`, STREAM, async (bus) => {
    for (const name of ["idle", "job"]) await (await awaitReady(bus.work(name, name))).return();
    // The job is the last event of the second chunk.
    await publishMany(bus, "n", 2047);
    await bus.publish("job", "");
    await publishMany(bus, "n", 2500);
    await using jobs = state === "running" ? bus.work("job") : undefined;
    await jobs?.next();
    const { events, unfinished } = await bus.prune({ keep: 1 });
    assert.deepEqual([events, unfinished], [2047, 2500]);
  });
}

testOnNats("a long prune spares the jobs of a group that is created meanwhile", STREAM, async (bus) => {
  await publishMany(bus, "n", 1024);
  await bus.publish("job", "job");
  const { purge } = Stream.prototype;
  using _ = replaceMethod(Stream.prototype, "purge", async function (this: Stream, options) {
    await (await awaitReady(bus.work("g", "job"))).return();
    skipTime(2000);
    return await purge.call(this, options);
  });
  await bus.prune({ keep: 0 });
  assert.deepEqual(await storedTexts(bus), ["job"]);
});

testOnNats("prune spares the jobs of a bus whose prefix begins with its own", STREAM, async (bus, server) => {
  await bus.publish("a", "");
  await using part = new NatsBus(server.url("ollie.part"), STREAM);
  await (await awaitReady(part.work("g", "n:*"))).return();
  await part.publish("n:1", "job");
  await bus.prune({ keep: 0 });
  assert.deepEqual(await storedTexts(bus), ["job"]);
});

testOnNats("the dead job of a bus with a longer prefix fills the rule of its events", STREAM, async (bus, server) => {
  await bus.ping();
  await using part = new NatsBus(server.url("ollie.part"), STREAM);
  await part.publish("n", "job");
  await using jobs = part.work("g");
  await (await takeJob(jobs)).fail();
  await publishMany(bus, "other", 30);
  await using limited = await openWithRetention(server, { keep: 10 });
  await until("a full rule", () => limited.upkeep?.findFullRule("other") !== undefined);
});

testOnNats("prune does not delay a job that waits for its next attempt", STREAM, async (bus) => {
  await publishMany(bus, "other", 1025);
  for (const text of ["released", "next"]) await bus.publish("n", text);
  await using jobs = bus.work("g", "n");
  await (await takeJob(jobs)).release();
  assert.equal((await bus.prune({ keep: 0 })).events, 1025);
  assert.equal((await takeJob(jobs)).text(), "released");
});

testOnNats("doctor and prune name a group whose backlog blocks retention", STREAM, async (bus, server) => {
  for (const name of ["idle", "mail"]) await (await awaitReady(bus.work(name, name))).return();
  await publishMany(bus, "mail", 5);
  assert.deepEqual((await bus.prune({ keep: 1 })).blockingGroups, ["mail"]);
  const { stdout } = await ollie(["doctor", server.url()]);
  assert.deepEqual(stdout.match(/(?<=^note +jobs +the group )\w+/gm), ["mail"]);
});

testOnNats("a hub's retention keeps the waiting jobs until they are done, and warns", STREAM, async (bus, server) => {
  await (await awaitReady(bus.work("mail", "job"))).return();
  await publishMany(bus, "other", 5);
  await publishMany(bus, "job", 15);
  await using hub = new Running([...OLLIE, "hub", "--listen", "127.0.0.1:0", "--retention", "keep=10", server.url()]);
  for (let line; !line?.includes("unfinished jobs of the work group mail;");) assert(line = await hub.stderr.next());
  await waitForCount(server, 15);
  await using jobs = bus.work("mail");
  for (let number = 0; number < 15; number++) {
    const job = await takeJob(jobs);
    assert.equal(job.text(), `${number}`);
    await job.ack();
  }
  await waitForCount(server, 10);
  // The hub has no client for these, so its reader passes them without receiving any.
  await publishMany(bus, "other", 20);
  await waitForCount(server, 10);
});

testOnNats("retention stays behind the slowest reader of its servers", STREAM, async (bus, server) => {
  await publishSix(bus);
  await using limited = await openWithRetention(server, { keep: 6 });
  let { id: position } = await bus.publish("n", "read");
  using _ = limited.upkeep?.addServer(() => position);
  const { id: last } = await bus.publish("n", "unread");
  using _faster = limited.upkeep?.addServer(() => last);
  await publishMany(bus, "n", 1100);
  await waitForCount(server, 1101);
  position = last;
  await waitForCount(server, 1100);
});

testOnNats("retention removes old and expired events while none arrive", STREAM, async (bus, server) => {
  await publishSix(bus);
  await bus.publish("c", "", { ttlMs: 60_000 });
  await using _ = await openWithRetention(server, { olderThanMs: 3_600_000, keep: 6 });
  await waitForCount(server, 6);
  {
    using _ = secondsLater(100);
    await waitForCount(server, 5);
  }
  using _old = secondsLater(4000);
  await waitForCount(server, 0);
});

testOnNats("several processes with the same retention keep as many events as one", STREAM, async (bus, server) => {
  await using stack = new AsyncDisposableStack();
  for (let hubs = 0; hubs < 3; hubs++) stack.use(await openWithRetention(server, { keep: 1500 }));
  for (let bursts = 0; bursts < 3; bursts++) {
    await publishMany(bus, "n", 2000);
    await waitForCount(server, 1500);
  }
  await stack.disposeAsync();
  await waitForCount(server, 1500);
});

testOnNats("retention does not count the events that an operator has removed", STREAM, async (bus, server) => {
  await publishMany(bus, "kept", 1100);
  await publishMany(bus, "purged", 1100);
  await using _ = await openWithRetention(server, { keep: 2100 });
  await waitForCount(server, 2100);
  await server.administer(({ streams }) => streams.purge("EVENTS", { filter: "ollie.purged" }));
  await publishMany(bus, "new", 1101);
  await waitForCount(server, 2100);
  assert.equal((await takeTexts(bus.subscribe("kept", { from: "start" }), 1))[0], "101");
});

for (const [limit, retention] of [["keep=2", { keep: 2 }], ["max-bytes=600", { maxBytes: 600 }]] as const) {
  testOnNats(`a hub refuses restricted users while dead jobs fill ${limit}`, STREAM, async (bus, server) => {
    await using jobs = bus.work("g", "job");
    await publishMany(bus, "job", 5);
    for (let count = 0; count < 5; count++) await (await takeJob(jobs)).fail();
    const log: string[] = [];
    await using limited = await openWithRetention(server, retention, log);
    await until("the warning", () => log.length > 0);
    assert.match(
      log[0],
      new RegExp(`rule topic=>,${limit} has reached its limit, .* dead jobs of the group g prevent pruning`),
    );
    await using hub = await serveHub(limited, { port: 0, tokens: await Tokens.parse("1 eve pub=>"), dashboard: false });
    await using eve = new HubBus(hub.url, { token: "1" });
    await assert.rejects(eve.publish("news", ""), { code: "overloaded" });
    await bus.groups?.drop("g");
    await until("room", () => limited.upkeep?.findFullRule("news") === undefined);
  });
}

testOnNats("waiting jobs fill a rule only once a worker could have finished them", STREAM, async (bus, server) => {
  await (await awaitReady(bus.work("g", "job"))).return();
  await publishMany(bus, "job", 5);
  const log: string[] = [];
  using _young = secondsLater(-1000);
  await using limited = await openWithRetention(server, { keep: 2 }, log);
  await until("the first run", () => log.length > 0);
  assert.equal(limited.upkeep?.findFullRule("job"), undefined);
  using _old = secondsLater(2000);
  await until("the warning", () => log.some((line) => line.includes("waiting jobs of the group g prevent pruning")));
});

testOnNats("retention warns of a limit of the stream, which ignores jobs", STREAM, async (bus, server) => {
  await bus.ping();
  await server.administer(({ streams }) => streams.update("EVENTS", { max_msgs: 100 }));
  const log: string[] = [];
  await (await openWithRetention(server, { keep: 1 }, log)).close();
  assert.match(log.join("\n"), /^the stream EVENTS has the limit max_msgs, which also removes unfinished jobs[^\n]*$/);
});

testOnNats("a stream refuses by name the rules that it cannot express", STREAM, async (bus, server) => {
  await assert.rejects(openWithRetention(server, { keep: 1, keepLatest: true }), /leave out keep-latest/);
  await assert.rejects(openWithRetention(server, { keepPerTopic: 1 }), /limit per topic, .* without a gap error/);
  await assert.rejects(bus.prune({ maxBytesPerTopic: 1 }), /limit per topic, .* without a gap error/);
  await assert.rejects(bus.prune({ keep: 1, keepLatest: true }), /leave out keep-latest/);
});

if (NatsServer.hasSchedules) {
  testOnNats("schedules take no place in a stream, and outlast its purges", STREAM, async (bus) => {
    const { id } = await bus.publish("n", "far", { due: "2999-12-24" });
    assert.match((await bus.publish("n", "first")).id, /^1-/);
    await publishSix(bus);
    await bus.prune({ keep: 0 });
    await bus.publish("n", "soon", { due: new Date(Date.now() + 100).toISOString() });
    await until("the event", async () => (await storedTexts(bus)).includes("soon"));
    assert.deepEqual((await bus.later?.list())?.map(({ id }) => id), [id]);
  });
}

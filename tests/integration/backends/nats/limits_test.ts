/** The limits of a server and an account hold for the streams and consumers that Ollie adds. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import type { Jobs } from "../../../../lib/core/work/work.ts";
import { until, within } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running } from "../../../support/ollie.ts";
import { takeJob, takeTexts } from "../../../support/reading.ts";
import { testMove } from "./move/moving.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" };
const RETAINED = { headers: { retain: "true" } };
const SMALL_BATCHES = "jetstream { limits { max_request_batch: 3 } }";
const NUMBERS = Array.from({ length: 20 }, (_, at) => `${at}`);
const MANY_FILTERS = Array.from({ length: 99 }, (_, at) => `tenant.00000000-0000-4000-8000-000000000${at}.order`);

function startWithAccount(limits: string): Promise<NatsServer> {
  const account = `accounts { A { jetstream { ${limits} }, users: [{ user: me, password: x }] } }`;
  return NatsServer.start({ jetStream: true, config: `${account}\nno_auth_user: me` });
}

async function joinGroup(bus: NatsBus, group: string, filters: readonly string[] = [">"]): Promise<void> {
  await using jobs = bus.work(group, filters);
  await jobs.ready;
}

/** Asks for all jobs at once. */
async function takeAll(jobs: Jobs): Promise<string[]> {
  return (await Promise.all(NUMBERS.map(() => takeJob(jobs)))).map((job) => job.text());
}

Deno.test("readers and workers get all events from a server with max_request_batch", async () => {
  await using server = await NatsServer.start({ jetStream: true, config: SMALL_BATCHES });
  await using bus = new NatsBus(server.url(), STREAM);
  await Promise.all(NUMBERS.map((text) => bus.publish(`n.${text}`, text, RETAINED)));
  for (const from of ["start", "latest", "retained", { last: 20 }] as const) {
    const texts = await takeTexts(bus.subscribe(">", { from, until: "now" }), Infinity);
    assert.deepEqual(new Set(texts), new Set(NUMBERS));
  }
  await server.administer(({ streams }) =>
    until("the removal of the consumers", async () => (await streams.info("EVENTS")).state.consumer_count === 0)
  );
  await using jobs = bus.work("g");
  assert.deepEqual(await takeAll(jobs), NUMBERS);
});

testOnNats("a running worker adapts to a new max_batch of its consumer", STREAM, async (bus, server) => {
  await using jobs = bus.work("g");
  await jobs.ready;
  await server.administer(({ consumers }) => consumers.update("EVENTS", "work-g", { max_batch: 3 }));
  await Promise.all(NUMBERS.map((text) => bus.publish("n", text)));
  assert.deepEqual(await takeAll(jobs), NUMBERS);
});

testMove("a group keeps its jobs on a server with max_request_batch", async (old, server) => {
  await old.use(async (bus) => {
    for (const text of ["open", ...NUMBERS]) await bus.publish("n", text);
    await using jobs = bus.work("g");
    await (await takeJob(jobs)).fail("broken");
    for (const _ of NUMBERS) await (await takeJob(jobs)).ack();
  });
  await old.moveTo(server.url());
  await using bus = new NatsBus(server.url());
  assert.deepEqual((await bus.groups.list())[0].jobs, { waiting: 0, running: 0, retrying: 0, dead: 1 });
}, { config: SMALL_BATCHES });

Deno.test("a group has more unfinished jobs than the max_ack_pending of its account", async () => {
  await using server = await startWithAccount("max_ack_pending: 2");
  await using bus = new NatsBus(server.url());
  await Promise.all(NUMBERS.map((text) => bus.publish("n", text)));
  await using jobs = bus.work("g");
  assert.deepEqual(await takeAll(jobs), NUMBERS);
});

testOnNats("ollie work names max_consumers in one line when its group does not fit", {}, async (bus, server) => {
  await server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_consumers: 1 }));
  await joinGroup(bus, "first");
  const { code, stderr } = await ollie(["work", "--drain", "-g", "second", server.url(), "--", "true"]);
  assert.match(stderr, /^[^\n]*cannot create the group second: [^\n]*max_consumers[^\n]*; raise that limit[^\n]*\n$/);
  assert.equal(code, 1);
  assert.match((await ollie(["doctor", server.url()])).stdout, /problem +settings .* no consumer left/);
});

testOnNats("a new or wider group is refused when its filters are too long", {}, async (bus) => {
  await assert.rejects(joinGroup(bus, "g", MANY_FILTERS), /cannot create the group g: .* filters .*; use wildcards/);
  await joinGroup(bus, "g", ["a"]);
  await assert.rejects(joinGroup(bus, "g", MANY_FILTERS), /cannot change the group g: .* filters .*; use wildcards/);
});

for (const limit of ["max_streams", "max_bytes_required"]) {
  Deno.test(`a worker, a schedule and doctor name the ${limit} of an account`, async () => {
    await using server = await startWithAccount(limit === "max_streams" ? "max_streams: 1" : `${limit}: true`);
    await server.administer(({ streams }) => streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_bytes: 1e6 }));
    await using bus = new NatsBus(server.url());
    await using other = new NatsBus(server.url("other"));
    const refusal = new RegExp(`cannot create the stream .*${limit}; \\w+`);
    await assert.rejects(other.ping(), refusal);
    await assert.rejects(joinGroup(bus, "g"), refusal);
    assert.deepEqual(await bus.groups.list(), []);
    await assert.rejects(bus.publish("a", "1", { due: "2999-12-24" }), refusal);
    await assert.rejects(bus.publish("a", "1", RETAINED), refusal);
    assert.match((await ollie(["doctor", server.url()])).stdout, new RegExp(`note +settings .*${limit}`));
  });
}

Deno.test("jobs and retained events work in an operator's streams with max_bytes_required", async () => {
  await using server = await startWithAccount("max_bytes_required: true");
  await server.administer(async ({ streams }) => {
    await streams.add({ name: "EVENTS", subjects: ["ollie.>"], max_bytes: 1e6 });
    for (const kind of ["work", "retained"]) {
      const limits = { max_bytes: 10_000, discard: "new", max_msgs_per_subject: 1 } as const;
      await streams.add({ name: `EVENTS-${kind}`, subjects: [`_ollie.${kind}.EVENTS.>`], ...limits });
    }
  });
  await using bus = new NatsBus(server.url());
  await bus.publish("a", "x".repeat(6000));
  await bus.publish("b", "kept", RETAINED);
  assert.deepEqual(await takeTexts(bus.subscribe(">", { from: "retained", until: "now" }), Infinity), ["kept"]);
  await using jobs = bus.work("g", "a");
  await (await takeJob(jobs)).fail("broken");
  // A copy of the dead job would take more than half of the room for records, so its event stays.
  assert.equal((await bus.prune({ keep: 1 })).events, 0);
  assert.equal(await bus.groups.retry("g"), 1);
});

for (const limit of [1, 2]) {
  Deno.test(`a reader and a worker name a max_subscriptions of ${limit}, and do not wait`, async () => {
    await using server = await NatsServer.start({ jetStream: true, config: `max_subscriptions: ${limit}` });
    await ollie(["pub", "-d", "x", server.url(), "a"]);
    for (const args of [["events", server.url()], ["work", "--drain", "-g", "g", server.url(), "--", "true"]]) {
      const { code, stderr } = await ollie(args);
      assert.match(stderr, /max_subscriptions [^\n]*; raise that limit\n$/);
      assert.equal(code, 1);
    }
  });
}

for (const owner of ["server", "account"]) {
  Deno.test(`a client names the max_connections of its ${owner}`, async () => {
    await using server = owner === "server"
      ? await NatsServer.start({ jetStream: true, config: "max_connections: 1" })
      : await startWithAccount("}, limits { max_connections: 1");
    await using first = new NatsBus(server.url());
    await first.publish("a", "1");
    await using second = new NatsBus(server.url());
    await assert.rejects(second.publish("a", "2"), /max_connections[^;]*; raise that limit/);
  });
}

Deno.test("a replicated stream stores events in order if the server allows only small batches", async () => {
  await using nodes = await NatsServer.startJetStreamCluster("jetstream { limits { batch { max_msgs: 3 } } }");
  await using bus = new NatsBus(nodes[0].url(), { replicas: 3 });
  await bus.ping();
  await Promise.all(NUMBERS.map((text) => bus.publish("n", text)));
  assert.deepEqual(await takeTexts(bus.subscribe(">", { from: "start", until: "now" }), Infinity), NUMBERS);
});

Deno.test("a stream that exceeds the max_ha_assets of a cluster is refused with that name", async () => {
  await using nodes = await NatsServer.startJetStreamCluster("jetstream { limits { max_ha_assets: 1 } }");
  await using first = new NatsBus(nodes[0].url("first"), { replicas: 3 });
  await first.ping();
  await assert.rejects(async () => {
    for (const name of ["second", "third"]) {
      await using bus = new NatsBus(nodes[0].url(name), { replicas: 3 });
      await bus.ping();
    }
  }, /cannot create the stream .* raise the max_ha_assets/);
});

Deno.test("a group that NATS drops at a lower max_request_batch keeps its jobs, and repeats none", async () => {
  await using server = await NatsServer.start({ jetStream: true, config: SMALL_BATCHES });
  const drain = () => ollie(["work", "--drain", "-g", "g", server.url(), "--", "cat"]);
  await ollie(["pub", "-d", "1", server.url(), "a"]);
  assert.equal((await drain()).stdout, "1");
  for (const text of ["2", "3"]) await ollie(["pub", "-d", text, server.url(), "a"]);
  await server.reconfigure(SMALL_BATCHES.replace("3", "2"));
  for (const { code, stderr } of [await ollie(["prune", "--keep", "1", server.url()]), await drain()]) {
    assert.match(stderr, /NATS has lost its consumer work-g; if you have lowered a limit of the server, restore that/);
    assert.equal(code, 1);
  }
  await server.reconfigure(SMALL_BATCHES);
  assert.equal((await drain()).stdout, "23");
});

testOnNats("a group that has lost its consumer starts again once it is deleted", STREAM, async (bus, server) => {
  await bus.publish("a", "1");
  await joinGroup(bus, "g");
  await server.administer(({ consumers }) => consumers.delete("EVENTS", "work-g"));
  await assert.rejects(joinGroup(bus, "g"), /run ollie jobs delete -g g/);
  await bus.groups.delete("g");
  await using jobs = bus.work("g");
  assert.equal((await takeJob(jobs)).text(), "1");
});

testOnNats("a publisher refuses events while it sees that its stream drops them", STREAM, async (bus, server) => {
  const setRetention = (retention: "limits" | "interest") =>
    server.administer(({ streams }) => streams.update("EVENTS", Object({ retention })));
  await bus.publish("a", "1");
  await setRetention("interest");
  await assert.rejects(bus.ping(), /interest/);
  await assert.rejects(bus.publish("a", "2"), /its stream has the retention interest/);
  await setRetention("limits");
  await until("a publish", () => bus.publish("a", "3").then(() => true, () => false));
});

testOnNats("ollie work --drain stops at SIGTERM while it waits for a consumer", STREAM, async (bus, server) => {
  await joinGroup(bus, "g");
  await server.administer(async ({ streams, consumers }) => {
    const { config } = await streams.info("EVENTS-work");
    await streams.delete("EVENTS-work");
    await streams.add({ ...config, max_consumers: 1 });
    await consumers.add("EVENTS-work", { durable_name: "other" });
  });
  await using worker = new Running([...OLLIE, "work", "--drain", "-g", "g", server.url(), "--", "true"]);
  assert.match(await worker.stderr.next() ?? "", /no consumer left/);
  worker.signal("SIGTERM");
  await within(worker.status, "the exit");
});

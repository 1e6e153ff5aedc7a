/** The calls of a bus while a JetStream cluster replaces the dead leader of its metadata, streams and groups. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { until } from "../../../support/deadline.ts";
import { REJECT_ON_LOSS, takeTexts } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";

const LATER = { due: "2099-01-01T00:00:00Z" };
const RETAINED = { headers: { retain: "true" } };
const GROUPS = ["busy", "idle", "paused", "dead", "widened", "unused"];

Deno.test("no call fails when the leader is killed", async (t) => {
  await using stack = new AsyncDisposableStack();
  const nodes = stack.use(await NatsServer.startJetStreamCluster());
  const victim = await NatsServer.findLeader(nodes);
  const [survivor] = nodes.filter((node) => node !== victim);
  // One bus loses its connection, too. It then knows the other nodes only from the cluster.
  const [moved, bus] = [victim, survivor].map((node) => stack.use(new NatsBus(node.url())));
  const { later, groups } = bus;
  assert(later !== undefined && groups !== undefined);
  for (const key of ["cancelled", "kept"]) await moved.publish("reminder", key, { ...LATER, key });
  await bus.publish("state.a", "before", RETAINED);
  for (const group of GROUPS) {
    await using jobs = bus.work(group, `job.${group}`);
    await jobs.ready;
  }
  for (const group of ["busy", "dead"]) await bus.publish(`job.${group}`, group);
  const { value: busyJob } = await stack.use(bus.work("busy", "job.busy")).next();
  assert(busyJob !== undefined);
  {
    await using jobs = bus.work("dead", "job.dead");
    await (await jobs.next()).value?.fail("no paint");
  }
  const idleJob = stack.use(moved.work("idle", "job.idle")).next();
  const subscriptions = [moved, bus].map((each) => stack.use(each.subscribe("color", REJECT_ON_LOSS)));
  await Promise.all(subscriptions.map(({ ready }) => ready));
  await NatsServer.awaitReplicas(nodes);
  await victim.takeLeadership("ollie", ["later", "retained", "work"], GROUPS);
  await victim.kill();

  const calls: Record<string, () => Promise<unknown>> = {
    "publishing and subscribing": async () => {
      await moved.publish("color", "red");
      for (const events of subscriptions) assert.deepEqual(await takeTexts(events, 1), ["red"]);
    },
    "publishing a reminder": () => Promise.all([moved, bus].map((each) => each.publish("reminder", "new", LATER))),
    "cancelling a reminder": async () => assert.equal(await later.cancelKey("reminder", "cancelled"), true),
    "cancelling a missing reminder": async () => assert.equal(await later.cancelKey("reminder", "missing"), false),
    "listing the reminders": async () => assert((await later.list()).some(({ size }) => size === "kept".length)),
    "publishing a retained event": () => bus.publish("state.b", "after", RETAINED),
    "reading a retained event": async () => {
      await using events = bus.subscribe("state.a", { from: "retained" });
      assert.deepEqual(await takeTexts(events, 1), ["before"]);
    },
    "replaying": async () => {
      const events = moved.subscribe("job.dead", { from: "start", until: "now" });
      assert.deepEqual(await Array.fromAsync(events, (event) => event.text()), ["dead"]);
    },
    "pruning": async () =>
      assert.equal((await bus.prune({ filter: "state.a", olderThanMs: 0, force: true })).events, 1),
    "extending and finishing a job": () => busyJob.extend().then(() => busyJob.ack()),
    "waiting for a job": async () => {
      await bus.publish("job.idle", "idle");
      assert.equal((await idleJob).value?.text(), "idle");
    },
    "joining a new group": async () => {
      await using jobs = bus.work("new", "job.busy");
      assert.equal((await jobs.next()).value?.text(), "busy");
    },
    "widening a group": async () => {
      await using jobs = bus.work("widened", "job.other");
      await jobs.ready;
    },
    "listing the groups": async () => {
      const names = (await groups.list()).map(({ name }) => name);
      assert.deepEqual(GROUPS.filter((name) => name !== "unused" && !names.includes(name)), []);
    },
    "pausing a group": () => groups.pause("paused"),
    "retrying a dead job": async () => assert.equal(await groups.retry("dead"), 1),
    "deleting a group": () => groups.delete("unused"),
  };
  const results = await Promise.allSettled(Object.values(calls).map((call) => call()));
  for (const [at, name] of Object.keys(calls).entries()) {
    const result = results[at];
    await t.step(name, () => result.status === "rejected" ? Promise.reject(result.reason) : undefined);
  }
});

Deno.test("a bus makes its first reminder and its first retained event while the leader is dead", async () => {
  await using nodes = await NatsServer.startJetStreamCluster();
  const victim = await NatsServer.findLeader(nodes);
  const [survivor] = nodes.filter((node) => node !== victim);
  await using bus = new NatsBus(survivor.url());
  await bus.publish("color", "red");
  await NatsServer.awaitReplicas(nodes);
  await victim.takeLeadership("ollie");
  await victim.kill();
  await Promise.all([bus.publish("reminder", "a", LATER), bus.publish("state", "b", RETAINED)]);
  assert.equal((await bus.later?.list())?.length, 1);
});

Deno.test("a bus keeps its capabilities while it reconnects", async () => {
  await using server = await NatsServer.start({ jetStream: true });
  await using bus = await NatsBus.open(server.url());
  await bus.ping();
  const { capabilities } = bus;
  await server.kill();
  await until("the loss", () => bus.ping().then(() => false, ({ message }) => message.includes("connection is lost")));
  assert.deepEqual(bus.capabilities, capabilities);
});

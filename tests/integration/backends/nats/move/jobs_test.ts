/** The work groups of a bus that has moved to NATS. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../../lib/backends/nats/nats_bus.ts";
import type { RawBus } from "../../../../../lib/core/bus/bus.ts";
import type { RawWorkOptions } from "../../../../../lib/core/work/work.ts";
import { takeJob } from "../../../../support/reading.ts";
import { NatsServer } from "../nats_server.ts";
import { FROM_BOTH, OldBus, read, testMove } from "./moving.ts";

const HOUR_MS = 3_600_000;

/** Creates a group, or widens it. */
async function join(bus: RawBus, group: string, filter: string, options?: RawWorkOptions): Promise<void> {
  await using jobs = bus.work(group, filter, options);
  await jobs.ready;
}

/** Finishes the jobs of a group up to a new event of a topic, and returns the others as `PAYLOAD ATTEMPT`. */
async function drain(bus: RawBus, group: string, topic: string): Promise<string[]> {
  await bus.publish(topic, `end of ${group}`);
  const handled: string[] = [];
  for await (const job of bus.work(group)) {
    await job.ack();
    if (job.text() === `end of ${group}`) break;
    handled.push(`${job.text()} ${job.attempt}`);
  }
  return handled;
}

/** Gives the group `g` a job in each state. */
async function createJobs(bus: RawBus) {
  for (const text of ["done", "dead", "retrying", "due", "leased", "also done", "cancelled", "waiting"]) {
    await bus.publish("n", text);
    await bus.publish("other", text);
  }
  await using worker = bus.work("g", "n");
  const [done, dead, retrying, due, leased, alsoDone, cancelled] = await Array.fromAsync(
    { length: 7 },
    () => takeJob(worker),
  );
  await done.ack();
  await dead.fail("broken");
  await retrying.retry({ delayMs: HOUR_MS, reason: "busy" });
  await leased.perform({ type: "lease", secret: "s3cret", leaseMs: HOUR_MS });
  await alsoDone.ack();
  await cancelled.retry({ delayMs: HOUR_MS });
  await bus.groups?.cancel("g", [cancelled.id]);
  await due.retry({ delayMs: 0, reason: "again" });
  return { id: leased.id, topic: "n", secret: "s3cret" };
}

async function describeGroup(bus: RawBus) {
  const [{ filters, paused, jobs: counts, done }] = await bus.groups?.list() ?? [];
  const jobs = (await bus.groups?.jobs("g"))?.map(({ time, state, failures, reason, since, due }) => {
    // A job that is due has the present time.
    const dueInMinutes = due && Math.round((Date.parse(due) - Date.now()) / 60_000) + 0;
    return { time, state, failures, reason, since: state === "dead" && since, dueInMinutes };
  });
  return { filters, paused, counts, done, jobs };
}

async function checkJobsGoOn(old: OldBus, address: string): Promise<void> {
  const lease = await old.use(createJobs);
  const before = await old.use(describeGroup);
  await old.moveTo(address);
  await using bus = await NatsBus.open(address);
  assert.deepEqual(await describeGroup(bus), before);
  assert.deepEqual(await drain(bus, "g", "n"), ["due 2", "waiting 1"]);
  assert.equal(await bus.groups?.settle("g", lease, { type: "done" }), "ok");
  assert.equal(await bus.groups?.retry("g"), 1);
  assert.deepEqual(await drain(bus, "g", "n"), ["dead 1"]);
  assert.deepEqual((await describeGroup(bus)).counts, { waiting: 0, running: 0, retrying: 1, dead: 0 });
}

testMove(
  "jobs keep their states, and each unfinished one runs once",
  (old, server) => checkJobsGoOn(old, server.url()),
  FROM_BOTH,
);

Deno.test("jobs keep their states on a cluster, whose streams have three replicas", async () => {
  await using nodes = await NatsServer.startJetStreamCluster();
  using old = new OldBus("database");
  await checkJobsGoOn(old, nodes[0].url());
  await nodes[1].administer(async ({ streams }) => {
    const replicas = await Array.fromAsync(streams.list(), ({ config }) => `${config.name} ${config.num_replicas}`);
    assert.deepEqual(replicas.sort(), ["ollie 3", "ollie-moved 3", "ollie-work 3"]);
  });
});

testMove("a group keeps its start, its pause, and the start of a later filter", async (old, server) => {
  await old.use(async (bus) => {
    await bus.publish("b", "before");
    await bus.publish("a", "first");
    await join(bus, "now", "a", { from: "now" });
    await join(bus, "idle", "b", { from: "now" });
    {
      await using jobs = bus.work("widened", "a");
      await (await takeJob(jobs)).ack();
    }
    await join(bus, "widened", "b");
    await bus.groups?.pause("now");
    await bus.publish("a", "second");
  });
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  assert.deepEqual((await bus.groups?.list())?.map(({ name, paused, jobs }) => [name, paused, jobs.waiting]), [
    ["idle", false, 0],
    ["now", true, 1],
    ["widened", false, 1],
  ]);
  assert.deepEqual(await drain(bus, "widened", "b"), ["second 1"]);
  await bus.groups?.resume("now");
  assert.deepEqual(await drain(bus, "now", "a"), ["second 1"]);
}, FROM_BOTH);

testMove("thousands of finished jobs behind a dead one stay finished", async (old, server) => {
  await old.use(async (bus) => {
    await Promise.all(Array.from({ length: 2502 }, (_, at) => bus.publish("n", `${at}`)));
    await using worker = bus.work("g", "n");
    const [dead, ...others] = await Promise.all(Array.from({ length: 2501 }, () => takeJob(worker)));
    await Promise.all([dead.fail(), ...others.map((job) => job.ack())]);
  });
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  const { counts, done } = await describeGroup(bus);
  assert.deepEqual([counts, done], [{ waiting: 1, running: 0, retrying: 0, dead: 1 }, 2500]);
  assert.deepEqual(await drain(bus, "g", "n"), ["2501 1"]);
});

testMove("the job of a killed worker has a failed attempt", async (old, server) => {
  await old.use(async (bus) => {
    await bus.publish("n", "1");
    await using jobs = bus.work("g", "n");
    await (await takeJob(jobs)).release();
  });
  old.execute(`INSERT INTO workers VALUES (9, 'g', 'gone', '{"retries":0}', 0);
    UPDATE jobs SET state = 'running', worker = 9`);
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  const jobs = await bus.groups?.jobs("g");
  assert.deepEqual(jobs?.map(({ state, failures, reason }) => [state, failures, reason]), [[
    "dead",
    1,
    "the worker vanished",
  ]]);
});

testMove("an unpublished announcement is published once, for the groups that ask for it", async (old, server) => {
  await old.use(async (bus) => {
    await join(bus, "all", ">");
    await join(bus, "audit", "ollie.job.>");
    await bus.publish("ollie.job.g.done", "published", { key: "1" });
  });
  old.execute(
    "INSERT INTO outbox VALUES ('1', 'ollie.job.g.done', 'published', 1), ('2', 'ollie.job.g.dead', 'new', 0)",
  );
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  assert.deepEqual((await read(bus, ">")).texts, ["published", "new"]);
  assert.deepEqual(await drain(bus, "all", "n"), []);
  assert.deepEqual(await drain(bus, "audit", "ollie.job.end"), ["published 1", "new 1"]);
});

testMove("a job that is being restarted waits for the end of its lease", async (old, server) => {
  await old.use(async (bus) => {
    const { id } = await bus.publish("n", "hung");
    await using jobs = bus.work("g", "n", { retries: 0 });
    await (await takeJob(jobs)).perform({ type: "lease", secret: "s3cret", leaseMs: HOUR_MS });
    await bus.groups?.retry("g", [id]);
  });
  await old.moveTo(server.url());
  await using bus = await NatsBus.open(server.url());
  const [{ id, state, failures }] = await bus.groups?.jobs("g") ?? [];
  assert.deepEqual([state, failures], ["retrying", 0]);
  await bus.groups?.retry("g", [id]);
  assert.deepEqual(await drain(bus, "g", "n"), ["hung 1"]);
}, FROM_BOTH);

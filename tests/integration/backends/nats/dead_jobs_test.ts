/** Dead jobs on a stream: retention passes them, and their groups keep copies. */
import assert from "node:assert/strict";
import { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import { Stream } from "../../../../lib/backends/nats/stream/stream.ts";
import { secondsLater } from "../../../support/clock.ts";
import { until } from "../../../support/deadline.ts";
import { ollie, succeed } from "../../../support/ollie.ts";
import { awaitReady, storedTexts, takeJob } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" };

function publishTicks(bus: NatsBus, count: number): Promise<unknown> {
  return Promise.all(Array.from({ length: count }, () => bus.publish("tick", "")));
}

/** Publishes a mail for each text, and lets the group `g` fail those that begin with "bad". */
async function sendMails(bus: NatsBus, ...texts: string[]): Promise<void> {
  await using jobs = await awaitReady(bus.work("g", "mail", { from: "now" }));
  for (const text of texts) {
    await bus.publish("mail", text, { headers: { to: "ann" } });
    const job = await takeJob(jobs);
    await (text.startsWith("bad") ? job.fail("bounced") : job.ack());
  }
}

async function readDeadTexts({ groups }: NatsBus): Promise<string[]> {
  assert(groups);
  const payloads = groups.payloads("g", await groups.jobs("g", ["dead"]));
  return await Array.fromAsync(payloads, ([, payload]) => new TextDecoder().decode(payload));
}

async function measureRecords(server: NatsServer): Promise<number> {
  let bytes = Infinity;
  await server.administer(async ({ streams }) => bytes = (await streams.info("EVENTS-work")).state.bytes);
  return bytes;
}

async function expectPrunePasses(bus: NatsBus): Promise<void> {
  await publishTicks(bus, 1100);
  await sendMails(bus, "bad 1", "good", "bad 2", "good");
  await publishTicks(bus, 500);
  for (const dryRun of [true, false]) {
    const { events, unfinished } = await bus.prune({ keep: 10, dryRun });
    assert.deepEqual({ events, unfinished }, { events: 1594, unfinished: 0 });
  }
  assert.deepEqual(await readDeadTexts(bus), ["bad 1", "bad 2"]);
  const [{ jobs, done }] = await bus.groups?.list() ?? [];
  assert.deepEqual({ ...jobs, done }, { waiting: 0, running: 0, retrying: 0, dead: 2, done: 2 });
}

testOnNats("prune passes dead jobs, which stay listed with their payloads", STREAM, expectPrunePasses);

testOnNats("the retry of a pruned job names a command that publishes it again", STREAM, async (bus, server) => {
  await sendMails(bus, "bad 1", "bad 2");
  await bus.prune({ keep: 1 });
  const { code, stderr } = await ollie(["jobs", "retry", "-g", "g", server.url()]);
  assert.equal(code, 1);
  const commands = /\(retried: 1\).*"ollie (.*) \| ollie (.*)"/.exec(stderr.replaceAll("BUS", server.url()));
  assert(commands, stderr);
  await ollie(commands[2].split(" "), { stdin: await succeed(...commands[1].split(" ")) });
  await using jobs = bus.work("g");
  const [retried, republished] = [await takeJob(jobs), await takeJob(jobs)];
  assert.deepEqual([retried.text(), republished.text(), republished.headers?.to], ["bad 2", "bad 1", "ann"]);
});

for (const state of ["waiting", "running"]) {
  testOnNats(`a dead job can be retried while its event is a ${state} job of another group`, STREAM, async (bus) => {
    await (await awaitReady(bus.work("slow", "mail"))).return();
    await sendMails(bus, "bad", "good");
    await using jobs = state === "running" ? bus.work("slow") : undefined;
    await jobs?.next();
    assert.equal((await bus.prune({ keep: 1 })).events, 0);
    assert.equal(await bus.groups?.retry("g"), 1);
  });
}

testOnNats("a dead job can be retried after a dry run has passed it", STREAM, async (bus) => {
  await sendMails(bus, "bad", "good");
  assert.equal((await bus.prune({ keep: 1, dryRun: true })).events, 1);
  assert.equal(await bus.groups?.retry("g"), 1);
});

testOnNats("a dead job within the limits can be retried while an earlier job is running", STREAM, async (bus) => {
  for (const text of ["running", "bad"]) await bus.publish("mail", text);
  await using jobs = bus.work("g");
  await takeJob(jobs);
  await (await takeJob(jobs)).fail();
  assert.equal((await bus.prune({ keep: 1 })).events, 0);
  assert.equal(await bus.groups?.retry("g"), 1);
});

testOnNats("a lookup by ids finds dead and waiting jobs, and leaves out the others", STREAM, async (bus) => {
  await sendMails(bus, "bad", "good");
  await bus.publish("mail", "later");
  const ids = await Array.fromAsync(bus.subscribe("mail", { from: "start", until: "now" }), ({ id }) => id);
  const jobs = await bus.groups?.findJobs?.("g", [...ids, "unknown"]);
  assert.deepEqual(jobs?.map(({ id, state }) => [id, state]), [[ids[0], "dead"], [ids[2], "waiting"]]);
});

testOnNats("a batch of dead jobs skips a job that is no longer dead", STREAM, async (bus) => {
  await sendMails(bus, "bad");
  const { groups } = bus;
  assert(groups);
  const ids = (await groups.jobs("g", ["dead"])).map(({ id }) => id);
  assert.equal(await groups.retry("g", ids, { deadOnly: true }), 1);
  assert.equal(await groups.retry("g", ids, { deadOnly: true }), 0);
  assert.equal(await groups.drop("g", ids, { deadOnly: true }), 0);
});

testOnNats("prune stops at a running job after a dead one", STREAM, async (bus) => {
  await sendMails(bus, "bad", "good");
  await using jobs = bus.work("g");
  await bus.publish("mail", "running");
  await takeJob(jobs);
  await bus.publish("tick", "tick");
  await bus.prune({ keep: 1 });
  assert.deepEqual(await storedTexts(bus), ["running", "tick"]);
});

testOnNats("prune keeps a job that is leased for its last attempt", STREAM, async (bus) => {
  await bus.publish("mail", "leased");
  await using jobs = bus.work("g", "mail", { retries: 0 });
  await (await takeJob(jobs)).perform({ type: "lease", secret: "s", leaseMs: 600_000 });
  await publishTicks(bus, 1);
  for (const dryRun of [true, false]) assert.equal((await bus.prune({ keep: 1, dryRun })).events, 0);
});

testOnNats("drop removes the copy of a dead job's event", STREAM, async (bus, server) => {
  await sendMails(bus, "bad".repeat(10_000), "good");
  assert.equal((await bus.prune({ keep: 1 })).events, 1);
  assert.equal(await bus.groups?.drop("g"), 1);
  assert(await measureRecords(server) < 1000);
});

testOnNats("the copy of a dead job's event expires with that event", STREAM, async (bus, server) => {
  await bus.publish("mail", "bad".repeat(10_000), { ttlMs: 600_000 });
  await using jobs = bus.work("g", "mail");
  await (await takeJob(jobs)).fail();
  await publishTicks(bus, 1);
  assert.equal((await bus.prune({ keep: 1 })).events, 1);
  using _ = secondsLater(1000);
  await bus.prune({ maxBytes: 10_000 });
  assert(await measureRecords(server) < 1000);
  assert.deepEqual(await readDeadTexts(bus), []);
});

testOnNats(
  "a dead job keeps its event and fills its rule once the copies have no room",
  STREAM,
  async (bus, server) => {
    await bus.ping();
    await server.administer(({ streams }) => streams.update("EVENTS", { max_bytes: 50_000 }));
    const text = "bad".repeat(10_000);
    for (const removed of [1, 0]) {
      await sendMails(bus, text);
      assert.equal((await bus.prune({ maxBytes: 1 })).events, removed);
    }
    assert.deepEqual(await readDeadTexts(bus), [text, text]);
    await publishTicks(bus, 30);
    await using limited = await NatsBus.open(server.url(), { ...STREAM, retention: { keep: 10 }, log() {} });
    await until("a full rule", () => limited.upkeep?.findFullRule("tick") !== undefined);
  },
);

if (NatsServer.program === "nats-server-current") {
  testOnNats("a dead job does not keep the finished jobs of another rule", STREAM, async (bus) => {
    await using jobs = bus.work("g");
    await bus.publish("mail", "bad");
    await publishTicks(bus, 3);
    for (const answer of ["fail", "ack", "ack", "ack"] as const) await (await takeJob(jobs))[answer]();
    assert.equal((await bus.prune({ filter: "tick", keep: 1 })).events, 2);
    assert.deepEqual(await readDeadTexts(bus), ["bad"]);
  });

  testOnNats("a dead job of another rule can be retried while later events are waiting jobs", STREAM, async (bus) => {
    await bus.publish("mail", "bad");
    await publishTicks(bus, 2);
    for (const [group, answers] of [["slow", ["fail"]], ["fast", ["fail", "ack", "ack"]]] as const) {
      await using jobs = bus.work(group);
      for (const answer of answers) await (await takeJob(jobs))[answer]();
    }
    assert.equal((await bus.prune({ filter: "tick", keep: 1 })).events, 0);
    for (const group of ["slow", "fast"]) assert.equal(await bus.groups?.retry(group), 1);
  });

  testOnNats("an erasure spares the dead job of an event that is published meanwhile", STREAM, async (bus) => {
    await sendMails(bus, "bad 1");
    const { purge } = Stream.prototype;
    using _ = replaceMethod(Stream.prototype, "purge", async function (this: Stream, options) {
      const hasPurged = await purge.call(this, options);
      if (this.name === "EVENTS") await sendMails(bus, "bad 2");
      return hasPurged;
    });
    await bus.prune({ filter: ">", keep: 0, force: true });
    assert.deepEqual(await readDeadTexts(bus), ["bad 2"]);
  });

  testOnNats("an erasure removes dead jobs and their copies only by force", STREAM, async (bus, server) => {
    await sendMails(bus, "bad".repeat(10_000), "bad".repeat(10_000));
    await bus.prune({ keep: 1 });
    const erase = ["prune", "-e", "mail", "--keep", "0", server.url()];
    const { code, stderr } = await ollie(erase);
    assert.deepEqual([code, (await storedTexts(bus)).length], [1, 1]);
    assert.match(stderr, /add --force/);
    await bus.prune({ filter: "mail", keep: 0, force: true, dryRun: true });
    assert.equal((await readDeadTexts(bus)).length, 2);
    await succeed(...erase, "--force");
    assert.deepEqual(await readDeadTexts(bus), []);
    assert(await measureRecords(server) < 1000);
  });

  testOnNats("the dead job of another topic can be retried after an erasure", STREAM, async (bus) => {
    await using jobs = bus.work("g");
    for (const topic of ["bob", "ann"]) {
      await bus.publish(topic, topic);
      await (await takeJob(jobs)).fail();
    }
    for (const force of [false, true]) await bus.prune({ filter: "ann", keep: 0, force });
    assert.equal(await bus.groups?.retry("g"), 1);
    assert.equal((await takeJob(jobs)).text(), "bob");
  });

  Deno.test("prune passes the dead jobs of a cluster", async () => {
    await using nodes = await NatsServer.startJetStreamCluster();
    await using bus = await NatsBus.open(nodes[0].url(), STREAM);
    await expectPrunePasses(bus);
  });
}

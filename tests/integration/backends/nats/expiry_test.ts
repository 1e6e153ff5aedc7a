/** Events and jobs that expire while a stream has them. The model covers those that have expired on arrival. */
import assert from "node:assert/strict";
import type { NatsBus } from "../../../../lib/backends/nats/nats_bus.ts";
import type { RawSubscribeOptions } from "../../../../lib/core/bus/bus.ts";
import { secondsLater } from "../../../support/clock.ts";
import { until } from "../../../support/deadline.ts";
import { ollie } from "../../../support/ollie.ts";
import { awaitReady, REJECT_ON_LOSS, take, takeJob, takeTexts } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";
import { testOnNats } from "./test_on_nats.ts";

const STREAM = { stream: "EVENTS" };
const ttlMs = 600_000;

function readStored(bus: NatsBus, from: RawSubscribeOptions["from"]) {
  return takeTexts(bus.subscribe(">", { from, until: "now", ...REJECT_ON_LOSS }), Infinity);
}

/** Returns the counts of the only group that are not 0. */
async function countJobs(bus: NatsBus): Promise<Record<string, number>> {
  const [{ jobs, done, expired }] = await bus.groups?.list() ?? [];
  return Object.fromEntries(Object.entries({ ...jobs, done, expired }).filter(([, count]) => count !== 0));
}

testOnNats("a stream hides expired events without a gap, before and after a prune", STREAM, async (bus) => {
  const headers = { retain: "true" };
  const first = await bus.publish("a", "stays", { headers });
  await bus.publish("a", "clears", { headers, ttlMs });
  await bus.publish("b", "expires", { headers, ttlMs });
  assert.deepEqual(await readStored(bus, "latest"), ["clears", "expires"]);
  using _ = secondsLater(1000);
  for (const removals of [1, 0]) {
    for (const from of ["start", { last: 1 }] as const) assert.deepEqual(await readStored(bus, from), ["stays"]);
    for (const from of ["latest", "retained", { after: first.id }] as const) {
      assert.deepEqual(await readStored(bus, from), []);
    }
    assert.equal((await bus.prune({})).events, removals);
  }
});

testOnNats(
  "expired events push out no others, and are no gap at the start of a stream",
  STREAM,
  async (bus, server) => {
    const { id: after } = await bus.publish("old", "0");
    for (const text of ["1", "2"]) {
      for (const topic of ["x", "y"]) await bus.publish(topic, "", { ttlMs: 0 });
      await bus.publish("a", text);
    }
    assert.equal((await bus.prune({ keep: 3, dryRun: true })).events, 4);
    await server.administer(({ streams }) => streams.purge("EVENTS", { seq: 2 }));
    assert.match((await ollie(["prune", server.url()])).stdout, /^removed 3 events/);
    assert.equal((await bus.prune({ keep: 2 })).events, 0);
    assert.deepEqual(await readStored(bus, { after }), ["1", "2"]);
  },
);

testOnNats("a job whose event a prune has removed still counts as expired", STREAM, async (bus) => {
  await bus.publish("other", "");
  {
    await using jobs = await awaitReady(bus.work("g", "n"));
    await bus.publish("n", "retries", { ttlMs });
    await (await takeJob(jobs)).retry({ delayMs: ttlMs / 2 });
  }
  await bus.publish("n", "waits", { ttlMs });
  assert.deepEqual(await countJobs(bus), { waiting: 1, retrying: 1 });
  using _ = secondsLater(1000);
  assert.deepEqual(await countJobs(bus), { expired: 2 });
  assert.equal((await bus.prune({})).events, 2);
  assert.deepEqual(await countJobs(bus), { expired: 2 });
  await bus.prune({ keep: 0 });
  for (let listings = 0; listings < 2; listings++) assert.deepEqual(await countJobs(bus), { expired: 2 });
});

testOnNats("a job counts as expired when a prune removes it with a thousand later events", STREAM, async (bus) => {
  await (await awaitReady(bus.work("g", "n"))).return();
  await bus.publish("n", "", { ttlMs: 0 });
  await Promise.all(Array.from({ length: 1100 }, () => bus.publish("other", "")));
  assert.equal((await bus.prune({ keep: 1, force: true })).events, 1100);
  assert.deepEqual(await countJobs(bus), { expired: 1 });
});

testOnNats("a worker ends a retrying job when it expires, before the retry is due", STREAM, async (bus, server) => {
  await using jobs = await awaitReady(bus.work("g", "n"));
  const next = takeJob(jobs);
  await bus.publish("n", "expires", { ttlMs: 3000 });
  await (await next).retry({ delayMs: ttlMs });
  const following = takeJob(jobs);
  await server.administer(({ consumers }) =>
    until("the end of the job", async () => (await consumers.info("EVENTS", "work-g")).num_ack_pending === 0)
  );
  await bus.publish("n", "stays");
  await (await following).ack();
  await jobs.return();
  assert.deepEqual(await countJobs(bus), { done: 1, expired: 1 });
});

testOnNats("a dead job whose event has expired is not retried, and holds no events", STREAM, async (bus) => {
  await using jobs = await awaitReady(bus.work("g", "n"));
  const { id } = await bus.publish("n", "", { ttlMs });
  await (await takeJob(jobs)).fail();
  await bus.publish("other", "");
  using _ = secondsLater(1000);
  assert.deepEqual([await bus.groups?.retry("g", [id]), (await bus.groups?.job("g", id))?.state], [0, "dead"]);
  assert.equal((await bus.prune({ keep: 0 })).events, 2);
});

testOnNats("a group counts the expired jobs before a long backlog", STREAM, async (bus) => {
  await (await awaitReady(bus.work("g", "n"))).return();
  const publish = (at: number) => bus.publish("n", "", at < 1500 ? { ttlMs: 0 } : {});
  await Promise.all(Array.from({ length: 6000 }, (_, at) => publish(at)));
  // The server counts an event only a moment after it has acknowledged it.
  await until("the count of all jobs", async () => (await countJobs(bus)).waiting === 4500);
  assert.deepEqual(await countJobs(bus), { waiting: 4500, expired: 1500 });
});

if (NatsServer.hasSchedules) {
  testOnNats("the time to live of a delayed event counts from when it was due", STREAM, async (bus, server) => {
    const due = Date.now() + 1000;
    await bus.publish("n", "", { ttlMs, due: new Date(due).toISOString() });
    await server.kill();
    await until("a late start", () => Date.now() > due + 100);
    await server.restart();
    const [{ time, headers }] = await take(bus.subscribe("n", { from: "start" }), 1);
    assert(Math.abs(Date.parse(time) + Number(headers?.["ttl-ms"]) - (due + ttlMs)) <= 2);
  });
}

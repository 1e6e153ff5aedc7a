/** Jobs that keep losing their worker run one at a time. */
import assert from "node:assert/strict";
import { HubBus, type Jobs, MemoryBus, type RawBus, SqliteBus } from "../../../../lib/backends/mod.ts";
import { awaitReady, takeJob } from "../../../../lib/conformance/support/reading.ts";
import type { JobOutcome } from "../../../../lib/core/work/job.ts";
import { toExpiredLeaseOutcome, toLostWorkerOutcome, WORKER_LOST_REASON } from "../../../../lib/core/work/rules.ts";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { until } from "../../../support/deadline.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Takes a job of each worker, and answers as a hub does when its client has vanished. */
async function loseJobs(workers: readonly Jobs[], outcome: JobOutcome = toLostWorkerOutcome({})): Promise<void> {
  for (const job of await Promise.all(workers.map(takeJob))) await job.perform(outcome);
}

const CASES = [
  { name: "two crashes", losses: 2, retries: 5, group: "g" },
  { name: "two expired leases", losses: 2, retries: 5, group: "g", outcome: toExpiredLeaseOutcome(1000) },
  { name: "a crash before the last attempt", losses: 1, retries: 1, group: "g" },
  { name: "two crashes of a process with two groups", losses: 2, retries: 5, group: "other" },
];

for (const { name, losses, retries, group, outcome } of CASES) {
  Deno.test(`after ${name}, the lost jobs run one at a time, and others pass them`, async () => {
    await using bus = new MemoryBus();
    await using a = await awaitReady(bus.work("g", "a", { retries, backoffMs: [0, 0] }));
    const topic = group === "g" ? "a" : "b";
    await using b = await awaitReady(bus.work(group, topic, { retries, backoffMs: [0, 0] }));
    for (const lost of ["a", topic]) await bus.publish(lost, "lost");
    for (let count = 0; count < losses; count++) await loseJobs([a, b], outcome);
    const first = await takeJob(a);
    await bus.publish(topic, "sound", { priority: -1 });
    assert.equal((await takeJob(b)).text(), "sound");
    await first.ack();
    const second = await takeJob(b);
    assert.deepEqual([second.text(), second.attempt], ["lost", losses + 1]);
  });
}

Deno.test("a job waits for another only if both keep losing their workers", async () => {
  const retry = async (jobs: Jobs) => (await takeJob(jobs)).retry({ reason: "an error" });
  const lose = (jobs: Jobs) => loseJobs([jobs]);
  for (const failures of [[lose], [retry, retry]]) {
    for (const isSuspectFirst of [true, false]) {
      await using bus = new MemoryBus();
      await using _wider = await awaitReady(bus.work("g"));
      await using suspect = await awaitReady(bus.work("g", "suspect", { backoffMs: [0, 0] }));
      await using sound = await awaitReady(bus.work("g", "sound", { backoffMs: [0, 0] }));
      for (const topic of ["suspect", "sound"]) await bus.publish(topic, "failed");
      for (const fail of [lose, lose]) await fail(suspect);
      for (const fail of failures) await fail(sound);
      for (const topic of ["suspect", "sound"]) await bus.publish(topic, "later", { priority: -1 });
      for (const jobs of isSuspectFirst ? [suspect, sound] : [sound, suspect]) {
        assert.equal((await takeJob(jobs)).text(), "failed");
      }
    }
  }
});

/** Returns the payloads of the first two jobs that a worker gets, once a job with the lowest priority waits, too. */
async function takeTwoJobs(bus: RawBus): Promise<string[]> {
  await bus.publish("a", "sound", { priority: -1 });
  await using jobs = bus.work("g");
  return [(await takeJob(jobs)).text(), (await takeJob(jobs)).text()];
}

for (const type of ["retry", "abandon"] as const) {
  Deno.test(`a worker's ${type} with the words of a lost worker makes no suspect`, async () => {
    await using bus = new MemoryBus();
    await using jobs = await awaitReady(bus.work("g", "a", { backoffMs: [0, 0] }));
    for (let count = 0; count < 2; count++) await bus.publish("a", "failed");
    for (let count = 0; count < 2; count++) await loseJobs([jobs, jobs], { type, reason: WORKER_LOST_REASON });
    assert.deepEqual(await takeTwoJobs(bus), ["failed", "failed"]);
  });
}

for (const hubCount of [1, 2]) {
  Deno.test(`the jobs of a client that vanishes behind ${hubCount} hubs become suspects`, async () => {
    await using stack = new AsyncDisposableStack();
    const bus = stack.use(new MemoryBus());
    let hub = stack.use(await serveHub(bus, { port: 0 }));
    const toAddress = ({ url }: typeof hub) => url.replace("http", "ws");
    if (hubCount === 2) hub = stack.use(await serveHub(stack.use(new HubBus(toAddress(hub))), { port: 0 }));
    await (await awaitReady(bus.work("g"))).return();
    for (let count = 0; count < 2; count++) await bus.publish("a", "lost");
    for (const failures of [1, 2]) {
      const socket = new WebSocket(toAddress(hub));
      const payload = { group: "g", jobs: 2, backoff: "0s..0s", grace: "0s" };
      socket.onopen = () => socket.send(JSON.stringify({ type: "__work", payload }));
      await until("two running jobs", async () => (await bus.groups.jobs("g", ["running"])).length === 2);
      socket.close();
      await until("two failures", async () => (await bus.groups.jobs("g")).every((job) => job.failures === failures));
    }
    assert.deepEqual(await takeTwoJobs(bus), ["lost", "sound"]);
  });
}

Deno.test("the lost jobs of a hub's clients in different groups do not wait for each other", async () => {
  await using bus = new MemoryBus();
  const workers = ["g", "other"].map((group) => bus.work(group, "a", { proxy: true, backoffMs: [0, 0] }));
  await bus.publish("a", "");
  for (let count = 0; count < 2; count++) await loseJobs(workers);
  for (const jobs of workers) assert.equal((await takeJob(jobs)).attempt, 3);
});

Deno.test("the lost jobs of different processes and groups do not wait for each other", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus`, { sync: false });
  await using other = new SqliteBus(`${directory.path}/bus`, { sync: false });
  await bus.publish("a", "");
  const workers = [bus.work("g", "a", { backoffMs: [0, 0] }), other.work("other", "a", { backoffMs: [0, 0] })];
  for (let count = 0; count < 2; count++) await loseJobs(workers);
  for (const jobs of workers) assert.equal((await takeJob(jobs)).attempt, 3);
});

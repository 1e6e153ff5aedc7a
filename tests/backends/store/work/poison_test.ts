/** Jobs that keep losing their worker run one at a time. */
import assert from "node:assert/strict";
import { type Jobs, MemoryBus, SqliteBus } from "../../../../lib/backends/mod.ts";
import { awaitReady, takeJob } from "../../../../lib/conformance/support/reading.ts";
import { toExpiredLeaseOutcome, WORKER_LOST_REASON } from "../../../../lib/core/work/rules.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Takes a job of each worker, and answers as a hub does when its client has vanished. */
async function loseJobs(workers: readonly Jobs[], reason = WORKER_LOST_REASON): Promise<void> {
  for (const job of await Promise.all(workers.map(takeJob))) await job.perform({ type: "abandon", reason });
}

const CASES = [
  { name: "two crashes", losses: 2, retries: 5, group: "g" },
  { name: "two expired leases", losses: 2, retries: 5, group: "g", reason: toExpiredLeaseOutcome(1000).reason },
  { name: "a crash before the last attempt", losses: 1, retries: 1, group: "g" },
  { name: "two crashes of a process with two groups", losses: 2, retries: 5, group: "other" },
];

for (const { name, losses, retries, group, reason } of CASES) {
  Deno.test(`after ${name}, the lost jobs run one at a time, and others pass them`, async () => {
    await using bus = new MemoryBus();
    await using a = await awaitReady(bus.work("g", "a", { retries, backoffMs: [0, 0] }));
    const topic = group === "g" ? "a" : "b";
    await using b = await awaitReady(bus.work(group, topic, { retries, backoffMs: [0, 0] }));
    for (const lost of ["a", topic]) await bus.publish(lost, "lost");
    for (let count = 0; count < losses; count++) await loseJobs([a, b], reason);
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

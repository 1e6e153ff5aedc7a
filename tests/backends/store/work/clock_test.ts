/** Work groups under a clock that jumps. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { formatEpochMs } from "../../../../lib/platform/time/clock.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const HOUR_MS = 3_600_000;

Deno.test("a job does not wait for a clock that has been set back by a day", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("a", "x");
  await using jobs = bus.work("g");
  const job = await takeJob(jobs);
  const { now } = Date;
  Date.now = () => now() + 86_400_000;
  try {
    await job.retry({ delayMs: 10 });
  } finally {
    Date.now = now;
  }
  assert.equal((await takeJob(jobs)).attempt, 2);
});

Deno.test("the times of each group move back once when the clock is set back", async () => {
  await using bus = new MemoryBus();
  const { now } = Date;
  using _clock = { [Symbol.dispose]: () => void (Date.now = now) };
  let time = now();
  Date.now = () => time;
  const groups = ["g", "twin"];
  const options = { rate: { jobs: 3, periodMs: HOUR_MS } };
  const workers = await Promise.all(groups.map((group) => awaitReady(bus.work(group, ">", options))));
  for (const topic of ["earlier", "leased", "retrying", "done", "first", "second"]) await bus.publish(topic, "");
  const start = time;
  for (const jobs of workers) await (await takeJob(jobs)).ack();
  // A group's clock must have followed this step.
  time += 5 * HOUR_MS;
  for (const jobs of workers) {
    await (await takeJob(jobs)).perform({ type: "lease", secret: "secret", leaseMs: 2 * HOUR_MS });
    await (await takeJob(jobs)).retry({ delayMs: 3 * HOUR_MS });
    await (await takeJob(jobs)).ack();
  }
  time -= 2 * HOUR_MS;
  // The rate keeps the next job waiting.
  for (const jobs of workers) jobs.next();
  for (const group of [...groups, ...groups]) await bus.groups.resume(group);
  for (const group of groups) {
    const jobs = await bus.groups.jobs(group, ["running", "retrying", "done"]);
    const expected = [start, time, time + 3 * HOUR_MS, time];
    assert.deepEqual(jobs.map(({ since, due }) => since ?? due), expected.map(formatEpochMs));
    assert.equal((await bus.groups.workers(group))[1].lease?.expires, formatEpochMs(time + 2 * HOUR_MS));
  }
  time += HOUR_MS;
  for (const jobs of workers) assert.equal((await takeJob(jobs)).topic, "second");
});

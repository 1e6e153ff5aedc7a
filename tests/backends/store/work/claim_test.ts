/** Invariants of the claim that its model does not reach: expiry, the group's limits, and the bounds of one claim. */
import assert from "node:assert/strict";
import { type Jobs, MemoryBus, type RawBus } from "../../../../lib/backends/mod.ts";
import type { RawPublishOptions } from "../../../../lib/core/bus/bus.ts";
import { realTime } from "../../../../lib/platform/time/clock.ts";
import { secondsLater } from "../../../support/clock.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { beforeEachCommit } from "./commits.ts";

const HOUR_MS = 3_600_000;

function publishMany(bus: RawBus, length: number, toTopic: (number: number) => string, options?: RawPublishOptions) {
  return Promise.all(Array.from({ length }, (_, number) => bus.publish(toTopic(number), "", options)));
}

/** Keeps the polls from repeating a claim until the end of the block. Their timers take 100 ms or more. */
function stopPolls(): Disposable {
  const { setTimeout } = realTime;
  return replaceMethod(realTime, "setTimeout", (callback, ms = 0) => setTimeout(callback, ms < 100 ? ms : HOUR_MS));
}

/** Asks for some jobs in one claim, and returns the number of running jobs after it. */
async function countClaimed(bus: MemoryBus, jobs: Jobs, demand: number, group = "g"): Promise<number> {
  for (let count = 0; count < demand; count++) jobs.next();
  // This change shares its transaction with the claim, or follows it.
  for (const _ of [1, 2]) await bus.groups.resume(group);
  return (await bus.groups.jobs(group, ["running"])).length;
}

Deno.test("a claim checks the group's limit and rate before each of its jobs", async () => {
  for (const options of [{ limit: 2 }, { rate: { jobs: 2, periodMs: HOUR_MS } }]) {
    await using bus = new MemoryBus();
    await using jobs = await awaitReady(bus.work("g", ">", options));
    await using twin = await awaitReady(bus.work("twin", ">", options));
    await publishMany(bus, 5, () => "a");
    assert.equal(await countClaimed(bus, jobs, 4), 2);
    assert.equal(await countClaimed(bus, twin, 4, "twin"), 2);
  }
});

Deno.test("each attempt counts against the rate of its own group for exactly one period", async () => {
  await using bus = new MemoryBus();
  const start = Date.now();
  let elapsedMs = 0;
  using _clock = replaceMethod(Date, "now", () => start + elapsedMs);
  await using jobs = await awaitReady(bus.work("g", ">", { rate: { jobs: 2, periodMs: 1000 } }));
  const others = [1, 9].map((jobs) => bus.work(`fast${jobs}`, ">", { rate: { jobs, periodMs: 1 } }));
  await publishMany(bus, 9, () => "a");
  for (const [ms, begun] of [[0, 1], [400, 2], [999, 2], [1000, 3], [1399, 3], [1400, 4], [1999, 4], [2000, 5]]) {
    elapsedMs = ms;
    await Promise.all(others.map(takeJob));
    assert.equal(await countClaimed(bus, jobs, 1), begun, `after ${ms} ms`);
  }
});

Deno.test("a cancelled job counts against the group's limit until it has stopped", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", ">", { limit: 1 }));
  await publishMany(bus, 2, () => "a");
  await bus.groups.cancel("g", [(await takeJob(jobs)).id]);
  assert.equal(await countClaimed(bus, jobs, 1), 1);
});

Deno.test("a claim begins no attempt of an expired job", async () => {
  for (const options of [{}, { limitPerId: 1 }]) {
    await using bus = new MemoryBus();
    // Each needless attempt would use up the rate. The first claim makes jobs of some of the events.
    await using jobs = await awaitReady(bus.work("g", ">", { ...options, rate: { jobs: 2, periodMs: 9 * HOUR_MS } }));
    await publishMany(bus, 600, (id) => `brief:${id}`, { ttlMs: HOUR_MS });
    await bus.publish("lasting", "");
    await takeJob(jobs);
    using _clock = secondsLater(2 * 3600);
    assert.equal((await takeJob(jobs)).topic, "lasting");
  }
});

Deno.test("a lane goes on when its first job and blocked ones expire together", async () => {
  for (const options of [{ order: "id" }, { limitPerId: 1 }] as const) {
    await using bus = new MemoryBus();
    await using jobs = await awaitReady(bus.work("g", ">", options));
    await publishMany(bus, 3, () => "brief:ann", { ttlMs: HOUR_MS });
    await bus.publish("lasting:ann", "");
    await (await takeJob(jobs)).release();
    using _clock = secondsLater(2 * 3600);
    await bus.publish("later:bob", "", { priority: -1 });
    assert.equal((await takeJob(jobs)).topic, "lasting:ann");
  }
});

Deno.test("the next job waits for a lost attempt whose job has ended, while that may still run", async () => {
  for (const options of [{ order: "id" }, { limitPerId: 1 }] as const) {
    await using bus = new MemoryBus();
    await using jobs = await awaitReady(bus.work("g", ">", { ...options, retries: 0, graceMs: HOUR_MS }));
    await publishMany(bus, 2, () => "a:ann");
    await (await takeJob(jobs)).perform({ type: "abandon" });
    // A narrower worker rearranges the queues.
    await (await awaitReady(bus.work("g", "b:*"))).return();
    assert.equal((await bus.groups.jobs("g"))[1].state, "retrying");
    await bus.publish("a:bob", "", { priority: -1 });
    assert.equal((await takeJob(jobs)).topic, "a:bob");
  }
});

Deno.test("a job gets the slot of the lost attempt that stops first", async () => {
  await using bus = new MemoryBus();
  await using _idle = await awaitReady(bus.work("g", ">", { limitPerId: 2 }));
  await publishMany(bus, 3, () => "a:ann");
  for (const graceMs of [HOUR_MS, 3 * HOUR_MS]) {
    await using lost = bus.work("g", ">", { graceMs, backoffMs: [0, 0] });
    await takeJob(lost);
  }
  const [first, , next] = await bus.groups.jobs("g");
  assert.equal(next.due, first.due);
});

Deno.test("due retries and new jobs of one priority alternate", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g"));
  await publishMany(bus, 3, () => "retry", { priority: 1 });
  for (const job of [await takeJob(jobs), await takeJob(jobs), await takeJob(jobs)]) await job.release();
  // Only a search finds the new jobs behind these.
  await publishMany(bus, 300, () => "bulk");
  await publishMany(bus, 3, () => "new", { priority: 1 });
  const taken = await Promise.all(Array.from({ length: 4 }, () => takeJob(jobs)));
  assert.deepEqual(taken.map(({ topic }) => topic), ["new", "retry", "new", "retry"]);
});

Deno.test("a worker finds a retry that is due in a millisecond which it has passed", async () => {
  await using bus = new MemoryBus();
  const frozenAt = Date.now();
  using _clock = replaceMethod(Date, "now", () => frozenAt);
  await using wider = await awaitReady(bus.work("g"));
  await using jobs = await awaitReady(bus.work("g", "own"));
  for (const topic of ["own", "own", "other"]) await bus.publish(topic, "retry");
  const [first, second, other] = [await takeJob(wider), await takeJob(wider), await takeJob(wider)];
  await publishMany(bus, 2, () => "own", { priority: -1 });
  await other.release();
  await takeJob(jobs);
  for (const job of [second, first]) await job.release();
  assert.equal((await takeJob(jobs)).id, first.id);
});

Deno.test("a claim that reaches a bound is repeated at once", async () => {
  // The wanted job is behind several pages of the backlog, of the worker's own events, or of a queue.
  for (
    const [options, toTopic, length] of [
      [{ order: "id" }, (id: number) => `other:${id}`, 1100],
      [{ order: "topic" }, (id: number) => id === 0 ? "other" : "own.blocked", 1100],
      [{ limitPerId: 1 }, (id: number) => `other:${id}`, 3300],
    ] as const
  ) {
    await using bus = new MemoryBus();
    using _polls = stopPolls();
    await using _wider = await awaitReady(bus.work("g", ">", options));
    await using idle = await awaitReady(bus.work("g", "idle"));
    await using jobs = await awaitReady(bus.work("g", "own.*"));
    await bus.publish("own.blocked", "");
    await takeJob(jobs);
    await publishMany(bus, length, toTopic);
    for (const topic of ["own.wanted", "idle"]) await bus.publish(topic, "");
    // The later time that another worker waits for must not delay the repeat.
    await (await takeJob(idle)).retry({ delayMs: HOUR_MS });
    idle.next();
    assert.equal((await takeJob(jobs)).topic, "own.wanted");
  }
});

Deno.test("a search that reaches its bound is continued at once", async () => {
  await using bus = new MemoryBus();
  using _polls = stopPolls();
  await using jobs = await awaitReady(bus.work("g", ">", { order: "topic" }));
  await publishMany(bus, 300, (id) => `bulk:${id}`);
  // The search passes the events of a busy lane, a page in each step.
  await publishMany(bus, 10_000, () => "busy", { priority: 3 });
  await bus.publish("urgent", "", { priority: 1 });
  await takeJob(jobs);
  assert.equal((await takeJob(jobs)).topic, "urgent");
});

Deno.test("a released job goes to an idle worker without a poll", async () => {
  await using bus = new MemoryBus();
  using _polls = stopPolls();
  await using jobs = bus.work("g");
  await bus.publish("a", "");
  const job = await takeJob(jobs);
  const next = takeJob(jobs);
  await job.release();
  assert.equal((await next).id, job.id);
});

Deno.test("a claim defers a limited number of jobs, and leaves the rest to the next one", async () => {
  await using bus = new MemoryBus();
  using _polls = stopPolls();
  await using jobs = await awaitReady(bus.work("g", ">", { limitPerId: 1 }));
  await publishMany(bus, 800, (id) => `first:${id}`);
  await Promise.all(Array.from({ length: 800 }, () => takeJob(jobs)));
  await publishMany(bus, 800, (id) => `second:${id}`);
  await bus.publish("free", "");
  const blocked = new Set<number | undefined>();
  using _ = beforeEachCommit((sql) => {
    blocked.add(sql.getNumber("SELECT count(*) AS number FROM jobs WHERE state = 'blocked'"));
  });
  assert.equal((await takeJob(jobs)).topic, "free");
  assert(blocked.size > 2, `the commits left ${[...blocked]} blocked jobs`);
});

Deno.test("each job waits for a bounded read of the backlog, however long that is", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", ">", { limitPerId: 1 }));
  // A job may wait for 32 pages.
  await publishMany(bus, 34 * 256, () => "a:ann");
  await bus.publish("a:bob", "");
  let rows = 0;
  using _ = beforeEachCommit((sql) => rows = sql.getNumber("SELECT count(*) AS number FROM jobs") ?? 0);
  await takeJob(jobs);
  assert(rows <= 33 * 256, `${rows} events have become jobs`);
  assert.equal((await takeJob(jobs)).topic, "a:bob");
});

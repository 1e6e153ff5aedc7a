/** The rows of the guide's table for BullMQ, each with both libraries. BullMQ Pro is not public. */
import assert from "node:assert/strict";
import { once } from "node:events";
import process from "node:process";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { openBus } from "@ollie/ollie";

// Only the test's project has these modules.
const { DelayedError, Queue, QueueEvents, UnrecoverableError, Worker } = await import("bullmq");

const HOUR_MS = 3_600_000;
const connection = { host: "127.0.0.1", port: Number(process.env.REDIS_PORT) };

/** Runs a row on an empty queue and an empty bus. `work` starts a worker of BullMQ. */
function testRow(name, run) {
  test(name, async (t) => {
    const queue = new Queue(crypto.randomUUID(), { connection });
    const bus = await openBus(`sqlite:${queue.name}.db`);
    t.after(() => Promise.all([queue.close(), bus.close()]));
    function work(handler, options) {
      const worker = new Worker(queue.name, handler, { connection, ...options });
      t.after(() => worker.close());
      return worker;
    }
    await run({ queue, work, bus });
  });
}

async function until(isTrue) {
  while (!await isTrue()) await setTimeout(5);
}

/** Returns the values that a new worker of BullMQ gets, until no job is left. */
async function drainQueue({ queue, work }, handler = () => {}, options = {}) {
  const values = [];
  const worker = work((job, token) => (values.push(job.data), handler(job, token)), options);
  await until(async () => await queue.getJobCountByTypes("waiting", "prioritized", "active", "delayed") === 0);
  await worker.close();
  return values;
}

/** Returns the values that a new worker of Ollie gets, until no job is left. */
async function drainBus({ bus }, handler = () => {}, options = {}) {
  const values = [];
  const run = (job) => (values.push(job.detail), handler(job));
  const worker = bus.work("mails", ["mail", "mail:*"], run, { onError() {}, ...options });
  await worker.drain();
  await worker.close();
  return values;
}

/** Publishes one event in each period, at its end, with the last value. */
async function throttle(bus, name, value, periodMs) {
  const due = new Date((Math.floor(Date.now() / periodMs) + 1) * periodMs);
  await bus.publish(name, value, { due, key: due.toISOString() });
}

/** Drops the dead jobs of a group, except for the newest. */
async function dropDeadJobs(bus, group, keep) {
  const newestFirst = (await bus.jobs.jobs(group, ["dead"])).toReversed();
  await bus.jobs.drop(group, newestFirst.slice(keep).map(({ id }) => id));
}

function fail() {
  throw new Error("no");
}

testRow("add, Worker, concurrency and data", async (row) => {
  for (const value of [1, 2]) await Promise.all([row.queue.add("mail", value), row.bus.publish("mail", value)]);
  for (const drain of [drainQueue, drainBus]) {
    let running = 0;
    const waitForBoth = () => (running++, until(() => running === 2));
    assert.deepEqual((await drain(row, waitForBoth, { concurrency: 2 })).sort(), [1, 2]);
  }
});

testRow("attempts and retries, failed and onError", async (row) => {
  await row.queue.add("mail", 1, { attempts: 4, backoff: { type: "exponential", delay: 1 } });
  const errors = [];
  row.work(fail).on("failed", (_, error) => errors.push(error.message));
  await until(async () => await row.queue.getFailedCount() === 1 && errors.length === 4);
  await row.bus.publish("mail", 1);
  await drainBus(row, fail, { retries: 3, backoffMs: [1, 100], onError: (error) => errors.push(error.message) });
  assert.deepEqual(errors, Array(8).fill("no"));
});

testRow("delay, and the removal of a delayed job", async ({ queue, bus }) => {
  const job = await queue.add("mail", 1, { delay: HOUR_MS });
  await bus.publish("mail", 1, { delayMs: HOUR_MS, key: "k" });
  assert.deepEqual([await queue.getDelayedCount(), (await bus.later.list()).length], [1, 1]);
  await Promise.all([job.remove(), bus.later.cancel({ name: "mail", key: "k" })]);
  assert.deepEqual([await queue.getDelayedCount(), (await bus.later.list()).length], [0, 0]);
});

testRow("deduplication runs one job for the waiting edits, and again after it is done", async (row) => {
  for (const values of [[1, 2, 3], [4]]) {
    for (const value of values) {
      await row.queue.add("mail", value, { deduplication: { id: "7" } });
      await row.bus.publish("mail:7", value);
    }
    assert.deepEqual(await drainQueue(row), values.slice(0, 1));
    assert.deepEqual(await drainBus(row, undefined, { coalesce: true }), values.slice(-1));
  }
});

testRow("debouncing keeps the last value", async ({ queue, bus }) => {
  for (const value of [1, 2, 3]) {
    const deduplication = { id: "7", ttl: HOUR_MS, extend: true, replace: true };
    await queue.add("mail", value, { deduplication, delay: HOUR_MS });
    await bus.publish("mail", value, { delayMs: HOUR_MS, key: "7" });
  }
  assert.deepEqual((await queue.getDelayed()).map(({ data }) => data), [3]);
  assert.deepEqual(await readDelayedValues(bus), [3]);
});

async function readDelayedValues(bus) {
  return await Promise.all((await bus.later.list()).map(async ({ id }) => (await bus.later.read(id)).detail));
}

testRow("throttling runs one job in a period", async (row) => {
  const centuryMs = 100 * 365 * 24 * HOUR_MS;
  for (const value of [1, 2, 3]) {
    await row.queue.add("mail", value, { deduplication: { id: "7", ttl: HOUR_MS } });
    await throttle(row.bus, "mail", value, centuryMs);
    assert.deepEqual(await drainQueue(row), value === 1 ? [1] : []);
  }
  assert.deepEqual(await readDelayedValues(row.bus), [3]);
  const mails = row.bus.subscribe("mail");
  await mails.ready;
  for (const value of [4, 5]) {
    await throttle(row.bus, "mail", value, 20);
    assert.equal((await mails.next()).value.detail, value);
  }
});

testRow("jobId and key drop a repeat, also after the job is done", async (row) => {
  for (const expected of [[1], []]) {
    await Promise.all([row.queue.add("mail", 1, { jobId: "k" }), row.bus.publish("mail", 1, { key: "k" })]);
    assert.deepEqual([await drainQueue(row), await drainBus(row)], [expected, expected]);
  }
});

testRow("a negated priority has the same order", async (row) => {
  for (const priority of [2, 1, 0]) {
    await row.queue.add("mail", priority, { priority });
    await row.bus.publish("mail", priority, { priority: 0 - priority });
  }
  assert.deepEqual([await drainQueue(row), await drainBus(row)], [[0, 1, 2], [0, 1, 2]]);
});

testRow("a job scheduler is replaced and removed by its id", async ({ queue, bus }) => {
  for (const pattern of ["0 3 1 1 *", "0 4 1 1 *"]) {
    await queue.upsertJobScheduler("yearly", { pattern, tz: "Europe/Berlin" });
    await bus.publish("mail", null, { key: "yearly", cron: pattern, timeZone: "Europe/Berlin" });
  }
  const times = (await bus.later.list()).map(({ time }) => Date.parse(time));
  assert.deepEqual((await queue.getJobSchedulers()).map(({ next }) => next), times);
  await Promise.all([queue.removeJobScheduler("yearly"), bus.later.cancel({ name: "mail", key: "yearly" })]);
  assert.deepEqual([await queue.getJobSchedulers(), await bus.later.list()], [[], []]);
});

testRow("limiter and rate hold the third job back", async ({ queue, work, bus }) => {
  for (const value of [1, 2, 3]) await Promise.all([queue.add("mail", value), bus.publish("mail", value)]);
  work(() => {}, { limiter: { max: 2, duration: HOUR_MS } });
  await bus.work("mails", "mail", () => {}, { rate: { jobs: 2, periodMs: HOUR_MS } }).ready;
  await until(async () => await queue.getCompletedCount() >= 2 && (await bus.jobs.list())[0].done >= 2);
  assert.deepEqual([await queue.getWaitingCount(), (await bus.jobs.list())[0].jobs.waiting], [1, 1]);
});

testRow("UnrecoverableError and fail skip the retries", async (row) => {
  await Promise.all([row.queue.add("mail", 1, { attempts: 4 }), row.bus.publish("mail", 1)]);
  assert.deepEqual(await drainQueue(row, () => Promise.reject(new UnrecoverableError("no"))), [1]);
  assert.deepEqual(await drainBus(row, (job) => job.fail("no")), [1]);
  assert.deepEqual([await row.queue.getFailedCount(), (await row.bus.jobs.list())[0].jobs.dead], [1, 1]);
});

testRow("moveToDelayed and release count no attempt", async (row) => {
  await Promise.all([row.queue.add("mail", 1, { attempts: 1 }), row.bus.publish("mail", 1)]);
  let calls = 0;
  async function postpone(job, token) {
    if (calls++ > 0) return;
    await job.moveToDelayed(Date.now() + 10, token);
    throw new DelayedError();
  }
  assert.deepEqual(await drainQueue(row, postpone), [1, 1]);
  assert.deepEqual(await drainBus(row, (job) => calls++ === 2 && job.release({ delayMs: 10 }), { retries: 0 }), [1, 1]);
});

testRow("progress reaches a listener", async (row) => {
  const progress = row.bus.subscribe("progress:7");
  await Promise.all([progress.ready, row.queue.add("mail", 1), row.bus.publish("mail:7", 1)]);
  const [, percent] = await once(row.work((job) => job.updateProgress(50)), "progress");
  await drainBus(row, (job) => row.bus.publish(`progress:${job.name.id}`, 50));
  assert.deepEqual([percent, (await progress.next()).value.detail], [50, 50]);
});

testRow("timeoutMs aborts the signal", async (row) => {
  await row.bus.publish("mail", 1);
  assert.deepEqual(await drainBus(row, ({ signal }) => once(signal, "abort"), { timeoutMs: 10, retries: 0 }), [1]);
  assert.equal((await row.bus.jobs.list())[0].jobs.dead, 1);
});

testRow("close waits for the running job", async ({ queue, work, bus }) => {
  await Promise.all([queue.add("mail", 1), bus.publish("mail", 1)]);
  for (const start of [work, (handler) => bus.work("mails", "mail", handler)]) {
    let state = "waiting";
    const worker = start(() => (state = "running", setTimeout(50).then(() => state = "done")));
    await until(() => state !== "waiting");
    await worker.close();
    assert.equal(state, "done");
  }
});

testRow("waitUntilFinished and request return the handler's result", async ({ queue, work, bus }) => {
  const events = new QueueEvents(queue.name, { connection });
  await events.waitUntilReady();
  work(({ data }) => 2 * data);
  await bus.work("mails", "mail", ({ detail }) => 2 * detail, { reply: true }).ready;
  assert.equal(await (await queue.add("mail", 21)).waitUntilFinished(events), 42);
  assert.equal((await bus.request("mail", 21)).detail, 42);
  await events.close();
});

testRow("removeOnComplete and removeOnFail keep the last jobs", async (row) => {
  for (const value of [1, 2, 3, -1, -2, -3]) {
    await row.queue.add("mail", value, { removeOnComplete: 2, removeOnFail: 2 });
    await row.bus.publish(`mail:${value}`, value);
  }
  await drainQueue(row, ({ data }) => data < 0 && fail());
  await drainBus(row, ({ detail }) => detail < 0 && fail(), { retries: 0, history: 2 });
  // The second call has no job to drop.
  for (let calls = 0; calls < 2; calls++) await dropDeadJobs(row.bus, "mails", 2);
  assert.deepEqual([await row.queue.getCompletedCount(), await row.queue.getFailedCount()], [2, 2]);
  const kept = await row.bus.jobs.jobs("mails", ["done", "dead"]);
  assert.deepEqual(kept.map(({ topic }) => topic), ["mail:2", "mail:3", "mail:-2", "mail:-3"]);
});

/** Workers that take their jobs in batches: on a bus, through a hub, and with a group that the test controls. */
import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { HubBus, MemoryBus, wrapBus } from "../../../lib/backends/mod.ts";
import { BatchCollector, type BatchLimits, checkBatchLimits } from "../../../lib/core/work/batch_collector.ts";
import type { RawJob } from "../../../lib/core/work/job.ts";
import { WorkerJobs } from "../../../lib/core/work/worker_jobs.ts";
import { MAX_TIMER_MS, programTime } from "../../../lib/platform/time/clock.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import type { BatchWorkOptions, Job, OpenedBus } from "../../../mod.ts";
import { until, within } from "../../support/deadline.ts";
import { replaceMethod } from "../../support/replace.ts";

const FOR_EVER = 3_600_000;

/** Runs a test on a bus and on its hub's client. Both have the group `g`, which keeps all events. */
function test(name: string, run: (bus: OpenedBus) => Promise<void>): void {
  for (const place of ["on a bus", "through a hub"]) {
    Deno.test(`${place}, ${name}`, async () => {
      await using store = new MemoryBus();
      const creator = store.work("g", ">");
      await creator.ready;
      await creator.return();
      await using hub = await serveHub(store, { port: 0, dashboard: false, maxMessageBytes: 10_000_000 });
      await using client = new HubBus(hub.url);
      using _warnings = replaceMethod(console, "warn", () => {});
      await run(wrapBus(place === "on a bus" ? store : client));
    });
  }
}

async function publishNumbers(bus: OpenedBus, count: number, toTopic = (_: number) => "n"): Promise<string[]> {
  const results = await Promise.all(Array.from({ length: count }, (_, number) => bus.publish(toTopic(number), number)));
  return results.map(({ id }) => id);
}

async function untilHeld(bus: OpenedBus, count: number): Promise<void> {
  const listHeld = async () => (await bus.jobs.jobs("g", ["waiting"])).filter(({ worker }) => worker !== undefined);
  await until(`${count} jobs that a worker holds`, async () => (await listHeld()).length === count);
}

/** Drains the group, and returns the values of each call of the handler. */
async function drain(bus: OpenedBus, options: BatchWorkOptions, handle: (jobs: Job[]) => unknown = () => {}) {
  const calls: unknown[][] = [];
  await using worker = bus.workInBatches("g", ">", (jobs) => {
    calls.push(jobs.map(({ detail }) => detail));
    return handle(jobs);
  }, { batchWaitMs: FOR_EVER, onError: () => {}, ...options });
  const { dead } = await within(worker.drain(), "the end of the drain");
  return { calls, dead };
}

test("a drain fills its batches, and begins the last one without waiting", async (bus) => {
  await publishNumbers(bus, 1100);
  const { calls } = await drain(bus, { batchSize: 500 });
  assert.deepEqual(calls.map(({ length }) => length), [500, 500, 100]);
  assert.deepEqual(calls.flat(), Array.from({ length: 1100 }, (_, number) => number));
  assert.equal((await bus.jobs.list())[0].done, 1100);
});

test("a batch that is not full begins after its wait", async (bus) => {
  await publishNumbers(bus, 3);
  const values: unknown[] = [];
  await using _worker = bus.workInBatches("g", ">", (jobs) => values.push(...jobs), { batchWaitMs: 10 });
  await until("three jobs", () => values.length === 3);
});

test("a batch is full at 10 MiB", async (bus) => {
  for (let count = 0; count < 4; count++) await bus.publish("n", "x".repeat(3_600_000));
  const { calls } = await drain(bus, {});
  assert.deepEqual(calls.map(({ length }) => length), [3, 1]);
});

test("one bad job of a batch dies alone, even without retries", async (bus) => {
  await publishNumbers(bus, 3);
  const errors: unknown[] = [];
  const result = await drain(bus, { retries: 0, onError: (_, job) => errors.push(job.detail) }, (jobs) => {
    if (jobs.some(({ detail }) => detail === 1)) throw new Error("bad");
  });
  assert.deepEqual([result, errors], [{ calls: [[0, 1, 2], [0, 1], [0], [1], [2]], dead: 1 }, [1]]);
  assert.equal((await bus.jobs.list())[0].done, 2);
});

test("a failed batch is halved until its bad job is alone", async (bus) => {
  await publishNumbers(bus, 500);
  const { calls, dead } = await drain(bus, { batchSize: 500, retries: 0 }, (jobs) => {
    assert(jobs.every(({ detail }) => detail !== 333));
  });
  assert.deepEqual([calls.length, dead, (await bus.jobs.list())[0].done], [19, 1, 499]);
});

test("one job that fails alone is not taken for an outage", async (bus) => {
  await publishNumbers(bus, 8);
  const { calls } = await drain(bus, { retries: 0 }, (jobs) => assert(jobs.every(({ detail }) => detail !== 1)));
  assert.deepEqual(calls.map(({ length }) => length), [8, 4, 2, 1, 1, 2, 4]);
});

test("in an outage, the jobs of a failed batch run alone until one succeeds", async (bus) => {
  await publishNumbers(bus, 32);
  const { calls, dead } = await drain(bus, { retries: 0 }, ([first]) => assert(Number(first.detail) >= 9));
  const sizes = calls.map(({ length }) => length);
  assert.deepEqual([sizes, dead], [[32, 16, 8, 4, 2, ...Array(10).fill(1), 2, 4, 16], 9]);
});

for (const wait of ["fails", "waits to be full"]) {
  test(`a paused group takes its jobs back from a batch that ${wait}`, async (bus) => {
    await publishNumbers(bus, 4);
    let callCount = 0;
    await using worker = bus.workInBatches("g", ">", async () => {
      if (++callCount === 1 && wait === "fails") await bus.jobs.pause("g").then(() => assert.fail());
    }, { batchSize: wait === "fails" ? 4 : 5, batchWaitMs: FOR_EVER, retries: 0 });
    if (wait !== "fails") await untilHeld(bus, 4).then(() => bus.jobs.pause("g"));
    const drained = worker.drain().catch((error) => error);
    await until("the pause", async () => (await bus.jobs.list())[0].paused);
    await until(
      "jobs without a worker",
      async () => (await bus.jobs.jobs("g")).every(({ worker }) => worker === undefined),
    );
    assert.deepEqual([callCount, (await bus.jobs.list())[0].jobs.waiting], [Number(wait === "fails"), 4]);
    await bus.jobs.resume("g");
    assert.deepEqual(await drained, { dead: 0 });
  });
}

test("a cancellation ends a held job at once, and marks a running one", async (bus) => {
  const ids = await publishNumbers(bus, 4);
  const listed: unknown[] = [];
  const { calls } = await drain(bus, {}, async ({ length }) => {
    assert(length < 4);
    if (length < 2) return;
    await bus.jobs.cancel("g", [ids[0], ids[3]]);
    const jobs = await bus.jobs.jobs("g", ["waiting", "running", "cancelled"]);
    listed.push(...jobs.map(({ state, cancelling }) => cancelling ? `${state}, cancelling` : state));
  });
  assert.deepEqual(listed, ["running, cancelling", "running", "waiting", "cancelled"]);
  assert.deepEqual(calls, [[0, 1, 2, 3], [0, 1], [2]]);
});

test("a held job that is cancelled and retried runs once", async (bus) => {
  const ids = await publishNumbers(bus, 2);
  const values: unknown[] = [];
  const handle = (jobs: Job[]) => values.push(...jobs.map(({ detail }) => detail));
  await using worker = bus.workInBatches("g", ">", handle, { batchWaitMs: FOR_EVER });
  await untilHeld(bus, 2);
  await bus.jobs.cancel("g", [ids[0]]);
  await bus.jobs.retry("g", [ids[0]]);
  await untilHeld(bus, 2);
  await worker.drain();
  assert.deepEqual(values, [1, 0]);
});

for (const rule of [{ order: "topic" }, { limit: 1 }, { limitPerId: 1 }] as const) {
  test(`with ${JSON.stringify(rule)}, a batch does not wait for the jobs that wait for it`, async (bus) => {
    const creator = bus.work("g", ">", () => {}, rule);
    await creator.ready;
    await creator.close();
    await publishNumbers(bus, 4);
    const values: unknown[] = [];
    const handle = ([{ detail }]: Job[]) => values.push(detail);
    await using _worker = bus.workInBatches("g", ">", handle, { ...rule, batchWaitMs: FOR_EVER });
    await until("three jobs", () => values.length >= 3);
    // Other topics can still join the last job, unless the limit is reached.
    if (!("limit" in rule)) await untilHeld(bus, 1);
  });
}

test("the jobs of a batch that times out run alone in their first attempt", async (bus) => {
  await publishNumbers(bus, 2);
  const attempts: number[] = [];
  const { dead } = await drain(bus, { retries: 0, timeoutMs: 300 }, async ([job, other]) => {
    if (other === undefined) attempts.push(job.attempt);
    else await new Promise((resolve) => job.signal.addEventListener("abort", resolve));
  });
  assert.deepEqual([attempts, dead], [[1, 1], 0]);
});

test("an answer to one job of a batch stands, and its retry runs alone", async (bus) => {
  await publishNumbers(bus, 4);
  const result = await drain(bus, { backoffMs: [0, 0] }, async (jobs) => {
    if (jobs.length > 1) await Promise.all([jobs[0].fail("bad"), jobs[1].retry(), jobs[2].retry()]);
  });
  assert.deepEqual([result.calls.sort(), result.dead], [[[0, 1, 2, 3], [1], [2]], 1]);
});

test("a batch has only jobs that may run at the same time", async (bus) => {
  const toTopic = (number: number) => `n.${number % 3}`;
  const orderer = bus.work("g", ">", () => {}, { order: "topic" });
  await orderer.ready;
  await orderer.close();
  await publishNumbers(bus, 9, toTopic);
  const { calls } = await drain(
    bus,
    {},
    (jobs) => assert.equal(new Set(jobs.map((job) => job.topic)).size, jobs.length),
  );
  assert.deepEqual(calls[0], [0, 1, 2]);
  assert.deepEqual(calls.flat().filter((number) => Number(number) % 3 === 1), [1, 4, 7]);
  assert.equal(calls.flat().length, 9);
});

test("concurrency counts batches", async (bus) => {
  await publishNumbers(bus, 2400);
  const allRunning = Promise.withResolvers<void>();
  let running = 0;
  const { calls } = await drain(bus, { batchSize: 600, concurrency: 4 }, () => {
    if (++running === 4) allRunning.resolve();
    return allRunning.promise;
  });
  assert.deepEqual(calls.map(({ length }) => length), [600, 600, 600, 600]);
});

test("a worker whose batch runs leaves further jobs to the others", async (bus) => {
  const [started, finished] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  await using _busy = bus.workInBatches("g", ">", () => (started.resolve(), finished.promise), { batchWaitMs: 0 });
  try {
    await bus.publish("n", "first");
    await within(started.promise, "the first batch");
    await publishNumbers(bus, 3);
    const values = new Set<unknown>();
    await using _other = bus.work("g", ">", ({ detail }) => values.add(detail));
    await until("three jobs of the other worker", () => values.size === 3);
  } finally {
    finished.resolve();
  }
});

test("a worker that closes gives back the jobs that wait for their batch, at no cost", async (bus) => {
  await publishNumbers(bus, 3);
  const worker = bus.workInBatches("g", ">", () => assert.fail(), { batchWaitMs: FOR_EVER });
  await untilHeld(bus, 3);
  await worker.close();
  const jobs = await bus.jobs.jobs("g");
  assert.deepEqual(jobs.map(({ state, failures }) => `${state} ${failures}`), Array(3).fill("waiting 0"));
});

test("a worker refuses replies, and more jobs than it can hold", async (bus) => {
  // @ts-expect-error: a batch has no reply.
  assert.throws(() => bus.workInBatches("g", ">", () => {}, { reply: true }), /the option reply is unknown/);
  assert.throws(() => bus.workInBatches("g", ">", () => {}, { batchSize: 5001, concurrency: 2 }), /10000 at most/);
  assert.equal((await bus.jobs.list())[0].workers, 0);
});

test("a worker holds only the retry that it runs, and leaves the others to the next worker", async (bus) => {
  await publishNumbers(bus, 12);
  const { promise: mayEnd, resolve: end } = Promise.withResolvers<void>();
  let retryCount = 0;
  const handle = async (jobs: Job[]) => {
    if (jobs[0].attempt === 1) return await Promise.all(jobs.map((job) => job.retry({ delayMs: 0 })));
    if (++retryCount === 1) await mayEnd;
  };
  await using _stuck = bus.workInBatches("g", ">", handle, { batchSize: 12, batchWaitMs: FOR_EVER });
  await until("a retry", () => retryCount === 1);
  await using _other = bus.workInBatches("g", ">", handle);
  await until("the other retries", () => retryCount === 12).finally(end);
});

test("without retries, a job that asks for one is dead", async (bus) => {
  await publishNumbers(bus, 2);
  const { calls, dead } = await drain(bus, { retries: 0 }, (jobs) => Promise.all(jobs.map((job) => job.retry())));
  assert.deepEqual([calls, dead], [[[0, 1]], 2]);
});

Deno.test("the limits of batches are valid when a worker would hold exactly 10000 jobs", () => {
  checkBatchLimits("g", { size: 10_000 });
  assert.throws(() => checkBatchLimits("g", { size: 10_001 }), { code: "invalid" });
});

const MIB = 2 ** 20;

/** Starts a collector with one free slot. The test hands out its jobs, and ends its waits. */
function startCollector(limits: BatchLimits) {
  const jobs = new WorkerJobs({ async join() {}, onDemand() {}, async leave() {} }, { proxy: true });
  const closing = new AbortController();
  /** The collector's calls of its worker. A batch is the ids of its jobs, which are single letters. */
  const calls: string[] = [];
  const waits = new Set<{ end(): void; ms: number }>();
  const timers = replaceMethod(programTime, "startTimeout", (callback, ms) => {
    const wait = { end: () => (waits.delete(wait), callback()), ms };
    waits.add(wait);
    return () => void waits.delete(wait);
  });
  const collector = new BatchCollector(jobs, limits, {
    closing: closing.signal,
    onBatch: (batch) => calls.push(batch.map(({ id }) => id).join("")),
    onSurplus: ({ id }) => calls.push(`surplus ${id}`),
    onEnd: () => calls.push("end"),
    onError: (error) => calls.push(`error ${error}`),
  });
  collector.addSlot();
  /** Hands out a job for each letter, all at once, and lets the collector react. */
  async function deliver(ids: string, { bytes = 1, attempt = 1 } = {}) {
    assert(jobs.demand >= ids.length, `the collector asks for ${jobs.demand} jobs, too few for ${ids}`);
    for (const id of ids) jobs.deliver({ id, attempt, payload: { length: bytes }, hold() {} } as RawJob);
    await setImmediate();
  }
  const endWait = () => [...waits][0].end();
  return { ...timers, collector, jobs, closing, calls, waits, deliver, endWait };
}

Deno.test("a collector times one wait from the first job: its option, or a second by default", async () => {
  for (const [waitMs, expected] of [[undefined, 1000], [0, 0], [Infinity, MAX_TIMER_MS]]) {
    using scene = startCollector({ size: 9, waitMs });
    await scene.deliver("a");
    const [first] = scene.waits;
    await scene.deliver("b");
    assert.deepEqual([first.ms, [...scene.waits], scene.calls], [expected, [first], []]);
    scene.endWait();
    assert.deepEqual(scene.calls, ["ab"]);
  }
});

Deno.test("a collector begins a new wait for each batch", async () => {
  using scene = startCollector({ size: 2 });
  scene.collector.addSlot();
  for (const id of "abc") await scene.deliver(id);
  scene.endWait();
  scene.collector.addSlot();
  await scene.deliver("d");
  assert.deepEqual([scene.calls, scene.waits.size], [["ab", "c"], 1]);
});

Deno.test("a collector ends a batch at exactly 10 MiB", async () => {
  using scene = startCollector({ size: 9 });
  await scene.deliver("a", { bytes: 5 * MIB });
  await scene.deliver("b", { bytes: 5 * MIB });
  scene.collector.addSlot();
  await scene.deliver("c");
  assert.deepEqual(scene.calls, ["ab"]);
});

Deno.test("a collector keeps the wait of the jobs that a full batch leaves behind", async () => {
  using scene = startCollector({ size: 9 });
  await scene.deliver("a", { bytes: 0 });
  const [wait] = scene.waits;
  await scene.deliver("bc", { bytes: 10 * MIB });
  assert.deepEqual([scene.calls, [...scene.waits]], [["ab"], [wait]]);
});

Deno.test("a collector doubles its demand up to 128 jobs while they join a batch", async () => {
  using scene = startCollector({ size: 400 });
  const demands = [];
  while (scene.jobs.demand > 0) {
    demands.push(scene.jobs.demand);
    await scene.deliver("a".repeat(scene.jobs.demand));
  }
  assert.deepEqual(demands, [1, 2, 4, 8, 16, 32, 64, 128, 128, 17]);
});

Deno.test("a collector asks for only as many jobs as fit when they are as large as the latest ones", async () => {
  using scene = startCollector({ size: 9 });
  await scene.deliver("a", { bytes: 4 * MIB });
  await scene.deliver("bc");
  assert.equal(scene.jobs.demand, 2);
  scene.endWait();
  scene.collector.addSlot();
  assert.equal(scene.jobs.demand, 3);
  await scene.deliver("d");
  scene.endWait();
  scene.collector.addSlot();
  assert.equal(scene.jobs.demand, 5);
});

Deno.test("a collector gives back a retry when no slot is free, and then asks for one job at a time", async () => {
  using scene = startCollector({ size: 9 });
  await scene.deliver("a");
  await scene.deliver("bc", { attempt: 2 });
  scene.collector.addSlot();
  assert.deepEqual([scene.calls, scene.jobs.demand], [["b", "surplus c"], 1]);
});

Deno.test("a collector begins a partial batch early only during a drain, when no further job is ready", async () => {
  using scene = startCollector({ size: 9 });
  const endDrain = scene.collector.beginDrain();
  await scene.deliver("a");
  endDrain();
  scene.jobs.markIdle();
  await setImmediate();
  assert.deepEqual(scene.calls, []);
  scene.collector.beginDrain();
  await setImmediate();
  assert.deepEqual(scene.calls, ["a"]);
});

Deno.test("a collector in a drain waits for a job that the group has already handed out", async () => {
  using scene = startCollector({ size: 9 });
  await scene.deliver("a");
  scene.collector.beginDrain();
  const delivery = scene.deliver("b");
  scene.jobs.markIdle();
  await delivery;
  assert.deepEqual(scene.calls, ["ab"]);
});

Deno.test("a collector passes on each job at once and asks for no more when its worker closes", async () => {
  using scene = startCollector({ size: 9 });
  await scene.deliver("a");
  scene.collector.addSlot();
  const delivery = scene.deliver("b");
  scene.closing.abort();
  assert.deepEqual([scene.calls, scene.jobs.demand], [["a"], 0]);
  await Promise.resolve();
  assert.deepEqual([scene.calls, scene.waits.size], [["a", "b"], 0]);
  await delivery;
});

Deno.test("a collector reports the end of its jobs when the worker is cancelled", async () => {
  using scene = startCollector({ size: 9 });
  await scene.jobs.return();
  assert.deepEqual(scene.calls, ["end"]);
});

Deno.test("a collector reports the error when its group fails", async () => {
  using scene = startCollector({ size: 9 });
  scene.jobs.fail("no disk");
  await setImmediate();
  assert.deepEqual(scene.calls, ["error no disk"]);
});

Deno.test("a custom backend whose workers only iterate gets its jobs in batches", async () => {
  await using store = new MemoryBus();
  const work = store.work.bind(store);
  using _custom = replaceMethod(store, "work", (...request) => {
    const jobs = work(...request);
    return {
      ready: jobs.ready,
      next: () => jobs.next(),
      return: () => jobs.return(),
      [Symbol.asyncDispose]: () => jobs[Symbol.asyncDispose](),
      [Symbol.asyncIterator]() {
        return this;
      },
    };
  });
  const bus = wrapBus(store);
  await using creator = work("g", ">");
  await creator.ready;
  await publishNumbers(bus, 5);
  const { calls } = await drain(bus, { batchSize: 2, batchWaitMs: 10 });
  assert.deepEqual(calls.flat(), [0, 1, 2, 3, 4]);
});

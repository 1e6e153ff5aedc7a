/** The limit per id: its turns, with backlogs, retries and priorities, when it changes, and on each interface. */
import assert from "node:assert/strict";
import { type Jobs, MemoryBus, type RawBus, wrapBus } from "../../../../lib/backends/mod.ts";
import { awaitReady, takeJob } from "../../../../lib/conformance/support/reading.ts";
import type { RawJob } from "../../../../lib/core/work/job.ts";
import { ServedDirectory } from "../../../servers/hub/served_directory.ts";
import { ollie, succeed } from "../../../support/ollie.ts";

const HOUR_MS = 3_600_000;

function publishNumbers(bus: RawBus, topic: string, length: number) {
  return Promise.all(Array.from({ length }, (_, number) => bus.publish(topic, `${number}`)));
}

/** Takes all jobs that may run now: those before a job of the lowest priority. */
async function takeRunnable(bus: RawBus, jobs: Jobs): Promise<RawJob[]> {
  await bus.publish("end", "", { priority: -100 });
  const taken: RawJob[] = [];
  let job;
  while ((job = await takeJob(jobs)).topic !== "end") taken.push(job);
  await job.ack();
  return taken;
}

/** Jobs that go to the back of the queue in the same millisecond keep the order of their events. */
async function waitForNextMillisecond(): Promise<void> {
  for (const start = Date.now(); Date.now() === start;) await new Promise(setImmediate);
}

const listTexts = (jobs: readonly RawJob[]) => jobs.map((job) => job.text());

Deno.test("a second customer's job starts beside a backlog, and no customer has four running", async () => {
  await using bus = new MemoryBus();
  const bobStarted = Promise.withResolvers<void>();
  const laneFilled = Promise.withResolvers<void>();
  let [running, peak, done] = [0, 0, 0];
  await using worker = wrapBus(bus).work("g", "export:*", async ({ name }) => {
    if (name.id === "bob") return bobStarted.resolve();
    peak = Math.max(peak, ++running);
    if (running === 3) laneFilled.resolve();
    await Promise.all([bobStarted.promise, laneFilled.promise]);
    await new Promise(setImmediate);
    running--;
    done++;
  }, { concurrency: 8, limitPerId: 3 });
  await publishNumbers(bus, "export:ann", 1000);
  await bus.publish("export:bob", "");
  await worker.drain();
  assert.deepEqual([peak, done], [3, 1000]);
});

for (const options of [{}, { rate: { jobs: 1, periodMs: 1 } }]) {
  Deno.test(`customers take turns in one slot, with the options ${JSON.stringify(options)}`, async () => {
    await using bus = new MemoryBus();
    await using jobs = await awaitReady(bus.work("g", ">", { ...options, limitPerId: 3 }));
    for (const topic of ["a:ann", "b:ann", "a:bob"]) await publishNumbers(bus, topic, 600);
    await bus.publish("a:cy", "0");
    const topics: string[] = [];
    while (topics.length < 7) {
      const job = await takeJob(jobs);
      topics.push(job.topic);
      await waitForNextMillisecond();
      await job.ack();
    }
    assert.deepEqual(topics, ["a:ann", "a:bob", "a:cy", "a:ann", "a:bob", "a:ann", "a:bob"]);
  });
}

Deno.test("a busy customer's second job waits for the first jobs of those that came before", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", ">", { limitPerId: 3 }));
  for (const id of ["ann", "ann", "bob", "cy", "dee"]) await bus.publish(`a:${id}`, id);
  assert.deepEqual(listTexts(await takeRunnable(bus, jobs)), ["ann", "bob", "cy", "dee", "ann"]);
});

Deno.test("a worker with a narrower filter gets the jobs behind one that lacks a worker", async () => {
  await using bus = new MemoryBus();
  const wider = await awaitReady(bus.work("g", ">", { limitPerId: 1 }));
  for (const topic of ["b:ann", "\u00e4:ann"]) await publishNumbers(bus, topic, 3);
  await (await takeRunnable(bus, wider))[0].ack();
  await wider.return();
  await using jobs = bus.work("g", "\u00e4:*");
  for (let count = 0; count < 3; count++) await (await takeJob(jobs)).ack();
  assert.equal((await bus.groups.list())[0].jobs.waiting, 2);
});

Deno.test("a lost attempt that lacks a worker leaves its slot after the grace period", async () => {
  await using bus = new MemoryBus();
  const lost = await awaitReady(bus.work("g", ">", { limitPerId: 1, graceMs: 20, backoffMs: [1, 1] }));
  for (const topic of ["b:ann", "a:ann"]) await bus.publish(topic, topic);
  await takeRunnable(bus, lost);
  await using jobs = await awaitReady(bus.work("g", "a:*"));
  await lost.return();
  assert.equal((await takeJob(jobs)).topic, "a:ann");
});

Deno.test("the retries of one customer take turns with the jobs of another", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", ">", { limitPerId: 9 }));
  await publishNumbers(bus, "a:ann", 9);
  for (const job of await takeRunnable(bus, jobs)) await job.retry({ delayMs: 0 });
  await publishNumbers(bus, "a:bob", 3);
  const topics: string[] = [];
  while (topics.length < 7) {
    await waitForNextMillisecond();
    const job = await takeJob(jobs);
    topics.push(job.topic);
    await job.ack();
  }
  assert.equal(topics.filter((topic) => topic === "a:bob").length, 3);
});

Deno.test("a job that is released again and again lets the next one of its id run", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", ">", { limitPerId: 1 }));
  await publishNumbers(bus, "a:ann", 2);
  await (await takeJob(jobs)).release();
  assert.equal((await takeJob(jobs)).text(), "1");
});

for (const action of ["cancel", "drop", "retry"] as const) {
  Deno.test(`a ${action} of a lost attempt frees its slot at once`, async () => {
    await using bus = new MemoryBus();
    const lost = await awaitReady(bus.work("g", ">", { limitPerId: 1, graceMs: HOUR_MS }));
    const [{ id }] = await publishNumbers(bus, "a:ann", 2);
    await takeJob(lost);
    await lost.return();
    await using jobs = await awaitReady(bus.work("g"));
    await bus.groups[action]("g", [id]);
    assert.equal((await takeRunnable(bus, jobs)).length, 1);
  });
}

Deno.test("a job that waits for a retry leaves its slot, and needs one again", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", ">", { limitPerId: 1 }));
  await publishNumbers(bus, "a:ann", 3);
  const [first] = await takeRunnable(bus, jobs);
  await first.retry({ delayMs: HOUR_MS });
  const [second] = await takeRunnable(bus, jobs);
  await bus.groups.retry("g", [first.id]);
  assert.deepEqual(await takeRunnable(bus, jobs), []);
  await second.ack();
  assert.deepEqual(listTexts(await takeRunnable(bus, jobs)), ["0"]);
});

Deno.test("a lost attempt keeps its slot while it may still run", async () => {
  await using bus = new MemoryBus();
  const lost = await awaitReady(bus.work("g", ">", { limitPerId: 2, graceMs: HOUR_MS }));
  await publishNumbers(bus, "a:ann", 2);
  await takeJob(lost);
  await lost.return();
  await using jobs = bus.work("g", ">", { limitPerId: 1 });
  assert.deepEqual(await takeRunnable(bus, jobs), []);
});

Deno.test("after a rollback, the blocked jobs of a filter without a worker hold no others back", async () => {
  await using bus = new MemoryBus();
  const newer = await awaitReady(bus.work("g", ["a:*", "b:*", "end"], { limitPerId: 1 }));
  for (const topic of ["b:ann", "a:ann"]) await publishNumbers(bus, topic, 5);
  await (await takeRunnable(bus, newer))[0].ack();
  await newer.return();
  await using jobs = bus.work("g", "a:*");
  for (let count = 0; count < 5; count++) await (await takeJob(jobs)).ack();
  assert.equal((await bus.groups.list())[0].jobs.waiting, 4);
});

Deno.test("an urgent job gets the next slot of its id", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", ">", { limitPerId: 1 }));
  await publishNumbers(bus, "a:ann", 3);
  const [first] = await takeRunnable(bus, jobs);
  await bus.publish("b:ann", "urgent", { priority: 5 });
  assert.deepEqual(await takeRunnable(bus, jobs), []);
  await first.ack();
  assert.deepEqual(listTexts(await takeRunnable(bus, jobs)), ["urgent"]);
});

for (const action of ["cancel", "drop"] as const) {
  Deno.test(`the jobs of an id go on after a ${action} of the next one`, async () => {
    await using bus = new MemoryBus();
    await using jobs = await awaitReady(bus.work("g", ">", { limitPerId: 1 }));
    const [, next] = await publishNumbers(bus, "a:ann", 4);
    await (await takeRunnable(bus, jobs))[0].ack();
    await bus.groups[action]("g", [next.id]);
    assert.deepEqual(listTexts(await takeRunnable(bus, jobs)), ["2"]);
  });
}

Deno.test("a limit per id that is added, raised, lowered or removed counts the running jobs", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g"));
  const deploy = async (limitPerId: number | null | undefined) => {
    await (await awaitReady(bus.work("g", undefined, { limitPerId }))).return();
    return listTexts(await takeRunnable(bus, jobs));
  };
  await publishNumbers(bus, "a:ann", 7);
  const first = await takeJob(jobs);
  assert.deepEqual(await deploy(2), ["1"]);
  assert.deepEqual(await deploy(4), ["2", "3"]);
  assert.deepEqual(await deploy(3), []);
  await first.ack();
  assert.deepEqual(await deploy(undefined), []);
  assert.deepEqual(await deploy(null), ["4", "5", "6"]);
});

Deno.test("a limit per id does not end an order by itself, and an order replaces it", async () => {
  await using bus = new MemoryBus();
  await using jobs = await awaitReady(bus.work("g", ">", { order: "id" }));
  await publishNumbers(bus, "a:ann", 4);
  const first = await takeJob(jobs);
  await assert.rejects(bus.work("g", ">", { limitPerId: 2 }).ready, /set the order to "none"/);
  await bus.work("g", ">", { order: "none", limitPerId: 2 }).ready;
  for (const job of [first, ...await takeRunnable(bus, jobs)]) await job.ack();
  const last = await takeRunnable(bus, jobs);
  assert.deepEqual(listTexts(last), ["2", "3"]);
  for (const job of last) await job.ack();
  await bus.work("g", ">", { order: "id" }).ready;
  assert.equal((await bus.groups.list())[0].limitPerId, undefined);
});

Deno.test("a limit per id must be a whole number from 1", async () => {
  await using bus = new MemoryBus();
  for (const limitPerId of [0, -1, 1.5, NaN, Infinity]) {
    assert.throws(
      () => wrapBus(bus).work("g", ">", () => {}, { limitPerId }),
      /limitPerId takes a whole number from 1/,
    );
  }
  const { stderr } = await ollie(["work", "-g", "g", "--limit-per-id", "0", "mem:", "--", "true"]);
  assert.match(stderr, /--limit-per-id takes a whole number from 1, or none/);
});

Deno.test("the command line and HTTP set a limit per id, and ollie jobs shows it", async () => {
  await using served = await ServedDirectory.start();
  await served.bus.publish("a:ann", "");
  await ollie(["work", "-g", "g", "--limit-per-id", "3", "--drain", served.path, "--", "true"]);
  assert.match(await succeed("jobs", served.path), /3 at once per id/);
  for (const topic of ["a:ann", "b:ann", "a:bob"]) await served.bus.publish(topic, topic);
  for (const payload of ["a:ann", "a:bob"]) {
    const response = await fetch(`${served.url}/work/g?limit-per-id=1`, { method: "POST" });
    assert.equal(await response.text(), payload);
  }
});

/**
 * Work groups in memory, in a directory, on Redis and on NATS: which worker receives which job, and the effect of each
 * answer.
 */
import assert from "node:assert/strict";
import { type Bus, BusError, type Job, type Jobs, MemoryBus, type WorkGroups } from "../../mod.ts";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { RedisBus } from "../../lib/backends/redis/mod.ts";
import { Backlog } from "../../lib/bus/subscription/queued.ts";
import { MemoryGroups } from "../../lib/backends/memory/memory_groups.ts";
import { StoredGroups } from "../../lib/work/groups.ts";
import { within } from "../deadline.ts";
import { testOnNats } from "../nats/test_on_nats.ts";
import { ignore, TestRedis } from "../redis/redis_server.ts";
import { temporaryDirectory } from "../temporary.ts";

type GroupTest = (bus: Bus & { readonly groups: WorkGroups }) => Promise<void>;

/** Runs a test on each kind of bus. */
function test(name: string, run: GroupTest): void {
  testInOrder(name, run);
  testOnNats(`${name}, on NATS`, { stream: "EVENTS", createStream: true }, async (bus) => {
    assert(bus.groups !== undefined);
    await run(Object.assign(bus, { groups: bus.groups }));
  });
}

/** Runs a test on each kind of bus that can keep topics in order. */
function testInOrder(name: string, run: GroupTest): void {
  Deno.test(`${name}, in memory`, async () => {
    await using bus = new MemoryBus();
    await run(bus);
  });
  Deno.test(`${name}, in a directory`, async () => {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(directory.path);
    await run(bus);
  });
  Deno.test(`${name}, on Redis`, { ignore }, async () => {
    await using server = await TestRedis.start();
    await using bus = new RedisBus(server.url());
    assert(bus.groups !== undefined);
    await run(Object.assign(bus, { groups: bus.groups }));
  });
}

async function take(jobs: Jobs): Promise<Job> {
  const { value } = await within(jobs.next(), "a job");
  assert(value !== undefined, "the worker was cancelled");
  return value;
}

test("each event goes to one worker of each group", async (bus) => {
  await using first = bus.work("resize", "image.*");
  await using second = bus.work("resize", "image.*");
  await using other = bus.work("archive");
  await Promise.all([first.ready, second.ready, other.ready]);
  for (const [topic, payload] of [["image.a", "1"], ["text", "2"], ["image.b", "3"]]) await bus.publish(topic, payload);
  const jobs = await Promise.all([take(first), take(second)]);
  assert.deepEqual(jobs.map((job) => [job.topic, job.text(), job.attempt, job.group]), [
    ["image.a", "1", 1, "resize"],
    ["image.b", "3", 1, "resize"],
  ]);
  const archived = [await take(other), await take(other), await take(other)];
  assert.deepEqual(archived.map((job) => job.text()), ["1", "2", "3"]);
  for (const job of [...jobs, ...archived]) await job.ack();
  assert.deepEqual((await bus.groups.list()).map(({ name, jobs, done }) => [name, jobs, done]), [
    ["archive", { waiting: 0, running: 0, retrying: 0, dead: 0 }, 3],
    ["resize", { waiting: 0, running: 0, retrying: 0, dead: 0 }, 2],
  ]);
});

test("a failed job is retried, is dead after its last attempt, and can be retried by an operator", async (bus) => {
  await using jobs = bus.work("g", ">", { retries: 1, backoffMs: [1, 1] });
  await jobs.ready;
  await bus.publish("a", "x");
  await (await take(jobs)).retry(undefined, "no disk");
  const second = await take(jobs);
  assert.equal(second.attempt, 2);
  await second.retry(undefined, "still no disk");
  const [dead] = await bus.groups.jobs("g");
  assert.deepEqual([dead.id, dead.state, dead.failures, dead.reason], [second.id, "dead", 2, "still no disk"]);
  assert.equal(await bus.groups.retry("g"), 1);
  const third = await take(jobs);
  assert.deepEqual([third.id, third.attempt], [second.id, 1]);
  await third.fail("never");
  assert.equal(await bus.groups.drop("g", [third.id]), 1);
  assert.deepEqual(await bus.groups.jobs("g"), []);
});

test("a cancelled worker returns its jobs without counting the attempt", async (bus) => {
  const first = bus.work("g");
  await first.ready;
  await bus.publish("a", "x");
  const job = await take(first);
  await first.return();
  assert(job.signal.aborted);
  await assert.rejects(job.ack(), BusError);
  await using second = bus.work("g");
  const again = await take(second);
  assert.deepEqual([again.id, again.attempt], [job.id, 1]);
});

test("events that are published while a group has no worker wait for the next one", async (bus) => {
  const first = bus.work("g");
  await first.ready;
  await first.return();
  await bus.publish("a", "x");
  await using second = bus.work("g");
  assert.equal((await take(second)).text(), "x");
});

testInOrder("a group in order handles the events of a topic one at a time", async (bus) => {
  await using jobs = bus.work("g", ">", { order: "topic", backoffMs: [1, 1] });
  await jobs.ready;
  for (const [topic, payload] of [["a", "1"], ["a", "2"], ["b", "3"]]) await bus.publish(topic, payload);
  const [first, other, waiting] = [await take(jobs), await take(jobs), jobs.next()];
  assert.deepEqual([first.text(), other.text()], ["1", "3"]);
  await first.retry();
  const { value: again } = await within(waiting, "the next attempt");
  assert.equal(again?.text(), "1");
  await again?.ack();
  assert.equal((await take(jobs)).text(), "2");
});

test("a worker with another filter than its group is refused", async (bus) => {
  await using jobs = bus.work("g", "a.*");
  await jobs.ready;
  await assert.rejects(bus.work("g", "b.*").ready, /the group has a\.\*/);
  assert.throws(() => bus.work("no name"), /is not the name of a work group/);
});

test("a worker that joins while the last one leaves receives the next events", async (bus) => {
  for (let turns = 0; turns < 8; turns++) {
    const first = bus.work(`g${turns}`, "n");
    await first.ready;
    const [waiting, leaving] = [first.next(), first.return()];
    for (let i = 0; i < turns; i++) await undefined;
    await using second = bus.work(`g${turns}`);
    await second.ready;
    await bus.publish("n", "x");
    assert.equal((await take(second)).text(), "x");
    await Promise.all([waiting, leaving]);
  }
});

test("an operator sees the state of a job without its payload", async (bus) => {
  await using jobs = bus.work("g", "n");
  await jobs.ready;
  const { id, time } = await bus.publish("n", "x");
  await (await take(jobs)).fail("odd");
  const [{ since, ...status }] = await bus.groups.jobs("g");
  assert.deepEqual(status, { id, time, topic: "n", state: "dead", failures: 1, reason: "odd" });
  assert(since !== undefined && since >= time.slice(0, 23));
});

test("a bus closes while several workers have jobs", async (bus) => {
  const workers = Array.from({ length: 5 }, () => bus.work("g", "n"));
  await Promise.all(workers.map(({ ready }) => ready));
  for (let i = 0; i < 5; i++) await bus.publish("n", "x");
  const jobs = await Promise.all(workers.map(take));
  await bus.close();
  assert(jobs.every(({ signal }) => signal.aborted));
});

testInOrder("a worker with another order than its group is refused", async (bus) => {
  await using jobs = bus.work("g");
  await jobs.ready;
  await assert.rejects(bus.work("g", undefined, { order: "topic" }).next(), /the group has "none"/);
});

test("an event that is published shortly before the last worker leaves is a job for the next worker", async (bus) => {
  const first = bus.work("g");
  await first.ready;
  await bus.publish("a", "x");
  await first.return();
  await using second = bus.work("g");
  assert.equal((await take(second)).text(), "x");
});

Deno.test("a list of dead jobs does not read all events", async () => {
  await using bus = new MemoryBus();
  const groups = new MemoryGroups(new Backlog(), (filters) => bus.subscribe(filters));
  await using jobs = groups.work("g", ["a"], { retries: 0 });
  await jobs.ready;
  for (const payload of ["1", "2"]) await bus.publish("a", payload);
  await (await within(jobs.next(), "a job")).value?.fail("no disk");
  const store = await groups.open("g");
  store.waiting = () => assert.fail("the list asked for the waiting jobs");
  const listed = await new StoredGroups(groups).jobs("g", ["dead"]);
  assert.deepEqual(listed.map(({ state, reason }) => [state, reason]), [["dead", "no disk"]]);
});

Deno.test("an operator can list dead jobs while another one drops them", async () => {
  await using bus = new MemoryBus();
  await using jobs = bus.work("g", "a", { retries: 0 });
  await jobs.ready;
  for (let index = 0; index < 300; index++) await bus.publish("a", "x");
  for (let index = 0; index < 300; index++) await (await take(jobs)).fail();
  const [, dropped] = await Promise.all([bus.groups.jobs("g", ["dead"]), bus.groups.drop("g")]);
  assert.equal(dropped, 300);
});

Deno.test("if two operators delete a group at once, one learns that there is none", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.work("g", "a").return();
  const deleted = await Promise.allSettled([bus.groups.delete("g"), bus.groups.delete("g")]);
  const errors = deleted.flatMap((result) => result.status === "rejected" ? [result.reason] : []);
  assert.equal(errors.length, 1);
  assert(errors[0] instanceof BusError);
  assert.match(errors[0].message, /^there is no work group "g"/);
});

Deno.test("to retry or drop all dead jobs changes nothing if there are none", async () => {
  await using bus = new MemoryBus();
  const groups = new MemoryGroups(new Backlog(), (filters) => bus.subscribe(filters));
  await using jobs = groups.work("g", ["a"], {});
  await jobs.ready;
  const store = await groups.open("g");
  store.change = () => assert.fail("the group was changed");
  const stored = new StoredGroups(groups);
  assert.deepEqual([await stored.retry("g"), await stored.drop("g")], [0, 0]);
  Reflect.deleteProperty(store, "change");
});

testInOrder("an operator retries more than a hundred dead jobs in order, or drops them", async (bus) => {
  await using worker = bus.work("g", "a");
  await worker.ready;
  for (let index = 0; index < 120; index++) await bus.publish("a", `${index}`);
  for (let index = 0; index < 120; index++) await (await take(worker)).fail("no disk");
  assert.equal(await bus.groups.retry("g"), 120);
  for (let index = 0; index < 120; index++) {
    const job = await take(worker);
    assert.equal(job.text(), `${index}`);
    await job.fail("still no disk");
  }
  assert.equal(await bus.groups.drop("g"), 120);
  assert.deepEqual(await bus.groups.jobs("g"), []);
});

testInOrder("two operators who retry all dead jobs at the same time retry each once", async (bus) => {
  await using worker = bus.work("g", "a");
  await worker.ready;
  for (let index = 0; index < 120; index++) await bus.publish("a", `${index}`);
  for (let index = 0; index < 120; index++) await (await take(worker)).fail("no disk");
  const counts = await Promise.all([bus.groups.retry("g"), bus.groups.retry("g")]);
  assert.equal(counts[0] + counts[1], 120);
  assert.equal((await bus.groups.jobs("g")).length, 120);
});

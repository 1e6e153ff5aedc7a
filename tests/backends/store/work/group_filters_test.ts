/** The filters of a work group: their number, and workers that have only some of them. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus, openRawBus, type RawBus } from "../../../../lib/backends/mod.ts";
import { awaitReady, takeJob } from "../../../../lib/conformance/support/reading.ts";
import { BusError } from "../../../../mod.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";

const filters = Array.from({ length: 101 }, (_, i) => `image.${i}`);

Deno.test("a bus refuses a work group with more than a hundred filters", async () => {
  await using bus = new MemoryBus();
  assert.throws(() => bus.work("resize", filters), BusError);
  assert.deepEqual(await bus.groups.list(), []);
});

Deno.test("a work group can have a hundred filters", async () => {
  await using bus = new MemoryBus();
  const jobs = bus.work("resize", filters.slice(1));
  await jobs.ready;
  await bus.publish("image.100", "cat");
  const { value } = await jobs.next();
  assert.equal(value?.text(), "cat");
});

function publishMany(bus: RawBus, topic: string, length: number, priority?: number): Promise<unknown> {
  return Promise.all(Array.from({ length }, () => bus.publish(topic, "", { priority })));
}

for (const order of ["none", "topic"] as const) {
  Deno.test(`a worker in the order ${order} makes no jobs of the backlog of another filter`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/bus.db`;
    await using bus = await openRawBus(`sqlite:${path}`);
    await (await awaitReady(bus.work("g", ["a.*", "b"], { order }))).return();
    await publishMany(bus, "b", 1000, 5);
    await publishMany(bus, "a.usual", 300);
    await publishMany(bus, "a.urgent", 1, 1);
    await using jobs = bus.work("g", "a.*");
    for (const topic of ["a.urgent", "a.usual"]) assert.equal((await takeJob(jobs)).topic, topic);
    const sql = new Sqlite(path, { readOnly: true });
    const count = sql.getNumber("SELECT count(*) AS number FROM jobs WHERE topic = 'b'");
    sql.close();
    assert.equal(count, 256);
  });
}

Deno.test("a worker finds a job that returns to a part of the queue that it has passed", async () => {
  await using bus = new MemoryBus();
  await (await awaitReady(bus.work("g", ["a", "b:*"], { order: "id" }))).return();
  await publishMany(bus, "a", 2);
  await Promise.all(Array.from({ length: 1500 }, (_, id) => bus.publish(`b:${id}`, "")));
  await using jobs = bus.work("g", "a");
  const first = await takeJob(jobs);
  const next = takeJob(jobs);
  await bus.groups.list();
  await first.fail();
  await (await next).ack();
  await bus.groups.retry("g");
  assert.equal((await takeJob(jobs)).id, first.id);
});

Deno.test("a worker without filters follows a widening by another process", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`);
  await using other = await openRawBus(`sqlite:${directory.path}/bus.db`);
  await (await awaitReady(bus.work("g", "a"))).return();
  await using jobs = await awaitReady(bus.work("g"));
  await bus.publish("a", "");
  await (await takeJob(jobs)).ack();
  const next = takeJob(jobs);
  await (await awaitReady(other.work("g", "b"))).return();
  await other.publish("b", "");
  assert.equal((await next).topic, "b");
});

Deno.test("a new index does not make jobs of the events that a group had passed before it widened", async () => {
  using directory = temporaryDirectory();
  {
    await using bus = new DirectoryBus(directory.path);
    for (const topic of ["b", "a", "b"]) await bus.publish(topic, "passed");
    await using jobs = bus.work("g", "a");
    await bus.publish("a", "passed");
    for (const _ of "aa") await (await takeJob(jobs)).ack();
    await jobs.return();
    await bus.publish("b", "after the position");
    await (await awaitReady(bus.work("g", "b"))).return();
  }
  Deno.removeSync(`${directory.path}/index`, { recursive: true });
  await using bus = new DirectoryBus(directory.path);
  await using jobs = bus.work("g");
  assert.equal((await takeJob(jobs)).text(), "after the position");
});

Deno.test("a filter for announcements widens a group for all events", async () => {
  await using bus = new MemoryBus();
  await using _all = await awaitReady(bus.work("g"));
  await using _alerts = await awaitReady(bus.work("g", "ollie.job.*.dead"));
  assert.deepEqual((await bus.groups.list())[0].filters, [">", "ollie.job.*.dead"]);
});

Deno.test("a new filter skips only its own events among those that a narrower worker has passed", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`, { sync: false, log() {} });
  await (await awaitReady(bus.work("g", ["fast", "x.slow"]))).return();
  for (const topic of ["x.slow", "x.new"]) await bus.publish(topic, `earlier ${topic}`);
  await (await awaitReady(bus.work("g", "fast"))).return();
  await bus.publish("x.new", "later");
  // The progress of other groups does not count.
  for (const filter of [["fast", "x.slow"], "fast"]) await (await awaitReady(bus.work("twin", filter))).return();
  await (await awaitReady(bus.work("idle", "fast"))).return();
  await using jobs = bus.work("g", "x.*");
  assert.deepEqual([(await takeJob(jobs)).text(), (await takeJob(jobs)).text()], ["earlier x.slow", "later"]);
});

Deno.test("a new filter is said to begin after the events that a running worker has passed", async () => {
  using directory = temporaryDirectory();
  const lines: string[] = [];
  await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`, { log: (line) => lines.push(line) });
  await using _running = await awaitReady(bus.work("g", "a"));
  await bus.publish("b", "passed");
  await using _new = await awaitReady(bus.work("g", "b"));
  assert.match(lines.join(), /beginning with the next event/);
});

Deno.test("an urgent event of a new filter comes first, although a search has passed it", async () => {
  using directory = temporaryDirectory();
  await using bus = await openRawBus(`sqlite:${directory.path}/bus.db`, { sync: false, log() {} });
  await publishMany(bus, "a", 300);
  for (const topic of ["b", "a"]) await publishMany(bus, topic, 1, 5);
  await using old = bus.work("g", "a");
  await takeJob(old);
  await using jobs = bus.work("g", ["a", "b"]);
  assert.equal((await takeJob(jobs)).topic, "b");
});

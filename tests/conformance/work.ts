/** Work groups: which worker receives which job, and the effect of each answer. */
import assert from "node:assert/strict";
import { type Bus, BusError, type WorkGroups } from "../../mod.ts";
import { takeJob } from "../support/reading.ts";
import { within } from "../support/deadline.ts";
import { type Backend, testOn } from "./backend.ts";

function test(
  backend: Backend,
  name: string,
  run: (bus: Bus & { readonly groups: WorkGroups }) => Promise<void>,
): void {
  testOn(backend, name, async (bus) => {
    assert(bus.groups !== undefined);
    await run(Object.assign(bus, { groups: bus.groups }));
  });
}

/** Tests the work groups of a backend. */
export function testWork(backend: Backend): void {
  test(backend, "each event goes to one worker of each group", async (bus) => {
    await using first = bus.work("resize", "image.*");
    await using second = bus.work("resize", "image.*");
    await using other = bus.work("archive");
    await Promise.all([first.ready, second.ready, other.ready]);
    for (const [topic, payload] of [["image.a", "1"], ["text", "2"], ["image.b", "3"]]) {
      await bus.publish(topic, payload);
    }
    const jobs = await Promise.all([takeJob(first), takeJob(second)]);
    assert.deepEqual(jobs.map((job) => [job.topic, job.text(), job.attempt, job.group]).sort(), [
      ["image.a", "1", 1, "resize"],
      ["image.b", "3", 1, "resize"],
    ]);
    const archived = [await takeJob(other), await takeJob(other), await takeJob(other)];
    assert.deepEqual(archived.map((job) => job.text()), ["1", "2", "3"]);
    for (const job of [...jobs, ...archived]) await job.ack();
    assert.deepEqual((await bus.groups.list()).map(({ name, jobs, done }) => [name, jobs, done]), [
      ["archive", { waiting: 0, running: 0, retrying: 0, dead: 0 }, 3],
      ["resize", { waiting: 0, running: 0, retrying: 0, dead: 0 }, 2],
    ]);
  });

  test(
    backend,
    "a failed job is retried, is dead after its last attempt, and can be retried by an operator",
    async (bus) => {
      await using jobs = bus.work("g", ">", { retries: 1, backoffMs: [1, 1] });
      await jobs.ready;
      await bus.publish("a", "x");
      await (await takeJob(jobs)).retry(undefined, "no disk");
      const second = await takeJob(jobs);
      assert.equal(second.attempt, 2);
      await second.retry(undefined, "still no disk");
      const [dead] = await bus.groups.jobs("g");
      assert.deepEqual([dead.id, dead.state, dead.failures, dead.reason], [second.id, "dead", 2, "still no disk"]);
      assert.equal(await bus.groups.retry("g"), 1);
      const third = await takeJob(jobs);
      assert.deepEqual([third.id, third.attempt], [second.id, 1]);
      await third.fail("never");
      assert.equal(await bus.groups.drop("g", [third.id]), 1);
      assert.deepEqual(await bus.groups.jobs("g"), []);
    },
  );

  test(backend, "a cancelled worker returns its jobs without counting the attempt", async (bus) => {
    const first = bus.work("g");
    await first.ready;
    await bus.publish("a", "x");
    const job = await takeJob(first);
    await first.return();
    assert(job.signal.aborted);
    await assert.rejects(job.ack(), BusError);
    await using second = bus.work("g");
    const again = await takeJob(second);
    assert.deepEqual([again.id, again.attempt], [job.id, 1]);
  });

  test(backend, "events that are published while a group has no worker wait for the next one", async (bus) => {
    const first = bus.work("g");
    await first.ready;
    await first.return();
    await bus.publish("a", "x");
    await using second = bus.work("g");
    assert.equal((await takeJob(second)).text(), "x");
  });

  test(backend, "a worker with another filter than its group is refused", async (bus) => {
    await using jobs = bus.work("g", "a.*");
    await jobs.ready;
    await assert.rejects(bus.work("g", "b.*").ready, /the group has a\.\*/);
    assert.throws(() => bus.work("no name"), /is not the name of a work group/);
  });

  test(backend, "a worker that joins while the last one leaves receives the next events", async (bus) => {
    for (let turns = 0; turns < 8; turns++) {
      const first = bus.work(`g${turns}`, "n");
      await first.ready;
      const [waiting, leaving] = [first.next(), first.return()];
      for (let i = 0; i < turns; i++) await undefined;
      await using second = bus.work(`g${turns}`);
      await second.ready;
      await bus.publish("n", "x");
      assert.equal((await takeJob(second)).text(), "x");
      await Promise.all([waiting, leaving]);
    }
  });

  test(backend, "an operator sees the state of a job without its payload", async (bus) => {
    await using jobs = bus.work("g", "n");
    await jobs.ready;
    const { id, time } = await bus.publish("n", "x");
    await (await takeJob(jobs)).fail("odd");
    const [{ since, ...status }] = await bus.groups.jobs("g");
    assert.deepEqual(status, { id, time, topic: "n", state: "dead", failures: 1, reason: "odd" });
    assert(since !== undefined && since >= time.slice(0, 23));
  });

  test(backend, "a bus closes while several workers have jobs", async (bus) => {
    const workers = Array.from({ length: 5 }, () => bus.work("g", "n"));
    await Promise.all(workers.map(({ ready }) => ready));
    for (let i = 0; i < 5; i++) await bus.publish("n", "x");
    const jobs = await Promise.all(workers.map(takeJob));
    await bus.close();
    assert(jobs.every(({ signal }) => signal.aborted));
  });

  test(
    backend,
    "an event that is published shortly before the last worker leaves is a job for the next worker",
    async (bus) => {
      const first = bus.work("g");
      await first.ready;
      await bus.publish("a", "x");
      await first.return();
      await using second = bus.work("g");
      assert.equal((await takeJob(second)).text(), "x");
    },
  );
}

/** Tests a backend that keeps the order of jobs. */
export function testOrderedWork(backend: Backend): void {
  test(backend, "a group in order handles the events of a topic one at a time", async (bus) => {
    await using jobs = bus.work("g", ">", { order: "topic", backoffMs: [1, 1] });
    await jobs.ready;
    for (const [topic, payload] of [["a", "1"], ["a", "2"], ["b", "3"]]) await bus.publish(topic, payload);
    const [first, other, waiting] = [await takeJob(jobs), await takeJob(jobs), jobs.next()];
    assert.deepEqual([first.text(), other.text()], ["1", "3"]);
    await first.retry();
    const { value: again } = await within(waiting, "the next attempt");
    assert.equal(again?.text(), "1");
    await again?.ack();
    assert.equal((await takeJob(jobs)).text(), "2");
  });

  test(backend, "a worker with another order than its group is refused", async (bus) => {
    await using jobs = bus.work("g");
    await jobs.ready;
    await assert.rejects(bus.work("g", undefined, { order: "topic" }).next(), /the group has "none"/);
  });

  test(backend, "an operator retries more than a hundred dead jobs in order, or drops them", async (bus) => {
    await using worker = bus.work("g", "a", { order: "topic" });
    await worker.ready;
    for (let index = 0; index < 120; index++) await bus.publish("a", `${index}`);
    for (let index = 0; index < 120; index++) await (await takeJob(worker)).fail("no disk");
    assert.equal(await bus.groups.retry("g"), 120);
    for (let index = 0; index < 120; index++) {
      const job = await takeJob(worker);
      assert.equal(job.text(), `${index}`);
      await job.fail("still no disk");
    }
    assert.equal(await bus.groups.drop("g"), 120);
    assert.deepEqual(await bus.groups.jobs("g"), []);
  });

  test(backend, "two operators who retry all dead jobs at the same time retry each once", async (bus) => {
    await using worker = bus.work("g", "a", { order: "topic" });
    await worker.ready;
    for (let index = 0; index < 120; index++) await bus.publish("a", `${index}`);
    for (let index = 0; index < 120; index++) await (await takeJob(worker)).fail("no disk");
    const counts = await Promise.all([bus.groups.retry("g"), bus.groups.retry("g")]);
    assert.equal(counts[0] + counts[1], 120);
    assert.equal((await bus.groups.jobs("g")).length, 120);
  });
}

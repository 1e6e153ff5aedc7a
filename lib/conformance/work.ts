/** Work groups: which worker receives which job, and the effect of each answer. */
import assert from "node:assert/strict";
import type { RawBus } from "../core/bus/bus.ts";
import { wrapBus } from "../core/typed/wrap.ts";
import type { JobLease } from "../core/work/job.ts";
import type { Jobs, RawWorkGroups, RawWorkOptions } from "../core/work/work.ts";
import { BusError } from "../platform/errors/bus_error.ts";
import { type Backend, testOn } from "./backend.ts";
import { until, within } from "./support/deadline.ts";
import { awaitReady, takeJob } from "./support/reading.ts";

const HOUR_MS = 3_600_000;

const NO_JOBS = { waiting: 0, running: 0, retrying: 0, dead: 0 };

type WorkBus = RawBus & { readonly groups: RawWorkGroups };

function test(backend: Backend, name: string, run: (bus: WorkBus) => Promise<void>): void {
  testOn(backend, name, async (bus) => {
    assert(hasGroups(bus));
    await run(bus);
  });
}

function hasGroups(bus: RawBus): bus is WorkBus {
  return bus.groups !== undefined;
}

/** Publishes an event for the group `g`, and leases its job from a worker that then leaves. */
async function leaseJob(bus: RawBus, leaseMs: number, options: RawWorkOptions = {}): Promise<JobLease> {
  await using jobs = await awaitReady(bus.work("g", "n", options));
  const { id } = await bus.publish("n", "x");
  await (await takeJob(jobs)).perform({ type: "lease", secret: "s3cret", leaseMs });
  return { id, topic: "n", secret: "s3cret" };
}

/** Acknowledges the next jobs one at a time, and returns the topic and the text of each. */
async function acknowledgeJobs(jobs: Jobs, count: number): Promise<string[]> {
  const lines: string[] = [];
  while (lines.length < count) {
    const job = await takeJob(jobs);
    lines.push(`${job.topic} ${job.text()}`);
    await job.ack();
  }
  return lines;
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

  test(backend, "a job that expires before its first attempt counts as expired", async (bus) => {
    if (!bus.capabilities.expiry) return;
    const readCounts = async () =>
      (await bus.groups.list()).map(({ jobs, done, expired }) => ({ jobs, done, expired }));
    await (await awaitReady(bus.work("g", "n"))).return();
    const { id } = await bus.publish("n", "late", { ttlMs: 0 });
    await bus.publish("n", "in time", { ttlMs: HOUR_MS });
    assert.deepEqual(await readCounts(), [{ jobs: { ...NO_JOBS, waiting: 1 }, done: 0, expired: 1 }]);
    assert.equal((await bus.groups.job("g", id))?.state, "expired");
    {
      await using jobs = bus.work("g", "n");
      assert.deepEqual(await acknowledgeJobs(jobs, 1), ["n in time"]);
    }
    assert.deepEqual(await readCounts(), [{ jobs: NO_JOBS, done: 1, expired: 1 }]);
  });

  test(
    backend,
    "a failed job is retried, is dead after its last attempt, and can be retried by an operator",
    async (bus) => {
      await using jobs = await awaitReady(bus.work("g", ">", { retries: 1, backoffMs: [1, 1] }));
      await bus.publish("a", "x");
      await (await takeJob(jobs)).retry({ reason: "no disk" });
      const second = await takeJob(jobs);
      assert.equal(second.attempt, 2);
      await second.retry({ reason: "still no disk" });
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

  test(backend, "jobs that fail together are due at different times, unless they name a delay", async (bus) => {
    await using jobs = await awaitReady(bus.work("g", "n", { backoffMs: [HOUR_MS, HOUR_MS] }));
    const ids = await Promise.all(Array.from({ length: 16 }, async () => (await bus.publish("n", "")).id));
    const taken = await Promise.all(ids.map(() => takeJob(jobs)));
    const before = Date.now();
    await Promise.all(taken.map((job) => job.retry(job.id === ids[0] ? { delayMs: HOUR_MS } : {})));
    const tookMs = Date.now() - before;
    const delays = new Map((await bus.groups.jobs("g")).map(({ id, due = "" }) => [id, Date.parse(due) - before]));
    const [exact, ...random] = ids.map((id) => delays.get(id) ?? NaN);
    assert(exact >= HOUR_MS && exact <= HOUR_MS + tookMs);
    const [shortest, longest] = [Math.min(...random), Math.max(...random)];
    assert(shortest >= HOUR_MS / 2 && longest <= HOUR_MS + tookMs && longest - shortest > HOUR_MS / 20);
  });

  test(backend, "a handler's result answers a request, and its error does once the job is dead", async (bus) => {
    await using worker = wrapBus(bus).work("g", "n", (job) => {
      if (job.text() === "bad" || job.attempt === 1) throw new Error(`no disk in attempt ${job.attempt}`);
      return { size: 3 };
    }, { reply: true, retries: 1, backoffMs: [1, 1], onError() {} });
    await worker.ready;
    assert.equal((await bus.request("n", "good")).text(), '{"size":3}');
    await assert.rejects(bus.request("n", "bad"), /failed: no disk in attempt 2$/);
    await worker.close();
    assert.deepEqual((await bus.groups.jobs("g", ["dead"])).map(({ reason }) => reason), ["no disk in attempt 2"]);
  });

  test(backend, "a handler answers no request without the option reply", async (bus) => {
    await using replies = await awaitReady(bus.subscribe("reply.>"));
    const worker = wrapBus(bus).work("g", "n", (job) => {
      if (job.text() === "good") return "secret";
      worker.close();
      throw new Error("secret");
    }, { retries: 0, onError() {} });
    await worker.ready;
    for (const payload of ["good", "bad"]) await bus.publish("n", payload, { headers: { "reply-to": "reply.1" } });
    await worker.closed;
    await bus.publish("reply.end", "");
    assert.equal((await replies.next()).value?.topic, "reply.end");
  });

  test(backend, "a job that a cancelled loop has not answered has failed an attempt", async (bus) => {
    const first = await awaitReady(bus.work("g", "n", { retries: 0 }));
    await bus.publish("n", "x");
    const job = await takeJob(first);
    await first.return();
    assert(job.signal.aborted);
    await assert.rejects(job.ack(), BusError);
    const [{ state, reason }] = await bus.groups.jobs("g");
    assert.deepEqual([state, reason], ["dead", "the loop over the jobs ended before it acknowledged this job"]);
  });

  test(backend, "events that are published while a group has no worker wait for the next one", async (bus) => {
    const first = await awaitReady(bus.work("g"));
    await first.return();
    await bus.publish("a", "x");
    await using second = bus.work("g");
    assert.equal((await takeJob(second)).text(), "x");
  });

  test(backend, "a worker is refused if the name of its group is invalid", (bus) => {
    assert.throws(() => bus.work("no name"), /is not the name of a work group/);
    return Promise.resolve();
  });

  test(backend, "a worker that joins while the last one leaves receives the next events", async (bus) => {
    for (let microtasks = 0; microtasks < 8; microtasks++) {
      const first = bus.work(`g${microtasks}`, "n");
      await first.ready;
      const [waiting, leaving] = [first.next(), first.return()];
      for (let i = 0; i < microtasks; i++) await undefined;
      await using second = bus.work(`g${microtasks}`);
      await second.ready;
      await bus.publish("n", "x");
      assert.equal((await takeJob(second)).text(), "x");
      await Promise.all([waiting, leaving]);
    }
  });

  test(backend, "an operator sees the state of a job without its payload", async (bus) => {
    await using jobs = await awaitReady(bus.work("g", "n"));
    const { id, time } = await bus.publish("n", "x");
    await (await takeJob(jobs)).fail("odd");
    const [{ since, ...status }] = await bus.groups.jobs("g");
    assert.deepEqual(status, { id, time, topic: "n", state: "dead", failures: 1, reason: "odd" });
    assert(since !== undefined && since >= time.slice(0, 23));
  });

  test(backend, "an operator looks up a job in each open state, with its payload", async (bus) => {
    await using jobs = await awaitReady(bus.work("g", "n"));
    const states = ["dead", "retrying", "running", "waiting"];
    const ids: string[] = [];
    for (const state of states) ids.push((await bus.publish("n", state)).id);
    const other = await bus.publish("other", "");
    const [dead, retrying] = [await takeJob(jobs), await takeJob(jobs), await takeJob(jobs)];
    await Promise.all([dead.fail("odd"), retrying.retry({ delayMs: HOUR_MS })]);
    const found = await Promise.all(ids.map((id) => bus.groups.job("g", id)));
    assert.deepEqual(found.map((job) => job?.state), states);
    const payloads = await Promise.all(ids.map((id) => bus.groups.payload("g", id)));
    assert.deepEqual(payloads.map((payload) => new TextDecoder().decode(payload)), states);
    const listed = await Array.fromAsync(bus.groups.payloads("g", await bus.groups.jobs("g")));
    assert.deepEqual(listed.map(([, payload]) => new TextDecoder().decode(payload)), states);
    const unknown = await Promise.all([other.id, "no id"].map((id) => bus.groups.job("g", id)));
    assert.deepEqual(unknown, [undefined, undefined]);
    const [{ jobs: counts, paused }] = await bus.groups.list();
    assert.deepEqual([counts, paused], [{ waiting: 1, running: 1, retrying: 1, dead: 1 }, false]);
  });

  test(backend, "an operator cancels a job that waits for its next attempt", async (bus) => {
    await using jobs = await awaitReady(bus.work("g", "n"));
    const { id } = await bus.publish("n", "x");
    await (await takeJob(jobs)).retry({ delayMs: HOUR_MS });
    assert.equal(await bus.groups.cancel("g", [id]), 1);
    const [{ jobs: counts, done }] = await bus.groups.list();
    assert.deepEqual([counts, done], [{ waiting: 0, running: 0, retrying: 0, dead: 0 }, 0]);
  });

  test(backend, "a job that a leaving worker has not answered waits for that worker's time to stop", async (bus) => {
    const first = await awaitReady(bus.work("g", "n", { graceMs: 300, backoffMs: [1, 1] }));
    await bus.publish("n", "x");
    const job = await takeJob(first);
    await using second = await awaitReady(bus.work("g"));
    const leftAt = Date.now();
    const [again] = await Promise.all([takeJob(second), first.return()]);
    // The clocks of a server and of this process round differently.
    assert(Date.now() - leftAt >= 295);
    assert.deepEqual([again.id, again.attempt], [job.id, 2]);
  });

  test(backend, "a leased job outlives its worker, until the holder of the lease answers", async (bus) => {
    const lease = await leaseJob(bus, HOUR_MS, { worker: "w" });
    await using other = bus.work("g");
    const next = takeJob(other);
    const [{ since: _, time: _time, ...status }] = await bus.groups.jobs("g");
    assert.deepEqual(status, { id: lease.id, topic: "n", state: "running", failures: 0, worker: "w" });
    const holder = (await bus.groups.workers("g")).find(({ running }) => running === 1);
    assert(holder?.lease !== undefined);
    assert.deepEqual([holder.name, Date.parse(holder.lease.expires) - Date.parse(holder.lease.renewed)], [
      "w",
      HOUR_MS,
    ]);
    for (const wrong of [{ secret: "other" }, { topic: "other" }, { id: "other" }]) {
      assert.equal(await bus.groups.settle("g", { ...lease, ...wrong }, { type: "done" }), "lost");
    }
    assert.equal(await bus.groups.settle("g", lease, { type: "extend" }), "ok");
    assert.equal(await bus.groups.settle("g", lease, { type: "done" }), "ok");
    assert.equal(await bus.groups.settle("g", lease, { type: "extend" }), "lost");
    const [{ jobs, done }] = await bus.groups.list();
    assert.deepEqual([jobs, done], [{ waiting: 0, running: 0, retrying: 0, dead: 0 }, 1]);
    await bus.publish("n", "y");
    assert.equal((await next).text(), "y");
  });

  for (const [type, attempt] of [["release", 1], ["retry", 2]] as const) {
    test(backend, `a leased job comes again as attempt ${attempt} after ${type}`, async (bus) => {
      const lease = await leaseJob(bus, HOUR_MS, { backoffMs: [1, 1] });
      assert.equal(await bus.groups.settle("g", lease, { type }), "ok");
      await using other = bus.work("g");
      assert.equal((await takeJob(other)).attempt, attempt);
    });
  }

  test(backend, "the attempt of a job fails when its lease expires", async (bus) => {
    const lease = await leaseJob(bus, HOUR_MS, { backoffMs: [1, 1] });
    assert.equal(await bus.groups.settle("g", lease, { type: "extend", leaseMs: 1 }), "ok");
    await using other = bus.work("g");
    assert.equal((await takeJob(other)).attempt, 2);
    assert.equal(await bus.groups.settle("g", lease, { type: "done" }), "lost");
  });

  test(backend, "a job is dead when the lease of its last attempt expires", async (bus) => {
    await leaseJob(bus, 1, { retries: 0 });
    await until("the death", async () => (await bus.groups.jobs("g"))[0].state === "dead");
    const [{ failures, reason }] = await bus.groups.jobs("g");
    assert.deepEqual([failures, reason], [1, "the worker did not answer within 0.001 s"]);
  });

  test(backend, "an acknowledged job stays done when its lease is extended at the same time", async (bus) => {
    const lease = await leaseJob(bus, HOUR_MS);
    const types = ["extend", "extend", "done", "extend", "extend"] as const;
    const outcomes = await Promise.all(types.map((type) => bus.groups.settle("g", lease, { type })));
    assert.equal(outcomes[2], "ok");
    assert.deepEqual(await bus.groups.jobs("g"), []);
  });

  for (const types of [["done", "done", "done"], ["done", "retry", "release"], ["release", "done"]] as const) {
    test(backend, `a lease accepts one of the concurrent answers ${types.join(", ")}`, async (bus) => {
      const lease = await leaseJob(bus, HOUR_MS);
      const outcomes = await Promise.all(types.map((type) => bus.groups.settle("g", lease, { type })));
      const accepted = types.filter((_, index) => outcomes[index] === "ok");
      assert.equal(accepted.length, 1);
      const [{ done }] = await bus.groups.list();
      const open = await bus.groups.jobs("g");
      assert.deepEqual([done, open.length], accepted[0] === "done" ? [1, 0] : [0, 1]);
    });
  }

  test(backend, "a group lists its workers with their jobs, also idle ones with the same name", async (bus) => {
    await using busy = await awaitReady(bus.work("g", "n", { worker: "w" }));
    const { id } = await bus.publish("n", "x");
    await takeJob(busy);
    await using _idle = await awaitReady(bus.work("g", "n", { worker: "w" }));
    const workers = (await bus.groups.workers("g")).toSorted((a, b) => b.running - a.running);
    assert.deepEqual(workers.map(({ name, running, jobs }) => [name, running, jobs.map(({ id }) => id)]), [
      ["w", 1, [id]],
      ["w", 0, []],
    ]);
    await assert.rejects(bus.groups.workers("missing"), BusError);
  });

  test(backend, "a worker has the default name when its option is undefined", async (bus) => {
    await using _omitted = await awaitReady(bus.work("g", "n"));
    await using _undefined = await awaitReady(bus.work("g", "n", { worker: undefined }));
    // A server may number its connections.
    const [first, second] = (await bus.groups.workers("g")).map(({ name }) => name.replace(/\d+/g, "N"));
    assert.equal(first, second);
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
      const first = await awaitReady(bus.work("g"));
      await bus.publish("a", "x");
      await first.return();
      await using second = bus.work("g");
      assert.equal((await takeJob(second)).text(), "x");
    },
  );
}

/** Tests groups whose workers have different filters. */
export function testGroupFilters(backend: Backend): void {
  test(backend, "a new filter widens a group from its position on", async (bus) => {
    const old = await awaitReady(bus.work("g", "a"));
    for (const topic of ["b", "a"]) await bus.publish(topic, "before");
    await (await takeJob(old)).ack();
    await old.return();
    await using jobs = await awaitReady(bus.work("g", ["a", "b"]));
    for (const topic of ["b", "a"]) await bus.publish(topic, "after");
    assert.deepEqual(await acknowledgeJobs(jobs, 2), ["b after", "a after"]);
    const [{ filters, jobs: counts, done }] = await bus.groups.list();
    assert.deepEqual([filters, counts, done], [["a", "b"], NO_JOBS, 3]);
  });

  test(backend, "an earlier event of a new filter either becomes a job, or does not count as one", async (bus) => {
    const old = await awaitReady(bus.work("g", "a"));
    for (const topic of ["a", "b"]) await bus.publish(topic, "before");
    await (await takeJob(old)).ack();
    // This request makes NATS skip the second event.
    old.next();
    await bus.groups.list();
    await old.return();
    await using jobs = await awaitReady(bus.work("g", ["a", "b"]));
    const { waiting } = (await bus.groups.list())[0].jobs;
    await bus.publish("b", "after");
    const expected = waiting === 0 ? ["b after"] : ["b before"];
    assert.deepEqual(await acknowledgeJobs(jobs, 1), expected);
  });

  for (const [a, b] of [["a", "b"], ["order.placed:*", "order.shipped:*"]]) {
    test(backend, `a job of ${b} waits for a worker that has this filter, and uses no attempt`, async (bus) => {
      const [topicA, topicB] = [a, b].map((filter) => filter.replace("*", "7"));
      await using old = await awaitReady(bus.work("g", a, { retries: 0 }));
      await (await awaitReady(bus.work("g", [a, b]))).return();
      await using restarted = await awaitReady(bus.work("g", a, { retries: 0 }));
      for (const jobs of [old, restarted]) {
        for (const topic of [topicB, topicA]) await bus.publish(topic, "x");
        assert.deepEqual(await acknowledgeJobs(jobs, 1), [`${topicA} x`]);
      }
      const [{ filters, unserved, jobs: counts, done }] = await bus.groups.list();
      assert.deepEqual([filters, unserved, counts, done], [[a, b], [b], { ...NO_JOBS, waiting: 2 }, 2]);
      const idle = old.next();
      await using wide = bus.work("g", [a, b]);
      for (const job of [await takeJob(wide), await takeJob(wide)]) {
        assert.deepEqual([job.topic, job.attempt], [topicB, 1]);
      }
      await old.return();
      assert((await idle).done);
    });
  }

  test(backend, "a retry waits for a worker that has its filter", async (bus) => {
    const wide = await awaitReady(bus.work("g", ["a", "b"]));
    for (const topic of ["b", "a"]) await bus.publish(topic, "x");
    for (const job of [await takeJob(wide), await takeJob(wide)]) await job.retry({ delayMs: 0 });
    await wide.return();
    for (const topic of ["a", "b"]) {
      await using jobs = bus.work("g", topic);
      const job = await takeJob(jobs);
      assert.deepEqual([job.topic, job.attempt], [topic, 2]);
      await job.ack();
    }
  });

  test(backend, "a worker without filters receives the jobs of a later filter", async (bus) => {
    await (await awaitReady(bus.work("g", "a"))).return();
    await using jobs = await awaitReady(bus.work("g"));
    const next = takeJob(jobs);
    await (await awaitReady(bus.work("g", "b"))).return();
    await bus.publish("b", "x");
    assert.equal((await next).topic, "b");
  });

  test(backend, "a filter that the group covers adds nothing, and limits its worker", async (bus) => {
    await (await awaitReady(bus.work("g", "a.*"))).return();
    await using jobs = await awaitReady(bus.work("g", "a.2"));
    for (const topic of ["a.1", "a.2"]) await bus.publish(topic, "x");
    assert.equal((await takeJob(jobs)).topic, "a.2");
    assert.deepEqual((await bus.groups.list())[0].filters, ["a.*"]);
    assert.deepEqual((await bus.groups.workers("g")).map(({ filters }) => filters), [["a.2"]]);
  });

  test(backend, "workers that widen a group at the same time each add their filter", async (bus) => {
    await using stack = new AsyncDisposableStack();
    await stack.use(bus.work("g", "a")).ready;
    await Promise.all(["b", "c", "d"].map((filter) => stack.use(bus.work("g", filter)).ready));
    assert.deepEqual((await bus.groups.list())[0].filters.toSorted(), ["a", "b", "c", "d"]);
  });

  test(backend, "a worker is refused if its group would have more than 100 filters", async (bus) => {
    await using _jobs = await awaitReady(bus.work("g", Array.from({ length: 100 }, (_, number) => `a.${number}`)));
    await assert.rejects(bus.work("g", "b").ready, /cannot add filters to the group g: it would have 101,/);
  });

  test(backend, "an operator removes a filter with its unfinished jobs, once no worker has it", async (bus) => {
    const wide = await awaitReady(bus.work("g", ["a", "b"], { worker: "w" }));
    for (const topic of ["b", "b", "b", "a"]) await bus.publish(topic, "before");
    await (await takeJob(wide)).fail("odd");
    await (await takeJob(wide)).retry({ delayMs: HOUR_MS });
    await using jobs = await awaitReady(bus.work("g", "a"));
    await assert.rejects(bus.groups.removeFilter("g", "b"), /the worker "w" still uses the filter/);
    await wide.return();
    await bus.groups.removeFilter("g", "b");
    await assert.rejects(bus.groups.removeFilter("g", "b"), /the group has a;/);
    await assert.rejects(bus.groups.removeFilter("g", "a"), /it is the only one/);
    for (const topic of ["b", "a"]) await bus.publish(topic, "after");
    assert.deepEqual(await acknowledgeJobs(jobs, 2), ["a before", "a after"]);
    const [{ filters, jobs: counts }] = await bus.groups.list();
    assert.deepEqual([filters, counts], [["a"], NO_JOBS]);
  });

  for (const added of ["a.>", "*.1"]) {
    test(backend, `the jobs of a removed filter stay if the later filter ${added} matches them`, async (bus) => {
      await (await awaitReady(bus.work("g", "a.*"))).return();
      await bus.publish("a.1", "before");
      await (await awaitReady(bus.work("g", added))).return();
      await bus.groups.removeFilter("g", "a.*");
      await using jobs = await awaitReady(bus.work("g", added));
      await bus.publish("a.1", "after");
      assert.deepEqual(await acknowledgeJobs(jobs, 1), ["a.1 before"]);
    });
  }

  test(backend, "the narrower filter of a worker takes the place of a removed one, with its jobs", async (bus) => {
    await (await awaitReady(bus.work("g", "a.*"))).return();
    for (const topic of ["a.1", "a.2", "a.1"]) await bus.publish(topic, "before");
    await using jobs = await awaitReady(bus.work("g", "a.1"));
    await acknowledgeJobs(jobs, 1);
    await bus.groups.removeFilter("g", "a.*");
    for (const topic of ["a.2", "a.1"]) await bus.publish(topic, "after");
    assert.deepEqual(await acknowledgeJobs(jobs, 2), ["a.1 before", "a.1 after"]);
    const [{ filters, jobs: counts }] = await bus.groups.list();
    assert.deepEqual([filters, counts], [["a.1"], NO_JOBS]);
  });
}

/** Tests a backend that keeps the order of jobs. */
export function testOrderedWork(backend: Backend): void {
  test(backend, "a group in order handles the events of a topic one at a time", async (bus) => {
    await using jobs = await awaitReady(bus.work("g", ">", { order: "topic", backoffMs: [1, 1] }));
    for (const [topic, payload] of [["a", "1"], ["a", "2"], ["b", "3"]]) await bus.publish(topic, payload);
    const [first, other, waiting] = [await takeJob(jobs), await takeJob(jobs), jobs.next()];
    assert.deepEqual([first.text(), other.text()], ["1", "3"]);
    await first.retry();
    const { value: again } = await within(waiting, "the next attempt");
    assert.equal(again?.text(), "1");
    await again?.ack();
    assert.equal((await takeJob(jobs)).text(), "2");
  });

  test(backend, "a group in the order of ids lets no priority overtake a retry of the same id", async (bus) => {
    await using jobs = await awaitReady(bus.work("g", ["inv.created:*", "inv.paid:*"], { order: "id" }));
    const { id } = await bus.publish("inv.created:ann.lee", "");
    await (await takeJob(jobs)).retry({ delayMs: HOUR_MS });
    await bus.publish("inv.paid:ann.lee", "", bus.capabilities.priority ? { priority: 9 } : {});
    await bus.publish("inv.paid:ann", "");
    assert.equal((await takeJob(jobs)).topic, "inv.paid:ann");
    await bus.groups.cancel("g", [id]);
    assert.equal((await takeJob(jobs)).topic, "inv.paid:ann.lee");
  });

  test(backend, "a job waits for an earlier one of its id that has another worker's filter", async (bus) => {
    await using paid = await awaitReady(bus.work("g", "paid:*", { order: "id" }));
    await using created = await awaitReady(bus.work("g", "created:*"));
    for (const topic of ["created:ann", "paid:ann", "created:eve", "paid:bob"]) await bus.publish(topic, "x");
    assert.deepEqual(await acknowledgeJobs(paid, 1), ["paid:bob x"]);
    assert.deepEqual(await acknowledgeJobs(created, 1), ["created:ann x"]);
    assert.deepEqual(await acknowledgeJobs(paid, 1), ["paid:ann x"]);
  });

  test(backend, "workers with different filters take turns under a limit", async (bus) => {
    await using a = await awaitReady(bus.work("g", "a", { limit: 1 }));
    await using b = await awaitReady(bus.work("g", "b"));
    for (const topic of "aaab") await bus.publish(topic, "");
    const first = await takeJob(a);
    const next = Promise.race([a.next(), b.next()]);
    await bus.groups.list();
    await first.ack();
    assert.equal((await within(next, "a job")).value?.topic, "b");
  });

  test(backend, "a group lists and announces a job whose event has expired", async (bus) => {
    if (!bus.capabilities.expiry) return;
    await using ends = bus.subscribe("ollie.job.g.expired");
    await using jobs = bus.work("g", "n", { announce: true });
    await Promise.all([ends.ready, jobs.ready]);
    const { id } = await bus.publish("n", "late", { ttlMs: 0 });
    await bus.publish("n", "in time");
    assert.equal((await takeJob(jobs)).text(), "in time");
    assert.equal(JSON.parse((await within(ends.next(), "the announcement")).value?.text() ?? "").id, id);
    assert.deepEqual((await bus.groups.jobs("g", ["expired"])).map(({ id }) => id), [id]);
  });

  for (const bulk of [0, -1]) {
    test(backend, `higher priorities and their retries overtake a backlog of priority ${bulk}`, async (bus) => {
      await using jobs = await awaitReady(bus.work("g"));
      if (!bus.capabilities.priority) return;
      await bus.groups.pause("g");
      const priorities = [-5, ...Array.from({ length: 300 }, () => bulk), bulk + 1];
      await Promise.all(priorities.map((priority, at) => bus.publish("a", `${at}`, { priority })));
      assert.deepEqual((await bus.groups.jobs("g")).map(({ priority = 0 }) => priority), priorities);
      await bus.groups.resume("g");
      for (const answer of ["release", "release", "ack"] as const) {
        const job = await takeJob(jobs);
        assert.equal(job.text(), "301");
        await job[answer]();
      }
      assert.equal((await takeJob(jobs)).text(), "1");
    });
  }

  test(backend, "a worker gives its group an order once the jobs that have begun are finished", async (bus) => {
    await using old = await awaitReady(bus.work("g"));
    await bus.publish("a:ann", "x");
    const running = await takeJob(old);
    await assert.rejects(bus.work("g", undefined, { order: "id" }).ready, /it has unfinished jobs/);
    await running.ack();
    await old.return();
    for (const topic of ["b:ann", "c:ann", "a:bob"]) await bus.publish(topic, "x");
    await using jobs = bus.work("g", undefined, { order: "id" });
    for (const topic of ["b:ann", "a:bob"]) assert.equal((await takeJob(jobs)).topic, topic);
  });

  test(backend, "a limit per id lets the job of another id pass those that wait", async (bus) => {
    await using jobs = await awaitReady(bus.work("g", ">", { limitPerId: 2 }));
    for (const topic of ["a:ann", "b:ann", "c:ann", "a:bob"]) await bus.publish(topic, "x");
    const running = [await takeJob(jobs), await takeJob(jobs), await takeJob(jobs)];
    assert.deepEqual(running.map(({ topic }) => topic).sort(), ["a:ann", "a:bob", "b:ann"]);
    await running[0].ack();
    assert.equal((await takeJob(jobs)).topic, "c:ann");
    assert.equal((await bus.groups.list())[0].limitPerId, 2);
  });

  test(backend, "a group that coalesces runs the newest job of a topic in the turn of the oldest", async (bus) => {
    await using jobs = await awaitReady(bus.work("g", ">", { coalesce: true }));
    await bus.groups.pause("g");
    const replaced = await bus.publish("a", "1");
    await bus.publish("b", "2");
    const newest = await bus.publish("a", "3");
    await bus.groups.resume("g");
    assert.deepEqual(await acknowledgeJobs(jobs, 2), ["a 3", "b 2"]);
    const { state, reason, replacement } = await bus.groups.job("g", replaced.id) ?? {};
    assert.deepEqual([state, reason, replacement], ["cancelled", `replaced by ${newest.id}`, newest.id]);
    const [{ coalesce, order }] = await bus.groups.list();
    assert.deepEqual([coalesce, order], [true, "topic"]);
  });

  test(backend, "an operator retries more than a hundred dead jobs in order, or drops them", async (bus) => {
    await using worker = await awaitReady(bus.work("g", "a", { order: "topic" }));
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
    await using worker = await awaitReady(bus.work("g", "a", { order: "topic" }));
    for (let index = 0; index < 120; index++) await bus.publish("a", `${index}`);
    for (let index = 0; index < 120; index++) await (await takeJob(worker)).fail("no disk");
    const counts = await Promise.all([bus.groups.retry("g"), bus.groups.retry("g")]);
    assert.equal(counts[0] + counts[1], 120);
    assert.equal((await bus.groups.jobs("g")).length, 120);
  });
}

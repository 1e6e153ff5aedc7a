/** Only the worker or the lease that holds a job can change it, and only that job. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus, type RawBus } from "../../../../lib/backends/mod.ts";
import type { JobLease } from "../../../../lib/core/work/job.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { secondsLater } from "../../../support/clock.ts";
import { until } from "../../../support/deadline.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { beforeEachCommit } from "./commits.ts";
import { runSql } from "./database.ts";

const HOUR_MS = 3_600_000;

/** Publishes an event, and leases its job in the group `g` for an hour. */
async function leaseJob(bus: RawBus): Promise<JobLease> {
  await using jobs = await awaitReady(bus.work("g"));
  const { id } = await bus.publish("a", "");
  await (await takeJob(jobs)).perform({ type: "lease", secret: "secret", leaseMs: HOUR_MS });
  return { id, topic: "a", secret: "secret" };
}

Deno.test("a worker that has been taken for dead cannot change the job that another one has now", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  const { id } = await bus.publish("a", "");
  await bus.publish("b", "");
  await using stale = bus.work("g", ">", { worker: "stale", backoffMs: [0, 0] });
  const lost = await takeJob(stale);
  await using living = bus.work("g");
  const kept = await takeJob(living);
  using _ = runSql(directory.path, "UPDATE workers SET process = 'killed' WHERE options ->> 'worker' = 'stale'");
  assert.equal((await bus.groups.list())[0].workers, 1);
  assert.equal((await takeJob(living)).id, id);

  lost.log("late");
  await assert.rejects(lost.ack(), /this worker no longer holds the job/);
  await stale.return();
  const { state, attempts = [] } = await bus.groups.job("g", id) ?? {};
  assert.deepEqual([state, attempts.map(({ status, output }) => status + output)], ["running", ["failed", "running"]]);
  await kept.ack();
});

Deno.test("a proxy that has left cannot answer its jobs", async () => {
  await using bus = new MemoryBus();
  const jobs = await awaitReady(bus.work("g", ">", { proxy: true }));
  await bus.publish("a", "");
  const job = await takeJob(jobs);
  await jobs.return();
  await assert.rejects(job.ack(), /its worker left and released it/);
});

Deno.test("a job expires, and does not die, when its event expires and is removed during the claim", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path, { sync: false });
  const { id } = await bus.publish("a", "x".repeat(100_000), { ttlMs: HOUR_MS });
  await bus.publish("a", "lasting");
  await using jobs = await awaitReady(bus.work("g"));
  using stack = new DisposableStack();
  const hook = stack.use(beforeEachCommit(() => {
    hook[Symbol.dispose]();
    stack.use(secondsLater(2 * 3600));
    Deno.removeSync(`${directory.path}/events/${id}`);
  }));
  assert.equal((await takeJob(jobs)).text(), "lasting");
  assert.equal((await bus.groups.job("g", id))?.state, "expired");
});

Deno.test("a lease changes neither another job nor the job of another group", async () => {
  await using bus = new MemoryBus();
  await using _other = await awaitReady(bus.work("other"));
  const [extended, expired] = [await leaseJob(bus), await leaseJob(bus)];
  assert.equal(await bus.groups.settle("other", extended, { type: "done" }), "lost");
  assert.equal(await bus.groups.settle("g", extended, { type: "extend", leaseMs: 3 * HOUR_MS }), "ok");
  using _ = secondsLater(2 * 3600);
  assert.equal(await bus.groups.settle("g", expired, { type: "done" }), "lost");
  assert.equal(await bus.groups.settle("g", extended, { type: "done" }), "ok");
});

Deno.test("a lease is lost when it expires while its answer waits for a transaction", async () => {
  await using bus = new MemoryBus();
  const lease = await leaseJob(bus);
  const { transaction } = Sqlite.prototype;
  using _ = replaceMethod(Sqlite.prototype, "transaction", function <Result>(this: Sqlite, change: () => Result) {
    using _later = secondsLater(2 * 3600);
    return (transaction<Result>).call(this, change);
  });
  assert.equal(await bus.groups.settle("g", lease, { type: "done" }), "lost");
});

Deno.test("a lease does not last longer when the clock is set back", async () => {
  await using bus = new MemoryBus();
  const lease = await leaseJob(bus);
  using _back = secondsLater(-24 * 3600);
  assert.equal(await bus.groups.settle("g", lease, { type: "log", text: "", skipped: 0 }), "ok");
  using _later = secondsLater(2 * 3600);
  assert.equal(await bus.groups.settle("g", lease, { type: "done" }), "lost");
});

Deno.test("a cancel aborts only its own job, also when that has been released and claimed in one commit", async () => {
  await using bus = new MemoryBus();
  await using twin = await awaitReady(bus.work("twin"));
  await using jobs = await awaitReady(bus.work("g"));
  const leaving = await awaitReady(bus.work("g"));
  for (const topic of "abc") await bus.publish(topic, "");
  const [released, retrying, ...others] = await Promise.all([jobs, jobs, jobs, twin].map(takeJob));
  // Without a job that waits, the claim would begin only after the commit of the answer.
  await retrying.retry({ delayMs: HOUR_MS });
  const [, job] = await Promise.all([released.release(), takeJob(jobs)]);
  await leaving.return();
  await bus.groups.cancel("g", [job.id]);
  await until("the abort", () => job.signal.aborted);
  assert.deepEqual(others.map(({ signal }) => signal.aborted), [false, false]);
});

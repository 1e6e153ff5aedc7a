/** An operator retries a job that is running, or whose event is gone. */
import assert from "node:assert/strict";
import { ACCESSES, connectThrough } from "../../../../lib/conformance/backend.ts";
import { until } from "../../../support/deadline.ts";
import { takeJob } from "../../../support/reading.ts";
import { testOnLocalStores as test } from "../local_store.ts";

for (const access of ["direct", "hub"]) {
  test(
    `a restarted job keeps its event and its place, whatever its worker answers (${access})`,
    async (store, prune) => {
      await using stack = new AsyncDisposableStack();
      const bus = await connectThrough(ACCESSES[access], store, stack);
      for (const payload of "12") await bus.publish("a", payload);
      await using jobs = bus.work("g", "a", { order: "topic", retries: 0 });
      let job = await takeJob(jobs);
      for (const answer of ["ack", "retry", "fail", "release"] as const) {
        const next = takeJob(jobs);
        assert.equal(await bus.groups?.retry("g", [job.id]), 1);
        await until("the signal", () => job.signal.aborted);
        await prune({ keep: 0 });
        assert.deepEqual((await bus.groups?.jobs("g"))?.map(({ state }) => state), ["running", "waiting"]);
        await job[answer]();
        job = await next;
        assert.deepEqual([job.text(), job.attempt, job.signal.aborted], ["1", 1, false]);
      }
      await job.ack();
      assert.equal((await takeJob(jobs)).text(), "2");
    },
  );

  test(`a retry without restart skips a job that a worker has taken (${access})`, async (store) => {
    await using stack = new AsyncDisposableStack();
    const bus = await connectThrough(ACCESSES[access], store, stack);
    for (const payload of "12") await bus.publish("a", payload);
    await using jobs = bus.work("g");
    const [running, dead] = [await takeJob(jobs), await takeJob(jobs)];
    await dead.fail();
    assert.equal(await bus.groups?.retry("g", [running.id, dead.id], { restart: false }), 1);
    await running.ack();
    assert.equal((await bus.groups?.job("g", running.id))?.state, "done");
  });
}

test("a cancel calls off a restart", async (bus) => {
  const { id } = await bus.publish("a", "");
  await using jobs = bus.work("g");
  const job = await takeJob(jobs);
  assert.deepEqual([await bus.groups?.retry("g", [id]), await bus.groups?.cancel("g", [id])], [1, 1]);
  await job.release();
  const { state, reason } = await bus.groups?.job("g", id) ?? {};
  assert.deepEqual([state, reason], ["cancelled", undefined]);
});

test("a worker's reason with the words of a restart does not undo a cancel", async (bus) => {
  const { id } = await bus.publish("a", "");
  await using jobs = bus.work("g", "a", { backoffMs: [0, 0] });
  const restarted = await takeJob(jobs);
  await bus.groups?.retry("g", [id]);
  const { reason } = await bus.groups?.job("g", id) ?? {};
  assert.match(reason ?? "", /restarts/);
  await restarted.release();
  await (await takeJob(jobs)).retry({ reason });
  const job = await takeJob(jobs);
  await bus.groups?.cancel("g", [id]);
  await job.release();
  assert.equal((await bus.groups?.job("g", id))?.state, "cancelled");
});

test("a restarted job runs again when its lease expires", async (bus) => {
  const { id } = await bus.publish("a", "");
  await using jobs = bus.work("g", "a", { retries: 0 });
  await (await takeJob(jobs)).perform({ type: "lease", secret: "s", leaseMs: 3_600_000 });
  assert.equal(await bus.groups?.retry("g", [id]), 1);
  await bus.groups?.settle("g", { id, topic: "a", secret: "s" }, { type: "extend", leaseMs: 1 });
  assert.equal((await takeJob(jobs)).id, id);
});

test("a retry fails only for the unfinished jobs whose events were removed", async (bus, prune) => {
  for (const topic of "aaaaaab") await bus.publish(topic, "");
  await using jobs = bus.work("g");
  const taken = await Array.fromAsync({ length: 7 }, () => takeJob(jobs));
  const [_running, dead, retrying, cancelled, waiting, done, kept] = taken;
  await bus.groups?.pause("g");
  await bus.groups?.cancel("g", [cancelled.id]);
  await Promise.all([dead.fail(), retrying.retry(), cancelled.release(), waiting.release(), done.ack(), kept.fail()]);
  await prune({ filter: "a", keep: 0, force: true });
  assert.equal(await bus.groups?.retry("g", [done.id]), 0);
  for (const { id } of taken.slice(0, -2)) {
    const error = { code: "conflict", message: /the event was removed/ };
    await assert.rejects(async () => await bus.groups?.retry("g", [id]), error);
  }
  await assert.rejects(async () => await bus.groups?.retry("g"), /\(retried: 1\): the event was removed/);
  assert.equal((await bus.groups?.job("g", dead.id))?.state, "dead");
});

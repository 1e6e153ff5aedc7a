/** Work groups in a directory, with thousands of jobs and workers that are killed. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../../lib/backends/mod.ts";
import { pruneDirectory } from "../../../../support/prune.ts";
import { databasePath } from "../../../../backends/store/work/database.ts";
import { killWorkers } from "../../../../backends/store/work/killed_workers.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";

Deno.test("no job is lost, and none has two workers, while workers are killed and stopped", async () => {
  using directory = temporaryDirectory();
  const outcome = await killWorkers(directory.path, {
    workers: 4,
    jobs: 2000,
    killEvery: { jobs: 200 },
    stopForMs: 100,
    longestMs: 4,
  });
  const { lost, shared, status, kills } = outcome;
  assert.deepEqual({ lost, shared, done: status.done }, { lost: [], shared: [], done: 2000 });
  assert(kills > 0);
});

Deno.test("two processes that share a group handle each job once", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using other = new DirectoryBus(directory.path);
  const count = 3000;
  for (let i = 0; i < count; i++) await bus.publish("a", `${i}`);
  const handled = new Set<string>();
  const { promise: isDone, resolve } = Promise.withResolvers<void>();
  const work = async (jobs: ReturnType<DirectoryBus["work"]>) => {
    for await (const job of jobs) {
      assert(!handled.has(job.text()));
      handled.add(job.text());
      await job.ack();
      if (handled.size === count) resolve();
    }
  };
  const workers = [bus.work("g"), other.work("g"), bus.work("g")];
  const ends = workers.map(work);
  await isDone;
  await Promise.all(workers.map((jobs) => jobs.return()));
  await Promise.all(ends);
  assert.equal((await bus.groups.list())[0].done, count);
});

Deno.test("the database of a bus that is pruned stops growing", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using jobs = bus.work("g", "a", { history: 100 });
  await jobs.ready;
  for (let round = 0; round < 12; round++) {
    for (let i = 0; i < 500; i++) await bus.publish("a", "");
    await Promise.all(Array.from({ length: 500 }, async () => await (await jobs.next()).value?.ack()));
    await pruneDirectory(directory.path, { keep: 0 });
  }
  // The names of all events alone have this size.
  assert(Deno.statSync(databasePath(directory.path)).size < 12 * 500 * 50);
});

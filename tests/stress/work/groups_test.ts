/** Work groups in a directory, with thousands of jobs, hundreds of groups, and workers that are killed. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/directory/mod.ts";
import { BusError } from "../../../mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { killWorkers } from "../../work/killed_workers.ts";

Deno.test("one process cannot take all file descriptors with work groups", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const groups = Array.from({ length: 500 }, (_, i) => bus.work(`g${i}`));
  assert.throws(() => bus.work("another"), BusError);
  await groups[0].return();
  await bus.work("another").return();
});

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

Deno.test("two processes share a group while its journal is replaced by a shorter one", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using other = new DirectoryBus(directory.path);
  const count = 8000;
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
  // All records together have several times this size.
  assert(Deno.statSync(`${directory.path}/work/g/jobs`).size < 500_000);
});

Deno.test("the lines of the journal stay short when thousands of jobs fail with long reasons", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const count = 4000;
  for (let i = 0; i < count; i++) await bus.publish("a", "");
  await using jobs = bus.work("g", ">", { backoffMs: [3_600_000, 3_600_000] });
  const reason = `exit status 3\n${"x".repeat(3000)}\nthe end`;
  // The second attempts make the journal long enough for a new file.
  for (let attempt = 0; attempt < 5; attempt++) {
    for (let i = 0; i < count; i++) await (await jobs.next()).value?.retry(undefined, reason);
    const ids = (await bus.groups.jobs("g", ["retrying"])).map(({ id }) => id);
    assert.equal(await bus.groups.retry("g", ids), count);
  }
  const lines = Deno.readTextFileSync(`${path}/work/g/jobs`).split("\n");
  // A worker that joins reads all records. It would take minutes to read a single line with all jobs.
  assert(Math.max(...lines.map((line) => line.length)) < 1_000_000);
  const { value: job } = await jobs.next();
  await job?.retry(undefined, reason);
  const [retrying] = await bus.groups.jobs("g", ["retrying"]);
  assert.match(retrying.reason ?? "", /^exit status 3\n[^]*the end$/);
});

Deno.test("no answer is lost if the journal could not be replaced by a shorter one", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const count = 6000;
  for (let i = 0; i < count; i++) await bus.publish("a", `${i}`);
  const { renameSync } = Deno;
  let failures = 0;
  Deno.renameSync = (from, to) => {
    if (!`${to}`.endsWith("/jobs")) return renameSync(from, to);
    failures++;
    throw new Error("the disk has failed");
  };
  try {
    await using jobs = bus.work("g");
    for (let done = 0; done < count; done++) await (await jobs.next()).value?.ack();
  } finally {
    Deno.renameSync = renameSync;
  }
  assert(failures > 0);
  await using other = new DirectoryBus(path);
  {
    // A worker that joins removes a line that it cannot parse, and all lines after it.
    await using jobs = other.work("g");
    await jobs.ready;
  }
  assert.equal((await other.groups.list())[0].done, count);
});

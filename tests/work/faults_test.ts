/**
 * The guarantees of work groups in a directory while workers are killed or stopped, the disk is full, or a power cut
 * has damaged a file.
 */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { readLines } from "../../tools/bench/lines.ts";
import { within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";
import { killWorkers } from "./killed_workers.ts";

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

Deno.test("a stopped worker keeps its job, and another worker adds the next events", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  await bus.publish("job.x", "first");
  const handler = new URL("handler.ts", import.meta.url).pathname;
  const args = ["run", "--quiet", "--no-check", "--no-prompt", "-A", handler, path, "g", directory.path, "600000"];
  const child = new Deno.Command(Deno.execPath(), { args, stdout: "piped" }).spawn();
  try {
    // Wait until the worker has the job.
    while (!(await bus.groups.list())[0]?.jobs.running) await new Promise((resolve) => setTimeout(resolve, 20));
    child.kill("SIGSTOP");
    await bus.publish("job.x", "second");
    await using jobs = bus.work("g");
    const { value: job } = await within(jobs.next(), "the next event", 60_000);
    assert.equal(job?.text(), "second");
    await job?.ack();
    assert.deepEqual((await bus.groups.jobs("g")).map(({ state, failures }) => [state, failures]), [["running", 0]]);
    child.kill("SIGKILL");
    const { value: again } = await within(jobs.next(), "the job of the killed worker", 60_000);
    assert.deepEqual([again?.text(), again?.attempt], ["first", 2]);
    await again?.ack();
  } finally {
    await Promise.all([readLines(child.stdout, () => {}), child.status]);
  }
});

Deno.test("a group continues after a line that a killed process or a power cut has damaged", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  const journal = `${path}/work/g/jobs`;
  for (const damage of ['[["done",1', "\0\0\0\n", 'moved\n[["done"']) {
    await using bus = new DirectoryBus(path);
    await bus.publish("a", damage);
    {
      await using jobs = bus.work("g");
      const { value: job } = await jobs.next();
      assert.equal(job?.text(), damage);
      Deno.writeTextFileSync(journal, damage, { append: true });
      await job?.ack();
    }
    assert.deepEqual((await bus.groups.list())[0].jobs.waiting, 0);
  }
  await using bus = new DirectoryBus(path);
  assert.equal((await bus.groups.list())[0].done, 3);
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

Deno.test("a job is retried if its worker was killed before the journal recorded the job as dead", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const { id } = await bus.publish("a", "x");
  {
    await using jobs = bus.work("g");
    await jobs.next();
  }
  // Such a worker leaves a record of the dead job, but the journal still assigns the job to it.
  Deno.writeTextFileSync(`${path}/work/g/dead/${id}`, "{}");
  const records = [["join", 9, "killed", "0-killed"], ["take", 9, 0, 1]];
  Deno.writeTextFileSync(`${path}/work/g/jobs`, `${JSON.stringify(records)}\n`, { append: true });
  await using jobs = bus.work("g", undefined, { backoffMs: [1, 1] });
  const { value: job } = await within(jobs.next(), "the job");
  assert.equal(job?.attempt, 2);
  await job?.ack();
  assert.deepEqual(await bus.groups.jobs("g"), []);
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

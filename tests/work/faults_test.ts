/** Work groups in a directory, after a worker was stopped or killed, or a power cut has damaged a file. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { readLines } from "../../tools/bench/lines.ts";
import { within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";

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

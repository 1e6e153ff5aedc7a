/** Work groups in a directory, after a worker was stopped or killed, or files were removed or damaged. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { EventIndex } from "../../../../../lib/backends/directory/index/event_index.ts";
import { DirectoryBus } from "../../../../../lib/backends/mod.ts";
import { CorruptDatabaseError, DISK_ERROR_REMEDY } from "../../../../../lib/platform/sqlite/sqlite.ts";
import { readLines } from "../../../../../tools/bench/lines.ts";
import { within } from "../../../../support/deadline.ts";
import { takeJob } from "../../../../support/reading.ts";
import { temporaryDirectory } from "../../../../support/temporary.ts";
import { databasePath, runSql } from "../../../../backends/store/work/database.ts";

Deno.test("a stopped worker keeps its job, and another worker adds the next events", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  await bus.publish("job.x", "first");
  const handler = fileURLToPath(new URL("../../../../backends/store/work/handler.ts", import.meta.url));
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

Deno.test("a group whose index is removed repeats no job, and misses none", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await bus.publish("a", "before the group");
  {
    await using jobs = bus.work("g", "a", { from: "now", history: 1 });
    await jobs.ready;
    for (const payload of "123") await bus.publish("a", payload);
    for (const _ of "123") await (await takeJob(jobs)).ack();
  }
  // A link copies events with their dates.
  const copy = await bus.publish("a", "waiting", { time: "2001-01-01T00:00:00Z" });
  Deno.utimeSync(`${path}/events/${copy.id}`, new Date(), new Date(Date.now() + 1000));
  await bus.close();
  Deno.removeSync(`${path}/index`, { recursive: true });
  assert.equal((await bus.groups.list())[0].jobs.waiting, 1);
  await using jobs = bus.work("g");
  assert.equal((await takeJob(jobs)).text(), "waiting");
  Deno.removeSync(`${path}/index`, { recursive: true });
  await bus.publish("a", "live");
  assert.equal((await takeJob(jobs)).text(), "live");
});

Deno.test("an operator counts all waiting jobs if the index is removed meanwhile", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await bus.work("g").return();
  for (const payload of "123") await bus.publish("a", payload);
  const { readRows } = EventIndex.prototype;
  EventIndex.prototype.readRows = () => {
    EventIndex.prototype.readRows = readRows;
    Deno.removeSync(`${path}/index`, { recursive: true });
    throw new CorruptDatabaseError("its files were removed");
  };
  assert.equal((await bus.groups.list())[0].jobs.waiting, 3);
});

Deno.test("an answer waits while another process has the lock, and the event loop goes on", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("a", "x");
  await using jobs = bus.work("g");
  const job = await takeJob(jobs);
  let answer;
  {
    using _ = runSql(directory.path, "BEGIN IMMEDIATE");
    answer = job.ack();
    assert.equal((await bus.groups.list())[0].jobs.running, 1);
  }
  await within(answer, "the record");
  assert.equal((await bus.groups.list())[0].done, 1);
});

Deno.test("a damaged database is reported, and not replaced", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.work("g").return();
  await bus.close();
  const path = databasePath(directory.path);
  Deno.removeSync(`${path}-wal`);
  Deno.writeTextFileSync(path, "x".repeat(5000));
  await assert.rejects(
    bus.work("g").next(),
    new RegExp(`not a database; ${DISK_ERROR_REMEDY}; otherwise restore .*work from a backup, or remove it`),
  );
  await assert.rejects(bus.groups.list(), /not a database/);
  assert.equal(Deno.statSync(path).size, 5000);
});

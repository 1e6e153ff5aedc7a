/** Workers that join and leave a group in a directory at unfavourable moments. */
import assert from "node:assert/strict";
import { lutimesSync } from "node:fs";
import { DirectoryBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { until, within } from "../../../support/deadline.ts";
import { succeed } from "../../../support/ollie.ts";
import { awaitReady, takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { runSql } from "./database.ts";

Deno.test("a worker that is cancelled while it joins leaves no record behind", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  for (let turns = 0; turns < 100; turns++) {
    const jobs = bus.work("g");
    for (let turn = 0; turn < turns; turn++) await undefined;
    await jobs.return();
    await jobs.ready;
  }
  assert.equal((await bus.groups.list())[0].workers, 0);
  assert.deepEqual([...Deno.readDirSync(`${path}/work/workers`)], []);
});

Deno.test("a worker touches its old lock file, which a cleaner of /tmp would remove, and keeps the lock", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await using jobs = bus.work("g");
  await jobs.ready;
  const [{ name }] = Deno.readDirSync(`${path}/work/workers`);
  const lock = `${path}/work/workers/${name}`;
  lutimesSync(lock, 1, 1);
  await until("the touch of the lock file", () => Number(Deno.statSync(lock).mtime) > 1000);
  assert.equal(JSON.parse(await succeed("jobs", "-f", "json", path)).workers, 1);
});

Deno.test("workers fail if their groups or their bus are removed", async () => {
  for (const removed of ["bus/work", "bus"]) {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(`${directory.path}/bus`);
    await using jobs = bus.work("g");
    await jobs.ready;
    Deno.removeSync(`${directory.path}/${removed}`, { recursive: true });
    await assert.rejects(within(jobs.next(), "the error"), /the work groups of .* were removed/);
  }
});

Deno.test("a claim reports the removal of its bus, also if another call has closed the database first", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  await using jobs = bus.work("g");
  await jobs.ready;
  Deno.removeSync(`${directory.path}/bus/work`, { recursive: true });
  const failure = assert.rejects(within(jobs.next(), "the error"), /the work groups of .* were removed/);
  assert.deepEqual(await bus.groups.list(), []);
  await failure;
});

Deno.test("an operator can delete a group whose workers were killed, but not one with workers", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  {
    await using jobs = bus.work("g");
    await jobs.ready;
    await assert.rejects(bus.groups.delete("g"), /it has 1 workers; stop them first/);
  }
  // A killed process leaves such a record.
  using _ = runSql(path, "INSERT INTO workers VALUES (9, 'g', 'killed', '{}', 0)");
  await bus.groups.delete("g");
  assert.deepEqual(await bus.groups.list(), []);
});

Deno.test("a job that its worker has left behind waits until the worker has had the time to stop it", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("a", "x");
  const jobs = bus.work("g", "a", { graceMs: 3_600_000 });
  const { value: job } = await jobs.next();
  const left = Date.now();
  await jobs.return();
  const [{ state, failures, due = "" }] = await bus.groups.jobs("g");
  assert.deepEqual([job?.signal.aborted, state, failures], [true, "retrying", 1]);
  assert(Date.parse(due) >= left + 3_600_000);
});

Deno.test("only an abandoned job waits for the grace period, even if its event expires earlier", async () => {
  for (const [type, minutes] of [["abandon", 60], ["retry", 10]] as const) {
    await using bus = new MemoryBus();
    await using jobs = await awaitReady(bus.work("g", "a", { graceMs: 3_600_000, backoffMs: [0, 0] }));
    await bus.publish("a", "x", { ttlMs: 1_800_000 });
    await (await takeJob(jobs)).perform({ type, reason: "it hangs", delayMs: 600_000 });
    const [{ due = "" }] = await bus.groups.jobs("g");
    assert.equal(Math.ceil((Date.parse(due) - Date.now()) / 600_000) * 10, minutes);
  }
});

Deno.test("a worker whose signal is already aborted receives no jobs", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using jobs = bus.work("g", ">", { signal: AbortSignal.abort() });
  assert.deepEqual(await jobs.next(), { done: true, value: undefined });
});

/** Workers that join and leave a group in a directory at unfavourable moments. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { until, within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";

/** Locks the journal of a group, as another process does while it changes the group. */
function lockJournal(path: string): Disposable {
  const file = Deno.openSync(`${path}/work/g/lock`, { read: true, write: true, create: true });
  file.lockSync(true);
  return { [Symbol.dispose]: () => file.close() };
}

Deno.test("an event that was read while the last worker left becomes one job, not two", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  const jobs = bus.work("g");
  await jobs.ready;
  const waiting = jobs.next();
  let leaving;
  {
    using _ = lockJournal(path);
    const seen = bus.subscribe("a");
    await seen.ready;
    await bus.publish("a", "x");
    await seen.next();
    // Now the group has read the event, too, and waits for the lock.
    await new Promise((resolve) => setTimeout(resolve));
    leaving = jobs.return();
    await seen.return();
    await new Promise((resolve) => setTimeout(resolve));
  }
  await Promise.all([waiting, leaving]);
  await bus.publish("a", "y");
  await using others = bus.work("g");
  for (const expected of ["x", "y"]) {
    const { value: job } = await within(others.next(), "a job");
    assert.equal(job?.text(), expected);
    await job?.ack();
  }
});

Deno.test("if another process has replaced the lock file of a group, a worker waits for the lock on the new file", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await bus.publish("a", "x");
  await using jobs = bus.work("g");
  const { value: job } = await jobs.next();
  // Programs that clean /tmp remove the file, since it never changes.
  Deno.removeSync(`${path}/work/g/lock`);
  let isRecorded = false;
  let answer: Promise<unknown> | undefined;
  {
    using _ = lockJournal(path);
    answer = job?.ack().then(() => isRecorded = true);
    await new Promise((resolve) => setTimeout(resolve, 50));
    assert(!isRecorded);
  }
  await within(answer ?? Promise.resolve(), "the record");
  assert(isRecorded);
});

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
  assert.deepEqual([...Deno.readDirSync(`${path}/work/g/workers`)], []);
});

Deno.test("a worker that cannot use the files of its group leaves no file behind", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  Deno.mkdirSync(`${path}/work/g/wake`, { recursive: true });
  assert.throws(() => bus.work("g"), /it is a directory, not a file/);
  assert.deepEqual([...Deno.readDirSync(`${path}/work/g/workers`)], []);
});

Deno.test("a worker is ready only once the process that creates the group has stored its start position", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  {
    await using jobs = bus.work("g");
    await jobs.ready;
  }
  // The other process has created the group, and is still running.
  const boot = Deno.readTextFileSync("/proc/sys/kernel/random/boot_id").slice(0, 8);
  const key = `${boot}-other`;
  const other = Deno.openSync(`${path}/work/g/workers/${key}`, { write: true, createNew: true });
  other.lockSync(true);
  const definition = { filters: [">"], order: "none" };
  const records = [["group", definition, 1, 2, 0], ["join", 1, "other", key], ["feed", key, ""]];
  Deno.writeTextFileSync(`${path}/work/g/jobs`, `ollie jobs 1\n${JSON.stringify(records)}\n`);
  await using jobs = bus.work("g", undefined, { from: "now" });
  let isReady = false;
  const ready = jobs.ready.then(() => isReady = true);
  // This worker has joined when it is in the journal.
  await until("the worker", async () => (await bus.groups.list())[0].workers === 2);
  await new Promise((resolve) => setTimeout(resolve, 50));
  assert(!isReady);
  other.close();
  await within(ready, "the worker");
});

Deno.test("the workers of a group that was deleted, or whose bus was removed, fail", async () => {
  for (const removed of ["bus/work/g", "bus"]) {
    using directory = temporaryDirectory();
    await using bus = new DirectoryBus(`${directory.path}/bus`);
    await using jobs = bus.work("g");
    await jobs.ready;
    Deno.removeSync(`${directory.path}/${removed}`, { recursive: true });
    await assert.rejects(within(jobs.next(), "the error"), /the work group g was deleted/);
  }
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
  Deno.writeTextFileSync(`${path}/work/g/jobs`, `${JSON.stringify([["join", 9, "killed", "0-killed"]])}\n`, {
    append: true,
  });
  assert.equal((await bus.groups.list())[0].workers, 1);
  await bus.groups.delete("g");
  assert.deepEqual(Array.from(Deno.readDirSync(`${path}/work`), ({ name }) => name), ["reserve"]);
});

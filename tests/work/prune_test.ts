import assert from "node:assert/strict";
import { DirectoryBus, prune } from "../../lib/backends/directory/mod.ts";
import { pruneOnce } from "../../lib/backends/directory/prune/prune.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("prune keeps the events that a work group has not finished", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const payload of ["done", "running", "dead", "waiting"]) await bus.publish("a", payload);
  await bus.publish("b", "of no group");
  {
    await using jobs = bus.work("g", "a");
    for (const expected of ["done", "running", "dead"]) {
      const { value: job } = await jobs.next();
      assert.equal(job?.text(), expected);
      if (expected === "done") await job?.ack();
      if (expected === "dead") await job?.fail();
    }
    const { events, unfinished } = await prune(directory.path, { keep: 0 });
    assert.deepEqual([events, unfinished], [2, 3]);
  }
  // Without a worker, an event that is not a job yet stays, too.
  await bus.publish("a", "later");
  assert.deepEqual((await prune(directory.path, { keep: 0 })).unfinished, 4);
  assert.deepEqual((await prune(directory.path, { keep: 0, force: true })).events, 4);
  // The jobs of removed events are dead. A worker continues with the next one.
  await bus.publish("a", "new");
  await using other = new DirectoryBus(directory.path);
  await using jobs = other.work("g");
  assert.equal((await jobs.next()).value?.text(), "new");
  const removed = (await bus.groups.jobs("g", ["dead"])).filter(({ reason }) => reason?.includes("was removed"));
  assert.equal(removed.length, 2);
});

Deno.test("prune removes nothing if it cannot read which events a work group has finished", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  {
    await using jobs = bus.work("g");
    await jobs.ready;
  }
  await bus.publish("a", "x");
  Deno.renameSync(`${path}/work/g/jobs`, `${path}/jobs`);
  Deno.symlinkSync(`${path}/jobs`, `${path}/work/g/jobs`);
  await assert.rejects(prune(path, { keep: 0 }), /symbolic link/);
  assert.equal((await prune(path, { keep: 0, force: true })).events, 1);
});

Deno.test("prune measures only the time of its own work, not that of the system", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  {
    await using bus = new DirectoryBus(path);
    await bus.publish("a", "x");
    for (const group of ["g", "h"]) {
      await using jobs = bus.work(group, "a");
      await jobs.ready;
    }
  }
  const { readDir, readDirSync } = Deno;
  const { now } = performance;
  let time = 0;
  performance.now = () => time;
  Deno.readDir = async function* (part) {
    await undefined;
    if (`${part}`.endsWith("/dead")) time += 1000;
    yield* readDir(part);
  };
  Deno.readDirSync = (part) => {
    if (`${part}`.endsWith("/work")) time += 7;
    return readDirSync(part);
  };
  try {
    const { looked, unfinished } = await pruneOnce(path, { keep: 0 });
    assert.deepEqual([looked, unfinished, time], [7, 1, 4007]);
  } finally {
    Object.assign(Deno, { readDir, readDirSync });
    performance.now = now;
  }
});

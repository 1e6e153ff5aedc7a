/** Work groups in a directory whose disk is full, read-only or on another machine. */
import assert from "node:assert/strict";
import fs from "node:fs";
import { DirectoryBus } from "../../../../../lib/backends/mod.ts";
import { within } from "../../../../support/deadline.ts";
import { pruneDirectory } from "../../../../support/prune.ts";
import { takeJob } from "../../../../support/reading.ts";
import { fillRest, smallDisk } from "../../../../support/small_disk.ts";

for (const when of ["before", "after"]) {
  Deno.test(`workers that start ${when} publishers fill the disk drain the backlog, and prune makes room`, async () => {
    using disk = smallDisk("size=12m");
    await using bus = new DirectoryBus(disk.path);
    await using other = new DirectoryBus(disk.path);
    await using publisher = new DirectoryBus(disk.path);
    await bus.work("g").return();
    await bus.close();
    const start = () => [bus.work("g"), other.work("g")];
    const early = when === "before" ? start() : undefined;
    await Promise.all(early?.map(({ ready }) => ready) ?? []);
    let count = 0;
    while (await publisher.publish("a", `${count}`).then(() => true, () => false)) count++;
    const workers = early ?? start();
    const handled = new Set<string>();
    for (let i = 0; i < count; i++) {
      // Another program takes all room that it finds.
      if (i % 20 === 0) fillRest(disk.path);
      const job = await takeJob(workers[i % 2]);
      handled.add(job.text());
      job.log("x".repeat(1000));
      await within(i === 0 ? job.fail() : job.ack(), "the record");
    }
    const [{ jobs: { waiting, dead }, done }] = await bus.groups.list();
    assert.deepEqual([handled.size, waiting, dead, done], [count, 0, 1, count - 1]);
    await Promise.all([bus.close(), other.close()]);
    fillRest(disk.path);
    // The event of the dead job stays, and with it the latest of its topic.
    assert.equal((await pruneDirectory(disk.path, { keep: 0 })).events, count - 2);
  });
}

Deno.test("without a reserve, answers on a full disk are recorded once there is room", async () => {
  using disk = smallDisk("size=8m");
  await using bus = new DirectoryBus(disk.path);
  const count = 300;
  for (let i = 0; i < count; i++) await bus.publish("a", `${i}`);
  await using jobs = bus.work("g");
  await jobs.ready;
  const warning = nextWarning();
  Deno.removeSync(`${disk.path}/work/reserve`);
  fillRest(disk.path);
  const working = (async () => {
    for (let i = 0; i < count; i++) await (await jobs.next()).value?.fail("x".repeat(1000));
  })();
  assert.match(await within(warning, "the warning"), /if the disk is full, make room with ollie prune/);
  for (const { name } of [...Deno.readDirSync(disk.path)]) {
    if (name.startsWith("rest.")) Deno.removeSync(`${disk.path}/${name}`);
  }
  await within(working, "the last answer");
  assert.deepEqual((await bus.groups.list())[0].jobs, { waiting: 0, running: 0, retrying: 0, dead: count });
});

/** Resolves with the next warning of the work groups. */
function nextWarning(): Promise<string> {
  const { warn } = console;
  return new Promise((resolve) => {
    console.warn = (message: string) => {
      if (!message.includes("work groups")) return;
      console.warn = warn;
      resolve(message);
    };
  });
}

Deno.test("an operator can list the jobs on a read-only disk", async () => {
  using disk = smallDisk("size=4m");
  {
    await using bus = new DirectoryBus(disk.path);
    await bus.publish("a", "x");
    await using jobs = bus.work("g");
    await (await jobs.next()).value?.fail("odd");
  }
  assert(new Deno.Command("mount", { args: ["-o", "remount,ro", disk.path] }).outputSync().success);
  await using bus = new DirectoryBus(disk.path);
  assert.deepEqual((await bus.groups.jobs("g")).map(({ state, reason }) => [state, reason]), [["dead", "odd"]]);
  await assert.rejects(bus.groups.retry("g"), /cannot use .*: work\/ is read-only; correct its permissions/);
});

Deno.test("workers, operators and prune refuse the groups of a network file system", async () => {
  using disk = smallDisk("size=4m");
  await using bus = new DirectoryBus(disk.path);
  await bus.publish("a", "x");
  await bus.work("g").return();
  await bus.close();
  const { statfsSync } = fs;
  const NFS = 0x6969;
  Object.assign(fs, { statfsSync: () => ({ type: NFS }) });
  try {
    const refusal = /it is on a network file system, .*; run ollie hub/;
    await using remote = new DirectoryBus(disk.path);
    await assert.rejects(async () => await remote.work("g").next(), refusal);
    await assert.rejects(remote.groups.list(), refusal);
    await assert.rejects(pruneDirectory(disk.path, { keep: 0 }), refusal);
  } finally {
    Object.assign(fs, { statfsSync });
  }
});

Deno.test("a worker that starts when the disk has no inode left drains the backlog", async () => {
  using disk = smallDisk("size=12m,nr_inodes=60");
  await using bus = new DirectoryBus(disk.path);
  await bus.work("g").return();
  await bus.close();
  let count = 0;
  while (await bus.publish("a", "x").then(() => true, () => false)) count++;
  await using jobs = bus.work("g");
  for (let i = 0; i < count; i++) await (await takeJob(jobs)).ack();
  assert.equal((await bus.groups.list())[0].done, count);
});

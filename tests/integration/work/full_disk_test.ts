/** The records that a work group in a directory keeps when there is no room for a change. */
import assert from "node:assert/strict";
import { DirectoryBus, prune } from "../../../lib/backends/directory/mod.ts";
import { within } from "../../support/deadline.ts";
import { fillRest, smallDisk } from "../../support/small_disk.ts";

Deno.test("dead jobs that an operator retries on a full disk are not lost", async () => {
  using disk = smallDisk("size=6m");
  await using bus = new DirectoryBus(disk.path);
  const count = 100;
  for (let i = 0; i < count; i++) await bus.publish("a", `${i}`);
  {
    await using jobs = bus.work("g");
    for (let i = 0; i < count; i++) await (await jobs.next()).value?.fail();
  }
  // Another program uses the room of each removed file.
  const { removeSync } = Deno;
  const { warn } = console;
  const warned = Promise.withResolvers<void>();
  console.warn = () => {
    warned.resolve();
    throw new Error("No space left on device (os error 28), since the log is on the same disk");
  };
  Deno.removeSync = (path) => {
    removeSync(path);
    fillRest(disk.path);
  };
  try {
    // Others have used the room that the groups keep for themselves.
    Deno.removeSync(`${disk.path}/work/reserve`);
    fillRest(disk.path);
    const retried = bus.groups.retry("g");
    await within(warned.promise, "the warning");
    Deno.removeSync = removeSync;
    freeRest(disk.path);
    assert.equal(await within(retried, "the answer"), count);
  } finally {
    Deno.removeSync = removeSync;
    console.warn = warn;
  }
  assert.deepEqual((await bus.groups.list())[0].jobs, { waiting: count, running: 0, retrying: 0, dead: 0 });
});

Deno.test("workers record their results on a full disk, so that prune can make room again", async () => {
  using disk = smallDisk("size=2m");
  await using bus = new DirectoryBus(disk.path);
  const count = 200;
  for (let i = 0; i < count; i++) await bus.publish("a", `${i}`);
  await using jobs = bus.work("g", undefined, { retries: 0 });
  await jobs.ready;
  fillRest(disk.path);
  for (let i = 0; i < count; i++) {
    const { value: job } = await jobs.next();
    await within((i === 0 ? job?.fail() : job?.ack()) ?? Promise.resolve(), "the record");
  }
  const { jobs: left, done } = (await bus.groups.list())[0];
  assert.deepEqual([left.dead, done], [1, count - 1]);
  assert.equal((await prune(disk.path, { keep: 0 })).events, count - 1);
});

/** Removes the files of {@linkcode fillRest}. */
function freeRest(path: string): void {
  for (const { name } of [...Deno.readDirSync(path)]) {
    if (name.startsWith("rest.")) Deno.removeSync(`${path}/${name}`);
  }
}

Deno.test("an operator can list the jobs on a read-only disk", async () => {
  using disk = smallDisk("size=1m");
  {
    await using bus = new DirectoryBus(disk.path);
    await bus.publish("a", "x");
    await using jobs = bus.work("g");
    await (await jobs.next()).value?.fail("odd");
  }
  assert(new Deno.Command("mount", { args: ["-o", "remount,ro", disk.path] }).outputSync().success);
  await using bus = new DirectoryBus(disk.path);
  assert.deepEqual((await bus.groups.jobs("g")).map(({ state, reason }) => [state, reason]), [["dead", "odd"]]);
  await assert.rejects(bus.groups.retry("g"), /cannot use .*: read-only file system/);
});

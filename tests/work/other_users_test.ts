/** Other users of a group's files, who may write to them or replace them. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../lib/backends/directory/mod.ts";
import { until, within } from "../support/deadline.ts";
import { temporaryDirectory } from "../support/temporary.ts";

/** Creates a group `g` in a bus, then adds lines to its journal. */
async function writeJournal(path: string, ...lines: string[]): Promise<void> {
  await using bus = new DirectoryBus(path);
  {
    await using jobs = bus.work("g");
    await jobs.ready;
  }
  Deno.writeTextFileSync(`${path}/work/g/jobs`, lines.map((line) => `${line}\n`).join(""), { append: true });
}

Deno.test("names in the journal do not lead a worker to files outside the group", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  const files = ["event", "taken", "process"].map((name) => `${directory.path}/${name}`);
  for (const file of files) Deno.writeTextFileSync(file, "kept");
  await writeJournal(
    path,
    JSON.stringify([["add", ["../../../../event", "../../../../taken"]], ["join", 9, "x", "../../../../process"]]),
    JSON.stringify([["take", 9, 0, 2]]),
  );
  await using bus = new DirectoryBus(path);
  await using jobs = bus.work("g");
  await bus.publish("a", "x");
  // When this job comes, the worker has read both lines.
  assert.equal((await within(jobs.next(), "the job")).value?.text(), "x");
  await until("the end of the other worker", async () => (await bus.groups.list())[0].workers === 1);
  assert.deepEqual(files.map((file) => Deno.readTextFileSync(file)), ["kept", "kept", "kept"]);
});

Deno.test("a worker writes nothing if another user has put a link in place of the group's directory", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  await using bus = new DirectoryBus(path);
  const { id } = await bus.publish("a", "x");
  const jobs = bus.work("g");
  const { value: job } = await jobs.next();
  Deno.mkdirSync(`${directory.path}/other`);
  Deno.writeTextFileSync(`${directory.path}/other/${id}`, "kept");
  Deno.renameSync(`${path}/work/g/dead`, `${path}/work/g/before`);
  Deno.symlinkSync(`${directory.path}/other`, `${path}/work/g/dead`);
  await assert.rejects(job?.fail() ?? Promise.resolve(), /dead is a symbolic link, which is not followed/);
  assert.equal(Deno.readTextFileSync(`${directory.path}/other/${id}`), "kept");
  await jobs.return();
});

Deno.test("a line in the journal that no worker wrote changes nothing", async () => {
  for (const line of ['[["add",["x"]],["add",5]]', '[["done",1],null]', "{}", '[["group",5]]']) {
    using directory = temporaryDirectory();
    await writeJournal(directory.path, line);
    await using bus = new DirectoryBus(directory.path);
    await using jobs = bus.work("g");
    await bus.publish("a", "x");
    assert.equal((await within(jobs.next(), "the job")).value?.text(), "x");
    assert.deepEqual((await bus.groups.list())[0].done, 0);
  }
});

Deno.test("a removed journal ends the workers with an error, not the process", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  await using jobs = bus.work("g");
  await jobs.ready;
  const next = jobs.next();
  Deno.writeTextFileSync(`${path}/work/g/jobs`, "moved\n", { append: true });
  Deno.removeSync(`${path}/work/g/jobs`);
  // The workers look at the journal when this file changes.
  Deno.utimeSync(`${path}/work/g/wake`, new Date(), new Date());
  await assert.rejects(within(next, "the error"), /cannot use .* no such file or directory/);
});

/** What is on the disk before an answer, and in which order it gets there. The tests of power cuts show the effect. */
import assert from "node:assert/strict";
import { relative } from "node:path";
import { DirectoryBus, type RawBus, type RawPublishOptions, SqliteBus } from "../../../lib/backends/mod.ts";
import { DurableSqlite } from "../../../lib/platform/sqlite/durable_sqlite.ts";
import { take, takeJob } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { listNames, nameAt } from "../directory/bus_files.ts";
import { moveEvent } from "../directory/move_event.ts";

/** The value of `PRAGMA synchronous` from which SQLite syncs each commit. */
const SYNCHRONOUS_FULL = 2;

/** Returns the syncs, renames and commits below a directory that have ended when an action resolves. */
async function recordSteps(path: string, action: () => Promise<unknown>): Promise<string[]> {
  const steps: string[] = [];
  const shorten = (file: string | URL) => relative(path, String(file)).replace(/\/\d{4}-.*_/, "/");
  const paths = new WeakMap<Deno.FsFile, string>();
  const { openSync, renameSync, FsFile: { prototype: { sync } } } = Deno;
  const { commit } = DurableSqlite.prototype;
  using _open = replaceMethod(Deno, "openSync", (name, options) => {
    const file = openSync(name, options);
    paths.set(file, shorten(name));
    return file;
  });
  using _sync = replaceMethod(Deno.FsFile.prototype, "sync", async function (this: Deno.FsFile) {
    await sync.call(this);
    steps.push(`sync ${paths.get(this)}`);
  });
  using _rename = replaceMethod(Deno, "renameSync", (from, to) => {
    renameSync(from, to);
    steps.push(`rename to ${shorten(to)}`);
  });
  using _commit = replaceMethod(DurableSqlite.prototype, "commit", recordCommit);
  await action();
  return [...steps];

  function recordCommit<Result>(this: DurableSqlite, change: () => Result, sync?: boolean): Result {
    const result = commit.bind(this)(change, sync);
    steps.push(this.readPragma("synchronous") === SYNCHRONOUS_FULL ? "commit and sync" : "commit");
    return result;
  }
}

/** Asserts that steps have come in stages. Those of one stage run at once, so their order is free. */
function assertStages(steps: readonly string[], ...stages: readonly string[][]): void {
  const rest = [...steps];
  const found = stages.map(({ length }) => rest.splice(0, length).sort());
  assert.deepEqual([...found, ...rest], stages.map((stage) => stage.toSorted()));
}

/** Returns the steps of events that are published at once. An earlier event has created the files of the bus. */
async function recordPublishes(
  bus: RawBus,
  path: string,
  topics: string[],
  options?: RawPublishOptions,
): Promise<string[]> {
  await bus.publish("earlier", "", { ...options, sync: true });
  return await recordSteps(path, () => Promise.all(topics.map((topic) => bus.publish(topic, "", options))));
}

Deno.test("a directory syncs the headers and the payload, then renames, then syncs the name, then answers", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  assertStages(
    await recordPublishes(bus, directory.path, ["a"], { headers: { a: "b" } }),
    ["sync headers", "sync headers/a", "sync tmp/a"],
    ["rename to events/a"],
    ["sync events"],
  );
});

Deno.test("a directory syncs an event before the key that makes its retry a duplicate", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  assertStages(
    await recordPublishes(bus, directory.path, ["a"], { key: "k" }),
    // The ledger forgets the rename of the earlier event only after a sync of events/.
    ["sync tmp", "sync tmp/a", "sync events"],
    ["commit and sync"],
    ["rename to events/a"],
    ["sync events"],
  );
});

Deno.test("events that wait together share the syncs of a directory", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  assertStages(
    await recordPublishes(bus, directory.path, ["a", "b"]),
    ["sync tmp/a", "sync tmp/b"],
    ["rename to events/a", "rename to events/b"],
    ["sync events"],
  );
});

Deno.test("a directory only renames an event without sync", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  assert.deepEqual(await recordPublishes(bus, directory.path, ["a"], { sync: false }), ["rename to events/a"]);
});

Deno.test("a directory leaves no file of an event whose payload cannot be synced, and reports the reason", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  using _sync = replaceMethod(Deno.FsFile.prototype, "sync", () => Promise.reject(new Error("the disk has failed")));
  await assert.rejects(bus.publish("a", ""), /cannot publish .*the disk has failed/);
  assert.deepEqual([listNames(directory.path), [...Deno.readDirSync(`${directory.path}/tmp`)]], [[], []]);
});

Deno.test("a subscriber syncs the name of another program's event before it receives the event", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  moveEvent(path, nameAt(1));
  await using stored = bus.subscribe("n", { from: "start" });
  assert((await recordSteps(path, () => take(stored, 1))).includes("sync events"));
  moveEvent(path, nameAt(2));
  assert((await recordSteps(path, () => take(stored, 1))).includes("sync events"));
});

for (const [store, Store] of [["a directory", DirectoryBus], ["a SQLite bus", SqliteBus]] as const) {
  Deno.test(`${store} syncs the end of a job before it answers the worker`, async () => {
    using directory = temporaryDirectory();
    await using bus = new Store(`${directory.path}/bus`);
    await bus.publish("a", "");
    await using jobs = bus.work("g", "a", { from: "start" });
    const job = await takeJob(jobs);
    assert((await recordSteps(directory.path, () => job.ack())).includes("commit and sync"));
  });
}

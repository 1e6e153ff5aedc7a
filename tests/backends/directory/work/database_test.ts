/** The database in `work/`, while other processes create, remove or stop it. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { SharedDatabase } from "../../../../lib/backends/directory/work/database.ts";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { FENCE_FILE, formatFence } from "../../../../lib/backends/store/move/fence.ts";
import { PinnedPath } from "../../../../lib/platform/files/pinned_path.ts";
import { Sqlite } from "../../../../lib/platform/sqlite/sqlite.ts";
import { assertOrder, recordSteps, replaceSyncs } from "../../../support/disk_steps.ts";
import { replaceMethod } from "../../../support/replace.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { runSql } from "../../store/work/database.ts";

function schedule(bus: DirectoryBus, topic: string): Promise<unknown> {
  return bus.publish(topic, "", { due: "2999-01-01T00:00:00Z" });
}

async function listSchedules(path: string): Promise<string[]> {
  await using bus = new DirectoryBus(path);
  return (await bus.later.list()).map(({ topic }) => topic).sort();
}

Deno.test("a bus syncs the name of a new database before its first commit", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  // The other files in work/ stay, so that no other sync covers the name.
  await schedule(bus, "a");
  await bus.close();
  for (const file of globSync(`${directory.path}/work/groups.db{,-wal,-shm}`)) Deno.removeSync(file);
  const steps = await recordSteps(directory.path, () => schedule(bus, "a"));
  assertOrder(steps, "rename to work/groups.db", "sync work", "commit and sync work/groups.db");
});

Deno.test("two buses that create the database at once share it", async () => {
  using directory = temporaryDirectory();
  await using one = new DirectoryBus(directory.path);
  await using other = new DirectoryBus(directory.path);
  await Promise.all([schedule(one, "a"), schedule(other, "b")]);
  assert.deepEqual(await listSchedules(directory.path), ["a", "b"]);
});

Deno.test("a bus uses the tables that another process creates just before it takes the lock", async () => {
  using directory = temporaryDirectory();
  await using other = new DirectoryBus(directory.path);
  await schedule(other, "a");
  const { readSchema } = Sqlite.prototype;
  using _ = replaceMethod(Sqlite.prototype, "readSchema", () => {
    Sqlite.prototype.readSchema = readSchema;
    return "";
  });
  assert.deepEqual(await listSchedules(directory.path), ["a"]);
});

Deno.test("a commit is synced when one of its changes asks for that", async () => {
  using directory = temporaryDirectory();
  await using shared = new SharedDatabase(new PinnedPath(directory.path));
  const database = await shared.create();
  const commit = () => Promise.all([false, true, false].map((sync) => database.changeJobs(() => {}, sync)));
  assert.deepEqual((await recordSteps(directory.path, commit)).filter((step) => step.startsWith("commit")), [
    "commit and sync work/groups.db",
  ]);
});

Deno.test("a commit has an unknown outcome when the database is removed meanwhile", async () => {
  using directory = temporaryDirectory();
  await using shared = new SharedDatabase(new PinnedPath(directory.path));
  const database = await shared.create();
  const remove = () => Deno.removeSync(`${directory.path}/work`, { recursive: true });
  await assert.rejects(database.changeJobs(remove, true), { code: "unknown-outcome" });
});

Deno.test("a waiting change fails with the reason when the database is closed", async () => {
  using directory = temporaryDirectory();
  const shared = new SharedDatabase(new PinnedPath(directory.path));
  const changing = (await shared.create()).changeJobs(() => {}, true);
  await shared[Symbol.asyncDispose]();
  await assert.rejects(changing, /the bus was closed/);
});

Deno.test("a bus creates a new database when its own has been removed", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await schedule(bus, "removed");
  Deno.removeSync(`${directory.path}/work`, { recursive: true });
  await schedule(bus, "new");
  assert.deepEqual(await listSchedules(directory.path), ["new"]);
});

Deno.test("a bus recovers its open database when another process has recorded a failed sync", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await schedule(bus, "before");
  Deno.writeTextFileSync(`${directory.path}/work/failed`, "x");
  await schedule(bus, "later");
  assert.deepEqual(await listSchedules(directory.path), ["before", "later"]);
});

Deno.test("an idle database reports a failed sync that another process has recorded", async () => {
  using directory = temporaryDirectory();
  await using shared = new SharedDatabase(new PinnedPath(directory.path));
  const database = await shared.create();
  Deno.writeTextFileSync(`${directory.path}/work/failed`, "x");
  assert.throws(() => database.checkSyncs(), /the disk has failed to sync/);
});

Deno.test("a bus refuses a WAL whose database is missing", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/work`);
  Deno.writeTextFileSync(`${directory.path}/work/groups.db-wal`, "the last commits");
  await using bus = new DirectoryBus(directory.path);
  await assert.rejects(schedule(bus, "a"), /groups.db is missing, but its WAL exists/);
});

Deno.test("a bus stores nothing in its database when a move begins while it opens that", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await using bus = new DirectoryBus(path);
  using _ = replaceSyncs(path, (synced) => {
    if (synced === "work") Deno.writeTextFileSync(`${path}/${FENCE_FILE}`, formatFence("sqlite:new"));
  });
  await assert.rejects(schedule(bus, "a"), /it has moved to sqlite:new/);
});

Deno.test("a bus keeps its schedules after ANALYZE, and asks only to undo an added index", async () => {
  using directory = temporaryDirectory();
  {
    await using bus = new DirectoryBus(directory.path);
    await schedule(bus, "a");
  }
  runSql(directory.path, "ANALYZE; CREATE INDEX mine ON schedules (topic)")[Symbol.dispose]();
  await assert.rejects(listSchedules(directory.path), /other tables than Ollie writes; (?!.*remove).*undo that/);
  runSql(directory.path, "DROP INDEX mine")[Symbol.dispose]();
  assert.deepEqual(await listSchedules(directory.path), ["a"]);
});

/** The commits and the files that a SQLite bus syncs. `durability_test.ts` has the events of publishers. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { openRawBus, SqliteBus } from "../../../lib/backends/mod.ts";
import { DatabaseConnection } from "../../../lib/backends/sqlite/connection.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { until } from "../../support/deadline.ts";
import { takeJob } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { exists } from "../../support/temporary.ts";
import { steppedClock } from "../../support/turns.ts";
import { SYNCHRONOUS_FULL, WatchedDisk } from "../store/watched_disk.ts";
import { readTexts, runSql, temporaryDatabase, testOnDatabase as test } from "./database.ts";

/** Returns whether each commit of an action was synced. */
async function recordCommits(action: () => Promise<unknown>): Promise<string[]> {
  using disk = new WatchedDisk();
  await action();
  return disk.commits;
}

for (const sync of [undefined, false]) {
  const byDefault = sync === false ? "not synced" : "synced";
  const test = (name: string, run: (bus: SqliteBus, path: string) => Promise<void>) =>
    Deno.test(`with the option sync ${sync}, ${name}`, async () => {
      using database = temporaryDatabase();
      await using bus = new SqliteBus(database.path, { sync });
      // After a power cut, another process would use the same sequence numbers in the same epoch.
      assert.deepEqual(await recordCommits(() => bus.publish("a", "first", { sync: false })), ["synced"]);
      await run(bus, database.path);
    });

  test(`events that wait together share one commit, which is ${byDefault} unless they ask otherwise`, async (bus) => {
    const publishTwo = (sync?: boolean) => Promise.all(["a", "b"].map((topic) => bus.publish(topic, "", { sync })));
    assert.deepEqual(await recordCommits(() => publishTwo()), [byDefault]);
    assert.deepEqual(await recordCommits(() => publishTwo(true)), ["synced"]);
    assert.deepEqual(await recordCommits(() => publishTwo(false)), ["not synced"]);
  });

  test(`the end of a job is ${byDefault}`, async (bus) => {
    await using jobs = bus.work("g", "a", { from: "start" });
    const job = await takeJob(jobs);
    assert.deepEqual(await recordCommits(() => job.ack()), [byDefault]);
  });

  test("a due event and a cancellation are synced", async (bus) => {
    const { id } = await bus.publish("a", "", { due: "2999-01-01T00:00:00Z" });
    await bus.publish("a", "due", { due: new Date(Date.now() + 10).toISOString() });
    const commits = await recordCommits(async () => {
      assert(await bus.later.cancel(id));
      await until("the due event", async () => {
        await bus.later.publishDue?.();
        return (await bus.later.list()).length === 0;
      });
    });
    assert.deepEqual(new Set(commits), new Set(["synced"]));
  });
}

test("a bus that is opened by its address syncs each event", async (_, path) => {
  await using bus = await openRawBus(`sqlite:${path}`);
  await bus.publish("a", "first");
  assert.deepEqual(await recordCommits(() => bus.publish("a", "second")), ["synced"]);
});

test("the first event of a handle is synced, also when it shares its commit with a job", async (bus, path) => {
  await bus.publish("a", "");
  await using other = new SqliteBus(path, { sync: false });
  await using jobs = other.work("g", "a", { from: "start" });
  const job = await takeJob(jobs);
  assert.deepEqual(await recordCommits(() => Promise.all([other.publish("b", ""), job.ack()])), ["synced"]);
});

test("a duplicate syncs the original that has opted out", async (bus) => {
  // Otherwise the duplicate may be late enough for the periodic record, which it would sync.
  using _frozen = steppedClock(0);
  await bus.publish("a", "first");
  await bus.publish("a", "", { key: "k", sync: false });
  assert.deepEqual(await recordCommits(() => bus.publish("a", "", { key: "k" })), ["synced"]);
});

test("a change of jobs that changes nothing does not write", async (bus, path) => {
  await bus.work("g").return();
  await using connection = await DatabaseConnection.open(path, "bus");
  assert.deepEqual(await recordCommits(() => connection.changeJobs(() => {}, true)), []);
});

test("a bus syncs the tables of a new database", async (bus) => {
  const { exec } = Sqlite.prototype;
  let synchronous: number | undefined;
  using _exec = replaceMethod(Sqlite.prototype, "exec", function (this: Sqlite, script) {
    exec.call(this, script);
    if (script.includes("CREATE TABLE")) synchronous = this.readPragma("synchronous");
  });
  await bus.identity();
  assert.equal(synchronous, SYNCHRONOUS_FULL);
});

test("a bus syncs the name of a new database before it answers", async (bus, path) => {
  // The side files stay, so that no other sync covers the name.
  await bus.identity();
  await bus.close();
  Deno.removeSync(path);
  let isNameSynced = false;
  using _sync = replaceMethod(Deno.FsFile.prototype, "syncSync", function (this: Deno.FsFile) {
    isNameSynced ||= this.statSync().isDirectory && exists(path);
  });
  await bus.publish("a", "");
  assert(isNameSynced);
});

test(
  "a bus asks macOS to empty the drive's cache when it creates a database, or gives a backup a WAL",
  async (bus, path) => {
    const exec = mock.method(Sqlite.prototype, "exec");
    try {
      await bus.identity();
      await bus.close();
      runSql(path, "PRAGMA journal_mode = DELETE").close();
      await bus.identity();
    } finally {
      exec.mock.restore();
    }
    const scripts = exec.mock.calls.map(({ arguments: [sql] }) => sql).filter((sql) =>
      sql.includes("journal_mode = WAL")
    );
    assert.deepEqual(scripts.map((sql) => sql.includes("fullfsync = ON")), [true, true]);
  },
);

test("a bus syncs the commits of a killed process into the file before it delivers them", async (bus, path) => {
  await bus.publish("a", "1");
  for (const suffix of ["", "-wal"]) Deno.copyFileSync(path + suffix, `${path}.killed${suffix}`);
  await using next = new SqliteBus(`${path}.killed`);
  assert.deepEqual([await readTexts(next), Deno.statSync(`${path}.killed-wal`).size], [["1"], 0]);
});

test("closing a bus waits for its events, also for recurring ones and while the database is locked", async (bus) => {
  for (const options of [{}, { cron: "@yearly", timeZone: "UTC" }]) {
    await bus.identity();
    using disk = new WatchedDisk();
    disk.plan("locked", [true]);
    // Each recurring event waits for the check of the one before it.
    const publishing = Array.from({ length: 20 }, (_, n) => bus.publish("a", `${options.cron} ${n}`, options));
    await bus.close();
    assert(disk.hasSyncedRow(`${options.cron} 19`));
    await Promise.all(publishing);
  }
});

/** No commit is acknowledged once its write-ahead log has lost its name, and Ollie gives no program a reason to remove it. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { Worker } from "node:worker_threads";
import { DirectoryBus, SqliteBus } from "../../../lib/backends/mod.ts";
import { tryOrUndefined } from "../../../lib/platform/runtime/errors.ts";
import { DISK_ERROR_REMEDY } from "../../../lib/platform/sqlite/sqlite.ts";
import { needsLinux } from "../../support/linux.ts";
import { takeJob } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { steppedClock } from "../../support/turns.ts";
import { readTexts, runSql, testOnDatabase as test } from "./database.ts";

/** Whether this process has a lock on a file. Without one, the next `sqlite3` to exit removes the log. */
function isLockedByThisProcess(path: string): boolean {
  const lock = new RegExp(`POSIX .* ${Deno.pid} \\w+:\\w+:${Deno.statSync(path).ino} `);
  // A read of /proc/locks skips lines while other locks are released. The listing's own descriptor is gone.
  const readInfo = (descriptor: string) =>
    tryOrUndefined(() => Deno.readTextFileSync(`/proc/self/fdinfo/${descriptor}`));
  return [...Deno.readDirSync("/proc/self/fdinfo")].some(({ name }) => lock.test(readInfo(name) ?? ""));
}

/** Publishes an event from a new thread, which then ends. */
async function publishInThread(path: string): Promise<void> {
  const source = `import { SqliteBus } from "${import.meta.resolve("../../../lib/backends/mod.ts")}";
    const bus = new SqliteBus("${path}"); await bus.publish("a", "thread"); await bus.close(); process.exit();`;
  // WORKAROUND(Deno 2.9.6): While Deno collects coverage, a thread does not exit by itself.
  await once(new Worker(new URL(`data:text/javascript,${encodeURIComponent(source)}`)), "exit");
}

test("a bus reports an unknown outcome for the event that it commits after its file is removed", async (bus, path) => {
  // After a pause, the bus would check its files before the commit.
  using _frozen = steppedClock(0);
  await bus.publish("a", "1");
  Deno.removeSync(path);
  await assert.rejects(bus.publish("a", "2"), { code: "unknown-outcome", message: /files were removed or replaced/ });
});

test("a bus commits no event once it has found its file removed", async (bus, path) => {
  await bus.publish("a", "1");
  Deno.removeSync(path);
  await assert.rejects(bus.ping());
  await assert.rejects(bus.publish("a", "2"), { code: "failed", message: /files were removed or replaced/ });
});

test("a bus acknowledges no event after its log is removed, and names the likely cause", async (bus, path) => {
  await bus.publish("a", "1");
  Deno.removeSync(`${path}-wal`);
  await assert.rejects(bus.publish("a", "2"), /log was removed.*better-sqlite3.*node:sqlite/);
});

test("a bus opens although another program removes the side files just then", async (bus, path) => {
  await bus.publish("a", "1");
  await bus.close();
  const { openSync } = Deno;
  let isRemoved = false;
  using _ = replaceMethod(Deno, "openSync", (name, options) => {
    const file = openSync(name, options);
    if (isRemoved || name !== `${path}-wal` || options?.write) return file;
    for (const suffix of ["-shm", "-wal"]) Deno.removeSync(path + suffix);
    isRemoved = true;
    return file;
  });
  await bus.publish("a", "2");
  assert.deepEqual([isRemoved, await readTexts(bus)], [true, ["1", "2"]]);
});

test("a bus acknowledges no job after its log is removed", async (bus, path) => {
  await bus.publish("a", "1");
  const job = await takeJob(bus.work("g", "a", { from: "start" }));
  Deno.removeSync(`${path}-wal`);
  await assert.rejects(job.ack(), /log was removed/);
});

test("a second bus refuses the database while the first one has a lost log open", async (bus, path) => {
  await bus.publish("a", "1");
  runSql(path, "PRAGMA wal_checkpoint(TRUNCATE)").close();
  for (const suffix of ["-wal", "-shm"]) Deno.removeSync(path + suffix);
  await using second = new SqliteBus(path);
  await assert.rejects(second.publish("a", "2"), /log was removed/);
  await bus.close();
  await second.publish("a", "3");
  assert.deepEqual(await readTexts(second), ["1", "3"]);
});

Deno.test("a directory keeps each delayed event that it acknowledges after the log of work/ is removed", async () => {
  using directory = temporaryDirectory();
  const [path, due] = [`${directory.path}/work/groups.db`, "2999-01-01T00:00:00Z"];
  await using bus = new DirectoryBus(directory.path);
  const first = await bus.publish("a", "1", { due });
  runSql(path, "PRAGMA wal_checkpoint(TRUNCATE)").close();
  for (const suffix of ["-wal", "-shm"]) Deno.removeSync(path + suffix);
  const second = await bus.publish("a", "2", { due });
  await bus.close();
  assert.deepEqual(new Set((await bus.later.list()).map(({ id }) => id)), new Set([first.id, second.id]));
});

for (const [state, damage] of [["empty", Deno.truncateSync], ["missing", Deno.removeSync]] as const) {
  Deno.test(`a directory keeps the log of work/ while its database is ${state}, and reports that`, async () => {
    using directory = temporaryDirectory();
    const [path, due] = [`${directory.path}/work/groups.db`, "2999-01-01T00:00:00Z"];
    await using bus = new DirectoryBus(directory.path);
    const { id } = await bus.publish("a", "1", { due });
    await bus.close();
    const content = Deno.readFileSync(path);
    damage(path);
    const refusal = new RegExp(
      `work/groups.db is ${state}, but its WAL exists; ${DISK_ERROR_REMEDY}; otherwise restore .*work from a backup`,
    );
    await assert.rejects(bus.later.list(), refusal);
    await assert.rejects(bus.publish("a", "2", { due }), refusal);
    await assert.rejects(bus.ping(), refusal);
    Deno.writeFileSync(path, content);
    assert.deepEqual((await bus.later.list()).map(({ id }) => id), [id]);
  });
}

test(needsLinux("/proc", "a bus that closes leaves the lock of the program's own connection"), async (bus, path) => {
  await bus.publish("a", "1");
  using _own = runSql(path, "SELECT * FROM events");
  await bus.close();
  assert(isLockedByThisProcess(path));
});

test(needsLinux("/proc", "a bus in a thread leaves the lock of the program's own connection"), async (bus, path) => {
  await bus.publish("a", "1");
  await bus.close();
  using _own = runSql(path, "CREATE VIEW own AS SELECT * FROM events");
  await publishInThread(path);
  assert(isLockedByThisProcess(path));
  assert.deepEqual(await readTexts(bus), ["1", "thread"]);
});

test(needsLinux("/proc", "a bus that refuses the database of the program leaves its lock"), async (bus, path) => {
  using _own = runSql(path, "CREATE TABLE own (id); BEGIN; SELECT * FROM own");
  await assert.rejects(bus.publish("a", "1"), /another program/);
  assert(isLockedByThisProcess(path));
});

test(
  needsLinux("/proc", "the last bus to close leaves no descriptor open, and the side files in place"),
  async (bus, path) => {
    await bus.publish("a", "1");
    await bus.close();
    const files = Array.from(Deno.readDirSync("/proc/self/fd"), ({ name }) => {
      try {
        return Deno.readLinkSync(`/proc/self/fd/${name}`);
      } catch {
        return "";
      }
    });
    assert.deepEqual(files.filter((file) => file.startsWith(path)), []);
    assert.deepEqual(["-wal", "-shm"].map((suffix) => Deno.statSync(path + suffix).isFile), [true, true]);
  },
);

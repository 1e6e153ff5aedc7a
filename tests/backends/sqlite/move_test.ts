/** A SQLite bus as the old or the new bus of a move. `../store/move_test.ts` has whole moves. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { openDatabaseOrigin } from "../../../lib/backends/sqlite/move_origin.ts";
import { DatabaseTarget } from "../../../lib/backends/sqlite/move_target.ts";
import { APPLICATION_ID } from "../../../lib/backends/sqlite/schema.ts";
import { moveBus } from "../../../lib/backends/store/move/move.ts";
import { generateIdentity } from "../../../lib/core/bus/identity.ts";
import { createBatchLog } from "../../../lib/core/work/job.ts";
import { PRIVATE_FILE } from "../../../lib/platform/files/writer.ts";
import { Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { takeJob } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { steppedClock } from "../../support/turns.ts";
import { WatchedDisk } from "../store/watched_disk.ts";
import { runSql, testOnDatabase as test } from "./database.ts";

const IN_USE = { code: "conflict", message: /^cannot use .* for a move/ };

async function move(from: string, to: string): Promise<void> {
  using origin = await openDatabaseOrigin("old", from);
  await using target = new DatabaseTarget(to, PRIVATE_FILE);
  await moveBus(origin, target, { force: false, onLoss() {}, onProgress() {} });
}

test("a move syncs each commit of the new bus", async (bus, path) => {
  await bus.publish("a", "1");
  await bus.close();
  using disk = new WatchedDisk();
  await move(path, `${path}.new`);
  assert.deepEqual(new Set(disk.commits), new Set(["synced"]));
});

test("a move keeps the output of a batch for each of its jobs", async (bus, path) => {
  for (const text of ["1", "2"]) await bus.publish("a", text);
  const jobs = bus.work("g");
  const batch = [await takeJob(jobs), await takeJob(jobs)];
  createBatchLog(batch)({ text: "shared", skipped: 0 });
  await Promise.all(batch.map((job) => job.ack()));
  await bus.close();
  await move(path, `${path}.new`);
  await using moved = new SqliteBus(`${path}.new`);
  for (const { id } of batch) assert.equal((await moved.groups.job("g", id))?.attempts[0].output, "shared");
});

test("a move leaves out the keys and producers with a NUL that an earlier version has stored", async (bus, path) => {
  await bus.publish("a", "first", { key: "k" });
  await bus.close();
  runSql(
    path,
    `INSERT INTO keys SELECT topic, name || char(0) || 'a', id, added, expires FROM keys;
    INSERT INTO producers VALUES ('p' || char(0) || 'a', 0, '[0]'), ('p' || char(0) || 'b', 0, '[0]')`,
  ).close();
  await move(path, `${path}.new`);
  await using moved = new SqliteBus(`${path}.new`);
  assert((await moved.publish("a", "repeat", { key: "k" })).duplicate);
});

/** The rows that a move must not change. */
const KEPT_ROWS = [
  ...["workers", "leases", "jobs", "attempts", "starts", "outbox", "forgotten", "keys"]
    .map((table) => `SELECT * FROM ${table}`),
  "SELECT version, id, due, length(payload) FROM schedules",
  "SELECT name, floor FROM searches",
  "SELECT key, stamp FROM log",
];

function readKeptRows(path: string): unknown[][] {
  using sql = runSql(path, "");
  return KEPT_ROWS.map((query) => sql.prepare(query).all());
}

test("a move that is interrupted at its last step copies each row once when it is repeated", async (bus, path) => {
  await bus.publish("a", "copy", { time: "2020-01-01T00:00:00Z", key: "k" });
  await bus.publish("a", "", { due: "2999-01-01T00:00:00Z", producer: { id: "p", sequence: 0, oldest: 0 } });
  // The rows after these go into a second transaction.
  for (const due of [undefined, "2999-01-01T00:00:00Z"]) await bus.publish("large", new Uint8Array(4_200_000), { due });
  await bus.publish("a", "", { due: "2999-01-01T00:00:00Z" });
  for (const group of ["g", "h"]) {
    await using jobs = bus.work(group, "a", {
      from: "start",
      backoffMs: [0, 0],
      rate: { jobs: 9, periodMs: 3_600_000 },
    });
    await (await takeJob(jobs)).retry();
    await (await takeJob(jobs)).perform({ type: "lease", secret: "s", leaseMs: 3_600_000 });
  }
  const [skippedByG, skippedByH] = [await bus.publish("a", ""), await bus.publish("a", "")];
  await bus.close();
  // Only a long backlog, or a killed worker, leaves such rows.
  runSql(
    path,
    `INSERT INTO forgotten (id, name) VALUES ('${skippedByG.id}', 'g'), ('${skippedByH.id}', 'h');
    INSERT OR IGNORE INTO searches SELECT name, 0, position FROM groups;
    INSERT INTO outbox VALUES ('end', 'ollie.job.g.done', '{}', 0)`,
  ).close();
  const rows = readKeptRows(path);
  assert.deepEqual(KEPT_ROWS.filter((_, at) => rows[at].length === 0), []);
  {
    const { exec } = Sqlite.prototype;
    using _kill = replaceMethod(Sqlite.prototype, "exec", function (this: Sqlite, statement) {
      if (statement === `PRAGMA application_id = ${APPLICATION_ID}` && this.get("SELECT 1 FROM sqlite_sequence")) {
        throw new Error("killed");
      }
      exec.call(this, statement);
    });
    await assert.rejects(move(path, `${path}.new`), /killed/);
  }
  await move(path, `${path}.new`);
  assert.deepEqual(readKeptRows(`${path}.new`), rows);
});

const USES: Record<string, (bus: SqliteBus, path: string) => Promise<unknown>> = {
  "has a group": (bus) => bus.work("g", "a").ready,
  "has moved": (bus, path) => bus.identity().then(() => bus.close()).then(() => move(path, `${path}.new`)),
  "another move has claimed": async (_, path) => {
    await using target = new DatabaseTarget(path, PRIVATE_FILE);
    await target.claim(generateIdentity());
  },
};

for (const [state, use] of Object.entries(USES)) {
  test(`a move does not take a bus without events that ${state}`, async (bus, path) => {
    await use(bus, path);
    await bus.close();
    await using target = new DatabaseTarget(path, PRIVATE_FILE);
    assert.equal(await target.readState(generateIdentity()), "other");
  });
}

test("a move does not claim a file that admits a user whom the old bus does not", async (bus, path) => {
  await bus.identity();
  await bus.close();
  Deno.chmodSync(path, 0o640);
  const { uid, gid } = Deno.statSync(path);
  const claim = async (old: { gid: number | null; mode: number }) => {
    await using target = new DatabaseTarget(path, { uid, ...old });
    await target.claim(generateIdentity());
  };
  for (const old of [{ gid, mode: 0o600 }, { gid: 61_001, mode: 0o640 }]) {
    await assert.rejects(claim(old), /gives access to users who have none/);
  }
  await claim({ gid, mode: 0o640 });
});

test("a move neither reads a bus nor counts it as fenced while that is open", async (bus, path) => {
  await bus.publish("a", "1");
  using origin = await openDatabaseOrigin("old", path);
  using _impatience = steppedClock(200);
  await assert.rejects(origin.open(), IN_USE);
  await assert.rejects(origin.fence("sqlite:new.db"), IN_USE);
  await assert.rejects(bus.ping(), /it has moved to sqlite:new.db/);
  await bus.close();
  await assert.rejects(bus.identity(), /it has moved to sqlite:new.db/);
});

test("a move does not claim a bus that is open, or that was used after the check", async (bus, path) => {
  const identity = generateIdentity();
  await bus.identity();
  await using target = new DatabaseTarget(path, PRIVATE_FILE);
  assert.equal(await target.readState(identity), "new");
  {
    using _impatience = steppedClock(200);
    await assert.rejects(target.claim(identity), IN_USE);
  }
  await bus.publish("a", "1");
  await bus.close();
  await assert.rejects(target.claim(identity), /another process has just used it/);
});

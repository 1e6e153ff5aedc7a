/** Other users of a directory's work groups, who may write to their files or replace them. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { assumeConfinement } from "../../../support/confinement.ts";
import { until } from "../../../support/deadline.ts";
import { takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { databasePath, runSql } from "./database.ts";

/** Returns a closed bus that has the group `g`. */
async function busWithGroup(path: string): Promise<DirectoryBus> {
  await using bus = new DirectoryBus(path);
  await bus.work("g").return();
  return bus;
}

Deno.test("names in the database do not lead a worker to files outside the bus", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/bus`;
  const files = ["event", "lease"].map((name) => `${directory.path}/${name}`);
  for (const file of files) Deno.writeTextFileSync(file, "kept");
  await using bus = await busWithGroup(path);
  using _ = runSql(
    path,
    `INSERT INTO jobs (name, id, time, topic, state) VALUES ('g', '../../event', '', 'a', 'waiting');
     INSERT INTO workers VALUES (9, 'g', '../../../lease', '{}', 0)`,
  );
  await using jobs = bus.work("g");
  await bus.publish("a", "x");
  assert.equal((await takeJob(jobs)).text(), "x");
  await until("the end of the other worker", async () => (await bus.groups.list())[0].workers === 1);
  assert.deepEqual(files.map((file) => Deno.readTextFileSync(file)), ["kept", "kept"]);
});

Deno.test("a worker writes nothing behind a link in the place of its files", async () => {
  for (const ending of ["", "-wal", "-shm"]) {
    using directory = temporaryDirectory();
    const [path, victim] = [`${directory.path}/bus`, `${directory.path}/victim`];
    await using bus = await busWithGroup(path);
    const file = databasePath(path) + ending;
    Deno.writeTextFileSync(victim, "");
    Deno.removeSync(file);
    Deno.symlinkSync(victim, file);
    await assert.rejects(bus.work("g").next(), /groups\.db\S* is a link/);
    assert.equal(Deno.readTextFileSync(victim), "");
  }
});

Deno.test("a worker refuses a planted rollback journal", async () => {
  using directory = temporaryDirectory();
  await using bus = await busWithGroup(directory.path);
  Deno.writeTextFileSync(`${databasePath(directory.path)}-journal`, "x");
  await assert.rejects(bus.work("g").next(), /journal of another program/);
});

Deno.test("a worker refuses a database to which another user has added a trigger", async () => {
  using directory = temporaryDirectory();
  await using bus = await busWithGroup(directory.path);
  using _ = runSql(directory.path, "CREATE TRIGGER odd AFTER INSERT ON workers BEGIN SELECT 1; END");
  await assert.rejects(bus.work("g").next(), /other tables than Ollie writes/);
});

Deno.test("only the users who may write to work/ can open the database", async () => {
  using _confinement = assumeConfinement();
  for (const [mode, expected] of [[0o755, 0o600], [0o2775, 0o660]]) {
    using directory = temporaryDirectory();
    Deno.mkdirSync(`${directory.path}/work`);
    Deno.chmodSync(`${directory.path}/work`, mode);
    await busWithGroup(directory.path);
    const modes = ["", "-wal", "-shm"].map((ending) => Deno.statSync(databasePath(directory.path) + ending).mode ?? 0);
    assert.deepEqual(modes.map((mode) => mode & 0o777), [expected, expected, expected]);
  }
});

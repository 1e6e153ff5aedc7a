/** A SQLite bus refuses a file that does not belong to its write-ahead log (WAL), such as a restored backup. */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { DatabaseConnection } from "../../../lib/backends/sqlite/connection.ts";
import { FIRST_FORMAT } from "../../../lib/backends/store/format.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { steppedClock } from "../../support/turns.ts";
import { unpackSample } from "../store/formats/sample.ts";
import { runSql, temporaryDatabase, testOnDatabase as test } from "./database.ts";

const SCHEMA_COOKIE_OFFSET = 40;

async function append(connection: DatabaseConnection, bytes = 1): Promise<void> {
  await connection.append((appender) => appender.publish({ topic: "a", payload: new Uint8Array(bytes) }), { bytes });
}

/** Asserts that a file is refused beside the WAL of a connection, as it would be left if its process were killed. */
async function assertRefused(file: Uint8Array, { path }: DatabaseConnection): Promise<void> {
  Deno.writeFileSync(`${path}.restored`, file);
  Deno.copyFileSync(`${path}-wal`, `${path}.restored-wal`);
  const open = async () => await (await DatabaseConnection.open(`${path}.restored`, "bus"))[Symbol.asyncDispose]();
  await assert.rejects(open, /the file was replaced, but the old file's write-ahead log still exists/);
}

/** The ways in which a WAL begins again. */
const RESTARTS: Record<string, (connection: DatabaseConnection) => unknown> = {
  "another program has emptied": ({ path }) => runSql(path, "PRAGMA wal_checkpoint(TRUNCATE)").close(),
  "a full disk has emptied": (connection) => connection.reclaimSpace("publish"),
  "prune has emptied": (connection) => connection.truncateWal(),
  "was full": (connection) => append(connection, 4_200_000),
};

for (const [how, restart] of Object.entries(RESTARTS)) {
  Deno.test(`a backup is refused beside the first commit into a WAL that ${how}`, async () => {
    using database = temporaryDatabase();
    // Otherwise the next commit may be late enough for the periodic record.
    using _frozen = steppedClock(0);
    await using connection = await DatabaseConnection.open(database.path, "bus");
    const backup = Deno.readFileSync(database.path);
    await append(connection);
    await restart(connection);
    await append(connection);
    await assertRefused(backup, connection);
  });
}

Deno.test("the file of another bus is refused beside the WAL of a migration", async () => {
  using directory = temporaryDirectory();
  await using other = await DatabaseConnection.open(`${directory.path}/other`, "bus");
  const { file } = unpackSample(FIRST_FORMAT, "database", directory.path);
  await using connection = await DatabaseConnection.open(file, "maintenance", () => {});
  await assertRefused(Deno.readFileSync(other.path), connection);
});

Deno.test("a copy with another schema cookie, as SQLite's backup makes it, is refused beside the WAL", async () => {
  using database = temporaryDatabase();
  await using connection = await DatabaseConnection.open(database.path, "bus");
  await append(connection);
  const copy = Deno.readFileSync(database.path);
  copy[SCHEMA_COOKIE_OFFSET]++;
  await assertRefused(copy, connection);
});

test("an equal copy that is moved over the file is refused beside the WAL of a killed process", async (bus, path) => {
  await bus.publish("a", "1");
  const wal = Deno.readFileSync(`${path}-wal`);
  Deno.copyFileSync(path, `${path}.copy`);
  await bus.close();
  Deno.writeFileSync(`${path}-wal`, wal);
  Deno.renameSync(`${path}.copy`, path);
  await assert.rejects(bus.identity(), /the old file's write-ahead log still exists/);
});

Deno.test("a connection notices an earlier state of its file although its WAL is empty", async () => {
  using database = temporaryDatabase();
  await using connection = await DatabaseConnection.open(database.path, "bus");
  const states = [];
  for (let count = 0; count < 2; count++) {
    await append(connection);
    await connection.truncateWal();
    connection.checkHealth();
    states.push(Deno.readFileSync(database.path));
  }
  Deno.writeFileSync(database.path, states[0]);
  Deno.utimeSync(database.path, 1, 1);
  assert.throws(() => connection.checkHealth(), /removed or replaced/);
});

test("a bus acknowledges no event after a backup is copied over its file", async (bus, path) => {
  await bus.identity();
  const backup = Deno.readFileSync(path);
  await bus.publish("a", "1");
  await bus.close();
  using _frozen = steppedClock(0);
  await bus.publish("a", "2");
  Deno.writeFileSync(path, backup);
  // The clock of a file system may not have advanced since the last write.
  Deno.utimeSync(path, 1, 1);
  await assert.rejects(bus.publish("a", "3"), /removed or replaced/);
  await bus.close();
  assert(isDeepStrictEqual(Deno.readFileSync(path), backup), "the backup has changed");
});

test("a bus does not begin anew beside the WAL of a missing file", async (bus, path) => {
  Deno.writeTextFileSync(`${path}-wal`, "events");
  await assert.rejects(bus.publish("a", ""), /the file is missing, but its log is left/);
});

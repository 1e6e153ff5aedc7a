/** The commands that read a backup of a SQLite bus. `tests/backends/store/upkeep_test.ts` puts one to use. */
import assert from "node:assert/strict";
import { FORMAT } from "../../../lib/backends/store/format.ts";
import { runSql } from "../../backends/sqlite/database.ts";
import { unpackSample } from "../../backends/store/formats/sample.ts";
import { dumpRows } from "../../support/damage.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("no command that reads a backup changes a row", async () => {
  using directory = temporaryDirectory();
  // The sample has an expired event, the job of a killed worker, and the session of a stopped hub.
  const bus = unpackSample(FORMAT, "database", directory.path);
  runSql(bus.file, "UPDATE schedules SET due = '2020-01-01T00:00:00.000000000Z' WHERE cron IS NULL").close();
  const copy = `${directory.path}/backup.db`;
  const address = `sqlite:${copy}`;
  assert.equal((await callOllie(["backup", bus.address, copy])).stderr, "");
  const rows = dumpRows(copy);
  const commands = [
    "events",
    "sub --all",
    "topics",
    "stat",
    "later",
    "jobs",
    "jobs list -g send",
    "sessions",
    "doctor",
  ];
  for (const command of [...commands, "prune --dry-run --keep 1"]) {
    const { stdout, stderr } = await callOllie([...command.split(" "), address]);
    assert.notEqual(stdout, "", stderr);
    assert.deepEqual(dumpRows(copy), rows, command);
  }
});

/** The commands that read a backup. `tests/backends/store/upkeep_test.ts` puts one to use. */
import assert from "node:assert/strict";
import { globSync } from "node:fs";
import { FORMAT } from "../../../lib/backends/store/format.ts";
import { runSql } from "../../backends/sqlite/database.ts";
import { locateBus, STORES, unpackSample } from "../../backends/store/formats/sample.ts";
import { dumpRows } from "../../support/damage.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const READS = ["events", "sub --all", "topics", "stat", "later", "jobs", "jobs list -g send", "sessions", "doctor"];

for (const store of STORES) {
  Deno.test(`no command that reads the backup of a ${store} changes a row or an event`, async () => {
    using directory = temporaryDirectory();
    using backups = temporaryDirectory();
    // The sample has an expired event, the job of a killed worker, and the session of a stopped hub.
    const bus = unpackSample(FORMAT, store, directory.path);
    runSql(bus.file, "UPDATE schedules SET due = '2020-01-01T00:00:00.000000000Z' WHERE cron IS NULL").close();
    assert.equal((await callOllie(["backup", bus.address, `${backups.path}/${store}`])).stderr, "");
    const { address, file } = locateBus(store, backups.path);
    const readState =
      () => [dumpRows(file), globSync("directory/{events,headers,tmp}/*", { cwd: backups.path }).sort()];
    const before = readState();
    for (const command of [...READS, "prune --dry-run --keep 1"]) {
      const { stdout, stderr } = await callOllie([...command.split(" "), address]);
      assert.notEqual(stdout, "", stderr);
      assert.deepEqual(readState(), before, command);
    }
  });
}

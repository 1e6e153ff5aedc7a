/** A SQLite bus stops its writes after a failed sync, and after it has met damage. */
import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { DatabaseConnection } from "../../../lib/backends/sqlite/connection.ts";
import { FailedSyncError } from "../../../lib/platform/sqlite/failed_sync.ts";
import { replaceMethod } from "../../support/replace.ts";
import { WatchedDisk } from "../store/watched_disk.ts";
import { readTexts, testOnDatabase as test } from "./database.ts";

for (
  const [fault, code, message] of [
    ["lost sync", "unknown-outcome", /the disk has failed to sync/],
    ["damage", "failed", /it is damaged/],
  ] as const
) {
  test(`a bus writes nothing after a commit has met ${fault}, not even when it closes`, async (bus, path) => {
    await bus.publish("a", "1");
    const readFiles = () => [path, `${path}-wal`].map((file) => Deno.readFileSync(file));
    const before = readFiles();
    using disk = new WatchedDisk();
    disk.plan(fault, [true]);
    await assert.rejects(bus.publish("a", "2"), { code, message });
    await assert.rejects(bus.publish("a", "3"), message);
    await assert.rejects(bus.ping(), message);
    await bus.close();
    assert(isDeepStrictEqual(readFiles(), before), "the files have changed");
    assert.deepEqual(await readTexts(bus), ["1"]);
  });
}

test("a connection that only reads reports the failed sync of another one", async (bus, path) => {
  await bus.publish("a", "1");
  await using reader = await DatabaseConnection.open(path, "backup");
  Deno.writeTextFileSync(`${path}-run/failed`, "x");
  assert.throws(() => reader.checkHealth(), FailedSyncError);
});

test("a bus does not open a database whose sync fails just then", async (bus, path) => {
  await bus.publish("a", "1");
  const { openSync } = Deno;
  using _race = replaceMethod(Deno, "openSync", (name, options) => {
    if (name === `${path}-run/reserve`) Deno.writeTextFileSync(`${path}-run/failed`, "x");
    return openSync(name, options);
  });
  await using other = new SqliteBus(path);
  await assert.rejects(other.identity(), /the disk has failed to sync/);
});

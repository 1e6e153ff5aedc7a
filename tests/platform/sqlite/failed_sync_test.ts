/** The marker of a failed sync, and the recovery. */
import assert from "node:assert/strict";
import { FailureMarker, recoverFromFailedSync } from "../../../lib/platform/sqlite/failed_sync.ts";
import { FileLock } from "../../../lib/platform/sqlite/file_lock.ts";
import { DatabaseInUseError } from "../../../lib/platform/sqlite/unusable_database.ts";
import { replaceMethod } from "../../support/replace.ts";
import { skipTime } from "../../support/turns.ts";
import { NumberDatabase, readNumbers } from "./database.ts";

/** Returns a connection's view of a marker, after its first check. */
function watchMarker(path: string): FailureMarker & Disposable {
  const marker = new FailureMarker(() => path);
  assert(!marker.isSet);
  return Object.assign(marker, { [Symbol.dispose]: () => marker.close() });
}

/** Returns a database that awaits its recovery, with the number 1 in its WAL. */
function createStoppedDatabase(): NumberDatabase {
  const database = new NumberDatabase();
  database.leaveInWal(1);
  Deno.writeTextFileSync(database.marker, "x");
  return database;
}

const readInode = (path: string) => Deno.statSync(path).ino;

Deno.test("a marker stays set after a recovery, for the connection that set it and for one that saw it", () => {
  using database = new NumberDatabase();
  using failed = watchMarker(database.marker);
  using other = watchMarker(database.marker);
  failed.set();
  assert(other.isSet);
  Deno.truncateSync(database.marker);
  assert(failed.isSet && other.isSet);
});

Deno.test("a marker with a second name is set for the connections of its own database only", () => {
  using database = new NumberDatabase();
  Deno.linkSync(database.marker, `${database.marker} of a backup`);
  using failed = watchMarker(database.marker);
  using other = watchMarker(database.marker);
  using backup = watchMarker(`${database.marker} of a backup`);
  failed.set();
  assert.deepEqual([other.isSet, backup.isSet], [true, false]);
});

Deno.test("a connection finds a marker that has replaced the one which it has open", () => {
  using database = new NumberDatabase();
  using marker = watchMarker(database.marker);
  Deno.removeSync(database.marker);
  Deno.writeTextFileSync(database.marker, "x");
  skipTime(1000);
  assert(marker.isSet);
});

Deno.test("a recovery syncs copies of the WAL and the file, each before its name, and then clears the marker", () => {
  using database = createStoppedDatabase();
  const { directory, path, marker } = database;
  const steps: string[] = [];
  const { renameSync } = Deno;
  using _rename = replaceMethod(Deno, "renameSync", (from, to) => {
    renameSync(from, to);
    steps.push(`rename to ${to}`);
  });
  using _sync = replaceMethod(Deno.FsFile.prototype, "syncSync", function (this: Deno.FsFile) {
    assert.equal(Deno.statSync(marker).size, 1);
    const { ino, size } = this.statSync();
    steps.push(ino === readInode(directory) ? "sync the directory" : `sync ${size} bytes`);
  });
  const expected = [`${path}-wal`, path]
    .flatMap((file) => [`sync ${Deno.statSync(file).size} bytes`, `rename to ${file}`, "sync the directory"]);
  recoverFromFailedSync(path, marker);
  assert.deepEqual(steps, expected);
  assert.deepEqual([Deno.statSync(marker).size, readNumbers(database.connect())], [0, [1]]);
});

Deno.test("a recovery changes nothing while a connection is open, or another recovery runs", () => {
  for (const obstacle of ["connection", "recovery"]) {
    using database = createStoppedDatabase();
    const { directory, path, marker } = database;
    Deno.writeTextFileSync(`${directory}/recovery`, "");
    using lock = new FileLock(`${directory}/recovery`);
    if (obstacle === "recovery") lock.tryLock("exclusive");
    else readNumbers(database.connect());
    const before = readInode(path);
    assert.throws(() => recoverFromFailedSync(path, marker), DatabaseInUseError);
    assert.deepEqual([readInode(path), Deno.statSync(marker).size], [before, 1]);
  }
});

Deno.test("a recovery leaves the files to a process that has recovered and opened them just before", () => {
  using database = createStoppedDatabase();
  const { tryLock } = FileLock.prototype;
  using _race = replaceMethod(FileLock.prototype, "tryLock", function (this: FileLock, mode) {
    Deno.truncateSync(database.marker);
    readNumbers(database.connect());
    return tryLock.call(this, mode);
  });
  assert.doesNotThrow(() => recoverFromFailedSync(database.path, database.marker));
});

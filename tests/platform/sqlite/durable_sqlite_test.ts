/** The settings of a database that holds the truth, as far as Linux cannot show their effect. */
import assert from "node:assert/strict";
import { DurableSqlite } from "../../../lib/platform/sqlite/durable_sqlite.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a commit asks macOS to empty the cache of the drive", () => {
  using directory = temporaryDirectory();
  const options = { getFailureMarker: () => `${directory.path}/failed`, checkFiles() {}, maxWalBytes: 1e6 };
  const sql = new DurableSqlite(`${directory.path}/a.db`, options);
  assert.equal(sql.commit(() => sql.readPragma("fullfsync")), 1);
  sql.close();
});

/** Opens two connections to a database whose only table is still in the WAL. */
function openDatabase(checkFiles = () => {}) {
  const resources = new DisposableStack();
  const directory = resources.use(temporaryDirectory());
  const [path, marker] = [`${directory.path}/a.db`, `${directory.path}/failed`];
  const options = { getFailureMarker: () => marker, checkFiles, maxWalBytes: 1e6 };
  const open = () => resources.adopt(new DurableSqlite(path, options), (sql) => sql.close());
  const [sql, other] = [open(), open()];
  sql.exec("PRAGMA busy_timeout = 0; PRAGMA journal_mode = WAL; CREATE TABLE a AS SELECT randomblob(100000)");
  return Object.assign(resources, { sql, other, path, marker, wal: `${path}-wal` });
}

Deno.test("a checkpoint writes the WAL again only after a failure, and not while another connection writes", () => {
  using database = openDatabase();
  const { sql, other, marker, wal } = database;
  const content = Deno.readFileSync(wal);
  Deno.utimeSync(wal, 1, 1);
  const checkpoint = () => ({ hasRun: sql.checkpoint("RESTART"), isWritten: Number(Deno.statSync(wal).mtime) > 1000 });
  assert.deepEqual(checkpoint(), { hasRun: true, isWritten: false });
  Deno.writeTextFileSync(marker, "x");
  assert.deepEqual(other.transaction(checkpoint), { hasRun: false, isWritten: false });
  assert.deepEqual(checkpoint(), { hasRun: true, isWritten: true });
  assert.deepEqual(Deno.readFileSync(wal), content);
});

Deno.test("after a failure, a checkpoint removes what follows the last commit of the WAL", () => {
  using database = openDatabase();
  const { sql, marker, wal } = database;
  const { size } = Deno.statSync(wal);
  Deno.truncateSync(wal, size + 50_000);
  Deno.writeTextFileSync(marker, "x");
  assert(sql.checkpoint("RESTART"));
  assert.equal(Deno.statSync(wal).size, size);
});

Deno.test("after a failure, a commit with a hole is neither copied into the file nor removed", () => {
  using database = openDatabase();
  const { sql, path, marker, wal } = database;
  const readSizes = () => [path, wal].map((file) => Deno.statSync(file).size);
  const sizes = readSizes();
  Deno.writeFileSync(wal, Deno.readFileSync(wal).fill(0, -4096));
  Deno.writeTextFileSync(marker, "x");
  assert.throws(() => sql.commit(() => {}), /the disk has lost a part of the write-ahead log/);
  assert.deepEqual(readSizes(), sizes);
});

Deno.test("after a failure, the WAL of a database that has replaced the open one stays unchanged", () => {
  using database = openDatabase(() => assert.fail("replaced"));
  const { sql, marker, wal } = database;
  sql.exec("PRAGMA wal_checkpoint(TRUNCATE)");
  Deno.removeSync(wal);
  Deno.writeTextFileSync(wal, "other commits");
  Deno.writeTextFileSync(marker, "x");
  assert.throws(() => sql.commit(() => {}), /replaced/);
  assert.equal(Deno.readTextFileSync(wal), "other commits");
});

Deno.test("after a failure, a commit of another connection just before the repair's lock is kept", () => {
  using database = openDatabase();
  const { sql, other, marker } = database;
  const transaction = sql.transaction.bind(sql);
  sql.transaction = (change) => {
    other.exec("INSERT INTO a VALUES ('late')");
    return transaction(change);
  };
  Deno.writeTextFileSync(marker, "x");
  assert.equal(sql.checkpoint("TRUNCATE"), false);
  assert.equal(sql.getNumber("SELECT count(*) AS number FROM a"), 2);
});

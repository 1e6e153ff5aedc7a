/** The settings of a database that holds the truth, as far as Linux cannot show their effect. */
import assert from "node:assert/strict";
import { DurableSqlite } from "../../../lib/platform/sqlite/durable_sqlite.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a commit asks macOS to empty the cache of the drive", () => {
  using directory = temporaryDirectory();
  const options = { getFailureMarker: () => `${directory.path}/failed`, maxWalBytes: 1e6 };
  const sql = new DurableSqlite(`${directory.path}/a.db`, options);
  assert.equal(sql.commit(() => sql.readPragma("fullfsync")), 1);
  sql.close();
});

Deno.test("a checkpoint writes the WAL again only after a failure, and not while another connection writes", () => {
  using directory = temporaryDirectory();
  using resources = new DisposableStack();
  const [path, marker] = [`${directory.path}/a.db`, `${directory.path}/failed`];
  const options = { getFailureMarker: () => marker, maxWalBytes: 1e6 };
  const open = () => resources.adopt(new DurableSqlite(path, options), (sql) => sql.close());
  const [sql, other, wal] = [open(), open(), `${path}-wal`];
  sql.exec("PRAGMA busy_timeout = 0; PRAGMA journal_mode = WAL; CREATE TABLE a AS SELECT randomblob(100000)");
  const content = Deno.readFileSync(wal);
  Deno.utimeSync(wal, 1, 1);
  const checkpoint = () => ({ hasRun: sql.checkpoint("RESTART"), isWritten: Number(Deno.statSync(wal).mtime) > 1000 });
  assert.deepEqual(checkpoint(), { hasRun: true, isWritten: false });
  Deno.writeTextFileSync(marker, "x");
  assert.deepEqual(other.transaction(checkpoint), { hasRun: false, isWritten: false });
  assert.deepEqual(checkpoint(), { hasRun: true, isWritten: true });
  assert.deepEqual(Deno.readFileSync(wal), content);
});

/** The settings, the checkpoints and the failures of a database that holds the truth. */
import assert from "node:assert/strict";
import type { DurableSqlite } from "../../../lib/platform/sqlite/durable_sqlite.ts";
import { FailedSyncError } from "../../../lib/platform/sqlite/failed_sync.ts";
import { createSqliteError } from "../../backends/store/watched_disk.ts";
import { replaceMethod } from "../../support/replace.ts";
import { addNumber, NumberDatabase, readNumbers } from "./database.ts";

/** Values of `PRAGMA synchronous`. With less than `normal`, a power cut can corrupt the file. */
const SYNCHRONOUS = { normal: 1, full: 2 } as const;

/** The ways to write. */
const WRITES: Record<string, (sql: DurableSqlite) => unknown> = {
  "a commit": (sql) => sql.commit(() => readNumbers(sql)),
  "a checkpoint": (sql) => sql.checkpoint("RESTART"),
};

Deno.test("a commit syncs unless it opts out, whatever the one before it did", () => {
  using database = new NumberDatabase();
  const sql = database.connect();
  for (const sync of [true, false, undefined, false, true]) {
    assert.equal(
      sql.commit(() => sql.readPragma("synchronous"), sync),
      SYNCHRONOUS[sync === false ? "normal" : "full"],
    );
  }
});

for (const [name, write] of Object.entries(WRITES)) {
  Deno.test(`${name} asks macOS to empty the cache of the drive, and allows no automatic checkpoint`, () => {
    using database = new NumberDatabase();
    const sql = database.connect();
    write(sql);
    assert.deepEqual([sql.readPragma("fullfsync"), sql.readPragma("wal_autocheckpoint")], [1, 0]);
  });

  Deno.test(`${name} whose sync fails stops the writes of all connections`, () => {
    using database = new NumberDatabase();
    const [sql, other] = [database.connect(), database.connect()];
    write(other);
    {
      using _failure = replaceMethod(sql, "get", () => {
        throw createSqliteError("lost sync");
      });
      assert.throws(() => write(sql), /disk I\/O error/);
    }
    assert.equal(sql.ioErrors, 1);
    for (const stopped of [sql, other, database.connect()]) assert.throws(() => write(stopped), FailedSyncError);
  });
}

Deno.test("a checkpoint reports that the snapshot of another connection has prevented it", () => {
  using database = new NumberDatabase();
  const [sql, other] = [database.connect(), database.connect()];
  sql.commit(() => addNumber(sql, 1));
  other.withSnapshot(() => {
    readNumbers(other);
    assert(!sql.checkpoint("TRUNCATE"));
  });
  assert(sql.checkpoint("TRUNCATE"));
});

Deno.test("a full WAL is copied into the file, unless the check before that fails", () => {
  for (const [check, isCopied] of [[() => {}, true], [assert.fail, false]] as const) {
    using database = new NumberDatabase();
    const sql = database.connect(1);
    const before = Deno.readFileSync(database.path).join();
    sql.commit(() => addNumber(sql, 1));
    assert.equal(sql.recycleWal(check), isCopied);
    assert.equal(Deno.readFileSync(database.path).join() !== before, isCopied);
  }
});

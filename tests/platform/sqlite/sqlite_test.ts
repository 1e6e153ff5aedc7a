/** The transactions and the snapshots of a connection. */
import assert from "node:assert/strict";
import { isCorrupt, isLocked, runIfUnused, Sqlite } from "../../../lib/platform/sqlite/sqlite.ts";
import { erasePage, listPages } from "../../support/damage.ts";
import { addNumber, NumberDatabase, readNumbers } from "./database.ts";

Deno.test("a transaction changes nothing when its function or its commit fails", () => {
  using database = new NumberDatabase();
  const sql = database.connect();
  sql.exec("CREATE TABLE links (number REFERENCES numbers (number) DEFERRABLE INITIALLY DEFERRED)");
  for (const failingStatement of ["INSERT INTO numbers VALUES (1)", "INSERT INTO links VALUES (2)"]) {
    const change = () => sql.exec(`INSERT INTO numbers VALUES (1); ${failingStatement}`);
    assert.throws(() => sql.transaction(change), /constraint failed/);
    assert.deepEqual([readNumbers(sql), sql.isWriting], [[], false]);
  }
});

Deno.test("a transaction keeps other writers out from its start", () => {
  using database = new NumberDatabase();
  const [sql, other] = [database.connect(), database.connect()];
  sql.transaction(() => {
    assert(sql.isWriting);
    assert.throws(() => addNumber(other, 1), isLocked);
  });
});

Deno.test("the version changes with a rollback and with another connection's commit, but not with an own one", () => {
  using database = new NumberDatabase();
  const [sql, other] = [database.connect(), database.connect()];
  const changesVersion = (action: () => void) => {
    const before = sql.readVersion();
    action();
    return sql.readVersion() !== before;
  };
  assert(!changesVersion(() => sql.transaction(() => addNumber(sql, 1))));
  assert(changesVersion(() => assert.throws(() => sql.transaction(() => addNumber(sql, 1)))));
  assert(changesVersion(() => addNumber(other, 2)));
  assert.equal(sql.transactionCount, 2);
});

Deno.test("a snapshot hides the commits of other connections until its end", () => {
  using database = new NumberDatabase();
  const [sql, other] = [database.connect(), database.connect()];
  const assertHidden = (number: number) => {
    const before = readNumbers(sql);
    addNumber(other, number);
    assert.deepEqual(readNumbers(sql), before);
  };
  sql.withSnapshot(() => assertHidden(1));
  assert.deepEqual(readNumbers(sql), [1]);
  {
    using _snapshot = sql.snapshot();
    assertHidden(2);
  }
  assert.deepEqual(readNumbers(sql), [1, 2]);
});

Deno.test("runIfUnused calls its function only while no connection is open, and leaves the WAL as it is", () => {
  using database = new NumberDatabase();
  database.leaveInWal(1);
  const wal = Deno.readFileSync(`${database.path}-wal`);
  assert.equal(runIfUnused(database.path, () => "called"), "called");
  assert.deepEqual(Deno.readFileSync(`${database.path}-wal`), wal);
  assert.deepEqual(readNumbers(database.connect()), [1]);
  assert.equal(runIfUnused(database.path, () => "called"), undefined);
});

Deno.test("an iteration fails at a damaged page, whether that is the first, the last or one between them", () => {
  for (const at of [0, 1, -1]) {
    using database = new NumberDatabase();
    const writer = new Sqlite(database.path);
    // SQLite counts these rows by their index, which stays sound.
    writer.exec("CREATE TABLE texts (number INTEGER UNIQUE, text TEXT)");
    const insert = (number: number) => writer.run("INSERT INTO texts VALUES (?, ?)", number, "x".repeat(100));
    writer.transaction(() => Array.from({ length: 200 }, (_, number) => insert(number)));
    assert.equal([...writer.iterateArrays("SELECT * FROM texts")].length, 200);
    writer.close();
    erasePage(database.path, listPages(database.path).filter(({ name }) => name === "texts").at(at)!.page);
    for (const select of ["SELECT * FROM texts", "SELECT * FROM texts ORDER BY text"]) {
      assert.throws(() => [...database.connect().iterateArrays(select)], isCorrupt);
    }
  }
});

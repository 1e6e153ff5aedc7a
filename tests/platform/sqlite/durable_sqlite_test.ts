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

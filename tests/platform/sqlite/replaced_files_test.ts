/** The checks that the files of an open database still have their names. */
import assert from "node:assert/strict";
import {
  checkFilesInPlace,
  confirmCommit,
  type DatabaseFiles,
  ReplacedFilesError,
  WriterFiles,
} from "../../../lib/platform/sqlite/replaced_files.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Creates files with the names of a database, which is all that the checks need. */
function createFiles(directory: string): string {
  for (const suffix of ["", "-wal", "-shm"]) Deno.writeTextFileSync(`${directory}/db${suffix}`, "content");
  return `${directory}/db`;
}

function statFiles(path: string): DatabaseFiles {
  return { file: Deno.lstatSync(path), wal: Deno.lstatSync(`${path}-wal`) };
}

function rename(path: string): void {
  Deno.renameSync(path, `${path}.old`);
}

function replace(path: string): void {
  rename(path);
  Deno.writeTextFileSync(path, "content");
}

/** Ways to lose a file, and the checks that must notice: the one after each commit, or the occasional one. */
const LOSSES: readonly (readonly [what: string, lose: (path: string) => void, checks: readonly string[]])[] = [
  ["the file is renamed", rename, ["commit", "occasional"]],
  ["the file is replaced", replace, ["commit", "occasional"]],
  ["the file is emptied", Deno.truncateSync, ["commit", "occasional"]],
  ["the WAL is renamed", (path) => rename(`${path}-wal`), ["commit", "occasional"]],
  ["the WAL is replaced", (path) => replace(`${path}-wal`), ["occasional"]],
  ["the shared memory is removed", (path) => Deno.removeSync(`${path}-shm`), ["commit"]],
  ["SQLite has made new side files", (path) => [`${path}-shm`, `${path}-wal`].forEach(replace), ["commit"]],
];

for (const [what, lose, checks] of LOSSES) {
  Deno.test(`the files of a database are not in place once ${what}`, () => {
    using directory = temporaryDirectory();
    const path = createFiles(directory.path);
    const opened = statFiles(path);
    using files = new WriterFiles(path, opened);
    confirmCommit(() => files.check());
    lose(path);
    if (checks.includes("commit")) assert.throws(() => confirmCommit(() => files.check()), { code: "unknown-outcome" });
    if (checks.includes("occasional")) assert.throws(() => checkFilesInPlace(path, opened), ReplacedFilesError);
  });
}

Deno.test("a new writer is refused while this thread or another one has a lost WAL open", () => {
  using directory = temporaryDirectory();
  const path = createFiles(directory.path);
  const open = () => new WriterFiles(path, statFiles(path));
  {
    using _first = open();
    replace(`${path}-wal`);
    assert.throws(open, ReplacedFilesError);
  }
  using _second = open();
  // SQLite leaves the new file empty while another thread has the old index.
  Deno.truncateSync(`${path}-shm`);
  assert.throws(open, ReplacedFilesError);
});

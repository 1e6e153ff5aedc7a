/** The lock that Deno, Node and Bun share. tests/integration/packages/sqlite_test.ts uses it between processes. */
import assert from "node:assert/strict";
import { FileLock, isLockHeld } from "../../../lib/platform/sqlite/file_lock.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a file lock has one exclusive holder or several shared ones, and its file stays empty", () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/lock`;
  Deno.writeTextFileSync(path, "");
  using first = new FileLock(path);
  {
    using second = new FileLock(path);
    assert(first.tryLock("shared") && second.tryLock("shared"));
    assert(!first.tryLock("exclusive"));
    assert(second.tryLock("exclusive"), "a failed attempt keeps no lock");
    assert(isLockHeld(path) && !first.tryLock("shared"));
  }
  assert(!isLockHeld(path));
  assert.deepEqual(Array.from(Deno.readDirSync(directory.path), ({ name }) => name), ["lock"]);
  assert.equal(Deno.statSync(path).size, 0);
});

Deno.test("a file lock refuses a link, a file with content, and a planted journal", () => {
  using directory = temporaryDirectory();
  const files = { empty: "", content: "x", journalled: "", "journalled-journal": "x" };
  for (const [name, text] of Object.entries(files)) Deno.writeTextFileSync(`${directory.path}/${name}`, text);
  Deno.symlinkSync("empty", `${directory.path}/link`);
  for (const name of ["link", "content", "journalled"]) {
    assert.throws(() => new FileLock(`${directory.path}/${name}`), /another program has changed the lock file/);
  }
  assert.throws(() => new FileLock(`${directory.path}/missing`), Deno.errors.NotFound);
});

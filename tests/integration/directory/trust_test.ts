/** Links that belong to another user. */
import { make, nameAt, readStored, useCursor } from "../../backends/directory/bus_files.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import assert from "node:assert/strict";

Deno.test("a cursor follows no link to a directory that another user has planted", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.chmodSync(path, 0o777);
  Deno.mkdirSync(`${path}/private`);
  Deno.mkdirSync(`${path}/inner`, { mode: 0o755 });
  for (const link of [`${path}/state`, `${path}/inner/state`]) {
    Deno.symlinkSync(`${path}/private`, link);
    await useCursor(`${link}/cursor`);
    assert(new Deno.Command("chown", { args: ["-h", "65534", link] }).outputSync().success);
    await assert.rejects(useCursor(`${link}/cursor`), /state is a symbolic link that another user/);
  }
});

Deno.test("root does not open the index of another user's bus, where a journal could be forged", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  make(bus, [nameAt(1)]);
  await readStored(bus, { from: "start" });
  assert(new Deno.Command("chown", { args: ["-R", "65534", bus] }).outputSync().success);
  // SQLite removes a journal that it cannot use.
  Deno.writeTextFileSync(`${bus}/index/events.db-journal`, "forged");
  const before = Deno.readFileSync(`${bus}/index/events.db`);
  make(bus, [nameAt(2)]);
  assert.deepEqual(await readStored(bus, { from: "start" }), [nameAt(1), nameAt(2)]);
  assert.deepEqual(Deno.readFileSync(`${bus}/index/events.db`), before);
  assert.equal(Deno.readTextFileSync(`${bus}/index/events.db-journal`), "forged");
});

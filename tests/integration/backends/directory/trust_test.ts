/** Links that belong to another user. */
import { INDEX, make, nameAt, readStored, useCursor } from "../../../backends/directory/bus_files.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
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

Deno.test("no user can plant a journal in the index that root shares", async () => {
  using directory = temporaryDirectory();
  make(directory.path, [nameAt(1)]);
  await readStored(directory.path, { from: "start" });
  Deno.statSync(`${directory.path}/${INDEX}`);
  assert.throws(() => Deno.writeTextFileSync(`${directory.path}/${INDEX}-journal`, ""), /name too long/i);
});

/** The gaps that a killed prune leaves. */
import assert from "node:assert/strict";
import { pruneDirectory } from "../../../support/prune.ts";
import { cursorAtStart, make, nameAt, readStored } from "../../../backends/directory/bus_files.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

const names = Array.from({ length: 10 }, (_, i) => nameAt(i));

Deno.test("a prune that is killed at any moment leaves exactly the right gaps", async () => {
  using directory = temporaryDirectory();
  const program = `
    import { pruneDirectory } from ${JSON.stringify(new URL("../../../support/prune.ts", import.meta.url).href)};
    let left = Number(Deno.args[1]);
    for (const name of ["removeSync", "renameSync"]) {
      const call = Deno[name];
      Deno[name] = (path, other) => {
        if (path.includes("/events/") && left-- === 0) Deno.kill(Deno.pid, "SIGKILL");
        call(path, other);
      };
    }
    await pruneDirectory(Deno.args[0], { keep: 2 });`;
  const file = `${directory.path}/program.ts`;
  Deno.writeTextFileSync(file, program);
  for (const [removed, expected] of [[0, []], [1, [`gap ${names[0]}`]], [5, [`gap ${names[4]}`]]] as const) {
    const path = `${directory.path}/${removed}`;
    make(path, names);
    const cursor = await cursorAtStart(path);
    const { signal } = await new Deno.Command(Deno.execPath(), {
      args: ["run", "-A", "--no-check", file, path, `${removed}`],
    })
      .output();
    assert.equal(signal, "SIGKILL");
    assert.deepEqual(await readStored(path, { cursor }), [...expected, ...names.slice(removed)]);
    // The next prune finishes the work of the killed one.
    await pruneDirectory(path, { keep: 4 });
    assert.deepEqual(await readStored(path, { cursor }), [`gap ${names[5]}`, ...names.slice(6)]);
  }
});

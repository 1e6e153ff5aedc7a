/** The file calls that stand in for those of Deno in Node and Bun. */
import assert from "node:assert/strict";
import { needsLinux } from "../../support/linux.ts";

Deno.test(needsLinux("a file that refuses a sync", "without Deno, both kinds of sync reach the system"), async () => {
  // Deno needs its global to load `node:fs`.
  const program = `process.getBuiltinModule("node:fs");
    delete globalThis.Deno;
    const { system } = await import(${JSON.stringify(import.meta.resolve("../../../lib/platform/runtime/system.ts"))});
    using file = system.openSync("/dev/null");
    for (const name of ["sync", "syncSync"]) await Promise.try(() => file[name]()).catch(() => console.log(name));`;
  const { stdout } = await new Deno.Command(Deno.execPath(), { args: ["eval", program], stderr: "inherit" }).output();
  assert.equal(new TextDecoder().decode(stdout), "sync\nsyncSync\n");
});

/** Node's modules are loaded late, so a program may need the first one outside a microtask. */
import assert from "node:assert/strict";
import { temporaryDirectory } from "../../support/temporary.ts";

const PROGRAM = import.meta.resolve("./first_use_program.ts");

for (
  const [address, place, calls, expected] of [
    ["./bus", "handler", "key delay", "stored scheduled"],
    ["./bus", "timer", "key work request", "stored working 42"],
    ["sqlite:bus.db", "timer", "later key cron", "scheduled stored recurring"],
    ["mem:", "handler", "later subscribe work request", "scheduled subscribed working 42"],
  ]
) {
  Deno.test(`a program can first use ${address} in a ${place}, with the calls ${calls}`, async () => {
    using directory = temporaryDirectory();
    const args = ["run", "--quiet", "--allow-all", PROGRAM, address, place, ...calls.split(" ")];
    const { stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, cwd: directory.path }).output();
    assert.equal(await new Blob([stdout, stderr]).text(), `${expected}\n`);
  });
}

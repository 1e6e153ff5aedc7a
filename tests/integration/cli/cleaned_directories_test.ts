/** Buses that the system cleans away. */
import assert from "node:assert/strict";
import { ollie, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("doctor warns of a bus in a directory that the system cleans, also behind a link", async () => {
  for (const [parent, isCleaned] of [["/tmp", true], ["/var/tmp", true], ["/var/lib", false]] as const) {
    using directory = temporaryDirectory();
    const bus = Deno.makeTempDirSync({ dir: parent });
    using _bus = { [Symbol.dispose]: () => Deno.removeSync(bus, { recursive: true }) };
    Deno.symlinkSync(bus, `${directory.path}/link`);
    await succeed("pub", "-d", "red", bus, "color");
    const { stdout } = await ollie(["doctor", `${directory.path}/link`]);
    assert.equal(stdout.includes(`the system removes files in ${parent} without notice`), isCleaned, stdout);
    assert.equal(/^note +place /m.test(stdout), isCleaned, stdout);
  }
});

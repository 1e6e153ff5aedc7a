/** `ollie doctor` on a small disk. */
import assert from "node:assert/strict";
import { examine } from "../../cli/commands/examine.ts";
import { ollie, succeed } from "../../support/ollie.ts";
import { fillRest, smallDisk } from "../../support/small_disk.ts";

Deno.test("doctor finds a full disk", async () => {
  using disk = smallDisk("size=256k");
  for (const part of ["events", "tmp"]) Deno.mkdirSync(`${disk.path}/${part}`);
  assert.equal((await examine(disk.path)).space.level, "ok");
  fillRest(disk.path);
  assert.equal((await examine(disk.path)).space.level, "problem");
});

for (const store of ["dir:", "sqlite:"]) {
  Deno.test(`doctor names the group that has filled the disk of ${store}`, async () => {
    using disk = smallDisk("size=16m");
    const bus = `${store}${disk.path}/bus`;
    await succeed("pub", "-d", "x", bus, "a");
    await ollie(["work", "-g", "forgotten", "--drain", bus, "--", "true"]);
    await succeed("pub", "-d", "x", bus, "a");
    fillRest(disk.path);
    const { code, stdout } = await ollie(["doctor", bus]);
    assert.match(stdout, /^problem +space +100 % .* are free: .*^note +jobs +the group forgotten /ms);
    assert.equal(code, 1);
  });
}

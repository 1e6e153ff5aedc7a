/** `ollie doctor` on a small disk. */
import assert from "node:assert/strict";
import { examine } from "../../cli/commands/examine.ts";
import { fillRest, smallDisk } from "../../support/small_disk.ts";

Deno.test("doctor finds a full disk", async () => {
  using disk = smallDisk("size=256k");
  for (const part of ["events", "tmp"]) Deno.mkdirSync(`${disk.path}/${part}`);
  assert.equal((await examine(disk.path)).space.level, "ok");
  fillRest(disk.path);
  assert.equal((await examine(disk.path)).space.level, "problem");
});

/** The limit for the work groups of one process. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/directory/mod.ts";
import { BusError } from "../../../mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("one process cannot take all file descriptors with work groups", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const groups = Array.from({ length: 500 }, (_, i) => bus.work(`g${i}`));
  assert.throws(() => bus.work("another"), BusError);
  await groups[0].return();
  await bus.work("another").return();
});

/** A directory as the host of work groups. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../../lib/backends/mod.ts";
import { takeJob } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { make, nameAt } from "../bus_files.ts";

Deno.test("a group does not take a dropped job again when the index is replaced", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  make(path, [nameAt(1)]);
  {
    await using bus = new DirectoryBus(path);
    await using jobs = bus.work("g", "n", { from: "start" });
    await (await takeJob(jobs)).fail();
    assert.equal(await bus.groups.drop("g"), 1);
  }
  Deno.removeSync(`${path}/index`, { recursive: true });
  make(path, [nameAt(2)]);
  await using bus = new DirectoryBus(path);
  await using jobs = bus.work("g", "n");
  assert.equal((await takeJob(jobs)).id, nameAt(2));
});

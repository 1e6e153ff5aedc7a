/** Long listings on a full disk. */
import assert from "node:assert/strict";
import { ollie, succeed } from "../../support/ollie.ts";
import { smallDisk } from "../../support/small_disk.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a long listing is complete when its temporary file does not fit on the disk", async () => {
  using directory = temporaryDirectory();
  using disk = smallDisk("size=64k");
  const bus = `sqlite:${directory.path}/bus`;
  // SQLite keeps the first 2 MB in memory.
  const topics = Array.from({ length: 20_000 }, (_, at) => `${"t".repeat(100)}.${at}`);
  const stdin = topics.map((topic) => `${JSON.stringify({ topic, payload: 1 })}\n`).join("");
  await ollie(["pub", "--json", "--no-sync", bus], { stdin });
  const { code, stdout, stderr } = await ollie(["topics", bus], { env: { SQLITE_TMPDIR: disk.path } });
  assert.deepEqual([code, stderr], [0, ""]);
  assert.deepEqual(stdout.match(/^[^\t]+(?=\t)/gm), topics.sort());
  assert.equal(stdout, await succeed("topics", bus));
});

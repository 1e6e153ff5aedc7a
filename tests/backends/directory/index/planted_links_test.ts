/** A link in the place of an index leads no write out of the bus. */
import assert from "node:assert/strict";
import { openPrivateIndex } from "../../../../lib/backends/directory/index/open.ts";
import { PinnedPath } from "../../../../lib/platform/files/pinned_path.ts";
import { captureConsole } from "../../../support/console.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { make, nameAt, readStored } from "../bus_files.ts";

/** Creates a bus with one event, in which a name is a link to an empty directory. */
function plantLink(parent: string, name: string): { path: string; target: string } {
  const [path, target] = [`${parent}/bus`, `${parent}/target`];
  make(path, [nameAt(0)]);
  Deno.mkdirSync(target);
  Deno.symlinkSync(target, `${path}/${name}`);
  return { path, target };
}

Deno.test("a reader warns of a link in the place of the shared index, and reads without it", async () => {
  using directory = temporaryDirectory();
  const { path, target } = plantLink(directory.path, "index");
  using warnings = captureConsole("warn");
  assert.deepEqual(await readStored(path, { from: "start" }), [nameAt(0)]);
  assert.match(warnings.messages.join(), /index is a link, or not a directory; remove it/);
  assert.deepEqual([...Deno.readDirSync(target)], []);
});

Deno.test("a link in the place of a cursor's private index is refused", async () => {
  using directory = temporaryDirectory();
  const { path, target } = plantLink(directory.path, "cursor.index");
  await assert.rejects(
    openPrivateIndex(new PinnedPath(path), `${path}/cursor.index`),
    /is a link, or belongs to another user/,
  );
  assert.deepEqual([...Deno.readDirSync(target)], []);
});

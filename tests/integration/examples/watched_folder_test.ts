/** examples/watched-folder, which publishes the names of a folder's files. */
import assert from "node:assert/strict";
import { shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { Background, parseExamples } from "../../support/page.ts";

const EXAMPLE = "examples/watched-folder";

const ADD_FILES = `set -e
other=$(mktemp -p /dev/shm)
[ "$(stat -c %d "$other")" != "$(stat -c %d .)" ] || { rm "$other"; other=$(mktemp -p /var/tmp); }
echo picture | tee photo > "$other"
cp photo inbox/copied
curl -so inbox/downloaded "file://$PWD/photo"
mv "$other" 'inbox/from another file system'
for name in .synced.Xa3b9Z browsed.crdownload fetched.part saved.TMP edited~; do cp photo "inbox/$name"; done
mv inbox/.synced.Xa3b9Z inbox/synced
mv photo inbox/moved`;

Deno.test("the watcher publishes each file once, under its final name", async () => {
  using directory = temporaryDirectory();
  const cwd = directory.path;
  const [watch, work] = parseExamples(`${EXAMPLE}/README.md`).map(({ code }) => code.replaceAll("~/", "./"));
  Deno.copyFileSync(new URL(`../../../${EXAMPLE}/watch.sh`, import.meta.url), `${cwd}/watch.sh`);
  await shell("mkdir -p inbox bus/events; touch inbox/earlier inbox/.hidden inbox/unfinished.part", { cwd });
  await using watcher = new Background(`export -f ollie\n${watch}`, cwd);
  assert.deepEqual(await watcher.stderr.take(2), ["Setting up watches.", "Watches established."]);
  const added = await shell(ADD_FILES, { cwd });
  assert.equal(added.code, 0, added.stderr);

  await using worker = new Background(work, cwd);
  for (const name of ["earlier", "copied", "downloaded", "from another file system", "synced", "moved"]) {
    assert.equal(await worker.stdout.next(), `resizing inbox/${name}`);
  }
});

/** The recipe of docs/guides/migrating.md that publishes the names of a folder's files. */
import assert from "node:assert/strict";
import { Running, shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { Background, parseExamples } from "../../support/page.ts";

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

Deno.test("the watched folder of the guide publishes each file once, under its final name", async () => {
  using directory = temporaryDirectory();
  const cwd = directory.path;
  const { code } = parseExamples("docs/guides/migrating.md").find(({ code }) => code.includes("mkdir -p inbox")) ??
    assert.fail("the guide watches no folder");
  await shell("mkdir -p inbox bus/events; touch inbox/earlier inbox/.hidden inbox/unfinished.part", { cwd });
  await using watcher = new Background(code.replaceAll("~/", "./"), cwd);
  assert.deepEqual(await watcher.stderr.take(2), ["Setting up watches.", "Watches established."]);
  const added = await shell(ADD_FILES, { cwd });
  assert.equal(added.code, 0, added.stderr);

  await using subscriber = await Running.sub("-m", "-f", "text", `${cwd}/bus`);
  for (const name of ["earlier", "copied", "downloaded", "from another file system", "synced", "moved"]) {
    assert.equal(await subscriber.stdout.next(), `file.new inbox/${name}`);
  }
});

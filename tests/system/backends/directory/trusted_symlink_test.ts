/** Links on the way to a file. Each test starts a program, since Deno's permissions change how it reads a path. */
import assert from "node:assert/strict";
import { temporaryDirectory } from "../../../support/temporary.ts";

const PROGRAM = `
  import { resolveTrustedSymlink } from "${import.meta.resolve("../../../../lib/platform/files/trust.ts")}";
  try {
    console.log(Deno.readTextFileSync(resolveTrustedSymlink(Deno.args[0])));
  } catch (error) {
    console.log(error.message);
  }`;

/** Another user owns all files in `shared/`. */
const FILES = `
  umask 022
  mkdir -p own private shared/theirs/inner
  printf content > private/file
  ln -s ../private shared/planted
  ln -s ../../private/file shared/theirs/planted
  ln -s theirs/inner shared/inner
  chown -hR 65534 shared
  chmod 777 shared
  cd own
  ln -s ../private/file file
  ln -s ../private private
  ln -s ../shared/planted directory
  ln -s ../shared/planted/file through
  ln -s ../shared/theirs/planted chain
  ln -s loop loop`;

/** Returns the content of a file, or the error, for a program with a working directory and permissions. */
async function read(path: string, from = ".", permission = "--allow-read"): Promise<string> {
  using directory = temporaryDirectory();
  assert((await new Deno.Command("sh", { args: ["-ec", FILES], cwd: directory.path }).output()).success);
  const program = `${directory.path}/program.js`;
  Deno.writeTextFileSync(program, PROGRAM);
  const args = ["run", "--no-prompt", permission, program, path];
  const { stdout } = await new Deno.Command(Deno.execPath(), { args, cwd: `${directory.path}/${from}` }).output();
  return new TextDecoder().decode(stdout).trim();
}

for (
  const [where, path, from] of [
    ["as the target of a link to a file", "own/chain"],
    ["as the target of a link to a directory", "own/directory/file"],
    ["within the target of a link", "own/through"],
    ["in a planted directory", "shared/theirs/planted"],
    ["in a planted working directory", "planted", "shared/theirs"],
    ["after a missing directory and ..", "shared/none/../planted/file"],
    ["after another link and ..", "shared/inner/../planted/file"],
  ]
) {
  Deno.test(`a program refuses a planted link ${where}`, async () => {
    assert.match(await read(path, from), /(planted|inner) is a symbolic link that another user may have created/);
  });
}

Deno.test("a program with few permissions follows its user's links and ..", async () => {
  for (const path of ["file", "private/file", "../private/file"]) {
    assert.equal(await read(path, "own", "--allow-read=.,../private"), "content");
  }
});

Deno.test("a program reports a link that leads to itself", async () => {
  assert.match(await read("own/loop"), /too many levels of symbolic links/);
});

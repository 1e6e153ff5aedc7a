/** The command that `deno install --global` makes of cli.ts, which gets none of the flags in deno.json. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { quoteShellWord } from "../../../lib/platform/encoding/printable.ts";
import { end, Running, shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const CLI = quoteShellWord(fileURLToPath(new URL("../../../cli.ts", import.meta.url)));

Deno.test("after a plain deno install, a server names the command that installs a working one", async () => {
  using directory = temporaryDirectory();
  const cwd = directory.path;
  const env = { DENO_INSTALL_ROOT: cwd, PATH: `${cwd}/bin:${dirname(Deno.execPath())}:${Deno.env.get("PATH")}` };
  const type = (script: string) => shell(`set -e; unset -f ollie; ${script}`, { cwd, env });
  async function succeed(script: string): Promise<string> {
    const { code, stdout, stderr } = await type(script);
    assert.equal(code, 0, stderr);
    return stdout;
  }

  await succeed(`deno install --global --no-check --allow-all --name ollie ${CLI}`);
  assert.equal(await succeed("ollie pub -d red ./bus color; ollie sub ./bus"), "red");

  const remedies = new Set<string>();
  for (const command of ["hub --listen 0 ./new", "serve9p --listen tcp:0 ./new", "work -g all ./new -- cat"]) {
    const { code, stderr } = await type(`ollie ${command}`);
    assert.equal(code, 1, stderr);
    remedies.add(/: (deno install .*)\n$/.exec(stderr)?.[1] ?? assert.fail(stderr));
  }
  assert.equal(remedies.size, 1);
  assert.deepEqual(readdirSync(cwd).sort(), ["bin", "bus"]);
  await succeed([...remedies][0]);

  await using hub = new Running(["env", `PATH=${env.PATH}`, "ollie", "hub", "--listen", "0", `${cwd}/bus`]);
  await succeed(`ollie pub -d green ${await hub.listening()} color`);
  await succeed("ollie work -g copy -e color --drain ./bus -- sh -c 'cat >> copied'");
  assert.equal(Deno.readTextFileSync(`${cwd}/copied`), "redgreen");
  await end(hub);
});

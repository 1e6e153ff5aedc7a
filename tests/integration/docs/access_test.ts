/** The examples of docs/access.md that need more checks than `pages_test.ts` has. */
import assert from "node:assert/strict";
import { shell } from "../../support/ollie.ts";
import { parseExamples, runsHere } from "../../support/page.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("the commands of docs/access.md create, list and revoke tokens", async () => {
  using directory = temporaryDirectory();
  const commands = parseExamples("docs/access.md").filter(runsHere).map(({ code }) => code)
    .filter((code) => code.includes("ollie token ")).join("");
  const { code, stdout, stderr } = await shell(`set -e\n${commands}`, { cwd: directory.path });
  assert.deepEqual([code, stderr], [0, ""]);
  assert.match(Deno.readTextFileSync(`${directory.path}/ann.token`), /^[\w-]{32}\n$/);
  assert.match(stdout, /^\S+\tann\tall\tnever\n\S+\tlamp\tpub=light\.> sub=switch\.>\t\S+\n$/);
  assert.match(Deno.readTextFileSync(`${directory.path}/tokens`), /^#.*\nsha256:\S+ ann all\n$/);
});

/** Changes of a token file that run at the same time. */
import assert from "node:assert/strict";
import { addToken } from "../../../lib/servers/auth/token_file.ts";
import { Tokens } from "../../../lib/servers/auth/tokens.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("additions that all find no file take turns", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  const names = ["ann", "bob", "cy"];
  const added = await Promise.all(names.map((name) => addToken(file, name, ["all"])));
  const tokens = await Tokens.parse(Deno.readTextFileSync(file));
  assert.deepEqual(await Array.fromAsync(added, async (token) => (await tokens.authenticate(token))?.name), names);
});

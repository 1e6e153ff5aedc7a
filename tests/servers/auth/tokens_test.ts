/** The lines of a token file: each counts by itself. */
import assert from "node:assert/strict";
import { revokeTokens } from "../../../lib/servers/auth/token_file.ts";
import { Tokens } from "../../../lib/servers/hub/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("a token file refuses an unexpanded variable as a token or a secret", async () => {
  for (const variable of ["$TOKEN", "${TOKEN}", "$my_token2", "${TOKEN:-x}"]) {
    for (const line of [`${variable} ann all`, `s3cret ann pub=a secret=${variable}`]) {
      await assert.rejects(Tokens.parse(line), { name: "TokensError", message: /^line 1: .*unexpanded variable/ });
    }
  }
  assert.equal((await Tokens.parse("pa$$word ann all\n$2b$x bob pub=a secret=%24KEY")).size, 2);
});

Deno.test("a token file refuses a list of filters, also after an id", async () => {
  for (const list of ["a,b", "chat:a,chat:b"]) await assert.rejects(Tokens.parse(`s3cret ann sub=${list}`), /comma/);
});

Deno.test("revoking a user leaves no line that could bring a token back, in a file with errors", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  Deno.writeTextFileSync(file, "a ann all\nb bob\na again all\nc cat all\nd ann al\n");
  await revokeTokens(file, "ann");
  assert.equal(Deno.readTextFileSync(file), "b bob\nc cat all\n");
});

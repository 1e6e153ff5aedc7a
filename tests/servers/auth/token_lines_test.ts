/** Quotes in a token file, and another file in its place. */
import assert from "node:assert/strict";
import { parseTokenFile, Tokens } from "../../../lib/servers/auth/tokens.ts";

Deno.test("a value in quotes is an error of its line", async () => {
  for (
    const line of [
      "'t0ken' ann all",
      't0ken "ann" all',
      "t0ken ann sub='order.new'",
      "t0ken ann sub='order'.>",
      't0ken ann pub=user:"ann"',
      't0ken ann pub=a secret="s3cret"',
    ]
  ) await assert.rejects(Tokens.parse(line), { message: /^line 1: a value is in quotes/ }, line);
});

Deno.test("an apostrophe within a value stands for itself", async () => {
  const tokens = await Tokens.parse("t'0'ken o'brien pub=user:o'brien\nhook github pub=a secret='s3'cret");
  assert.equal((await tokens.authenticate("t'0'ken"))?.mayPublish("user:o'brien"), true);
});

Deno.test("the parser gives up on a file whose first thousand lines are no tokens, and on no other", () => {
  const log = "started\n".repeat(2000);
  assert.match(parseTokenFile(log).faults.at(-1)?.message ?? "", /^line 1000: no line so far is a token/);
  assert.equal(parseTokenFile(`t0ken ann all\n${log}s3cret bob all`).tokens.length, 2);
});

Deno.test("a line with the name before the token is an error that does not quote the token", async () => {
  await assert.rejects(Tokens.parse("bob 9f2c41d07be35a6c88d1e04f7a92b3c5 all"), {
    message: "line 1: the name looks like a token, and the token like a name; write the token first, or a longer one",
  });
  await Tokens.parse("9f2c41d07be35a6c88d1e04f7a92b3c5 3f2a9c1e-7b4d-4e8a-9c55-0d6f1b2a3c4d all");
});

Deno.test("a stray word beside the permission all is named in its error", async () => {
  await assert.rejects(Tokens.parse("t0ken ann all # laptop"), { message: /^line 1: "#" is not a permission/ });
});

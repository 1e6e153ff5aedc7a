/** The lines of a token file: each counts by itself. */
import assert from "node:assert/strict";
import { addToken, revokeTokens } from "../../../lib/servers/auth/token_file.ts";
import { hashToken } from "../../../lib/servers/auth/tokens.ts";
import { Tokens } from "../../../lib/servers/hub/mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("an invalid file of tokens is refused, with the line and the reason", async () => {
  for (
    const [text, reason] of [
      ["\n\n", "the file is empty; add a token with ollie token add, or write a comment, which begins with #"],
      [
        "a alice all\n\nb",
        "line 3: the name after the token is missing; write TOKEN NAME PERMISSION... [expires=TIME]",
      ],
      [
        "a pub=color",
        "line 1: the name after the token is missing; write TOKEN NAME PERMISSION... [expires=TIME]",
      ],
      ["a/b alice all", "line 1: a token has only letters, digits and -._~!#$%&'*+^`|"],
      ["é alice all", "line 1: a token has only letters, digits and -._~!#$%&'*+^`|"],
      ["a alice:b all", 'line 1: the name "alice:b" contains ":", "*" or ">"; use another name'],
      ["a * all", 'line 1: the name "*" contains ":", "*" or ">"; use another name'],
      ["a alice all\r\n# between\r\na bob all", "line 3: an earlier line has the same token; remove one"],
      [
        "a alice read=color",
        'line 1: "read=color" is not a permission; write pub=FILTER, sub=FILTER, schedule=FILTER, priority=N, work=GROUP or link',
      ],
      [
        "a alice color",
        'line 1: "color" is not a permission; write pub=FILTER, sub=FILTER, schedule=FILTER, priority=N, work=GROUP or link',
      ],
      [
        "a link sub=a",
        'line 1: "link" is a permission, and cannot be a name; write a token and another name before it',
      ],
      [
        "a alice pub=a sub=a secret=s",
        "line 1: a token with a secret may only publish; give it pub=FILTER (--pub), and no other permission",
      ],
      [
        "a alice pub=a secret=whsec_",
        "line 1: the secret has no key in base64 after whsec_; copy it from the sender again",
      ],
      ["a alice pub=a priority=-1", 'line 1: "-1" is not a valid priority limit; write an integer from 0 to 100'],
      ["a all sub=a", 'line 1: "all" is a permission, and cannot be a name; write a token and another name before it'],
      ["a alice all expires=soon", 'line 1: "soon" is not a time; write one such as 2099-12-24T18:00Z'],
      [
        "a alice all expires=2027-01-01 expires=2028-01-01",
        "line 1: there are two times at which the token expires; remove one",
      ],
      ["a alice pub=", 'line 1: the filter "" is empty: to match every event, use >'],
      [
        "a alice sub=a.>.b",
        'line 1: the filter "a.>.b" has > before its end: > stands last; to match any one segment, use *',
      ],
      [
        "a alice sub=a.b.c.d.e.f.g.h.i.j.k.*.*",
        'line 1: the filter "a.b.c.d.e.f.g.h.i.j.k.*.*" has 13 parts between dots and colons, but a filter with ' +
        "more than one * may have only 12: use one *, or end it earlier with >",
      ],
      ["a alice pub=a..b", 'line 1: the filter "a..b" has an empty segment: to match any one segment there, use *'],
    ]
  ) {
    await assert.rejects(Tokens.parse(text), { message: reason });
  }
});

Deno.test("a token file accepts no token that has expired or is in a comment, and no hash for its token", async () => {
  const [hashed, empty] = ["hashed", ""].map((token) => `sha256:${hashToken(token)}`);
  const tokens = await Tokens.parse(`
    ${hashed} ann all expires=2999-01-01
    ${empty} bob all
    expired cat all expires=2001-01-01
    #comment dan all
  `);
  assert.equal((await tokens.authenticate("hashed"))?.name, "ann");
  for (const token of [hashed, "", "expired", "#comment", "comment"]) {
    assert.equal(await tokens.authenticate(token), undefined, token);
  }
});

Deno.test("a topic or a group with the name link does not allow links", async () => {
  assert.equal((await (await Tokens.parse("a ann pub=link work=link")).authenticate("a"))?.mayLink, false);
});

Deno.test("a token file reports an invalid name of a group as the error of its line", async () => {
  await assert.rejects(Tokens.parse("a ann work=a/b"), { name: "TokensError", message: /^line 1: / });
});

Deno.test("a token file refuses an unexpanded variable as a token or a secret", async () => {
  for (
    const variable of ["$TOKEN", "${TOKEN}", "$my_token2", "${TOKEN:-x}", "prod-$TOKEN", "$token.v2", "a$1", "a$(b)"]
  ) {
    for (const line of [`${variable} ann all`, `s3cret ann pub=a secret=${variable}`]) {
      await assert.rejects(Tokens.parse(line), { name: "TokensError", message: /^line 1: .*unexpanded variable/ });
    }
  }
  for (const token of ["%TOKEN%", "prod-%token%-2", "prod-!TOKEN!", "prod-`token`"]) {
    await assert.rejects(Tokens.parse(`${token} ann all`), { message: /^line 1: .*unexpanded variable/ });
  }
});

Deno.test("a token file takes the hash of a token that looks like a variable, and other punctuation", async () => {
  const tokens = await Tokens.parse(`sha256:${hashToken("pa$$word")} ann all\n5%-a!$ bob pub=a secret=%24KEY%C3%A9!a!`);
  assert.equal((await tokens.authenticate("pa$$word"))?.name, "ann");
  assert.deepEqual((await tokens.authenticate("5%-a!$"))?.name, "bob");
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

Deno.test("revoking by an id removes one token of a user from the target of a symbolic link", async () => {
  using directory = temporaryDirectory();
  const [file, link] = [`${directory.path}/tokens`, `${directory.path}/link`];
  Deno.writeTextFileSync(file, "a ann all\nb ann all\n");
  Deno.symlinkSync(file, link);
  assert(await revokeTokens(link, hashToken("a").slice(0, 8)));
  assert.equal(Deno.readTextFileSync(file), "b ann all\n");
});

Deno.test("a new token file is private, and has only the hash of a token", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  const token = await addToken(file, "ann", ["pub=a", "secret=s"]);
  const text = Deno.readTextFileSync(file);
  assert.deepEqual([text.includes(token), (Deno.statSync(file).mode ?? 0) & 0o777], [false, 0o600]);
  assert.deepEqual((await (await Tokens.parse(text)).authenticate(token))?.secrets, ["s"]);
});

Deno.test("a changed token file keeps its readers, and loses the permissions that it does not need", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  Deno.writeTextFileSync(file, "a ann all\n");
  Deno.chmodSync(file, 0o745);
  await addToken(file, "bob", ["all"]);
  assert.equal((Deno.statSync(file).mode ?? 0) & 0o777, 0o644);
});

Deno.test("a token is not added if that would grant more, expose a secret, or damage a file", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  for (
    const [text, name, words, message] of [
      ["a ann all\n", "bob sub=>", ["pub=a"], /is not one word/],
      ["a ann all\n", "bob", ["pub=a\nb eve all"], /is not one word/],
      ["a ann all\n", "bob", ["everything"], /is not a permission/],
      ["a ann all\n", "bob", ["pub=a", "secret=s"], /all users can read the file/],
      ["some other file\n", "bob", ["all"], /beside an error in line 1/],
    ] as const
  ) {
    Deno.writeTextFileSync(file, text);
    Deno.chmodSync(file, 0o644);
    await assert.rejects(addToken(file, name, words), message);
    assert.equal(Deno.readTextFileSync(file), text);
  }
});

Deno.test("a token file stays unchanged if another user may have redirected its path while it was opened", async () => {
  using directory = temporaryDirectory();
  const [named, moved] = [`${directory.path}/named`, `${directory.path}/moved`];
  Deno.mkdirSync(named, { mode: 0o700 });
  Deno.writeTextFileSync(`${named}/tokens`, "a ann all\n", { mode: 0o600 });
  const revoking = revokeTokens(`${named}/tokens`, "ann");
  Deno.renameSync(named, moved);
  Deno.symlinkSync(moved, named);
  Deno.chmodSync(directory.path, 0o777);
  await assert.rejects(revoking, /a symbolic link that another user may have created/);
  assert.equal(Deno.readTextFileSync(`${moved}/tokens`), "a ann all\n");
});

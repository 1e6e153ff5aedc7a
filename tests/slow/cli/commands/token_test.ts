/** `ollie token` changes the file that `ollie hub --tokens` reads. */
import assert from "node:assert/strict";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { ollie, succeed } from "../../../support/ollie.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("an added token opens a hub with its permissions until it is revoked", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  const add = async (...args: string[]) => {
    const { code, stdout, stderr } = await callOllie(["token", "add", file, ...args]);
    assert.deepEqual([code, stderr], [0, ""]);
    assert.match(stdout, /^[\w-]{32}\n$/);
    return stdout.trim();
  };
  const alice = await add("alice", "--all");
  const lamp = await add("lamp", "--topics", "light.>", "--pub", "alarm", "--groups", "resize", "--expires", "90d");
  assert.equal(Deno.statSync(file).mode! & 0o777, 0o600);
  const text = Deno.readTextFileSync(file);
  assert(!text.includes(alice) && !text.includes(lamp));

  await using hub = await HubProcess.start("--tokens", file);
  const connect = (token: string) => RawWebSocket.connect(hub.port, { protocols: [`ollie.token.${token}`] });
  using first = await connect(alice);
  await first.subscribe(">");
  using second = await connect(lamp);
  await second.subscribe("light.north");
  await second.say({ type: "alarm", payload: 1, ref: 1 }, { type: "shape", payload: 1, ref: 2 });
  const answers = await second.take(2);
  assert.deepEqual(answers.map(({ type }) => type).sort(), ["__error", "__published"]);

  const { stdout } = await callOllie(["token", "list", file]);
  const rows = stdout.trim().split("\n").map((line) => line.split("\t"));
  assert.deepEqual(rows.map(([, name, may]) => [name, may]), [
    ["alice", "all"],
    ["lamp", "pub=light.> pub=alarm sub=light.> work=resize"],
  ]);
  assert.equal(rows[0][3], "never");
  const days = (Date.parse(rows[1][3]) - Date.now()) / 86_400_000;
  assert(days > 89 && days <= 90, rows[1][3]);

  assert.equal((await callOllie(["token", "revoke", file, "lamp"])).code, 0);
  assert.equal((await second.ending())?.code, 4401);
  // A hub also accepts the file after its last token was removed.
  assert.equal((await callOllie(["token", "revoke", file, rows[0][0]])).code, 0);
  assert.equal((await first.ending())?.code, 4401);
  assert.equal((await callOllie(["token", "list", file])).stdout, "");
  assert.equal((await callOllie(["token", "revoke", file, "alice"])).code, 1);
});

Deno.test("ollie token keeps plain tokens, comments and the mode of a file, but no write permission of others", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  Deno.writeTextFileSync(file, "# by hand\nplain alice all\n\nother bob all");
  Deno.chmodSync(file, 0o646);
  await ollie(["token", "add", file, "carol", "--all"]);
  assert.match(
    Deno.readTextFileSync(file),
    /^# by hand\nplain alice all\n\nother bob all\nsha256:[0-9a-f]{64} carol all\n$/,
  );
  assert.equal(Deno.statSync(file).mode! & 0o777, 0o644);
  await ollie(["token", "revoke", file, "alice"]);
  assert.match(Deno.readTextFileSync(file), /^# by hand\n\nother bob all\nsha256:[0-9a-f]{64} carol all\n$/);
  assert.deepEqual(Array.from(Deno.readDirSync(directory.path), ({ name }) => name), ["tokens"]);
});

Deno.test("a file has all tokens that several processes add at once", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  const names = [..."abcdefghijklmnopqrst"];
  await Promise.all(names.map((name) => succeed("token", "add", file, name, "--all")));
  const { stdout } = await ollie(["token", "list", file]);
  assert.deepEqual(stdout.trim().split("\n").map((line) => line.split("\t")[1]).sort(), names);
});

Deno.test("ollie token reports a wrong command line, and changes nothing", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  for (
    const [args, code, message] of [
      [[], 2, "name an action: add FILE NAME, list FILE or revoke FILE NAME"],
      [["ad"], 2, 'ACTION must be add, list or revoke, not "ad"; did you mean add?'],
      [["add"], 2, "name the file: add FILE"],
      [["add", file], 2, "name the token's user: add FILE NAME"],
      [["list", file, "alice"], 2, 'unexpected argument "alice"'],
      [["revoke", file, "alice", "--link"], 2, "the options for permissions go with add, not revoke"],
      [["add", file, "alice", "--all", "--expires", "2020-01-01"], 2, "--expires takes a time in the future"],
      [["add", file, "alice", "--topics", "a..b"], 1, 'the filter "a..b" has an empty segment'],
      [["add", file, "a:b", "--all"], 1, 'the name "a:b" contains ":", "*" or ">"; use another name'],
      [["add", file, "ann sub=>", "--topics", "color"], 1, '"ann sub=>" is not one word; write it without spaces'],
      [["add", file, "ann", "--topics", "color\nplain bob"], 1, '"pub=color\\nplain bob" is not one word'],
      [["add", file, "", "--link"], 1, '"" is not one word'],
      [["list", file], 1, "no such file or directory"],
      [["revoke", file, "ann"], 1, "no such file or directory"],
    ] as const
  ) {
    const result = await callOllie(["token", ...args]);
    assert.equal(result.code, code, result.stderr);
    assert(result.stderr.includes(message), result.stderr);
  }
  assert.deepEqual([...Deno.readDirSync(directory.path)], []);
});

Deno.test("a secret from a file signs webhooks, and is neither listed nor written where all users can read it", async () => {
  using directory = temporaryDirectory();
  const [file, secretFile] = [`${directory.path}/tokens`, `${directory.path}/secret`];
  Deno.writeTextFileSync(secretFile, "It's a Secret to Everybody\n");
  const add = () => callOllie(["token", "add", file, "github", "--pub", "push", "--secret-file", secretFile]);
  const token = (await add()).stdout.trim();
  assert.match((await callOllie(["token", "list", file])).stdout, /^\w{8}\tgithub\tpub=push \(signed\)\tnever\n$/);

  await using hub = await HubProcess.start("--tokens", file);
  const headers = { "x-hub-signature-256": "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17" };
  for (const [body, status] of [["Hello, World!", 200], ["Hello!", 401]] as const) {
    const response = await fetch(`http://127.0.0.1:${hub.port}/pub/push?token=${token}`, {
      method: "POST",
      headers,
      body,
    });
    assert.equal(response.status, status, await response.text());
  }

  Deno.chmodSync(file, 0o644);
  assert.match((await add()).stderr, /cannot add a secret: all users can read the file; run chmod o-r /);
});

Deno.test("ollie token add refuses a secret with an unexpanded variable", async () => {
  using directory = temporaryDirectory();
  const [file, secretFile] = [`${directory.path}/tokens`, `${directory.path}/secret`];
  Deno.writeTextFileSync(secretFile, "prod-$SECRET\n");
  const { code, stderr } = await callOllie(["token", "add", file, "ci", "--pub", "push", "--secret-file", secretFile]);
  assert.equal(code, 1);
  assert.match(stderr, /it has an unexpanded variable/);
});

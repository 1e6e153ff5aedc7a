/** Input that is not UTF-8 keeps its bytes, or is refused. */
import assert from "node:assert/strict";
import { IS_COMPILED, ollie, shell, succeed } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const REFUSED = {
  "a payload": "ollie pub -d $text ./bus",
  "a topic": "ollie pub -d x ./bus $text",
  "a header": "ollie pub -d x --header name=$text ./bus",
  "a key": "ollie pub -d x --key $text ./bus",
  "a path": "ollie pub -d x ./$text",
  "a request": "ollie request --timeout 1 -d $text ./bus topic",
  "the command of a worker": "ollie work -g g --drain ./bus -- echo $text",
  "a variable": "OLLIE_BUS=./$text ollie pub -d x",
};

const REFUSAL = /argument \d: it is not UTF-8.*standard input|\$OLLIE_BUS: it is not UTF-8/;

for (const [name, command] of Object.entries(REFUSED)) {
  Deno.test(`${name} that is not UTF-8 is refused`, async () => {
    using directory = temporaryDirectory();
    const { code, stderr } = await shell(`ulimit -c 0; text=$'caf\\xe9'; ${command}`, { cwd: directory.path });
    // The runtime of the executable aborts on such an argument, before Ollie starts.
    const aborts = IS_COMPILED && name !== "a variable";
    assert.match(stderr, aborts ? /panicked .*\n.*caf\\xE9"/ : REFUSAL);
    assert.deepEqual({ code, files: [...Deno.readDirSync(directory.path)] }, { code: aborts ? 134 : 2, files: [] });
  });
}

Deno.test("standard input keeps bytes that are not UTF-8, and U+FFFD", async () => {
  const stdin = Uint8Array.of(0xe9, 0xef, 0xbf, 0xbd);
  for (const options of [[], ["--lines"]]) {
    using directory = temporaryDirectory();
    await ollie(["pub", ...options, directory.path], { stdin });
    const { payload_base64 } = JSON.parse(await succeed("events", "-f", "json", directory.path));
    assert.deepEqual(Uint8Array.fromBase64(payload_base64), stdin);
  }
});

Deno.test("a line of JSON can have U+FFFD in its topic, headers and payload", async () => {
  using directory = temporaryDirectory();
  const event = { topic: "\ufffd", headers: { name: "\ufffd" }, payload: "\ufffd" };
  await ollie(["pub", "--json", directory.path], { stdin: JSON.stringify(event) });
  const { topic, headers, payload } = JSON.parse(await succeed("events", "-f", "json", directory.path));
  assert.deepEqual({ topic, headers, payload }, event);
});

Deno.test("a template prints the text of an imported payload, whose bytes stay", async () => {
  using directory = temporaryDirectory();
  const script = String.raw`
    type='content-type=text/plain; charset=latin1'
    printf '\xef\xbb\xbf[1]' | ollie pub ./a t
    printf 'T\xfcr' | ollie pub --header "$type" ./a t
    ollie pub -d Tür --header "$type" ./a t
    ollie events -f json ./a | ollie pub --json ./b
    ollie events -f '<{payload}>' ./b
    ollie events -f raw ./b | od -An -tx1`;
  const { stdout } = await shell(script, { cwd: directory.path });
  assert.equal(stdout.replace(/\s+/g, " "), "<[1]> <Tür> <Tür> ef bb bf 5b 31 5d 54 fc 72 54 c3 bc 72 ");
});

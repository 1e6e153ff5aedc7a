/** `ollie request`, with a shell script that answers. */
import assert from "node:assert/strict";
import { DirectoryBus, MemoryBus } from "../../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { reply } from "../../../../mod.ts";
import { ollie, OLLIE_IN_SHELL, Running } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** Answers two requests: with the text in capital letters, or with an error if the request is empty. */
const SCRIPT = `
  ollie() { ${OLLIE_IN_SHELL} "$@"; }
  ollie sub -v -n -c 2 -W 5m -e upper -f '{headers.reply-to} {payload}' "$1" |
  while read -r to text; do
    if [ -n "$text" ]; then ollie pub -d "\${text^^}" "$1" "$to"
    else ollie pub -d '' --header 'reply-error=there is no text' "$1" "$to"
    fi
  done`;

Deno.test("a shell script answers requests with ollie sub and ollie pub", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  await ollie(["pub", "-d", "", path]);
  await using worker = new Running(["bash", "-c", SCRIPT, "-", path]);
  assert.match(await worker.stderr.next() ?? "", /subscribed/);
  const { code, stdout, stderr } = await ollie(["request", path, "upper"], { stdin: "red and blue" });
  assert.deepEqual([code, stdout, stderr], [0, "RED AND BLUE", ""]);
  const failed = await ollie(["request", "-d", "", path, "upper"]);
  assert.deepEqual(
    [failed.code, failed.stdout, failed.stderr],
    [1, "", 'ollie request: the request "upper" failed: there is no text\n'],
  );
});

Deno.test("ollie request prints the answer to the byte, and sends its headers", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await using requests = bus.subscribe("reverse");
  await requests.ready;
  const payload = Uint8Array.from({ length: 256 }, (_, i) => i);
  const asking = ollie(["request", "--header", "a=b", directory.path, "reverse"], { stdin: payload });
  const { value } = await requests.next();
  assert.equal(value?.headers?.a, "b");
  assert(value !== undefined && await reply(bus, value, value.payload.toReversed()));
  assert.deepEqual((await asking).bytes, payload.toReversed());
});

Deno.test("ollie request exits with status 124 when no answer arrives in time", async () => {
  using directory = temporaryDirectory();
  const { code, stderr } = await ollie(["request", "-W", "1ms", "-d", "", directory.path, "upper"]);
  assert.equal(code, 124);
  assert.match(stderr, /^ollie request: no answer to the request "upper" within 1 ms; does a worker handle/);
});

Deno.test("ollie request refuses a command line without a topic", async () => {
  const { code, stderr } = await ollie(["request", "/tmp/a"]);
  assert.equal(code, 2);
  assert.match(stderr, /name the bus and the topic: BUS TOPIC/);
});

Deno.test("ollie request gets its answer with a token that may only publish", async () => {
  await using bus = new MemoryBus();
  await using requests = bus.subscribe("double");
  await using hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("t0ken ann pub=double") });
  requests.next().then(({ value }) => value && reply(bus, value, "42"));
  const { stdout, stderr } = await ollie(["request", "-d", "21", hub.url.replace("//", "//:t0ken@"), "double"]);
  assert.deepEqual([stdout, stderr], ["42", ""]);
});

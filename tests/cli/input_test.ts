/** Standard input as people save it, and beyond its limits. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { MAX_PAYLOAD_BYTES } from "../../lib/core/event/limits.ts";
import { readEvents } from "../backends/directory/bus_files.ts";
import { ollie, OLLIE_IN_SHELL, shell } from "../support/ollie.ts";
import { callOllie } from "../support/shared_process.ts";
import { temporaryDirectory } from "../support/temporary.ts";

const readPayloads = (bus: string) => readEvents(bus).map(({ payload }) => payload);
const toLine = (payload: number) => `{"topic":"a","payload":${payload}}`;

Deno.test("ollie pub -l drops the first byte order mark and the CR of each CRLF, and nothing else", async () => {
  using directory = temporaryDirectory();
  await callOllie(["pub", "-l", directory.path], { stdin: "\ufeffa\r\n\r\nb\rc\r\r\nd\r" });
  const names = Array.from(Deno.readDirSync(`${directory.path}/events`), ({ name }) => name).sort();
  const payloads = names.map((name) => Buffer.from(Deno.readFileSync(`${directory.path}/events/${name}`)).toString());
  assert.deepEqual(payloads, ["a", "", "b\rc\r", "d\r"]);
});

Deno.test("ollie pub --json skips blank lines, and counts them in an error", async () => {
  using directory = temporaryDirectory();
  const publish = (stdin: string) => callOllie(["pub", "--json", directory.path], { stdin });
  assert.equal((await publish(`\ufeff\r\n${toLine(1)}\r\n \t\n\n${toLine(2)}\n\n`)).code, 0);
  assert.match((await publish(`\n${toLine(3)}\n\n{\n`)).stderr, /line 4: .*; the lines before it were published\n$/);
  assert.match((await publish("\n\n{\n")).stderr, /line 3: .*; nothing was published\n$/);
  assert.deepEqual(readPayloads(directory.path), ["1", "2", "3"]);
});

Deno.test("ollie pub says what to change in UTF-16, an array or indented JSON", async () => {
  using directory = temporaryDirectory();
  const utf16 = (text: string) => Buffer.from(text, "utf16le");
  for (
    const [option, stdin, remedy] of [
      ["-l", utf16("\ufeffa\nb\n"), "iconv -f UTF-16 -t UTF-8"],
      ["-l", utf16("\ufeffa\nb\n").swap16(), "iconv -f UTF-16 -t UTF-8"],
      ["--json", utf16(`\ufeff${toLine(1)}\n`), "iconv -f UTF-16 -t UTF-8"],
      ["--json", utf16(`${toLine(1)}\n`), "one line of UTF-8"],
      ["--json", `[${toLine(1)}]\n`, "jq -c '.[]'"],
      ["--json", `[\n  ${toLine(1)}\n]\n`, "jq -c '.[]'"],
      ["--json", '{\n  "topic": "a",\n  "payload": 1\n}\n', "on one line of UTF-8, as jq -c does"],
    ] as const
  ) {
    const { code, stderr } = await callOllie(["pub", option, `${directory.path}/bus`], { stdin });
    assert(code === 1 && stderr.includes(remedy) && stderr.endsWith("nothing was published\n"), stderr);
  }
});

Deno.test("an input or a line without an end is refused", async () => {
  using directory = temporaryDirectory();
  for (
    const [args, reason] of [
      ["pub ./bus t", "standard input is longer than the limit of 10.0 MiB"],
      ["pub -l ./bus t", "line 1: the line is longer than the limit of 10.0 MiB"],
      ["pub --json ./bus", "line 1: the line is longer than the limit of 80.0 MiB"],
      ["request ./bus t", "standard input is longer than the limit of 10.0 MiB"],
    ]
  ) {
    // The marker is printed only if ollie reads 200 MB.
    const script = `{ head -c 200000000 /dev/zero 2>/dev/null && echo all >&2; } | ${OLLIE_IN_SHELL} ${args}`;
    const { code, stderr } = await shell(script, { cwd: directory.path });
    assert(code === 1 && stderr.includes(reason) && !stderr.includes("all\n"), stderr);
  }
});

Deno.test("ollie pub takes a payload over the limit only with --max-payload, in a directory", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  const publish = (bytes: number, ...args: string[]) => ollie(["pub", ...args], { stdin: "x".repeat(bytes) });
  assert.equal((await publish(MAX_PAYLOAD_BYTES, bus)).code, 0);
  assert.equal((await publish(MAX_PAYLOAD_BYTES + 1, bus)).code, 1);
  assert.equal((await publish(MAX_PAYLOAD_BYTES + 2, "--max-payload", "11M", bus)).code, 0);
  assert.deepEqual(readPayloads(bus).map(({ length }) => length), [MAX_PAYLOAD_BYTES, MAX_PAYLOAD_BYTES + 2]);
  for (const args of [[`sqlite:${bus}.db`], ["--key", "k", bus]]) {
    const { code, stderr } = await callOllie(["pub", "--max-payload", "11M", ...args]);
    assert(code === 2 && stderr.includes("--max-payload needs a directory"), stderr);
  }
});

Deno.test("ollie pub -l publishes the lines before one that is too long", async () => {
  using directory = temporaryDirectory();
  const { stderr } = await callOllie(["pub", "-l", "--max-payload", "3", directory.path], {
    stdin: "\ufeffabc\r\nabcd\nab\n",
  });
  assert.match(
    stderr,
    /line 2: the line is longer than the limit of 3 bytes; .*; the lines before it were published\n$/,
  );
  assert.deepEqual(readPayloads(directory.path), ["abc"]);
});

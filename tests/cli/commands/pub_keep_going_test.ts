import assert from "node:assert/strict";
import { readEvents } from "../../backends/directory/bus_files.ts";
import { ollie, startListening } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

function formatRow(payload: unknown, fields = {}): string {
  return JSON.stringify({ topic: "row", payload, ...fields });
}

function listReportedLines(stderr: string): number[] {
  return Array.from(stderr.matchAll(/^ollie pub: line (\d+): /gm), ([, number]) => Number(number));
}

for (const kind of ["a directory", "SQLite", "a hub"]) {
  Deno.test(`on ${kind}, pub --keep-going reports each bad line and publishes the others in order`, async () => {
    using directory = temporaryDirectory();
    const store = kind === "a directory" ? `${directory.path}/bus` : `sqlite:${directory.path}/bus.db`;
    const hub = kind === "a hub" ? await startListening("hub", ["-l", "0", store]) : undefined;
    await using _hub = hub?.running;
    const bus = hub?.address.replace("http", "ws") ?? store;
    const badLines = [
      "{",
      formatRow(0, { topic: "a..b c" }),
      formatRow(0, { cron: "never" }),
      formatRow(0, { headers: { "a b": "c" } }),
      formatRow(0, { key: "k".repeat(1001) }),
      formatRow("x".repeat(11 << 20)),
    ];
    const stdin = badLines.map((line, index) => `${line}\n\n${formatRow(index)}\n`).join("");
    const { code, stderr } = await ollie(["pub", "--json", "--keep-going", bus], { stdin });
    assert.equal(code, 1);
    assert.deepEqual(listReportedLines(stderr), [1, 4, 7, 10, 13, 16], stderr);
    assert.match(stderr, /cannot publish 6 of 12 lines; .*\n$/);
    assert.equal((await callOllie(["events", "-f", "{payload}", store])).stdout, "0\n1\n2\n3\n4\n5\n");
  });
}

Deno.test("pub --keep-going outlasts hundreds of lines that a hub refuses", async () => {
  const { running, address } = await startListening("hub", ["-l", "0"]);
  await using _hub = running;
  const stdin = Array.from({ length: 600 }, (_, index) => formatRow(index, index % 2 ? {} : { due: "1h" })).join("\n");
  const { stderr } = await ollie(["pub", "--json", "--keep-going", address.replace("http", "ws")], { stdin });
  assert.match(stderr, /cannot publish 300 of 600 lines; .*\n$/);
});

Deno.test("pub --lines --keep-going reports each line that is too long, wherever a read ends in it", async () => {
  using directory = temporaryDirectory();
  const lines = [
    "x".repeat(200_000),
    "a",
    "four",
    "",
    "y".repeat(70_000),
    "z".repeat(70_000),
    "abc",
    "x".repeat(70_000),
  ];
  for (const [newline, end] of [["\n", "\n"], ["\r\n", ""]]) {
    const bus = `${directory.path}/bus${newline.length}`;
    const stdin = lines.join(newline) + end;
    const { code, stderr } = await ollie(["pub", "-l", "--keep-going", "--max-payload", "3", bus], { stdin });
    assert.equal(code, 1);
    assert.deepEqual(listReportedLines(stderr), [1, 3, 5, 6, 8], stderr);
    assert.match(stderr, /cannot publish 5 of 8 lines; .*\n$/);
    assert.deepEqual(readEvents(bus).map(({ payload }) => payload), ["a", "", "abc"]);
  }
});

Deno.test("pub --json --keep-going reports a line that is too long, even if it starts with blanks", async () => {
  using directory = temporaryDirectory();
  const stdin = [formatRow(1), " ".repeat(81 << 20) + formatRow(2), formatRow(3)].join("\n");
  const { code, stderr } = await ollie(["pub", "--json", "--keep-going", directory.path], { stdin });
  assert.equal(code, 1);
  assert.match(stderr, /^ollie pub: line 2: the line is longer than the limit of 80.0 MiB; /);
  assert.deepEqual(readEvents(directory.path).map(({ payload }) => payload), ["1", "3"]);
});

Deno.test("pub --keep-going exits with status 0 if no line is bad", async () => {
  using directory = temporaryDirectory();
  const { code, stderr } = await callOllie(["pub", "--json", "--keep-going", directory.path], { stdin: formatRow(1) });
  assert.deepEqual([code, stderr], [0, ""]);
  assert.deepEqual(readEvents(directory.path), [{ topic: "row", payload: "1" }]);
});

Deno.test("pub --keep-going stops at a failure of the bus", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  Deno.writeTextFileSync(`${directory.path}/tmp`, "");
  const stdin = ["{", formatRow(1), formatRow(2)].join("\n") + "\n";
  const { code, stderr } = await callOllie(["pub", "--json", "--keep-going", directory.path], { stdin });
  assert.equal(code, 1);
  assert.deepEqual(listReportedLines(stderr), [1, 2], stderr);
  assert.match(stderr, /; nothing was published\n$/);
});

Deno.test("pub refuses --keep-going without --lines or --json", async () => {
  using directory = temporaryDirectory();
  const { code, stderr } = await callOllie(["pub", "--keep-going", "-d", "1", directory.path]);
  assert.equal(code, 2);
  assert.match(stderr, /--keep-going needs --lines or --json/);
});

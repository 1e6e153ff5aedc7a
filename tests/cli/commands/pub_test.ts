import assert from "node:assert/strict";
import { readEvents } from "../../backends/directory/bus_files.ts";
import { needsLinux } from "../../support/linux.ts";
import { AS_OTHERS, OLLIE, ollie, Running, shell } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("ollie pub publishes its standard input as one event and prints nothing", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/made/here`;
  assert.deepEqual(await ollie(["pub", bus, "color"], { stdin: "red\nblue" }), {
    code: 0,
    stdout: "",
    stderr: "",
    bytes: new Uint8Array(),
  });
  assert.deepEqual(readEvents(bus), [{ topic: "color", payload: "red\nblue" }]);
  assert.deepEqual([...Deno.readDirSync(`${bus}/tmp`)], []);
});

Deno.test("ollie pub uses the topic event by default", async () => {
  using directory = temporaryDirectory();
  await callOllie(["pub", directory.path], { stdin: "1" });
  assert.deepEqual(readEvents(directory.path), [{ topic: "event", payload: "1" }]);
});

Deno.test("--data publishes a text, --verbose prints the id", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  const { stdout, code } = await callOllie(["pub", "-v", "-d", "up", bus, "host.web1/eth0"]);
  assert.equal(code, 0);
  const [name] = Array.from(Deno.readDirSync(`${bus}/events`), ({ name }) => name);
  assert.equal(stdout, `${name}\n`);
  assert.match(name, /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d,\d{9}\+00:00_host\.web1%2Feth0$/);
  assert.deepEqual(readEvents(bus), [{ topic: "host.web1%2Feth0", payload: "up" }]);
  await callOllie(["pub", "--no-sync", "--data=", bus, "empty"]);
  assert.deepEqual(readEvents(bus).at(-1), { topic: "empty", payload: "" });
});

Deno.test("an event gets the trace that $TRACEPARENT names, unless --header names another", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  const [trace, other] = ["1", "2"].map((digit) => `00-${digit.repeat(32)}-${digit.repeat(16)}-01`);
  const headersAfter = async (TRACEPARENT: string, ...args: readonly string[]) => {
    await callOllie(["pub", "-d", "red", ...args, bus, "color"], { env: { TRACEPARENT } });
    return JSON.parse((await callOllie(["sub", "--last", "1", "-f", "json", bus])).stdout).headers;
  };
  assert.deepEqual(await headersAfter(trace), { traceparent: trace });
  assert.deepEqual(await headersAfter(trace, "--header", "a=b"), { traceparent: trace, a: "b" });
  assert.deepEqual(await headersAfter(trace, "--header", `Traceparent=${other}`), { traceparent: other });
  assert.equal(await headersAfter("not a trace"), undefined);
});

Deno.test("--lines publishes each line at once, also if the input does not end", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  await using pub = new Running([...OLLIE, "pub", "-lv", bus, "n"]);
  for (const line of ["one", "", "three words here"]) {
    await pub.write(`${line}\n`);
    const id = await pub.stdout.next();
    assert.equal(Deno.readTextFileSync(`${bus}/events/${id}`), line);
  }
  await pub.write("in two ");
  await pub.write("parts\nand the la");
  assert.equal(Deno.readTextFileSync(`${bus}/events/${await pub.stdout.next()}`), "in two parts");
  await pub.write("st");
  await pub.closeInput();
  assert.equal((await pub.status).code, 0);
  assert.deepEqual(readEvents(bus).map(({ payload }) => payload), [
    "one",
    "",
    "three words here",
    "in two parts",
    "and the last",
  ]);
});

Deno.test("--lines accepts lines of any length and any bytes", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  const long = "x".repeat(200_000);
  const input = new TextEncoder().encode(`a\r\n${long}\nb\n\n`);
  input[0] = 0xff;
  await callOllie(["pub", "-l", bus], { stdin: input });
  const { bytes } = await callOllie(["sub", "-0", "-c4", bus]);
  const expected = new TextEncoder().encode(`a\0${long}\0b\0\0`);
  expected[0] = 0xff;
  assert.deepEqual(bytes, expected);
});

Deno.test("an interrupted ollie pub exits with 130 and publishes no partial event", async () => {
  using directory = temporaryDirectory();
  await using pub = new Running([...OLLIE, "pub", "-lv", directory.path]);
  await pub.write("one\nhal");
  await pub.stdout.next();
  pub.signal("SIGINT");
  assert.equal((await pub.status).code, 130);
  assert.deepEqual(readEvents(directory.path).map(({ payload }) => payload), ["one"]);
});

Deno.test("ollie pub reports an input that it cannot read, and publishes nothing", async () => {
  using directory = temporaryDirectory();
  for (const options of ["", "-l"]) {
    const { code, stderr } = await shell(`ollie pub ${options} "$BUS" < /`, { env: { BUS: directory.path } });
    assert.deepEqual([code, stderr], [1, "ollie pub: cannot read standard input: is a directory\n"]);
  }
  assert.deepEqual([...Deno.readDirSync(directory.path)], []);
});

Deno.test(needsLinux("/proc", "ollie pub uses little memory for input that arrives in many small pieces"), async () => {
  using directory = temporaryDirectory();
  await using pub = new Running([...OLLIE, "pub", directory.path]);
  for (let i = 0; i < 3000; i++) await pub.write(`piece ${i}\n`);
  assert(pub.peakMemory < 200_000_000, `${pub.peakMemory} bytes`);
  await pub.closeInput();
  assert.equal((await pub.status).code, 0);
});

Deno.test(
  needsLinux("/dev/full", "if ollie pub cannot print the id of an event, it reports that the event is published"),
  async () => {
    using directory = temporaryDirectory();
    const env = { BUS: directory.path };
    const full = await shell(`ollie pub -v -d x "$BUS" > /dev/full`, { env });
    assert.equal(full.code, 1);
    assert.match(
      full.stderr,
      /^ollie pub: published \S+_event, but cannot write to standard output: no space left on device\n$/,
    );
    const closed = await shell(`seq 100 | ollie pub -v -l "$BUS" | head -0; exit "\${PIPESTATUS[1]}"`, { env });
    assert.deepEqual([closed.code, closed.stderr], [0, ""]);
    assert.equal(readEvents(directory.path).length, 101);
  },
);

Deno.test("ollie pub reports a broken symbolic link", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  Deno.symlinkSync(`${directory.path}/nowhere`, bus);
  const { code, stderr } = await callOllie(["pub", "-d", "x", bus]);
  assert.equal(code, 1);
  assert.match(
    stderr,
    /^ollie pub: cannot publish to .*: .*\/events is not a directory, or its path contains a broken symbolic link\n$/,
  );
  Deno.removeSync(bus);
  Deno.mkdirSync(bus);
  Deno.symlinkSync(`${directory.path}/nowhere`, `${bus}/tmp`);
  assert.match(
    (await callOllie(["pub", "-d", "x", bus])).stderr,
    /\/tmp is a symbolic link, which is not followed; link the bus's/,
  );
});

Deno.test("ollie pub fails before it publishes an event that it cannot sync", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  await callOllie(["pub", "-d", "1", bus]);
  // The directory may be written to, but not opened to be synced.
  Deno.chmodSync(`${bus}/events`, 0o311);
  const { code, stderr } = await ollie(["pub", "-d", "2", bus], { under: AS_OTHERS });
  Deno.chmodSync(`${bus}/events`, 0o755);
  const reason = "this user may not read events/, and so cannot sync it; " +
    "see ollie doctor, or use --no-sync if the user may only write there";
  assert.deepEqual([code, stderr], [1, `ollie pub: cannot publish to ${bus}: ${reason}\n`]);
  assert.equal(readEvents(bus).length, 1);
});

Deno.test("--header adds headers, and --key publishes once", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  const args = ["pub", "-v", "--header", "Content-Type=text/plain; charset=utf-8", "--header=a=b=c", "--key", "1", bus];
  const ids = await Promise.all(["red", "blue", "green"].map((text) => ollie([...args, "-d", text])));
  const notice = `ollie pub: not published again: ${ids[0].stdout.trim()} has the same topic and key\n`;
  assert.deepEqual(ids.map(({ code, stderr }) => [code, stderr]).sort(), [[0, ""], [0, notice], [0, notice]]);
  assert.equal(new Set(ids.map(({ stdout }) => stdout)).size, 1);
  assert.equal(readEvents(bus).length, 1);
  const { headers } = JSON.parse((await callOllie(["sub", "-f", "json", bus])).stdout);
  assert.deepEqual(headers, { "content-type": "text/plain; charset=utf-8", a: "b=c" });
});

Deno.test("ollie pub --json names the first duplicate and counts all, or names each with --verbose", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  const toLines = (...keys: string[]) => keys.map((key) => `{"topic":"row","payload":1,"key":"${key}"}\n`).join("");
  const ids = (await callOllie(["pub", "--json", "-v", bus], { stdin: toLines("a", "b") })).stdout.split("\n");
  const notice = (line: number, id: string) =>
    `ollie pub: line ${line}: not published again: ${id} has the same topic and key, or time and id\n`;
  const plain = await callOllie(["pub", "--json", bus], { stdin: toLines("c", "a", "b") });
  const total = "ollie pub: not published again: 2 lines in all; --verbose names each\n";
  assert.deepEqual([plain.code, plain.stderr], [0, notice(2, ids[0]) + total]);
  const verbose = await callOllie(["pub", "--json", "-v", bus], { stdin: toLines("d", "a", "b") });
  assert.deepEqual([verbose.code, verbose.stderr], [0, notice(2, ids[0]) + notice(3, ids[1])]);
  assert.equal(readEvents(bus).length, 4);
});

Deno.test("ollie pub --json -v answers each line with a line", async () => {
  using directory = temporaryDirectory();
  const row = '{"topic":"row","payload":1,"key":"a"}';
  const stdin = ["", row, '{"topic":"a\\tb","payload":1}', "", row, "", ""].join("\n");
  const { stdout } = await callOllie(["pub", "--json", "-v", "--keep-going", directory.path], { stdin });
  assert.match(stdout, /^\n(\S+)\n\trefused\t[^\t\n]*topic[^\t\n]*\n\n\1\tduplicate\n\n$/);
});

Deno.test("ollie pub refuses contradictory options", async () => {
  for (
    const [args, reason] of [
      [["--header", "a"], '--header takes NAME=VALUE, not "a"'],
      [["--header", "=a"], '--header takes NAME=VALUE, not "=a"'],
      [["--key="], "--key is empty; pass a text that identifies the event, such as an order number"],
      [["-l", "--key", "1"], "--key identifies one event, but --lines and --json publish one for each line"],
      [["--json", "--key", "1"], "--key identifies one event, but --lines and --json publish one for each line"],
      [
        ["--json", "-l"],
        "--lines and --json do not go together: --lines reads each line as a payload, --json as a whole event",
      ],
      [["--json", "-d", "1"], "--data and --json do not go together: --json reads standard input"],
      [["--json", "--header", "a=b"], '--header does not go with --json: each line has its "headers"'],
      [["--json", "/nowhere", "n"], 'a TOPIC does not go with --json: each line has its "topic"'],
    ] as const
  ) {
    const { code, stderr } = await callOllie(["pub", ...args], { stdin: "" });
    assert.deepEqual([code, stderr], [2, `ollie pub: ${reason} (ollie pub --help explains)\n`]);
  }
});

/** The command line as a whole: help, versions, mistakes. */
import assert from "node:assert/strict";
import { findComments } from "../../support/comments.ts";
import { ollie, shell, subcommandNames } from "../../support/ollie.ts";
import { callOllie } from "../../support/shared_process.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

const { version } = JSON.parse(Deno.readTextFileSync(new URL("../../../deno.json", import.meta.url)));

Deno.test("ollie --help lists the subcommands", async () => {
  for (const args of [["--help"], ["-h"], ["help"]]) {
    const { code, stdout, stderr } = await callOllie(args);
    assert.deepEqual([code, stderr], [0, ""]);
    for (const word of ["Usage: ollie SUBCOMMAND", "pub", "sub", "--version"]) assert(stdout.includes(word), word);
  }
});

Deno.test("ollie without arguments prints the same list on standard error and exits with status 2", async () => {
  const { code, stdout, stderr } = await ollie([]);
  assert.deepEqual([code, stdout], [2, ""]);
  assert(stderr.includes("Usage: ollie SUBCOMMAND"));
});

Deno.test("the help of every subcommand has examples, explains each option, and has colours only in a terminal", async () => {
  const subcommands = await subcommandNames();
  assert(subcommands.length >= 7);
  for (const args of [["--help"], ...subcommands.map((name) => [name, "--help"])]) {
    const { code, stdout, stderr } = await callOllie(args);
    assert.deepEqual([code, stderr], [0, ""]);
    assert(stdout.startsWith(`Usage: ollie ${args[0] === "--help" ? "SUBCOMMAND" : args[0]} `));
    const [examples] = /^Examples:\n.*?\n\n/ms.exec(stdout) ?? assert.fail(`${args[0]} has no examples`);
    assert.deepEqual(examples.split("\n").flatMap(findComments), []);
    const lines = stdout.trimEnd().split("\n");
    const options = stdout.match(/^ {2}(-\w,| {3}) --\S+( \S+)?/gm) ?? [];
    assert.equal(options.length === 0, args[0] === "--help");
    // Each option has its names, then at least two words.
    const explained = stdout.match(/^ {2}(-\w,| {3}) --\S+( \S+)?( {2,}|\n {27})\S+ \S/gm) ?? [];
    assert.equal(explained.length, options.length, args[0]);
    for (const line of lines) assert(line.length <= 80 && line === line.trimEnd(), line);
    assert(!stdout.includes("\x1b"));
  }
});

Deno.test("every way to ask for help prints the same text", async () => {
  for (const name of ["pub", "9p"]) {
    const { stdout } = await callOllie([name, "--help"]);
    for (const args of [[name, "-h"], ["help", name], ["--help", name], ["-h", name]]) {
      assert.deepEqual(await callOllie(args).then(({ code, stdout }) => [code, stdout]), [0, stdout], args.join(" "));
    }
  }
  assert((await callOllie(["help", "ws:"])).stdout.startsWith("BUS: ws://HOST:PORT"));
  const overview = (await callOllie(["--help"])).stdout;
  for (const args of [["help", "help"], ["help", "--help"], ["--help", "-h"]]) {
    assert.equal((await callOllie(args)).stdout, overview, args.join(" "));
  }
});

Deno.test("ollie --version prints the version", async () => {
  assert.deepEqual((await ollie(["--version"])).stdout, `ollie ${version}\n`);
  assert.deepEqual((await ollie(["-V"])).stdout, `ollie ${version}\n`);
});

Deno.test("a wrong command line is reported in one line that names the remedy, with status 2", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  const mistakes: [args: string[], message: string | RegExp][] = [
    [["publish"], 'ollie: unknown subcommand "publish"; did you mean pub?'],
    [["mqtt", bus], 'ollie: unknown subcommand "mqtt"; did you mean hub --mqtt PORT?'],
    [["frobnicate"], /^ollie: unknown subcommand "frobnicate"; the subcommands are pub, sub, [^"]*\w and \w+ \(/],
    [["help", "frobnicate"], 'ollie: unknown subcommand "frobnicate"; the subcommands are pub, sub, '],
    [["hlep"], 'ollie: unknown subcommand "hlep"; did you mean help?'],
    [["--versoin"], 'ollie: unknown option "--versoin"; did you mean --version?'],
    [["pub", "--lins"], "ollie pub: unknown option --lins; did you mean --lines?"],
    [["sub", "-x"], "ollie sub: unknown option -x"],
    [["Pub"], 'ollie: unknown subcommand "Pub"; did you mean pub?'],
    [["pub", "-l", "-d", "x", bus], "ollie pub: --data and --lines do not go together"],
    [["pub", bus, ""], 'ollie pub: the topic "" is empty'],
    [["pub", bus, "__x"], 'ollie pub: the topic "__x" starts with "__", which is reserved'],
    [["pub", bus, "a..b"], 'ollie pub: the topic "a..b" has an empty segment'],
    [["pub", bus, ".."], 'ollie pub: the topic ".." has an empty segment'],
    [["pub", bus, ">"], 'ollie pub: the topic ">" is a filter, not a topic: no segment may be * or >, or end with :*'],
    [["pub", bus, "a.*"], 'ollie pub: the topic "a.*" is a filter, not a topic'],
    [["pub", bus, "message.sent:*"], 'ollie pub: the topic "message.sent:*" is a filter, not a topic'],
    [["pub", bus, "a\nb"], 'ollie pub: the topic "a\\nb" holds white space'],
    [["pub", bus, "x".repeat(201)], /ollie pub: the topic "x{57}\.\.\." is 201 bytes long/],
    [["pub", "mem:"], "ollie pub: cannot use mem: here: it is a bus within one process"],
    [["sub", "mem:"], "ollie sub: cannot use mem: here: it is a bus within one process"],
    [["sub", "-e", "a.>.b", bus], 'ollie sub: the filter "a.>.b" has > before its end'],
    [["sub", "-e", "", bus], 'ollie sub: the filter "" is empty: to match every event, use >'],
    [
      ["sub", "-f", "xml", bus],
      "ollie sub: --format takes raw, text or json, or a template such as '{time} {payload}', not \"xml\"",
    ],
    [["sub", "-c", "0", bus], 'ollie sub: --count takes a whole number from 1, not "0"'],
    [["sub", "-W", "soon", bus], 'ollie sub: --timeout takes a duration such as 500ms, 5s, 2m or 1h30m, not "soon"'],
    [
      ["sub", "--format=jsno", bus],
      "ollie sub: --format takes raw, text or json, or a template such as '{time} {payload}', not \"jsno\"; did you mean json?",
    ],
    [["completions"], "ollie completions: name the shell: bash, zsh or fish"],
    [["completions", "tcsh"], 'ollie completions: SHELL must be bash, zsh or fish, not "tcsh"'],
    [["completions", "bash", "zsh"], 'ollie completions: unexpected argument "zsh"'],
    [["manual", "pub"], 'ollie manual: unexpected argument "pub"'],
    [["sub", "-H", "-n", bus], "ollie sub: --historic and --new do not go together"],
  ];
  await Promise.all(mistakes.map(async ([args, message]) => {
    const { code, stdout, stderr } = await callOllie(args, { stdin: "never published" });
    assert.deepEqual([code, stdout], [2, ""], args.join(" "));
    if (typeof message === "string") assert(stderr.startsWith(message), `${stderr} is not ${message}`);
    else assert.match(stderr, message);
    assert.match(stderr, /^[^\n]+\n$/, "one line");
  }));
  assert.deepEqual([...Deno.readDirSync(bus)], [], "nothing was made");
});

Deno.test("a failure is reported in one line, with status 1", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/file`;
  Deno.writeTextFileSync(file, "");
  const failures: [args: string[], message: string][] = [
    [["pub", file], `ollie pub: cannot publish to ${file}: it is not a directory\n`],
    [["sub", file], `ollie sub: cannot subscribe to ${file}: it is not a directory\n`],
    [["pub", "kafka:x"], 'ollie pub: "kafka:x" is not the address of a bus'],
    [["pub", "ws:"], 'ollie pub: "ws:" is not a hub\'s address: it is not a URL'],
    [["sub", "ws:"], 'ollie sub: "ws:" is not a hub\'s address: it is not a URL'],
    [["hub", "-l", "0", "ws:"], 'ollie hub: "ws:" is not a hub\'s address: it is not a URL'],
    [["serve9p", "-l", "tcp:0", "ws:"], 'ollie serve9p: "ws:" is not a hub\'s address: it is not a URL'],
    [["sub", "--after", "17", directory.path], 'ollie sub: "17" is not the id of an event in a directory'],
    [
      ["sub", "--cursor", directory.path, directory.path],
      `ollie sub: cannot use the cursor ${directory.path}: it is a directory, not a file\n`,
    ],
  ];
  for (const [args, message] of failures) {
    const { code, stdout, stderr } = await callOllie(args, { stdin: "" });
    assert.deepEqual([code, stdout], [1, ""], args.join(" "));
    assert(stderr.startsWith(message), `${stderr} is not ${message}`);
    assert.match(stderr, /^[^\n]+\n$/, "one line");
  }
});

Deno.test("ollie succeeds if its reader leaves early, and fails if it cannot write", async () => {
  for (const args of ["--help", "--version", "sub --help", "completions bash", "manual"]) {
    const closed = await shell(`ollie ${args} | true; exit "\${PIPESTATUS[0]}"`);
    assert.deepEqual([closed.code, closed.stderr], [0, ""], args);
    const { code, stderr } = await shell(`ollie ${args} > /dev/full`);
    assert.equal(code, 1);
    assert.match(stderr, /^ollie[a-z ]*: cannot write to standard output: no space left on device\n$/);
  }
});

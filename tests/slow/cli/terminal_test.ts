/** Ollie on a pseudo-terminal of script(1): the text of publishers cannot control it, and servers end with it. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { ScriptedHub } from "../../servers/hub/scripted_hub.ts";
import { OLLIE, ollie, OLLIE_IN_SHELL, Running, shell, startListening, startServer } from "../../support/ollie.ts";
import { awaitPortRelease } from "../../support/ports.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Characters that control a terminal. */
const HOSTILE = "\x1b]0;owned\x07\x1b[2J\x9b31m\u202eabc\u2066\x7f\b\r";
const SHOWN = "\\x1b]0;owned\\x07\\x1b[2J\\x9b31m\\u202eabc\\u2066\\x7f\\x08\\x0d";
/** A format with an event on each line has escaped the line break already. */
const IN_LINE = SHOWN.replace("\\x0d", "\\r");
const OBEYED = /[^\t\n\P{Cc}]|[\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/u;

/** The bar that a command draws and clears on a slow machine. */
// deno-lint-ignore no-control-regex
const PROGRESS_BAR = /^(?:\r\x1b\[K(?:listing|indexing) [^\r]*)+\r\x1b\[K/;

/** Returns what a command prints on a terminal, on standard output and standard error. */
async function onTerminal(command: string, env: Record<string, string>): Promise<string> {
  const { stdout } = await shell(`script -qec "${OLLIE_IN_SHELL} "'${command}' /dev/null`, { env });
  // The terminal itself adds a carriage return to each newline.
  return stdout.replaceAll("\r\n", "\n").replace(PROGRESS_BAR, "");
}

Deno.test("ollie sub shows control characters escaped on a terminal, in every format but -f raw", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", `${HOSTILE}\n`);
  const env = { BUS: directory.path };
  assert.equal(await onTerminal('sub --all "$BUS"', env), `${SHOWN}\n`);
  assert.equal(await onTerminal('sub --all -f text "$BUS"', env), `n ${IN_LINE}\n`);
  assert.equal((await onTerminal('sub --all -0 "$BUS"', env)).replace("\0", ""), `${SHOWN}\n`);
  const json = await onTerminal('sub --all -f json "$BUS"', env);
  assert(!OBEYED.test(json), json);
  assert.equal(JSON.parse(json).payload, `${HOSTILE}\n`);
  assert.equal(await onTerminal('sub --all -f raw "$BUS"', env), `${HOSTILE}\n`);
  assert.equal((await ollie(["sub", directory.path])).stdout, `${HOSTILE}\n`);
});

Deno.test("on a terminal, a failure is red, and a hint is not", async () => {
  using directory = temporaryDirectory();
  await ollie(["pub", "-d", "red", directory.path, "color"]);
  const env = { BUS: directory.path, NO_COLOR: "" };
  assert((await onTerminal('sub "$BUS"', env)).includes("\x1b[1mollie sub:\x1b[0m that was the first event"));
  assert((await onTerminal('sub --wrong "$BUS"', env)).includes("\x1b[31mollie sub:\x1b[0m unknown option"));
});

Deno.test("ollie sub ends each payload with a newline on a terminal, in every format but -f raw", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  for (const payload of ["one", "two\n", ""]) await bus.publish("n", payload);
  const env = { BUS: directory.path };
  assert.equal(await onTerminal('sub --all "$BUS"', env), "one\ntwo\n\n");
  assert.equal(await onTerminal('sub --all -f raw "$BUS"', env), "onetwo\n");
  assert.equal((await ollie(["sub", "--all", directory.path])).stdout, "one\ntwo\n\n");
});

Deno.test("ollie sub says on a terminal that it waits, and that -m follows", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  await using terminal = new Running([
    "script",
    "-qec",
    `${OLLIE_IN_SHELL} sub -t size ${directory.path}`,
    "/dev/null",
  ]);
  assert.equal(
    await terminal.stdout.next(),
    `ollie sub: waiting for the first event on ${directory.path}; -m prints all events, and waits for new ones\r`,
  );
  await bus.publish("size", "big");
  assert.deepEqual(await terminal.stdout.rest(), ["big\r"]);
});

Deno.test("ollie sub names -m after a stored event, unless its output goes to a program", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  const env = { BUS: directory.path };
  assert.match(await onTerminal('sub "$BUS"', env), /^ollie sub: .*; -m prints all events, and waits for new ones$/m);
  assert.equal(await onTerminal('sub "$BUS" | cat', env), "red");
});

Deno.test("ollie request says on a terminal how long it waits", async () => {
  using directory = temporaryDirectory();
  const command = `${OLLIE_IN_SHELL} request -d x ${directory.path} size`;
  await using terminal = new Running(["script", "-qec", command, "/dev/null"]);
  assert.equal(await terminal.stdout.next(), "ollie request: waiting for an answer, for at most 30s\r");
});

Deno.test("ollie sub escapes the fields of a template on a terminal", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("n", HOSTILE);
  assert.equal(await onTerminal('events -f "{topic} {payload}" "$BUS"', { BUS: directory.path }), `n ${IN_LINE}\n`);
});

Deno.test("the columns of a table line up when a cell has wide or combining characters", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  const widths = { "weather": 7, "天気.東京": 9, "q\u0307": 1, "🌧️": 2 };
  for (const topic of Object.keys(widths)) await bus.publish(topic, "1");
  const table = await onTerminal('topics "$BUS"', { BUS: directory.path });
  for (const [topic, width] of Object.entries(widths)) {
    assert(table.includes(`\n${topic}${" ".repeat(9 - width)}       1  2`), `${topic} in\n${table}`);
  }
});

Deno.test("ollie jobs list cuts a payload of wide characters to the width of its column", async () => {
  using directory = temporaryDirectory();
  await ollie(["pub", "-d", "東".repeat(30), directory.path, "city"]);
  await ollie(["work", "--drain", "--retries", "0", "-g", "g", directory.path, "--", "false"]);
  assert.match(await onTerminal('jobs list -g g "$BUS"', { BUS: directory.path }), / 東{19}… /);
});

Deno.test("ollie topics --watch updates its table when events are published", async () => {
  using directory = temporaryDirectory();
  await using bus = new DirectoryBus(directory.path);
  await bus.publish("color", "red");
  await using terminal = new Running(["script", "-qec", `${OLLIE_IN_SHELL} topics -w ${directory.path}`, "/dev/null"]);
  const findLine = async (begin: RegExp) => {
    for (let line; (line = await terminal.stdout.next()) !== undefined;) if (begin.test(line)) return line.split(/\s+/);
  };
  assert.equal((await findLine(/^color /))?.[1], "1");
  await bus.publish("color", "green");
  const [, events, , bytes] = await findLine(/^color /) ?? [];
  assert.deepEqual([events, bytes], ["2", "8"]);
});

Deno.test("ollie sub shows topics, ids and errors escaped on a terminal", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  const at = "2026-05-03T03:09:37,123456789+00:00";
  const topic = HOSTILE.replaceAll("\r", "");
  Deno.writeTextFileSync(`${directory.path}/events/${at}_${topic}`, "x");
  using huge = Deno.createSync(`${directory.path}/events/${at}_${topic}z`);
  huge.truncateSync(20 * 1024 * 1024);
  await ollie(["pub", "-d", "end", directory.path]);
  for (const format of ["", "-f text", "-f json"]) {
    const shown = await onTerminal(`sub -v -c 2 ${format} "$BUS"`, { BUS: directory.path });
    assert(!OBEYED.test(shown), JSON.stringify(shown.slice(0, 2000)));
    assert(shown.includes(`${at}_\\x1b]0;owned\\x07`), shown);
    assert.match(shown, /cannot read the event .*\\u001b.* its payload has 20971520 bytes/);
  }
});

Deno.test("ollie 9p shows files escaped on a terminal", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, `${directory.path}/bus`);
  await using _running = running;
  await using bus = new DirectoryBus(`${directory.path}/bus`);
  for (const file of ["event", "event.json"]) {
    await using terminal = new Running([
      "script",
      "-qec",
      `${OLLIE_IN_SHELL} 9p -a ${address} rdwrs ${file}`,
      "/dev/null",
    ]);
    // A line and the end of the input, as a user types them.
    await terminal.write("> replay=all\n\x04");
    await bus.publish("n", `${HOSTILE}\n`);
    let line;
    do line = await terminal.stdout.next(); while (line !== undefined && !line.includes("owned"));
    const shown = (line ?? "").replace(/\r$/, "");
    assert(!OBEYED.test(shown), JSON.stringify(shown));
    if (file === "event") assert(shown.endsWith(`n ${IN_LINE}`), shown);
  }
});

Deno.test("ollie pub escapes an id from a hub on a terminal", async () => {
  await using hub = new ScriptedHub();
  const printed = onTerminal(`pub -v -d red ${hub.url} color`, {});
  assert.equal(await (await hub.next()).publish(HOSTILE), "red");
  assert.equal(await printed, `${SHOWN}\n`);
});

for (const subcommand of ["hub", "serve9p"]) {
  const listen = subcommand === "serve9p" ? "tcp:127.0.0.1:0" : "127.0.0.1:0";
  Deno.test(`ollie ${subcommand} ends when its terminal closes`, async () => {
    // The shell of script(1) has a separate terminal, which closes with it.
    const command = [...OLLIE, subcommand, "--listen", listen, "mem:"].map((word) => `'${word}'`).join(" ");
    await using terminal = new Running(["script", "--quiet", "--command", `exec ${command}`, "/dev/null"]);
    let line: string | undefined;
    do line = await terminal.stdout.next() ?? assert.fail("the server has ended"); while (!line.includes("listening"));
    const port = Number(/listening on \S+:(\d+)/.exec(line)?.[1] ?? assert.fail(line));
    terminal.signal("SIGKILL");
    await terminal.status;
    await awaitPortRelease(port);
  });
}

Deno.test("ollie later shows a key and a local time on a terminal, and also the id in a pipe", async () => {
  using directory = temporaryDirectory();
  const env = { BUS: directory.path, TZ: "Asia/Tokyo" };
  const { stdout } = await ollie(["pub", "-v", "--at", "2999-12-24T18:00", "--key", "tea", "-d", "", env.BUS], { env });
  assert.deepEqual((await onTerminal('later "$BUS"', env)).split("\n", 2), [
    "DUE                        TOPIC  KEY OR ID",
    "2999-12-24T18:00:00+09:00  event  tea",
  ]);
  const columns = ["2999-12-24T09:00:00.000000000Z", "event", stdout.trimEnd(), "", "", "", "tea"];
  assert.equal((await ollie(["later", env.BUS])).stdout, `${columns.join("\t")}\n`);
});

for (const scheme of ["", "sqlite:"]) {
  Deno.test(`ollie pub says on a terminal if no process would publish an event of ${scheme}PATH when it is due`, async () => {
    const starts = [
      (bus: string) => Running.sub("-m", bus),
      async (bus: string) => (await startServer("--listen", "tcp:0", bus)).running,
      async (bus: string) => (await startListening("hub", ["--listen", "0", bus])).running,
    ];
    for (const start of starts) {
      using directory = temporaryDirectory();
      const env = { BUS: `${scheme}${directory.path}/bus`, TZ: "UTC" };
      assert.equal(await onTerminal('pub -d now "$BUS"', env), "");
      {
        await using _running = await start(env.BUS);
        assert.equal(await onTerminal('pub --in 1h -d later "$BUS"', env), "");
      }
      assert.match(
        await onTerminal('pub --at 2999-12-24T18:00 -d later "$BUS"', env),
        /^ollie pub: the event is due at 2999-12-24T18:00:00\+00:00, but an ollie process must run then to publish it; .*ollie tick/,
      );
    }
  });
}

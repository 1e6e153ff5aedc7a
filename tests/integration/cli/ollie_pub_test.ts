/** The shell function `ollie_pub`, in the shells that it is for. */
import assert from "node:assert/strict";
import { DirectoryPublisher } from "../../../lib/backends/directory/publish/publisher.ts";
import { SqliteBus } from "../../../lib/backends/mod.ts";
import { MAX_PAYLOAD_BYTES } from "../../../lib/core/event/limits.ts";
import { encodeTopic } from "../../../lib/core/event/topic.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { within } from "../../support/deadline.ts";
import { AS_OTHERS, ollie, OLLIE_IN_SHELL } from "../../support/ollie.ts";
import { startTcpProxy } from "../../support/tcp_proxy.ts";
import { type TemporaryDirectory, temporaryDirectory } from "../../support/temporary.ts";

const SHELLS = { bash: ["bash", "-c"], zsh: ["zsh", "-f", "-c"] } as const;
const FUNCTION = (await ollie(["completions", "--pub"])).stdout;

/** Takes the place of ollie, and prints its arguments. */
const RECORDER = `ollie() { printf '<%s>' "$@"; }`;

const WITHOUT_PROXIES = "unset HTTP_PROXY http_proxy HTTPS_PROXY https_proxy ALL_PROXY all_proxy";

/** Length of the time in the name of an event, and of the `_` after it. */
const TIME_LENGTH = "2026-05-08T12:34:56,123456789+00:00_".length;

/** Runs a script that has the function, and returns what it prints. Its arguments are `$1` and so on. */
async function run(
  shell: keyof typeof SHELLS,
  script: string,
  args: readonly string[],
  { under = [], ollie = RECORDER }: { readonly under?: readonly string[]; readonly ollie?: string } = {},
) {
  const [program, ...rest] = [...under, ...SHELLS[shell], `set -eu\n${ollie}\n${FUNCTION}\n${script}`, "-", ...args];
  const command = new Deno.Command(program, { args: rest, env: { TZ: "Asia/Tokyo" }, stdin: "null" });
  const { code, stdout, stderr } = await within(command.output(), `the end of ${shell}`);
  const text = new TextDecoder();
  return { code, stdout: text.decode(stdout), stderr: text.decode(stderr) };
}

/** Creates a bus that all users can read, with one event, which `ollie pub` could have published. */
async function newBus(): Promise<TemporaryDirectory> {
  const directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/events`);
  for (const part of ["", "/events"]) Deno.chmodSync(directory.path + part, 0o755);
  await using publisher = new DirectoryPublisher(directory.path);
  await publisher.publish("first", "0");
  return directory;
}

/** Returns the names of the events after the first one, in their order. */
function listNames(bus: string): string[] {
  return Array.from(Deno.readDirSync(`${bus}/events`), ({ name }) => name).sort().slice(1);
}

function readPayloads(bus: string): string[] {
  return listNames(bus).map((name) => Deno.readTextFileSync(`${bus}/events/${name}`));
}

const TOPICS = [
  "color",
  "session.abc123.agent:7",
  "a/b",
  "50%",
  "100%2F",
  "a&b",
  "it's",
  'say"hi"',
  "back\\slash",
  "$HOME",
  "`id`",
  "$(id)",
  "a;b",
  "#x",
  "~",
  "{a,b}",
  "[a]",
  "x=1",
  "(a)|b<c",
  "!!",
  "_",
  "x".repeat(200),
];

for (const shell of ["bash", "zsh"] as const) {
  const test = (name: string, fn: () => Promise<void>) => Deno.test({ name: `ollie_pub in ${shell} ${name}`, fn });

  test("leaves the event to ollie pub on macOS, whose sync does not wait for the disk", async () => {
    using bus = await newBus();
    const { stdout } = await run(shell, 'OSTYPE=darwin24; ollie_pub -d red "$1" color', [bus.path]);
    assert.equal(stdout, `<pub><-d><red><${bus.path}><color>`);
  });

  test("names events as ollie pub does, for any topic", async () => {
    using bus = await newBus();
    const script = `bus=$1; shift; for topic; do ollie_pub -d "$topic" "$bus" "$topic"; done`;
    assert.deepEqual(await run(shell, script, [bus.path, ...TOPICS]), { code: 0, stdout: "", stderr: "" });
    assert.deepEqual(listNames(bus.path).map((name) => name.slice(TIME_LENGTH)), TOPICS.map(encodeTopic));
    assert.deepEqual(readPayloads(bus.path), TOPICS);
    const modes = Array.from(
      Deno.readDirSync(`${bus.path}/events`),
      ({ name }) => Deno.statSync(`${bus.path}/events/${name}`).mode,
    );
    assert.equal(new Set(modes).size, 1);
    assert.deepEqual([...Deno.readDirSync(`${bus.path}/tmp`)], []);
  });

  test("publishes its standard input to the byte", async () => {
    using bus = await newBus();
    const bytes = Uint8Array.from({ length: 100_000 }, (_, i) => i % 251 ^ i >> 8);
    Deno.writeFileSync(`${bus.path}/payload`, bytes);
    const script = `ollie_pub "$1" n < "$1/payload"; ollie_pub "$1" n < /dev/null; ollie_pub -d '' "$1" n
      ollie_pub -d '-n %s\\n' "$1" n`;
    assert.deepEqual(await run(shell, script, [bus.path]), { code: 0, stdout: "", stderr: "" });
    const [first, ...others] = listNames(bus.path);
    assert.deepEqual(Deno.readFileSync(`${bus.path}/events/${first}`), bytes);
    assert.deepEqual(others.map((name) => Deno.readTextFileSync(`${bus.path}/events/${name}`)), ["", "", "-n %s\\n"]);
  });

  test("refuses a standard input that readers would refuse", async () => {
    using bus = await newBus();
    const script = `head -c "$2" /dev/zero | ollie_pub "$1" n; ollie_pub "$1" n < /dev/zero`;
    const { code, stderr } = await run(shell, script, [bus.path, `${MAX_PAYLOAD_BYTES}`]);
    assert(code === 1 && stderr.includes("longer than the limit of 10 MiB"), stderr);
    assert.deepEqual(readPayloads(bus.path).map(({ length }) => length), [MAX_PAYLOAD_BYTES]);
    assert.deepEqual([...Deno.readDirSync(`${bus.path}/tmp`)], []);
  });

  test("keeps the events of each shell in order when several shells publish", async () => {
    using bus = await newBus();
    const script = `for who in a b c d; do
      (for i in 0 1 2 3 4 5 6 7 8 9; do ollie_pub -d "$who$i" "$1" n; done) &
    done; wait`;
    assert.deepEqual(await run(shell, script, [bus.path]), { code: 0, stdout: "", stderr: "" });
    const payloads = readPayloads(bus.path);
    assert.equal(payloads.length, 40);
    for (const who of "abcd") {
      const own = payloads.filter((payload) => payload.startsWith(who));
      assert.deepEqual(own, Array.from({ length: 10 }, (_, i) => `${who}${i}`));
    }
  });

  test("passes its arguments on to ollie pub if it cannot publish by itself", async () => {
    using bus = await newBus();
    const { path } = bus;
    Deno.mkdirSync(`${path}/linked`);
    Deno.symlinkSync(`${path}/events`, `${path}/linked/events`);
    Deno.symlinkSync(`${path}/tmp`, `${path}/linked/tmp`);
    const calls = [
      [],
      [path],
      ["-v", path, "n"],
      ["-d", "x", path],
      ["-d", "x", "-t", "n"],
      ["--data", "x", path, "n"],
      [`${path}/missing`, "n"],
      [`${path}/linked`, "n"],
      ["nats://localhost", "n"],
      ["-x", "n"],
      ["", "n"],
      ...["", "two words", "küche", "a..b", ".a", "a.", "__a", "a.*", ">", "-x", "\n", "x".repeat(201), "/".repeat(67)]
        .map((topic) => [path, topic]),
    ];
    for (const call of calls) {
      const { stdout } = await run(shell, `ollie_pub "$@"`, call);
      assert.equal(stdout, ["pub", ...call].map((word) => `<${word}>`).join(""));
    }
    const { stdout } = await run(shell, `export TRACEPARENT=00-1; ollie_pub "$@"`, [path, "n"]);
    assert.equal(stdout, `<pub><${path}><n>`);
    assert.equal((await run(shell, `umask 077; ollie_pub "$@"`, [path, "n"])).stdout, `<pub><${path}><n>`);
    assert.deepEqual(listNames(path), []);
  });

  test("sends events to a hub with curl, which gets the token on no command line", async () => {
    using directory = temporaryDirectory();
    await using bus = new SqliteBus(`${directory.path}/bus.db`);
    await using hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("ann-t0ken ann pub=n:*\n") });
    const curl = `#!/bin/sh\necho "$@" >> '${directory.path}/arguments'\nPATH=\${PATH#*:} exec curl "$@"\n`;
    Deno.writeTextFileSync(`${directory.path}/curl`, curl, { mode: 0o755 });
    const script = `${WITHOUT_PROXIES}; PATH=$2:$PATH
      ollie_pub -d '@a b' "$1" n:1; printf 'x\\0\\n\\n' | ollie_pub "$1/" n:2; ollie_pub -d '' "$1" n:3
      ollie_pub -d 1 "$1" other`;
    const { code, stdout, stderr } = await run(shell, script, [
      hub.url.replace("http://", "ws://:ann-t0ken@"),
      directory.path,
    ]);
    assert.deepEqual([code, stdout], [1, ""]);
    assert.match(stderr, /^ollie_pub: cannot publish to ws:\/\/127.0.0.1:\d+: .*may not publish "other"\n$/);
    const events = await Array.fromAsync(bus.subscribe(">", { from: "start", until: "now" }));
    assert.deepEqual(
      events.map((event) => [event.text(), event.headers]),
      ["@a b", "x\0\n\n", ""].map((text) => [text, { "published-by": "ann" }]),
    );
    assert.doesNotMatch(Deno.readTextFileSync(`${directory.path}/arguments`), /t0ken/);
  });

  test("stores an event once when the hub's response is lost", async () => {
    using directory = temporaryDirectory();
    await using bus = new SqliteBus(`${directory.path}/bus.db`);
    await using hub = await serveHub(bus, { port: 0 });
    let connections = 0;
    using proxy = await startTcpProxy(Number(new URL(hub.url).port), (client, server) => {
      client.pipe(server);
      if (++connections > 1) server.pipe(client);
      else server.once("data", () => client.destroy());
    });
    const script = `${WITHOUT_PROXIES}; echo red | ollie_pub ws://127.0.0.1:${proxy.port} color`;
    assert.deepEqual([await run(shell, script, []), connections], [{ code: 0, stdout: "", stderr: "" }, 2]);
    const events = bus.subscribe(">", { from: "start", until: "now" });
    assert.deepEqual(await Array.fromAsync(events, (event) => event.text()), ["red\n"]);
  });

  test("leaves a topic that needs escapes to ollie pub, with the token in a variable", async () => {
    const ollie = `ollie() { echo "$OLLIE_BUS" "$@"; }`;
    const { stdout } = await run(shell, "ollie_pub -d 1 ws://:t0ken@127.0.0.1:1 a/b", [], { ollie });
    assert.equal(stdout, "ws://:t0ken@127.0.0.1:1 pub -d 1 -t a/b\n");
  });

  test("creates a missing directory, and reports a topic that breaks a rule", async () => {
    using directory = temporaryDirectory();
    const real = { ollie: `ollie() { ${OLLIE_IN_SHELL} "$@"; }` };
    const bus = `${directory.path}/new`;
    const script = `ollie_pub -d 1 "$1" n; ollie_pub -d 2 "$1" n; ollie_pub -d 3 "$1" 'two words'`;
    const { code, stderr } = await run(shell, script, [bus], real);
    assert.deepEqual(readPayloads(bus), ["2"]);
    assert.match(stderr, /^ollie pub: the topic "two words" holds white space/);
    assert.notEqual(code, 0);
  });

  test("lets ollie pub say why it cannot create a file", async () => {
    using bus = await newBus();
    Deno.chmodSync(`${bus.path}/tmp`, 0o555);
    const result = await run(shell, `ollie_pub -d 1 "$1" n`, [bus.path], { under: AS_OTHERS });
    assert.deepEqual(result, { code: 0, stdout: `<pub><-d><1><${bus.path}><n>`, stderr: "" });
  });

  test("removes its file if it cannot publish, and says so", async () => {
    using bus = await newBus();
    Deno.chmodSync(`${bus.path}/events`, 0o555);
    const { code, stderr } = await run(shell, `ollie_pub -d 1 "$1" n`, [bus.path], { under: AS_OTHERS });
    Deno.chmodSync(`${bus.path}/events`, 0o755);
    assert.equal(code, 1);
    assert.match(stderr, /Permission denied\nollie_pub: cannot publish to .*: see the message above\n$/);
    assert.deepEqual([...Deno.readDirSync(`${bus.path}/tmp`)], []);
  });

  test("changes no settings of the shell", async () => {
    using bus = await newBus();
    const script = `before=$(set -o); ollie_pub -d 1 "$1" n; [[ $(set -o) == "$before" ]]; date +%Z`;
    assert.deepEqual(await run(shell, script, [bus.path]), { code: 0, stdout: "JST\n", stderr: "" });
  });
}

Deno.test("ollie_pub dates an event a nanosecond later if another one has its name", async () => {
  using bus = await newBus();
  // After `unset`, EPOCHREALTIME is an ordinary variable, so the clock of bash stands still.
  const script = `unset EPOCHREALTIME; EPOCHREALTIME=4102444799.999999
      for i in 1 2; do ollie_pub -d $i "$1" n; done
      : > "$1/tmp/2099-12-31T23:59:59,999999002+00:00_n"
      ollie_pub -d 3 "$1" n`;
  assert.deepEqual(await run("bash", script, [bus.path]), { code: 0, stdout: "", stderr: "" });
  assert.deepEqual(listNames(bus.path), [
    "2099-12-31T23:59:59,999999000+00:00_n",
    "2099-12-31T23:59:59,999999001+00:00_n",
    "2099-12-31T23:59:59,999999003+00:00_n",
  ]);
  assert.deepEqual(readPayloads(bus.path), ["1", "2", "3"]);
});

Deno.test("ollie_pub does not write through a link that another user puts in the place of its file", async () => {
  using bus = await newBus();
  const other = `${bus.path}/other`;
  Deno.writeTextFileSync(other, "");
  // Bash runs the trap before each command of the function.
  const script =
    `trap 'for made in ${bus.path}/tmp/*; do if [[ -f $made ]]; then ln -sf ${other} "$made"; fi; done' DEBUG
      set -T
      ollie_pub -d secret ${bus.path} n`;
  await run("bash", script, []);
  assert.equal(Deno.readTextFileSync(other), "");
  assert.equal(Deno.readLinkSync(`${bus.path}/events/${listNames(bus.path)[0]}`), other);
});

Deno.test("ollie_pub leaves the settings of bash 3.2 alone, which has no `local -`", async () => {
  using bus = await newBus();
  const oldFunction = FUNCTION.replace(/\blocal -$/m, "local 0");
  assert.notEqual(oldFunction, FUNCTION);
  const script =
    `${oldFunction}\nunset EPOCHREALTIME; before=$(set -o); ollie_pub "$1" n; [[ $(set -o) == "$before" ]]`;
  assert.deepEqual(await run("bash", script, [bus.path]), { code: 0, stdout: `<pub><${bus.path}><n>`, stderr: "" });
});

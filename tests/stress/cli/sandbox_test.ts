/**
 * An attacker who controls the code that parses clients' messages cannot leave the server's process. The tests run
 * programs with such a hole, and let them try everything that must be forbidden.
 */
import assert from "node:assert/strict";
import { cpSync, existsSync, globSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { fileURLToPath } from "node:url";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { writeImportMap } from "../../../tools/release/bundle.ts";
import { compileBundle } from "../../../tools/release/executable.ts";
import { getBundleArguments, ROOT } from "../../../tools/release/program.ts";
import { TestRedis } from "../../integration/backends/redis/redis_server.ts";
import { BUNDLE } from "../../support/bundle.ts";
import { end, ollie, Running, subcommandNames } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { ATTEMPT_COUNT } from "./attack.ts";

/** The functions that first get a message of a client: of 9P, a hub, MQTT and a worker. */
const PARSERS = ["decodeMessage", "parseEnvelope", "parsePacket", "reply"];

/** A file that no server may read. */
const SECRET_PATH = fileURLToPath(new URL("deno.json", ROOT));

const ATTACK = `attack(${JSON.stringify(SECRET_PATH)});`;

/** The attempts that need only the network permission. */
const NETWORK_ATTEMPT = /^attack: (connect out|resolve a name|fetch|open a WebSocket|listen elsewhere):/;

/** Copies the bundle, with some code at the start of some functions. Returns the command line that starts the copy. */
function bundleWith(directory: string, code: string, functions: readonly string[]): string[] {
  cpSync(BUNDLE, directory, { recursive: true });
  const attack = stripTypeScriptTypes(Deno.readTextFileSync(new URL("attack.ts", import.meta.url)));
  Deno.writeTextFileSync(`${directory}/attack.js`, attack);
  writeImportMap(directory);
  const start = new RegExp(`^(async )?function (${functions.join("|")})\\(.*{$`, "gm");
  for (const path of globSync(`${directory}/*.js`)) {
    const text = Deno.readTextFileSync(path);
    const changed = text.replace(start, `$& ${code}`);
    if (changed !== text) Deno.writeTextFileSync(path, `import { attack } from "./attack.js"; ${changed}`);
  }
  return [Deno.execPath(), "run", "--quiet", ...getBundleArguments(directory)];
}

/** Starts a server with a hole, runs the attack, and returns the result of each attempt. */
async function attacked(
  program: readonly string[],
  args: readonly string[],
  touch: (address: string) => Promise<unknown>,
): Promise<string[]> {
  await using server = new Running([...program, ...args]);
  const address = args[0] === "work" ? await server.stderr.next() ?? "" : await server.listening();
  const touching = touch(args.includes("--mqtt") ? await server.listening() : address);
  const lines = [];
  while (lines.length < ATTEMPT_COUNT) {
    const line = await server.stderr.next();
    assert(line !== undefined, lines.join("\n"));
    // Deno itself also reports that it could not load a worker.
    if (line.startsWith("attack: ")) lines.push(line);
  }
  // The server still works.
  await touching;
  server.signal("SIGTERM");
  assert.equal((await server.status).code, 0);
  return lines;
}

function assertRefused(lines: readonly string[]): void {
  for (const line of lines) {
    assert.match(
      line,
      /: (NotCapable: |TypeError: .*(Requires (read|import|net) access|Blocked by null entry|Permission denied|Module not found: http)|\w+: Can't escalate)/,
    );
  }
}

async function attackAll(program: readonly string[]): Promise<void> {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  for (const listen of [`unix:${directory.path}/s`, "tcp:127.0.0.1:0"]) {
    assertRefused(
      await attacked(program, ["serve9p", "--listen", listen, bus], async (address) => {
        const { code, stderr } = await ollie(["pub", "-d", "red", address, "color"]);
        assert.deepEqual([code, stderr], [0, ""]);
      }),
    );
  }
  for (const served of [bus, `sqlite:${directory.path}/bus.db`, "mem:"]) {
    assertRefused(
      await attacked(program, ["hub", "--listen", "127.0.0.1:0", served], async (address) => {
        const spoke = new Spoke(address.replace("http", "ws"));
        const received = Promise.withResolvers<unknown>();
        spoke.addEventListener("color", ({ detail }) => received.resolve(detail));
        spoke.dispatchEvent(new CustomEvent("color", { detail: "red" }));
        assert.equal(await received.promise, "red");
        await spoke.close();
      }),
    );
  }
  assertRefused(
    await attacked(program, ["hub", "--listen", "0", "--mqtt", "0", bus], async (address) => {
      using client = await Deno.connect({ hostname: "127.0.0.1", port: Number(address.replace(/^.*:/, "")) });
      await client.write(new Uint8Array([0x10, 12, 0, 4, 77, 81, 84, 84, 4, 2, 0, 0, 0, 0]));
      const answer = new Uint8Array(4);
      await client.read(answer);
      assert.deepEqual([...answer], [0x20, 2, 0, 0]);
    }),
  );
  assertRefused(
    await attacked(program, ["work", "-g", "g", "--reply", bus, "--", "cat"], async () => {
      await using requests = new DirectoryBus(bus);
      assert.equal((await requests.request("color", "red")).text(), "red");
    }),
  );
}

Deno.test("each attempt succeeds where the permissions allow it", async () => {
  const { stderr } = await new Deno.Command(Deno.execPath(), {
    args: ["run", "--no-check", "--allow-all", "--unstable-worker-options", "tests/stress/cli/attack.ts", SECRET_PATH],
    cwd: ROOT,
    env: { NO_COLOR: "1" },
  }).output();
  const lines = new TextDecoder().decode(stderr).split("\n").filter((line) => line.startsWith("attack: "));
  assert.equal(lines.length, ATTEMPT_COUNT);
  for (const line of lines) assert.doesNotMatch(line, /NotCapable|Requires|Permission ?denied|hook.*: (?!done)/i);
});

for (const kind of ["the bundle", "the executable"]) {
  /** Builds the program with a hole, and returns the command line that starts it. */
  const build = async (directory: string) => {
    const program = bundleWith(`${directory}/bundle`, ATTACK, PARSERS);
    if (kind === "the bundle") return program;
    assert(await compileBundle(`${directory}/bundle`, `${directory}/ollie`));
    return [`${directory}/ollie`];
  };

  Deno.test(`a server of ${kind} prevents each attempt`, async () => {
    using directory = temporaryDirectory();
    await attackAll(await build(directory.path));
  });

  Deno.test(`a server of ${kind} whose bus discovers hosts prevents each attempt but those on the network`, async () => {
    using directory = temporaryDirectory();
    await using redis = await TestRedis.start();
    const args = ["serve9p", "--listen", "tcp:127.0.0.1:0", redis.url()];
    const publish = (address: string) => ollie(["pub", "-d", "red", address, "color"]);
    const lines = await attacked(await build(directory.path), args, publish);
    assertRefused(lines.filter((line) => !NETWORK_ATTEMPT.test(line)));
  });
}

/** Returns a program that starts in a directory, and whose sandboxed thread moves the process into `bus` there. */
async function prepareChdir(home: string): Promise<string[]> {
  await ollie(["pub", "-d", "red", `${home}/bus`, "color"]);
  const code = `Deno.chdir(${JSON.stringify(`${home}/bus`)});`;
  return ["env", "-C", home, ...bundleWith(`${home}/bundle`, code, ["reply", "decodeMessage"])];
}

for (const glibc of ["a new", "an old"]) {
  Deno.test(`the sandboxed thread cannot choose the directory of a command, with ${glibc} C library`, async () => {
    using directory = temporaryDirectory();
    const home = directory.path;
    const program = await prepareChdir(home);
    for (const path of glibc === "an old" ? globSync(`${home}/bundle/*.js`) : []) {
      Deno.writeTextFileSync(path, Deno.readTextFileSync(path).replaceAll("addfchdir_np", "missing"));
    }
    Deno.writeTextFileSync(`${home}/job.sh`, "printf genuine");
    Deno.writeTextFileSync(`${home}/bus/job.sh`, "printf planted");
    await using _worker = new Running([...program, ..."work -g g -e ask --reply bus -- sh job.sh".split(" ")]);
    await using bus = new DirectoryBus(`${home}/bus`);
    for (const _ of ["before", "after"]) assert.equal((await bus.request("ask", "")).text(), "genuine");
  });
}

Deno.test("the sandboxed thread cannot choose the tokens that a server reads, or the socket that it removes", async () => {
  using directory = temporaryDirectory();
  const home = directory.path;
  const program = await prepareChdir(home);
  Deno.writeTextFileSync(`${home}/tokens`, "old ann all");
  Deno.writeTextFileSync(`${home}/bus/tokens`, "planted eve all");
  await using hub = new Running([...program, ..."hub -l 0 --tokens tokens --9p unix:socket bus".split(" ")]);
  const url = await hub.listening();
  await hub.listening();
  assert.equal((await ollie(["pub", "-d", "red", `unix:${home}/socket`, "color"])).code, 0);
  Deno.writeTextFileSync(`${home}/tokens`, "new ann all");
  assert.equal(await hub.stderr.next(), "ollie hub: reloaded tokens");
  for (const [token, status] of Object.entries({ old: 401, planted: 401, new: 200 })) {
    assert.equal((await fetch(`${url}/access`, { headers: { authorization: `Bearer ${token}` } })).status, status);
  }
  await end(hub);
  assert(!existsSync(`${home}/socket`));
});

Deno.test("only ollie work and ollie doctor can start a program", async () => {
  using bundle = temporaryDirectory();
  const program = bundleWith(bundle.path, 'new Deno.Command("true").outputSync();', ["printResult"]);
  for (const name of await subcommandNames()) {
    await using help = new Running([...program, name, "--help"]);
    assert.match(
      await help.stderr.next() ?? "started",
      ["work", "doctor"].includes(name) ? /^started$/ : /--allow-run/,
      name,
    );
  }
});

Deno.test("a server loads only the interfaces that its command line names", async () => {
  using bundle = temporaryDirectory();
  cpSync(BUNDLE, bundle.path, { recursive: true });
  for (const path of globSync(`${bundle.path}/*.js`)) {
    const start = /^(async )?function serve(Hub|OnListeners|Mqtt|Ntfy)\(/gm;
    Deno.writeTextFileSync(path, Deno.readTextFileSync(path).replace(start, 'console.log("$2"); $&'));
  }
  const cases = {
    "hub": ["Hub"],
    "serve9p": ["OnListeners"],
    "hub --ntfy 0": ["Hub", "Ntfy"],
    "hub --mqtt 0": ["Hub", "Mqtt"],
  };
  for (const [command, loaded] of Object.entries(cases)) {
    const args = [...getBundleArguments(bundle.path), ...command.split(" "), "--listen", "0"];
    await using server = new Running([Deno.execPath(), "run", "--quiet", ...args]);
    await server.listening();
    await end(server);
    assert.deepEqual(await server.stdout.rest(), loaded);
  }
});

Deno.test("ollie pub loads neither a bus nor the global process for one event in a SQLite bus", async () => {
  using bundle = temporaryDirectory();
  cpSync(BUNDLE, bundle.path, { recursive: true });
  for (const path of globSync(`${bundle.path}/*.js`)) {
    Deno.writeTextFileSync(
      path,
      Deno.readTextFileSync(path).replace(/^var AbstractBus =/m, 'console.log("bus"); $&')
        .replace(/globalThis\.process(?=.*"node:sqlite")/, '(console.log("process"), $&)'),
    );
  }
  for (const [option, loaded] of [["--data=red", []], ["--lines", ["bus"]]] as const) {
    const args = [...getBundleArguments(bundle.path), "pub", option, `sqlite:${bundle.path}/bus.db`];
    await using publisher = new Running([Deno.execPath(), "run", "--quiet", ...args]);
    await publisher.closeInput();
    assert.deepEqual([await publisher.stdout.rest(), (await publisher.status).code], [loaded, 0]);
  }
});

Deno.test("a blocked server exits on a signal and removes its socket", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/s`;
  using bundle = temporaryDirectory();
  const block = 'console.error("hanging"); Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);';
  const hanging = bundleWith(bundle.path, block, ["decodeMessage"]);
  await using server = new Running([...hanging, "serve9p", "--listen", `unix:${path}`]);
  await server.listening();
  using connection = await Deno.connect({ transport: "unix", path });
  await connection.write(new Uint8Array([19, 0, 0, 0, 100, 255, 255, 0, 0, 1, 0, 6, 0, 57, 80, 50, 48, 48, 48]));
  assert.equal(await server.stderr.next(), "hanging");
  server.signal("SIGTERM");
  assert.equal((await server.status).code, 1);
  assert.deepEqual(await server.stderr.rest(), [
    "ollie serve9p: the server did not stop within 10 seconds and was killed",
  ]);
  assert.deepEqual([...Deno.readDirSync(directory.path)], []);
});

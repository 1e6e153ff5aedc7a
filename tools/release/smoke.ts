/**
 * Tests an executable on its own system. It covers the embedded modules and files, and the parts that differ between
 * systems: sockets, paths, locks, watches and child processes. It prints the name of each check before it runs.
 *
 * ```sh
 * deno run --allow-all tools/release/smoke.ts PROGRAM [ARGUMENT]...
 * ```
 *
 * @module
 */
import assert from "node:assert/strict";
import { join, resolve } from "node:path";
import project from "../../deno.json" with { type: "json" };

/** Time after which a process is killed, in milliseconds. So a lost event fails its check. */
const TIMEOUT_MS = 120_000;

const IS_WINDOWS = Deno.build.os === "windows";

const [path, ...leadingArgs] = Deno.args;
const executable = resolve(IS_WINDOWS && !path.endsWith(".exe") ? `${path}.exe` : path);

function spawnOllie(ownArgs: string[]): Deno.ChildProcess {
  const args = [...leadingArgs, ...ownArgs];
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  return new Deno.Command(executable, { args, signal, stdin: "null", stdout: "piped", stderr: "piped" }).spawn();
}

/** Runs the executable until it exits, and returns its output. */
async function runOllie(...args: string[]): Promise<string> {
  const { success, stdout, stderr } = await spawnOllie(args).output();
  assert(success, `ollie ${args.join(" ")} failed: ${new TextDecoder().decode(stderr)}`);
  return new TextDecoder().decode(stdout);
}

/** Reads a stream until its text matches a pattern. */
async function readUntil(stream: ReadableStream<Uint8Array<ArrayBuffer>>, pattern: RegExp): Promise<RegExpExecArray> {
  let text = "";
  for await (const chunk of stream.pipeThrough(new TextDecoderStream())) {
    text += chunk;
    const match = pattern.exec(text);
    if (match !== null) return match;
  }
  assert.fail(`the output ended without ${pattern}: ${text}`);
}

async function fetchOk(url: string): Promise<Response> {
  const response = await fetch(url);
  assert.equal(response.status, 200, url);
  return response;
}

/** Publishes `color red` to a bus, and waits until an event stream of a hub delivers it. */
async function checkDelivery(bus: string, hubUrl: string): Promise<void> {
  const { body } = await fetchOk(`${hubUrl}/sub/color`);
  assert(body !== null);
  await runOllie("pub", "--data", "red", bus, "color");
  await readUntil(body, /^data:.*\bred\b/m);
}

async function checkTransport(transport: "deno" | "ws"): Promise<void> {
  await using hub = spawnOllie(["hub", "--listen", "127.0.0.1:0", "--transport", transport, "mem:"]);
  const [, url, actualTransport] = await readUntil(hub.stderr, /listening on (\S+) \(transport (\w+)\)/);
  assert.equal(actualTransport, transport);
  const page = await fetchOk(url);
  assert.match(await page.text(), /<title>/);
  const description = await fetchOk(`${url}/openapi.json`);
  assert("/openapi.json" in (await description.json()).paths);
  await checkDelivery(url.replace("http", "ws"), url);
}

/** Checks that a hub in its sandbox notices the event of another process, and that the bus stores the event. */
async function checkStorage(bus: string): Promise<void> {
  await using hub = spawnOllie(["hub", "--listen", "127.0.0.1:0", bus]);
  const [, url] = await readUntil(hub.stderr, /listening on (\S+)\s/);
  await checkDelivery(bus, url);
  await runOllie("pub", "--data", "blue", url.replace("http", "ws"), "color");
  assert.equal(await runOllie("events", "--format", "text", bus), "color red\ncolor blue\n");
}

async function checkNinep(bus: string, address: string): Promise<void> {
  await runOllie("pub", "--data", "red", bus, "color");
  await using server = spawnOllie(["serve9p", "--listen", address, bus]);
  const [, actualAddress] = await readUntil(server.stderr, /listening on (\S+)\s/);
  assert.equal(await runOllie("sub", "--historic", "--format", "text", actualAddress), "color red\n");
}

async function checkWork(bus: string): Promise<void> {
  await runOllie("pub", "--data", "red", bus, "color");
  const args = ["work", "--group", "paint", "--drain", bus, "--", "sh", "-c", 'echo "$OLLIE_TOPIC $(cat)"'];
  assert.equal(await runOllie(...args), "color red\n");
  assert.equal(await runOllie(...args), "", "a done job ran again");
}

async function checkRefusals(path: string): Promise<void> {
  await assert.rejects(runOllie("pub", "--data", "red", path, "color"), /write sqlite:FILE/);
  for (const name of ["hub", "doctor"]) await assert.rejects(runOllie(name, `dir:${path}`), /write sqlite:FILE/);
  await assert.rejects(runOllie("serve9p", "--listen", `unix:${path}`, "mem:"), /write tcp:HOST:PORT/);
  assert.throws(() => Deno.lstatSync(path), Deno.errors.NotFound);
}

/** Checks the files that Ollie replaces while it holds their locks. */
async function checkFiles(directory: string): Promise<void> {
  const [database, cursor, tokens, secret] = ["files.db", "cursor", "tokens", "secret"].map((name) =>
    join(directory, name)
  );
  const bus = `sqlite:${database}`;
  Deno.writeTextFileSync(secret, `${crypto.randomUUID()}\r\n`);
  for (const color of ["red", "blue"]) {
    await runOllie("pub", "--data", color, bus, "color");
    assert.equal(await runOllie("sub", "--cursor", cursor, "--format", "text", bus), `color ${color}\n`);
    await runOllie("token", "add", tokens, color, "--pub", "color", "--secret-file", secret);
  }
  assert.match(await runOllie("doctor", bus), /it is sound, and has 2 events/);
  assert.deepEqual([...Deno.readDirSync(directory)].filter(({ name }) => name.startsWith("unfinished-")), []);
}

async function runCheck(name: string, check: () => Promise<void>): Promise<void> {
  console.log(name);
  await check();
}

assert.equal(await runOllie("--version"), `ollie ${project.version}\n`);
await runCheck("transport-deno", () => checkTransport("deno"));
await runCheck("transport-ws", () => checkTransport("ws"));

// On macOS, the path of a socket has 103 bytes at most, and $TMPDIR would take half of them.
const root = await Deno.makeTempDir({ prefix: "ollie-smoke-", dir: Deno.build.os === "darwin" ? "/tmp" : undefined });
try {
  // Each bus is behind this link. Only Windows reads the type: unlike a symbolic link, a junction needs no privilege.
  const link = join(root, "link");
  await Deno.mkdir(join(root, "target"));
  await Deno.symlink(join(root, "target"), link, { type: "junction" });

  await runCheck("database", () => checkStorage(`sqlite:${join(link, "bus.db")}`));
  await runCheck("9p-tcp", () => checkNinep(`sqlite:${join(link, "9p.db")}`, "tcp:127.0.0.1:0"));
  // Windows allows no colon in the name of an event's file, and has neither Deno's Unix sockets nor `ollie work`.
  if (IS_WINDOWS) {
    await runCheck("refusals", () => checkRefusals(join(link, "bus")));
    await runCheck("files", () => checkFiles(link));
  } else {
    await runCheck("directory", () => checkStorage(join(link, "bus")));
    await runCheck("9p-unix", () => checkNinep(join(link, "9p"), `unix:${join(link, "socket")}`));
    await runCheck("work", () => checkWork(join(link, "jobs")));
  }
} finally {
  // On Windows, a virus scanner may still have a file open. That must not hide the result.
  await Deno.remove(root, { recursive: true }).catch((error) => console.error(`cannot remove ${root}: ${error}`));
}

/**
 * The package in other projects: programs in a directory of their own, which load it from a server or as a copy, and
 * cannot reach this checkout. They run with only the permissions that they need.
 */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { findLinkedFiles } from "../../../tools/release/contents.ts";
import { UNSTABLE_FLAGS } from "../../../tools/release/program.ts";
import { type RunningHub, startHub } from "../../servers/hub/running_hub.ts";
import { ollie, Running } from "../../support/ollie.ts";
import { type TemporaryDirectory, temporaryDirectory } from "../../support/temporary.ts";
import { NatsServer } from "../backends/nats/nats_server.ts";
import { TestRedis } from "../backends/redis/redis_server.ts";
import { startBrowser } from "../browser/browser.ts";
import { bun, node } from "../runtimes.ts";
import { copyTo, exports, PackageServer, programFor, publishedFiles, version } from "./published.ts";

/** The result of a program. */
interface Outcome {
  readonly code: number;
  readonly lines: (string | undefined)[];
  readonly errors: string[];
}

/** Runs a program in the directory of another project, and waits until it exits. */
async function run(command: readonly string[], directory: string): Promise<Outcome> {
  await using running = new Running(["env", "-C", directory, `DENO_DIR=${directory}/cache`, ...command]);
  const [lines, errors, { code }] = await Promise.all([running.stdout.rest(), running.stderr.rest(), running.status]);
  return { code, lines, errors };
}

/** Runs a program and checks its output. */
async function says(command: readonly string[], directory: string, expected: readonly string[]): Promise<void> {
  const { code, lines, errors } = await run(command, directory);
  assert.deepEqual(lines, expected, errors.join("\n"));
  assert.equal(code, 0, errors.join("\n"));
}

/** `deno` with the permission to import the package, and further arguments. */
function deno(subcommand: string, { host }: PackageServer, ...args: readonly string[]): string[] {
  return [Deno.execPath(), subcommand, "--quiet", `--allow-import=${host}`, ...args];
}

function write(directory: TemporaryDirectory, program: string, base: string): string {
  const path = `${directory.path}/${program}`;
  Deno.writeTextFileSync(path, programFor(program, base));
  return path;
}

const HEARD_ANYWHERE = [
  'hub {"type":"color","id":"","payload":"red"}',
  'spoke message.sent:conv-123 {"text":"hello"}',
  "bus one",
] as const;
const IN_DENO = [...HEARD_ANYWHERE, "directory DirectoryBus", "end"];
const NO_DIRECTORY = 'directory cannot open "somewhere": such a bus needs Deno; use one of';
const IN_NODE = [...HEARD_ANYWHERE, `${NO_DIRECTORY} sqlite:, mem:, ws://, wss://, nats://, tls://`, "end"];
const IN_PAGE = [...HEARD_ANYWHERE, `${NO_DIRECTORY} mem:, ws://, wss://`, "end"];

function getHost({ url }: RunningHub): string {
  return new URL(url).host;
}

Deno.test("the package has the files that a program needs and those that its README links to, and no others", () => {
  const files = publishedFiles();
  const entries = Object.values(exports).map((file) => file.slice(2));
  for (const path of ["deno.json", "LICENSE", "README.md", ...entries]) assert(files.includes(path), path);
  const linked = [...findLinkedFiles("README.md")];
  assert.deepEqual(linked.filter((path) => !files.includes(path)), []);
  const isElsewhere = (path: string) => path.includes("/") && !path.startsWith("lib/");
  assert.deepEqual(files.filter(isElsewhere).sort(), linked.filter(isElsewhere).sort());
});

Deno.test("a program in Deno imports the module by URL with permissions for its directory alone", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  const heard = [
    "true true color session.abc123.state Uint8Array(2) [ 0, 255 ]",
    "TopicError",
    "BusError",
    "MemoryBus NinepBus HubBus",
  ];
  const permissions = ["--no-prompt", `--allow-read=${bus}`, `--allow-write=${bus}`];
  {
    await using server = new PackageServer();
    const program = write(directory, "directory.ts", server.url);
    await says(deno("run", server, ...permissions, program, bus), directory.path, heard);
    assert.deepEqual(server.missing, []);
  }
  // The second run needs no network, since Deno has cached the modules.
  Deno.removeSync(bus, { recursive: true });
  const command = [Deno.execPath(), "run", "--quiet", "--cached-only", ...permissions, "directory.ts", bus];
  await says(command, directory.path, heard);
});

Deno.test("a program in Deno serves, links and prunes a bus with only the permissions for that", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  await using server = new PackageServer();
  const permissions = ["--no-prompt", `--allow-read=${bus}`, `--allow-write=${bus}`, "--allow-net=127.0.0.1"];
  const program = write(directory, "servers.ts", server.url);
  await says(deno("run", server, ...permissions, program, bus), directory.path, [
    "red",
    "session.abc123.state { up: true } true",
    "{ events: 2, bytes: 530 }",
    "text/html; charset=utf-8 401",
  ]);
  assert.deepEqual(server.missing, []);
});

Deno.test("a program in Deno uses hub and spoke by URL and bundled", async () => {
  using directory = temporaryDirectory();
  await using server = new PackageServer();
  await using hub = await startHub();
  const permissions = ["--no-prompt", `--allow-net=${getHost(hub)}`];
  const program = write(directory, "anywhere.js", server.url);
  await says(deno("run", server, ...permissions, program, hub.url), directory.path, IN_DENO);

  const bundle = `${directory.path}/bundle.js`;
  await says(deno("bundle", server, "--output", bundle, program), directory.path, []);
  using elsewhere = temporaryDirectory();
  Deno.renameSync(bundle, `${elsewhere.path}/bundle.js`);
  await says([Deno.execPath(), "run", ...permissions, "bundle.js", hub.url], elsewhere.path, IN_DENO);
});

/** Bundles a program, and checks its output where neither sources nor packages are. */
async function checkBundled(program: string, args: readonly string[], expected: readonly string[]): Promise<void> {
  using elsewhere = temporaryDirectory();
  {
    using directory = temporaryDirectory();
    await using server = new PackageServer();
    const source = write(directory, program, server.url);
    await says(deno("bundle", server, "--output", `${elsewhere.path}/app.js`, source), directory.path, []);
  }
  await says([Deno.execPath(), "run", "--allow-all", "--cached-only", "app.js", ...args], elsewhere.path, expected);
}

Deno.test("a bundled program has schedules, jobs, requests, cursors and a hub on each embedded store", async () => {
  const addresses = ["./bus", "sqlite:bus.db", "mem:"];
  await checkBundled("features.ts", addresses, [
    ...addresses.map(() => "cron due job answer cron due job answer 3.1.0 <!DOCTYPE html>"),
    ...["nats", "redis", "iroh"].map((name) => `add import "@ollie/ollie/${name}" to the program`),
  ]);
});

Deno.test("a bundled program opens NATS and Redis once it imports their subpaths", async () => {
  await using nats = await NatsServer.start({ jetStream: true });
  await using redis = await TestRedis.start();
  await checkBundled("drivers.ts", [nats.url(), redis.url()], ["red", "red"]);
});

Deno.test("a program in Node has recurring events", async () => {
  using directory = temporaryDirectory();
  await using server = new PackageServer();
  const { path } = directory;
  await says(deno("bundle", server, "--output", "app.mjs", write(directory, "cron.js", server.url)), path, []);
  await says([node, "app.mjs"], path, ["tick"]);
});

Deno.test("a new checkout downloads no package to publish, or to read a directory", async () => {
  using directory = temporaryDirectory();
  const ollie = [Deno.execPath(), "run", "--allow-all", fileURLToPath(new URL("../../../cli.ts", import.meta.url))];
  for (const args of ["pub -d red sqlite:bus.db", "pub -d red ./bus", "pub --in 1h -d red ./bus", "sub ./bus"]) {
    const { code, errors } = await run([...ollie, ...args.split(" ")], directory.path);
    assert.deepEqual([code, errors], [0, []], args);
  }
});

for (const form of ["by URL", "bundled"] as const) {
  Deno.test(`a program in Deno uses a SQLite bus ${form}, and exits by itself`, async () => {
    using directory = temporaryDirectory();
    await using server = new PackageServer();
    const { path } = directory;
    const [source, bundle] = [write(directory, "database.ts", server.url), `${path}/bundle.js`];
    if (form === "bundled") await says(deno("bundle", server, "--output", bundle, source), path, []);
    const permissions = ["--no-prompt", `--allow-read=${path}`, `--allow-write=${path}`];
    const command = deno("run", server, ...permissions, form === "bundled" ? bundle : source, "bus.db");
    await using program = new Running(["env", "-C", path, `DENO_DIR=${path}/cache`, ...command]);
    assert.equal(await program.stdout.next(), "red");
    await program.write("green");
    await program.closeInput();
    assert.deepEqual([await program.stderr.rest(), (await program.status).code], [[], 0]);
    assert.equal(Deno.statSync(`${path}/bus.db-wal`).size, 0);
    assert.equal((await ollie(["events", "-f", "text", `sqlite:${path}/bus.db`])).stdout, "color red\ncolor green\n");
  });
}

Deno.test("ollie runs from a URL, with its dashboard and its workers", async () => {
  using directory = temporaryDirectory();
  await using server = new PackageServer();
  const permissions = ["--no-prompt", "--allow-read", "--allow-write", "--allow-net", ...UNSTABLE_FLAGS];
  const ollie = deno("run", server, ...permissions, `${server.url}cli.ts`);
  await says([...ollie, "pub", "--data", "red\n", "./bus", "color"], directory.path, []);
  await says([...ollie, "sub", "bus"], directory.path, ["red"]);
  await says([...ollie, "--version"], directory.path, [`ollie ${version}`]);

  await using hub = new Running(["env", "-C", directory.path, ...ollie, "hub", "--listen", "127.0.0.1:0", "bus"]);
  const url = await hub.listening();
  const page = await (await fetch(`${url}/`)).text();
  for (const [, path] of page.matchAll(/(?:src|href)="(\/page\/[^"]+)"/g)) {
    const response = await fetch(`${url}${path}`);
    assert.equal(response.status, 200, path);
    await response.body?.cancel();
  }
  assert.equal((await (await fetch(`${url}/openapi.json`)).json()).info.version, version);
  await says([...ollie, "pub", "--data", "green\n", `${url?.replace("http", "ws")}`, "color"], directory.path, []);
  await says([...ollie, "sub", "--count", "2", "bus"], directory.path, ["red", "green"]);
  assert.deepEqual(server.missing, []);
});

for (
  const [name, executable] of [["Node", node], ["Bun", bun]] as const
) {
  Deno.test(`a program in ${name} imports the module without a build`, async () => {
    using directory = temporaryDirectory();
    copyTo(`${directory.path}/ollie`);
    Deno.writeTextFileSync(`${directory.path}/package.json`, '{"type":"module"}');
    await using hub = await startHub();
    const program = write(directory, "anywhere.js", "./ollie/");
    await says([executable, program, hub.url], directory.path, IN_NODE);
  });
}

Deno.test("a web page uses the bundled module", async () => {
  using directory = temporaryDirectory();
  await using server = new PackageServer();
  const bundle = `${directory.path}/bundle.js`;
  const program = write(directory, "anywhere.js", server.url);
  await says(deno("bundle", server, "--platform", "browser", "--output", bundle, program), directory.path, []);
  server.add(
    "page",
    '<!doctype html><link rel="icon" href="data:,"><script type="module" src="/bundle.js"></script>',
  );
  server.add("bundle.js", Deno.readTextFileSync(bundle));
  await using hub = await startHub("mem:", { args: ["--allow-origin", new URL(server.url).origin] });

  const browser = await startBrowser();
  try {
    const page = await browser.newPage();
    const said: string[] = [];
    page.on("console", (message) => said.push(message.text()));
    page.on("pageerror", (error) => said.push(String(error)));
    const end = page.waitForEvent("console", { predicate: (message) => message.text() === "end", timeout: 60_000 });
    await page.goto(`${server.url}page#${hub.url}`);
    await end.catch(() => {});
    assert.deepEqual(said, IN_PAGE);
  } finally {
    await browser.close();
  }
});

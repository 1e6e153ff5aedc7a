/** The bundle that the executable embeds. */
import assert from "node:assert/strict";
import project from "../../deno.json" with { type: "json" };
import { ENTRY, getBundleArguments, PERMISSIONS, ROOT } from "../../tools/release/program.ts";
import { createBus } from "../cli/commands/colors.ts";
import { BUNDLE } from "../support/bundle.ts";
import { Running } from "../support/ollie.ts";
import { temporaryDirectory } from "../support/temporary.ts";

Deno.test("ollie from its source has the permissions of the executable", () => {
  assert.equal(project.tasks.ollie.command, ["deno run", ...PERMISSIONS, ENTRY].join(" "));
});

/** Returns the code of each file that Deno reads before it starts some modules of the bundle. */
function readLoadedFiles(...entries: readonly string[]): string[] {
  const names = new Set(entries);
  const files = [];
  for (const name of names) {
    const code = Deno.readTextFileSync(`${BUNDLE}/${name}`);
    for (const [, imported] of code.matchAll(/(?:from |import |import\([^"(]*)"\.\/(.+\.js)"/g)) names.add(imported);
    files.push(code);
  }
  return files;
}

Deno.test("ollie pub loads a few files of the bundle", () => {
  // It has 4.
  assert(readLoadedFiles("cli.js").length <= 10);
});

Deno.test("ollie sub loads a limited number of files of the bundle", () => {
  // It has 108, with those that it imports only for other options.
  assert(readLoadedFiles("cli.js", "lib-cli-commands-sub.js").length <= 110);
});

Deno.test("ollie sub loads no doc comments from the bundle", () => {
  const code = readLoadedFiles("cli.js", "lib-cli-commands-sub.js").join();
  assert.equal(/^ *\/\*\*.*/m.exec(code)?.[0], undefined);
});

Deno.test("ollie pub loads no code of ollie sub from the bundle", () => {
  const hasPrinter = (...entries: string[]) =>
    readLoadedFiles(...entries).join().includes("lib/cli/output/event_printer.ts");
  assert.equal(hasPrinter("lib-cli-commands-sub.js"), true);
  assert.equal(hasPrinter("cli.js", "lib-cli-options-backend.js", "lib-backends-sqlite-single_publisher.js"), false);
});

Deno.test("ollie pub and ollie sub load no package from the bundle", () => {
  const hasPackage = (entry: string) => readLoadedFiles(entry).join().includes("// npm:");
  assert.deepEqual(["cli.js", "lib-cli-commands-sub.js"].map(hasPackage), [false, false]);
  assert.deepEqual(["lib-backends-nats-mod.js", "lib-backends-redis-mod.js"].map(hasPackage), [true, true]);
});

Deno.test("a command with a table loads no package before it knows that it writes to a terminal", () => {
  assert.equal(readLoadedFiles("lib-cli-commands-topics.js").join().includes("// npm:"), false);
  assert.equal(readLoadedFiles("lib-cli-output-string_width.js").join().includes("// npm:string-width"), true);
});

/** Starts the bundle after a script that changes the runtime. */
function startWithPreload(script: string, ...args: readonly string[]): Running {
  const preload = `--preload=data:text/javascript;base64,${btoa(script)}`;
  return new Running([Deno.execPath(), "run", "--quiet", preload, ...getBundleArguments(BUNDLE), ...args]);
}

Deno.test("ollie sub starts a watch only if its event is not stored", async () => {
  const script = `const { watchFs } = Deno; Deno.watchFs = (...args) => (console.error("watch"), watchFs(...args))`;
  using directory = temporaryDirectory();
  const { bus } = await createBus(directory.path, [["color", "red\n"]]);
  await using stored = startWithPreload(script, "sub", "-e", "color", directory.path);
  await using live = startWithPreload(script, "sub", "-e", "number", directory.path);
  assert.deepEqual([await stored.stdout.rest(), await stored.stderr.rest()], [["red"], []]);
  assert.equal(await live.stderr.next(), "watch");
  await bus.publish("number", "one\n");
  assert.deepEqual(await live.stdout.rest(), ["one"]);
});

Deno.test("a short read of stored events touches no timer", async () => {
  // The clock stands still, so that the read is short on each machine.
  const script = `Performance.prototype.now = () => 1;
    for (const name of ["setTimeout", "setInterval", "setImmediate", "clearTimeout", "clearInterval"]) {
      const real = globalThis[name];
      Object.defineProperty(globalThis, name, { get: () => (console.error(name), real) });
    }`;
  using directory = temporaryDirectory();
  await createBus(directory.path, [["color", "red\n"]]);
  // The first read builds the index.
  for (const subcommand of ["sub", "sub", "events"]) {
    await using running = startWithPreload(script, subcommand, "-e", "color", directory.path);
    assert.deepEqual([await running.stdout.rest(), await running.stderr.rest()], [["red"], []], subcommand);
  }
});

Deno.test("a subcommand on a directory takes SQLite without the global process", async () => {
  const script = `const { getBuiltinModule } = process;
    process.getBuiltinModule = (name) => name === "node:sqlite" ? Deno.exit(99) : getBuiltinModule(name)`;
  using directory = temporaryDirectory();
  const bus = directory.path;
  for (const args of [["pub", "--key=k", "-d", "red", bus], ["sub", bus], ["stat", `dir:${bus}`]]) {
    await using running = startWithPreload(script, ...args);
    assert.equal((await running.status).code, 0, args[0]);
  }
});

Deno.test("a stack trace of the bundle names the function, the file and the line of the source", async () => {
  const fault = `Deno.permissions.revokeSync = ({ name }) => name === "run" || null.fault`;
  using directory = temporaryDirectory();
  await using running = startWithPreload(fault, "events", directory.path);
  const trace = (await running.stderr.rest()).join("\n");
  const [, path, line] = /at dropPermissionsExcept \(.*\/(lib\/.*\.ts):(\d+):/.exec(trace) ?? assert.fail(trace);
  assert.match(Deno.readTextFileSync(new URL(path, ROOT)).split("\n")[Number(line) - 1], /revokeSync/);
});

Deno.test("the bundle has one copy of the client of NATS", () => {
  const code = readLoadedFiles("lib-backends-nats-mod.js").join();
  assert.equal(new Set(code.match(/^\/\/ npm:@nats-io\/nats-core\/.*\/protocol\.js$/gm)).size, 1);
});

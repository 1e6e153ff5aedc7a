/** Each subcommand that writes to a store syncs, unless it has `--no-sync`. */
import assert from "node:assert/strict";
import { fileURLToPath } from "node:url";
import { DirectoryBus, HubBus, SqliteBus } from "../../../lib/backends/mod.ts";
import { findBackend } from "../../../lib/backends/registry.ts";
import { parseSync } from "../../../lib/cli/options/sync.ts";
import { listNames, make, nameAt } from "../../backends/directory/bus_files.ts";
import { needsLinux } from "../../support/linux.ts";
import { IS_COMPILED, OLLIE, Running, shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** Starts ollie with `sync_spy.ts`, which the import map would refuse. */
function startWithSpy(...args: string[]): Running {
  const [deno, run, ...rest] = OLLIE.filter((arg) => !arg.startsWith("--import-map"));
  return new Running([deno, run, `--preload=${import.meta.resolve("./sync_spy.ts")}`, ...rest, ...args]);
}

/** Runs ollie with one line of input, and returns the lines of the spy. */
async function runWithSpy(...args: string[]): Promise<string[]> {
  await using running = startWithSpy(...args);
  await running.write("line\n");
  await running.closeInput();
  assert.equal((await running.status).code, 0);
  return await running.stdout.rest();
}

/** Defines a test with a temporary directory. The executable takes no preload. */
function test(name: string, run: (path: string) => Promise<void>): void {
  Deno.test(name, { ignore: IS_COMPILED }, async () => {
    using directory = temporaryDirectory();
    await run(directory.path);
  });
}

Deno.test("--no-sync turns the syncs of a store off", () => {
  assert.equal(parseSync({ "no-sync": true }, findBackend("sqlite:bus.db")), false);
});

test("ollie pub syncs an event in a directory", async (path) => {
  assert.deepEqual(await runWithSpy("pub", path, "n"), ["synced event"]);
});

test("ollie pub syncs an event in a SQLite bus", async (path) => {
  assert.deepEqual(await runWithSpy("pub", `sqlite:${path}/bus.db`, "n"), ["synced commit"]);
});

// The first commit of a process is always synced, so only a later one shows the option.
test("ollie pub --lines syncs each event in a SQLite bus", async (path) => {
  {
    await using bus = new SqliteBus(`${path}/bus.db`);
    await bus.publish("earlier", "");
  }
  await using pub = startWithSpy("pub", "--lines", `sqlite:${path}/bus.db`, "n");
  for (const line of ["1", "2"]) {
    await pub.write(`${line}\n`);
    assert.equal(await pub.stdout.next(), "synced commit");
  }
});

test("ollie work syncs the end of each job", async (path) => {
  const names = [1, 2, 3, 4, 5].map((time) => nameAt(time));
  make(path, names);
  const lines = await runWithSpy("work", "-g", "g", "--drain", path, "--", "true");
  assert(lines.filter((line) => line === "synced commit").length >= names.length, lines.join());
});

test("ollie link syncs a copy", async (path) => {
  make(`${path}/from`, [nameAt(1)]);
  await using copies = new DirectoryBus(`${path}/to`);
  await using link = startWithSpy("link", "--cursor", `${path}/cursor`, `${path}/from`, `${path}/to`);
  await copies.subscribe("n", { from: "start" }).next();
  link.signal("SIGTERM");
  assert((await link.stdout.rest()).includes("synced event"));
});

test("ollie hub syncs the event of a client", async (path) => {
  await using hub = startWithSpy("hub", "--listen", "127.0.0.1:0", path);
  {
    await using client = new HubBus(await hub.listening());
    await client.publish("n", "");
  }
  hub.signal("SIGKILL");
  assert((await hub.stdout.rest()).includes("synced event"));
});

Deno.test(
  needsLinux("GNU sync", "the shell function ollie_pub syncs an event before its rename, and then its name"),
  async () => {
    using directory = temporaryDirectory();
    const { path } = directory;
    // The function leaves a bus to `ollie pub` if a group can write to it.
    for (const name of ["bin", "tmp", "events"]) Deno.mkdirSync(`${path}/${name}`, { mode: 0o755 });
    Deno.writeTextFileSync(`${path}/bin/sync`, '#!/bin/sh\necho "$2:" $(ls "$BUS/events")\n', { mode: 0o755 });
    const source = fileURLToPath(import.meta.resolve("../../../lib/cli/commands/completions/ollie_pub.sh"));
    const script = 'umask 022; PATH=$BUS/bin:$PATH; . "$SOURCE"; ollie_pub -d 1 "$BUS" n';
    const { stdout } = await shell(script, { env: { BUS: path, SOURCE: source } });
    const [name] = listNames(path);
    assert.equal(stdout, `${path}/tmp/${name}:\n${path}/events: ${name}\n`);
  },
);

/** `ollie doctor`. */
import assert from "node:assert/strict";
import type { Finding } from "../../../../lib/cli/commands/doctor/finding.ts";
import { parseSystemFacts, readSystemFacts } from "../../../../lib/cli/commands/doctor/system_facts.ts";
import { shiftArrivals } from "../../../backends/directory/scripted_watch.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { assumeConfinement } from "../../../support/confinement.ts";
import { ollie, succeed } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import { exists, type TemporaryDirectory, temporaryDirectory } from "../../../support/temporary.ts";
import { examine } from "../../../cli/commands/examine.ts";

/** Makes a bus that has no fault. */
function healthyBus(): TemporaryDirectory {
  const directory = temporaryDirectory();
  for (const part of ["events", "tmp"]) Deno.mkdirSync(`${directory.path}/${part}`);
  return directory;
}

Deno.test("doctor finds no problem in a new bus, and changes nothing but the index", async () => {
  using directory = healthyBus();
  const { code, stdout, stderr } = await ollie(["doctor", "--json", directory.path]);
  const findings: Finding[] = stdout.trimEnd().split("\n").map((line) => JSON.parse(line));
  assert.deepEqual(findings.filter(({ level, check }) => level === "problem" && check !== "space"), []);
  assert.deepEqual([stderr, code], ["", findings.some(({ level }) => level === "problem") ? 1 : 0]);
  assert.deepEqual(Array.from(Deno.readDirSync(directory.path), ({ name }) => name).sort(), ["events", "index", "tmp"]);
});

Deno.test("doctor reports a missing bus, and does not create it", async () => {
  using directory = temporaryDirectory();
  const { code, stdout } = await ollie(["doctor", `${directory.path}/a`]);
  assert.equal(code, 1);
  assert.match(stdout, /^problem {2}bus {7}there is no bus at .*: check the path/);
  assert(!exists(`${directory.path}/a`));
});

Deno.test("doctor finds directories that every user may replace", async () => {
  using _confinement = assumeConfinement();
  using directory = healthyBus();
  Deno.chmodSync(directory.path, 0o777);
  assert.match((await examine(directory.path)).links.found, /every user may replace events\/ and tmp\//);
  Deno.chmodSync(directory.path, 0o755);
  Deno.chmodSync(`${directory.path}/events`, 0o777);
  assert.equal((await examine(directory.path)).links.remedy, "in the bus's directory, run chmod +t events");
  Deno.chmodSync(`${directory.path}/events`, 0o1777);
  assert.equal((await examine(directory.path)).links.level, "ok");
  Deno.symlinkSync("/", `${directory.path}/headers`);
  assert.match((await examine(directory.path)).links.found, /headers is a symbolic link/);
});

Deno.test("doctor names a file that the group of a bus cannot use", async () => {
  using _confinement = assumeConfinement();
  using directory = healthyBus();
  const { path } = directory;
  for (const part of ["", "/events", "/tmp"]) Deno.chmodSync(path + part, 0o2775);
  await ollie(["pub", "--header", "a=b", "--key", "1", "-d", "red", path]);
  assert.equal((await examine(path)).files.level, "ok");
  Deno.chmodSync(`${path}/headers`, 0o2755);
  const { files } = await examine(path);
  assert(files.found.startsWith(`the group of the bus cannot write to ${path}/headers (`), files.found);
});

Deno.test("doctor finds an empty id", async () => {
  using directory = healthyBus();
  Deno.writeTextFileSync(`${directory.path}/id`, "");
  assert.match((await examine(directory.path)).id.found, /\/id: it does not have 32 hexadecimal digits$/);
});

/** Returns the lines in which doctor reports a sync tool. */
async function reportSyncTool(bus: string): Promise<string> {
  return (await ollie(["doctor", bus])).stdout.match(/^problem +sync .*/gm)?.join("\n") ?? "";
}

Deno.test("doctor reports a sync tool's conflict copy of a database, with the patterns that the docs give", async () => {
  using directory = healthyBus();
  const { path } = directory;
  await succeed("pub", "--key", "1", "-d", "x", path, "a");
  assert.equal(await reportSyncTool(path), "");
  const entries = Deno.readTextFileSync("docs/reference/files.md").match(/(?<=^\/bus\/)\w+$/gm) ?? [];
  const patterns = entries.map((entry) => `${path.split("/").at(-1)}/${entry}`);
  for (
    const copy of [
      "index/events.sync-conflict-20260101-120000-ABCDEFG.db-shm",
      "work/groups.sync-conflict-20260101-120000-ABCDEFG.db-wal",
      "work/groups (Ann's conflicted copy 2026-01-01 (1)).db",
      "index/events (conflicted copy 2026-01-01 120000).db",
    ]
  ) {
    Deno.writeTextFileSync(`${path}/${copy}`, "work");
    const report = await reportSyncTool(path);
    assert(report.includes(`has left ${path}/${copy}:`), report);
    assert.deepEqual(/ignore (.*) on each machine/.exec(report)?.[1].split(", "), patterns);
    assert.equal(Deno.readTextFileSync(`${path}/${copy}`), "work");
    Deno.removeSync(`${path}/${copy}`);
  }
});

Deno.test("doctor reports a sync tool's conflict copy of a SQLite bus, also if the bus is damaged", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/bus.db`;
  await succeed("pub", "-d", "x", `sqlite:${file}`, "a");
  Deno.writeTextFileSync(`${directory.path}/bus.sync-conflict-20260101-120000-ABCDEFG.db-wal`, "");
  assert.match(await reportSyncTool(`sqlite:${file}`), /ignore bus\.db\* on each machine/);
  Deno.writeTextFileSync(file, "damaged");
  assert.match(await reportSyncTool(`sqlite:${file}`), /ignore bus\.db\* on each machine/);
});

Deno.test("doctor reports no sync tool in a synced folder where only other files have conflicts", async () => {
  using directory = temporaryDirectory();
  const { path } = directory;
  Deno.mkdirSync(`${path}/.stfolder`);
  for (const name of ["bus.sync-conflict-20260101-120000-ABCDEFG.txt", "old (conflicted copy).db", "bus-conflict.db"]) {
    Deno.writeTextFileSync(`${path}/${name}`, "");
  }
  for (const bus of [`${path}/bus`, `sqlite:${path}/bus.db`, `sqlite:${path}/bus (conflicted copy) 2.db`]) {
    await succeed("pub", "-d", "x", bus, "conflict");
    await ollie(["work", "-g", "conflict", "--drain", bus, "--", "true"]);
    assert.equal(await reportSyncTool(bus), "");
  }
});

Deno.test("doctor blames a stopped hub, and not its address, when a proxy answers 502", async () => {
  await using proxy = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => {
    return new Response("<html>", { status: 502 });
  });
  const { stdout } = await ollie(["doctor", `ws://127.0.0.1:${proxy.addr.port}/ollie/`]);
  assert.match(stdout, /^problem +server +the proxy there gets no answer from the hub: start the hub/);
});

Deno.test("doctor finds events that are dated in the future", async () => {
  using directory = healthyBus();
  Deno.writeTextFileSync(`${directory.path}/events/2999-01-01T00:00:00,000000000+00:00_color`, "red");
  const { clock } = await examine(directory.path);
  assert.equal(clock.level, "problem");
  assert.match(clock.found, /dated in the future: 1,/);
});

Deno.test("doctor notes that the newest event was written long after its date", async () => {
  using directory = healthyBus();
  Deno.writeTextFileSync(`${directory.path}/events/2001-01-01T00:00:00,000000000+00:00_color`, "red");
  assert.equal((await examine(directory.path)).clock.level, "note");
});

Deno.test("doctor finds the files that killed publishers have left, but not those of running ones", async () => {
  using directory = healthyBus();
  const file = `${directory.path}/tmp/2026-01-01T00:00:00,000000000+00:00_color`;
  Deno.writeTextFileSync(file, "re");
  assert.equal((await examine(directory.path)).leftovers.level, "ok");
  Deno.utimeSync(file, 1_700_000_000, 1_700_000_000);
  assert.match((await examine(directory.path)).leftovers.found, /: 1$/);
});

Deno.test("doctor finds the events whose headers are missing", async () => {
  using directory = healthyBus();
  using _ = shiftArrivals(() => -60_000);
  assert.equal((await examine(directory.path)).headers, undefined);
  const name = "2026-05-08T12:34:56,123456789+0000_n";
  Deno.writeTextFileSync(`${directory.path}/events/${name}`, "");
  const { level, found } = (await examine(directory.path)).headers;
  assert.deepEqual([level, found], ["problem", `events lack a readable file in headers/ or via/: 1, such as ${name}`]);
});

Deno.test("doctor notes file systems that report no changes of other machines", async () => {
  using directory = healthyBus();
  assert.equal((await examine(directory.path, { fileSystem: "nfs" })).disk.level, "note");
  assert.equal((await examine(directory.path, { fileSystem: "overlayfs" })).disk.level, "note");
  assert.equal((await examine(directory.path, { fileSystem: "ext2/ext3" })).disk.level, "ok");
});

Deno.test("the limits on watching files are compared with what is in use", async () => {
  const facts = parseSystemFacts("watches\t100\ninstances\t2\nused\t90\nused\t8\nuser\t7\ngroups\t7 8\n");
  assert.deepEqual([facts.watches, facts.inotifyInstances, facts.account], [
    { used: 98, total: 100 },
    { used: 2, total: 2 },
    { uid: 7, groups: [7, 8] },
  ]);
  using directory = healthyBus();
  const { watches, watchers } = await examine(directory.path, {
    watches: facts.watches,
    inotifyInstances: facts.inotifyInstances,
  });
  assert.deepEqual([watches.level, watchers.level], ["problem", "problem"]);
});

Deno.test("the watches of a subscriber are counted", () => {
  using directory = healthyBus();
  using _watcher = Deno.watchFs(directory.path);
  assert((readSystemFacts(directory.path).watches?.used ?? 0) > 0);
});

Deno.test("doctor checks a hub and a token for it", async () => {
  using directory = temporaryDirectory();
  const tokens = `${directory.path}/tokens`;
  Deno.writeTextFileSync(tokens, "s3cret alice sub=color\n");
  await using hub = await HubProcess.start("--tokens", tokens, `${directory.path}/a`);
  const host = `127.0.0.1:${hub.port}`;
  const accepted = await ollie(["doctor", `ws://:s3cret@${host}`]);
  assert.equal(accepted.code, 0, accepted.stdout);
  assert.match(accepted.stdout, /^ok {7}token {5}the hub knows you as alice$/m);
  assert.match(accepted.stdout, /^ok {7}version /m);
  const refused = await ollie(["doctor", `ws://:guess@${host}`]);
  assert.equal(refused.code, 1);
  assert.match(refused.stdout, /^problem {2}token .*does not know that token/m);
});

Deno.test("doctor names a hub's group without a worker, if the token may see it", async () => {
  using directory = temporaryDirectory();
  const [bus, tokens] = [`${directory.path}/a`, `${directory.path}/tokens`];
  Deno.writeTextFileSync(tokens, "full ops all\nreader guest sub=>\n");
  await succeed("pub", "-d", "x", bus, "a");
  await ollie(["work", "-g", "forgotten", "--drain", bus, "--", "true"]);
  await succeed("pub", "-d", "x", bus, "a");
  await using hub = await HubProcess.start("--tokens", tokens, bus);
  assert.match(await succeed("doctor", `ws://:full@127.0.0.1:${hub.port}`), /^note +jobs +the group forgotten /m);
  assert.doesNotMatch(await succeed("doctor", `ws://:reader@127.0.0.1:${hub.port}`), /^\w+ +jobs /m);
});

Deno.test("doctor reports a server that cannot be reached", async () => {
  const port = await freePort();
  for (const address of [`ws://127.0.0.1:${port}`, `tcp:127.0.0.1:${port}`]) {
    const { code, stdout } = await ollie(["doctor", address]);
    assert.equal(code, 1);
    assert.match(stdout, /^problem {2}(server|bus) /);
  }
});

Deno.test("doctor names no file system when stat is that of BSD, whose -f takes a format", async () => {
  using directory = healthyBus();
  using programs = temporaryDirectory();
  const stat = `#!/bin/sh\ngetopts f: option || exit 1\n[ "$option" = f ] && printf '%s\\n' "$OPTARG"\n`;
  Deno.writeTextFileSync(`${programs.path}/stat`, stat, { mode: 0o755 });
  const env = { PATH: `${programs.path}:${Deno.env.get("PATH")}` };
  const { stdout } = await ollie(["doctor", directory.path], { env });
  assert.match(stdout, /^ok +links /m);
  assert.doesNotMatch(stdout, /^ok +disk /m);
});

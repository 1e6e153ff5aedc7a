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

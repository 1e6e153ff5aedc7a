/** `ollie work --since`: a new group that starts at a time. */
import assert from "node:assert/strict";
import { openBus } from "../../../../mod.ts";
import { checkSince, drainYears, publishYears } from "../../../cli/commands/work_since.ts";
import { OLLIE, ollie, Running, startListening } from "../../../support/ollie.ts";
import { callOllie } from "../../../support/shared_process.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

for (const kind of ["a directory", "SQLite", "a hub"]) {
  Deno.test(`on ${kind}, a new group starts at the time of --since`, async () => {
    using directory = temporaryDirectory();
    const store = kind === "a directory" ? `${directory.path}/bus` : `sqlite:${directory.path}/bus.db`;
    const hub = kind === "a hub" ? await startListening("hub", ["-l", "0", store]) : undefined;
    await using _hub = hub?.running;
    await checkSince(hub?.address.replace("http", "ws") ?? store);
  });
}

Deno.test("a group keeps its start when the index of its directory is rebuilt", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  await publishYears(bus, 2001, 2003);
  assert.deepEqual(await drainYears(bus, "g", "--since", "2002-01-01"), [2003]);
  await publishYears(bus, 2004);
  Deno.removeSync(`${bus}/index`, { recursive: true });
  assert.deepEqual(await drainYears(bus, "g"), [2004]);
});

Deno.test("--since reads a local time as ollie sub does, and the command keeps the user's TZ", async () => {
  using directory = temporaryDirectory();
  await publishYears(directory.path, 2001, 2002);
  const args = ["work", "-g", "g", "--drain", "--since", "2002-01-01T09:00", directory.path];
  const TZ = ":/usr/share/zoneinfo/Asia/Tokyo";
  const { stdout, stderr } = await ollie([...args, "--", "sh", "-c", 'echo "$(cat) $TZ"'], { env: { TZ } });
  assert.equal(stdout, `2002 ${TZ}\n`, stderr);
});

Deno.test("a handler file with a relative --since keeps its worker when the files are read again", async () => {
  using directory = temporaryDirectory();
  const [bus, handlers] = [`${directory.path}/bus`, `${directory.path}/handlers`];
  await publishYears(bus, 2001);
  await callOllie(["pub", "-d", "recent", bus, "year"]);
  Deno.mkdirSync(handlers, { mode: 0o755 });
  const addHandler = (group: string, options: string) => {
    Deno.writeTextFileSync(`${handlers}/.new`, `#!/bin/sh\n# ollie: -g ${group} ${options}\ncat; echo\n`, {
      mode: 0o755,
    });
    Deno.renameSync(`${handlers}/.new`, `${handlers}/${group}`);
  };
  addHandler("a", "--since 1h");
  await using running = new Running([...OLLIE, "work", "--handlers", handlers, bus]);
  assert.equal(await running.stdout.next(), "recent");
  assert.match(await running.stderr.next() ?? "", /works on the group a$/);
  for (const group of ["b", "c"]) {
    addHandler(group, "--new");
    assert.match(await running.stderr.next() ?? "", new RegExp(`works on the group ${group}$`));
  }
});

Deno.test("over HTTP, from takes a time with an offset", async () => {
  using directory = temporaryDirectory();
  await publishYears(directory.path, 2001, 2002);
  const { running, address } = await startListening("hub", ["-l", "0", directory.path]);
  await using _hub = running;
  const response = await fetch(new URL("work/g?from=2002-01-01T01:00+01:00&format=json", address), { method: "POST" });
  assert.equal((await response.json()).payload, 2002);
});

Deno.test("bus.work starts a new group at from.since", async () => {
  using directory = temporaryDirectory();
  await publishYears(directory.path, 2001, 2002);
  await using bus = await openBus(directory.path);
  const first = Promise.withResolvers<string>();
  await using _worker = bus.work("g", "year", ({ time }) => first.resolve(time), { from: { since: "2001-06-01" } });
  assert.equal(await first.promise, "2002-01-01T00:00:00.000000000Z");
  assert.throws(() => bus.work("h", "year", () => {}, { from: { since: "soon" } }), /group h: "soon" is not a time/);
});

Deno.test("a mem: bus refuses a group that starts at a time", async () => {
  await using bus = await openBus("mem:");
  assert.throws(() => bus.work("g", "year", () => {}, { from: { since: "1h" } }), { code: "unsupported" });
});

Deno.test("ollie work refuses a --since that is not a time, or that comes with --new", async () => {
  using directory = temporaryDirectory();
  for (const [options, message] of [[["soon"], /--since takes a time/], [["1h", "-n"], /--new and --since/]] as const) {
    const { code, stderr } = await ollie(["work", "-g", "g", "--since", ...options, directory.path, "--", "true"]);
    assert.equal(code, 2);
    assert.match(stderr, message);
  }
});

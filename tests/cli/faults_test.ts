/** Faults of the system: missing permissions, full disks, no watches. */
import assert from "node:assert/strict";
import { has } from "../../tools/bench/server.ts";
import { until } from "../deadline.ts";
import { exists, temporaryDirectory } from "../temporary.ts";
import { AS_OTHERS, OLLIE, ollie, Running, shell } from "./ollie.ts";

const isRoot = Deno.uid() === 0;

Deno.test({
  name: "ollie reports a directory that it may not write to",
  ignore: isRoot && !has("setpriv"),
  fn: async () => {
    using directory = temporaryDirectory();
    const bus = directory.path;
    await ollie(["pub", "-d", "red", bus, "color"]);
    for (const path of [`${bus}/tmp`, `${bus}/events`]) {
      Deno.chmodSync(path, 0o555);
      const { code, stderr } = await ollie(["pub", "-d", "blue", bus, "color"], { under: AS_OTHERS });
      assert.deepEqual([code, stderr], [1, `ollie pub: cannot publish to ${bus}: permission denied\n`]);
      assert.equal((await ollie(["sub", bus], { under: AS_OTHERS })).stdout, "red");
      Deno.chmodSync(path, 0o755);
    }
    assert.deepEqual([[...Deno.readDirSync(`${bus}/tmp`)].length, [...Deno.readDirSync(`${bus}/events`)].length], [
      0,
      1,
    ]);
    Deno.chmodSync(bus, 0o555);
    const { code, stderr } = await ollie(["hub", "-l", "0", `${bus}/new`], { under: AS_OTHERS });
    assert.deepEqual([code, stderr], [1, `ollie hub: cannot make the bus ${bus}/new: permission denied\n`]);
    Deno.chmodSync(bus, 0o755);
  },
});

Deno.test({
  name: "ollie reports a directory or an event that it may not read",
  ignore: isRoot && !has("setpriv"),
  fn: async () => {
    using directory = temporaryDirectory();
    const bus = directory.path;
    await ollie(["pub", "-d", "red", bus, "color"]);
    await ollie(["pub", "-d", "blue", bus, "color"]);
    const [{ name }] = [...Deno.readDirSync(`${bus}/events`)].sort((a, b) => a.name < b.name ? -1 : 1);
    Deno.chmodSync(`${bus}/events/${name}`, 0);
    const one = await ollie(["sub", bus], { under: AS_OTHERS });
    assert.deepEqual([one.code, one.stdout], [1, "blue"]);
    assert.equal(one.stderr, `ollie sub: cannot read the event "${name}" in ${bus}: permission denied\n`);
    Deno.chmodSync(`${bus}/events`, 0);
    const all = await ollie(["sub", bus], { under: AS_OTHERS });
    assert.deepEqual([all.code, all.stderr], [1, `ollie sub: cannot subscribe to ${bus}: permission denied\n`]);
    Deno.chmodSync(`${bus}/events`, 0o755);
  },
});

/** Whether this machine allows a test to mount a small disk. */
const canMount = isRoot && (() => {
  using directory = temporaryDirectory();
  const options = { stdout: "null", stderr: "null" } as const;
  const mounted = new Deno.Command("mount", {
    args: ["-t", "tmpfs", "-o", "size=64k", "ollie", directory.path],
    ...options,
  });
  if (!mounted.outputSync().success) return false;
  return new Deno.Command("umount", { args: [directory.path], ...options }).outputSync().success;
})();

Deno.test({
  name: "a full disk has exactly the events that were reported as published, and each is complete",
  ignore: !canMount,
  fn: async () => {
    using directory = temporaryDirectory();
    const bus = `${directory.path}/small`;
    Deno.mkdirSync(bus);
    await shell(`mount -t tmpfs -o size=1m ollie "$BUS"`, { env: { BUS: bus } });
    try {
      const payload = "x".repeat(10_000);
      const lines = await ollie(["pub", "-lv", bus, "n"], { stdin: `${payload}\n`.repeat(200) });
      assert.equal(lines.code, 1);
      const ids = lines.stdout.trim().split("\n");
      assert(ids.length > 50 && ids.length < 110, `${ids.length} published`);
      assert.equal(
        lines.stderr,
        `ollie pub: line ${ids.length + 1}: cannot publish to ${bus}: no space left on device\n`,
      );
      const large = await ollie(["pub", bus, "n"], { stdin: "x".repeat(1_000_000) });
      assert.deepEqual([large.code, large.stderr], [
        1,
        `ollie pub: cannot publish to ${bus}: no space left on device\n`,
      ]);
      assert.deepEqual([...Deno.readDirSync(`${bus}/tmp`)], []);
      const { stdout } = await ollie(["sub", "-0", "-c", `${ids.length}`, bus]);
      assert.deepEqual(stdout.split("\0").slice(0, -1), ids.map(() => payload));
      // Publishing works again when there is room.
      Deno.removeSync(`${bus}/events/${ids[0]}`);
      assert.equal((await ollie(["pub", "-d", payload, bus, "n"])).code, 0);

      const cursor = await ollie(["sub", "-m", "--cursor", `${bus}/cursor`, bus], { under: ["timeout", "20"] });
      assert.equal(cursor.code, 1);
      assert.match(cursor.stderr, /^ollie sub: cannot use the cursor .*\/cursor: no space left on device\n$/);
    } finally {
      await shell(`umount "$BUS"`, { env: { BUS: bus } });
    }
  },
});

Deno.test("a server continues when its log cannot be written", async () => {
  using directory = temporaryDirectory();
  const socket = `${directory.path}/9p`;
  // With --debug, the server logs each message.
  const serve = [...OLLIE, "serve9p", "--debug", "--listen", `unix:${socket}`];
  await using server = new Running(["sh", "-c", 'exec "$@" 2>/dev/full', "sh", ...serve]);
  await until("the server's socket", () => exists(socket));
  const { code, stdout } = await ollie(["9p", "-a", `unix:${socket}`, "ls"]);
  assert.equal(code, 0);
  assert.match(stdout, /^event$/m);
  server.signal("SIGTERM");
  assert.equal((await server.status).code, 0);
});

Deno.test("ollie exits with 2 after a wrong command line, also when it cannot write the error", async () => {
  for (const command of ["ollie", "ollie nope", "ollie sub --nope", "ollie pub --nope"]) {
    assert.equal((await shell(`${command} 2>/dev/full`)).code, 2, command);
  }
});

Deno.test("ollie reports that Deno does not allow it to use /dev, /proc and /sys", {
  ignore: !exists("/dev/shm"),
}, async () => {
  const path = `/dev/shm/ollie-${crypto.randomUUID()}`;
  const { code, stderr } = await ollie(["pub", "-d", "x", path]);
  assert.equal(code, 1);
  assert.match(stderr, /^ollie pub: cannot publish to .*: Deno lets no program into \/dev, \/proc and \/sys .*\n$/);
});

/** A shell whose processes get no watches, since it sets the limit for its user to 0. */
const WITHOUT_WATCHES = [
  "unshare",
  "-Ur",
  "bash",
  "-c",
  'echo 0 > /proc/sys/user/max_inotify_instances && exec "$@"',
  "-",
];

Deno.test({
  name: "ollie sub prints events without a watch",
  ignore: !has("unshare") ||
    !new Deno.Command("unshare", { args: [...WITHOUT_WATCHES.slice(1), "true"] }).outputSync().success,
  fn: async () => {
    using directory = temporaryDirectory();
    const bus = directory.path;
    await using sub = new Running([...WITHOUT_WATCHES, ...OLLIE, "sub", "-m", bus]);
    for (const payload of ["1", "2", "3"]) {
      assert.equal((await ollie(["pub", "-d", `${payload}\n`, bus])).code, 0);
      assert.equal(await sub.stdout.next(), payload);
    }
  },
});

Deno.test("ollie pub reports that a relative BUS is gone when the working directory is removed", async () => {
  using directory = temporaryDirectory();
  const { stdout, stderr } = await shell(
    `mkdir gone; cd gone; mkfifo ../lines
     ollie pub -l -v bus < ../lines & exec 3> ../lines
     echo one >&3; until ls bus/events/*_event > ../published 2>/dev/null; do sleep 0.01; done
     rm -r ../gone; echo two >&3; exec 3>&-; wait $!; echo "status $?"`,
    { cwd: directory.path },
  );
  assert.match(stdout, /^\S+_event\nstatus 1\n$/);
  assert.equal(
    stderr,
    "ollie pub: line 2: cannot publish to bus: the working directory has been removed; change to another one\n",
  );
});

Deno.test("ollie sub continues with an absolute BUS when the working directory is removed", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  Deno.mkdirSync(`${directory.path}/gone`);
  await using sub = new Running([
    "bash",
    "-c",
    `cd "$1"; shift; exec "$@"`,
    "-",
    `${directory.path}/gone`,
    ...OLLIE,
    "sub",
    "-m",
    "-v",
    bus,
  ]);
  for (let line = ""; !line.includes("subscribed");) line = await sub.stderr.next() ?? assert.fail("it has ended");
  Deno.removeSync(`${directory.path}/gone`);
  assert.equal((await ollie(["pub", bus, "color"], { stdin: "red\n" })).code, 0);
  assert.equal(await sub.stdout.next(), "red");
});

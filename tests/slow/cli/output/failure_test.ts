/** Faults of the system: missing permissions, full disks, no watches. */
import assert from "node:assert/strict";
import { until } from "../../../support/deadline.ts";
import { AS_OTHERS, OLLIE, ollie, Running, shell } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("ollie reports a directory that it may not write to", async () => {
  using directory = temporaryDirectory();
  const bus = directory.path;
  await ollie(["pub", "-d", "red", bus, "color"]);
  for (const path of [`${bus}/tmp`, `${bus}/events`]) {
    Deno.chmodSync(path, 0o555);
    const { code, stderr } = await ollie(["pub", "-d", "blue", bus, "color"], { under: AS_OTHERS });
    assert.deepEqual([code, stderr], [
      1,
      `ollie pub: cannot publish to ${bus}: permission denied; ollie doctor checks the permissions of a bus\n`,
    ]);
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
});

Deno.test("a server that cannot make its socket says where it can", async () => {
  using directory = temporaryDirectory();
  Deno.mkdirSync(`${directory.path}/run`, { mode: 0o555 });
  const remedy = "choose a path in a directory that you may write to, such as unix:/tmp/ollie.9p";
  for (const [parent, reason] of [["run", "permission denied"], ["missing", "no such file or directory"]]) {
    const address = `unix:${directory.path}/${parent}/ollie`;
    const { code, stderr } = await ollie(["serve9p", "-l", address], { under: AS_OTHERS });
    assert.deepEqual([code, stderr], [1, `ollie serve9p: cannot listen at ${address}: ${reason}; ${remedy}\n`]);
  }
});

Deno.test("ollie reports a directory or an event that it may not read", async () => {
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

Deno.test("ollie reports that Deno does not allow it to use /dev, /proc and /sys", async () => {
  const path = `/dev/shm/ollie-${crypto.randomUUID()}`;
  const { code, stderr } = await ollie(["pub", "-d", "x", path]);
  assert.equal(code, 1);
  assert.match(stderr, /^ollie pub: cannot publish to .*: Deno allows access to \/dev, \/proc and \/sys .*\n$/);
});

Deno.test("ollie pub keeps the path of a relative BUS when the working directory is removed", async () => {
  using directory = temporaryDirectory();
  const { stdout, stderr } = await shell(
    `mkdir gone; cd gone; mkfifo ../lines
     ollie pub -l -v ./bus < ../lines > ../published & exec 3> ../lines
     echo one >&3; until grep _event ../published; do sleep 0.01; done
     rm -r ../gone; echo two >&3; exec 3>&-; wait $!; echo "status $?"`,
    { cwd: directory.path },
  );
  assert.match(stdout, /^\S+_event\nstatus 0\n$/);
  assert.equal(stderr, "");
  assert.equal((await shell("ollie events gone/bus", { cwd: directory.path })).stdout, "two\n");
});

Deno.test("a bus with a relative path reports that the working directory was removed before it opened", async () => {
  using directory = temporaryDirectory();
  const program = `import { DirectoryBus } from "${import.meta.resolve("../../../../lib/backends/mod.ts")}";
    Deno.chdir("${directory.path}"); Deno.mkdirSync("gone"); Deno.chdir("gone"); Deno.removeSync("${directory.path}/gone");
    await new DirectoryBus("./bus").publish("n", "").catch((error) => console.log(error.message));`;
  const { stdout } = await new Deno.Command(Deno.execPath(), { args: ["eval", program] }).output();
  assert.match(new TextDecoder().decode(stdout), /the working directory has been removed; change to another one/);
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

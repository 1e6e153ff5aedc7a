/** `ollie serve9p` and `ollie 9p` as a user runs them, and a 9P server as the BUS of `ollie pub` and `ollie sub`. */
import assert from "node:assert/strict";
import { serveHub } from "../../../../lib/servers/hub/mod.ts";
import { NinepBus } from "../../../../lib/backends/mod.ts";
import { writeAll } from "../../../servers/hub/bytes_reader.ts";
import { encodeMessage } from "../../../servers/ninep/encode_message.ts";
import { until, within } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running, shell, startServer } from "../../../support/ollie.ts";
import { exists, temporaryDirectory } from "../../../support/temporary.ts";

/** Begins a 9P conversation. The server closes a connection without one when it needs room. */
async function saysVersion(connection: Deno.Conn): Promise<void> {
  const message = encodeMessage({ type: "Tversion", tag: 65_535, msize: 8192, version: "9P2000" }, "9P2000");
  await writeAll(connection, message);
  await connection.read(new Uint8Array(message.length));
}

async function stat(address: string, name: string): Promise<number> {
  const { stdout } = await ollie(["9p", "-a", address, "read", "stats"]);
  return Number(new RegExp(`^${name} (\\d+)$`, "m").exec(stdout)?.[1]);
}

Deno.test("ollie 9p uses OLLIE_BUS when OLLIE_9P is empty and the bus is a 9P server", async () => {
  const run = async (OLLIE_9P: string, OLLIE_BUS: string) =>
    (await ollie(["9p", "ls"], { env: { OLLIE_9P, OLLIE_BUS } })).stderr;
  assert.match(await run("", "unix:/missing/bus"), /unix:\/missing\/bus/);
  assert.match(await run("unix:/missing/9p", "unix:/missing/bus"), /unix:\/missing\/9p/);
});

Deno.test("ollie 9p read of a directory names the action that lists it", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`);
  await using _ = running;
  const { code, stderr } = await ollie(["9p", "-a", address, "read", "log"]);
  assert.deepEqual([code, stderr], [1, "ollie 9p: cannot read log: it is a directory; ollie 9p ls log lists it\n"]);
});

Deno.test("ollie 9p rdwr reads, then writes a line, and so on", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`);
  await using _ = running;
  await using both = new Running([...OLLIE, "9p", "-a", address, "rdwr", "event"]);
  await until("the subscription", async () => await stat(address, "subscriptions") === 1);
  const env = { OLLIE_9P: address };
  await shell("echo 'color red' | ollie 9p write pub", { env });
  assert.equal(await both.stdout.next(), "color red");
  await both.write("number\n");
  // The filter ends one subscription, and the next read begins another.
  await shell(
    "until ollie pub -d x $OLLIE_9P number && ollie pub -d y $OLLIE_9P color && [[ $(ollie 9p read stats) = *'delivered 2'* ]]; do :; done",
    { env },
  );
  assert.equal(await both.stdout.next(), "number x");
  both.signal("SIGINT");
  assert.equal((await both.status).code, 130);
});

Deno.test("ollie 9p rdwr prints all of a job that is longer than a message", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, bus);
  await using _ = running;
  const env = { OLLIE_9P: address };
  const long = "x".repeat(1_500_000);
  const { stdout } = await shell(
    `echo '>' | ollie 9p write work/g
    ollie pub ${bus} long; ollie pub -d y ${bus} short
    printf 'done\\ndone\\n' | ollie 9p rdwr work/g | head -n 2`,
    { env, stdin: long },
  );
  assert(stdout === `long ${long}\nshort y\n`, stdout.slice(-100));
});

Deno.test("ollie 9p exits when its reader leaves while it waits for an event", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, `${directory.path}/bus`);
  await using _ = running;
  for (const action of ["read", "rdwr"]) {
    const { stdout, stderr } = await shell(`ollie 9p ${action} event | true; echo "\${PIPESTATUS[0]}"`, {
      env: { OLLIE_9P: address },
    });
    assert.deepEqual([stdout, stderr], ["0\n", ""]);
  }
});

Deno.test("ollie pub and ollie sub accept a 9P server as their BUS", async () => {
  using directory = temporaryDirectory();
  const bus = `${directory.path}/bus`;
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, bus);
  await using _ = running;
  await shell(`ollie pub -d old ${bus} color`);
  await using sub = await Running.sub("-m", "-e", "session.>", "-e", "color", "-f", "text", address);
  const { stdout: id } = await shell(`printf 'red\\n' | ollie pub -v ${address} color`);
  await shell(`seq 3 | ollie pub -l ${address} session.a.b; ollie pub -d x ${bus} session.c`);
  assert.deepEqual(await sub.stdout.take(5), [
    "color red",
    "session.a.b 1",
    "session.a.b 2",
    "session.a.b 3",
    "session.c x",
  ]);
  assert(exists(`${bus}/events/${id.trim()}`));
  // Live events only, unless the client asks for stored ones.
  assert.equal((await ollie(["sub", "-W", "200ms", address])).code, 124);
  assert.equal((await ollie(["sub", "-H", "-c", "2", "-f", "text", address])).stdout, "color old\ncolor red\n");
  assert.equal((await ollie(["sub", "--after", id.trim(), address])).stdout, "1");
  const cursor = `${directory.path}/cursor`;
  assert.equal((await ollie(["sub", "-c", "3", "--cursor", cursor, address])).stdout, "old\nred\n1\n");
  assert.equal((await ollie(["sub", "--after", id.trim(), "-c", "1", "--cursor", `${cursor}2`, address])).stdout, "1");
  assert.equal((await ollie(["sub", "-c", "1", "--cursor", `${cursor}2`, address])).stdout, "2");
  const fromNow = ["-n", "--cursor", `${cursor}3`, address];
  await (await Running.sub(...fromNow))[Symbol.asyncDispose]();
  await shell(`ollie pub -d new ${bus} color`);
  assert.equal((await ollie(["sub", ...fromNow])).stdout, "new");
  assert.equal((await ollie(["sub", "-c", "2", "--cursor", cursor, address])).stdout, "2\n3\n");
});

Deno.test("a 9P server on a mem: bus reports that it has no stored events", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`);
  await using _ = running;
  const { code, stderr } = await ollie(["sub", "-H", address]);
  assert.equal(code, 1);
  assert.match(stderr, /^ollie sub: unix:\S+: a mem: bus keeps no events, so it has none to replay/);
});

Deno.test("only its owner, and the users that --mode names, may use a socket", async () => {
  using directory = temporaryDirectory();
  for (const [args, mode] of [[[], 0o600], [["--mode", "660"], 0o660]] as const) {
    const { running } = await startServer("--listen", `unix:${directory.path}/s`, ...args);
    await using _ = running;
    assert.equal(Deno.statSync(`${directory.path}/s`).mode! & 0o777, mode);
    running.signal("SIGTERM");
    assert.equal((await running.status).code, 0);
  }
  assert.deepEqual([...Deno.readDirSync(directory.path)], []);
});

Deno.test("serve9p replaces a socket that was left behind, but no file and no socket in use", async () => {
  using directory = temporaryDirectory();
  const path = `${directory.path}/s`;
  {
    const { running } = await startServer("--listen", `unix:${path}`);
    await using _ = running;
    running.signal("SIGKILL");
    await running.status;
  }
  assert(exists(path));
  const { running } = await startServer("--listen", `unix:${path}`);
  await using _ = running;
  const second = await ollie(["serve9p", "--listen", `unix:${path}`]);
  assert.deepEqual([second.code, second.stderr], [
    1,
    `ollie serve9p: cannot listen at unix:${path}: another server listens there; stop it or choose another path\n`,
  ]);
  Deno.writeTextFileSync(`${directory.path}/file`, "precious");
  const onFile = await ollie(["serve9p", "--listen", `unix:${directory.path}/file`]);
  assert.deepEqual([onFile.code, Deno.readTextFileSync(`${directory.path}/file`)], [1, "precious"]);
});

for (const [signal, status] of [["SIGTERM", 0], ["SIGINT", 130]] as const) {
  Deno.test(`${signal} makes serve9p answer all waiting clients, remove its socket and exit`, async () => {
    using directory = temporaryDirectory();
    const path = `${directory.path}/s`;
    const { running, address } = await startServer("--listen", `unix:${path}`, "--listen", "tcp:127.0.0.1:0");
    await using _ = running;
    await using reader = new Running([...OLLIE, "9p", "-a", address, "read", "event"]);
    await until("the subscription", async () => await stat(address, "subscriptions") === 1);
    running.signal(signal);
    assert.equal((await running.status).code, status);
    assert.equal(await reader.stderr.next(), "ollie 9p: event: the server is ending");
    assert.equal((await reader.status).code, 1);
    assert(!exists(path));
  });
}

/** Leaves a socket behind, as a killed server does. */
function leaveBehind(path: string): void {
  using _listener = Deno.listen({ transport: "unix", path: `${path}~` });
  // Deno removes the socket when its listener closes, if it finds it.
  Deno.renameSync(`${path}~`, path);
}

async function seen(watcher: Deno.FsWatcher, path: RegExp): Promise<void> {
  for await (const { paths } of watcher) if (path.test(paths[0])) return;
}

Deno.test("a signal during the start makes serve9p exit without leaving a file", async () => {
  using directory = temporaryDirectory();
  const sockets = ["a", "b", "c", "d", "e", "f"].map((name) => `${directory.path}/${name}`);
  for (let round = 0; round < 5; round++) {
    // The server first tries to connect to the old socket, which takes some time.
    for (const path of sockets) leaveBehind(path);
    using watcher = Deno.watchFs(directory.path);
    await using server = new Running([...OLLIE, "serve9p", ...sockets.flatMap((path) => ["--listen", `unix:${path}`])]);
    // The server creates its socket in a directory with this prefix.
    await within(seen(watcher, /\/\.\w+$/), "a directory for a socket");
    server.signal("SIGTERM");
    assert.equal((await server.status).code, 0);
    const left = [...Deno.readDirSync(directory.path)].map(({ name }) => name);
    assert.deepEqual(left.filter((name) => name.startsWith(".")), []);
    for (const name of left) Deno.removeSync(`${directory.path}/${name}`);
  }
});

Deno.test("a client that does not read cannot keep serve9p from exiting", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, `${directory.path}/bus`);
  await using _ = running;
  await using sub = await Running.sub("-m", address);
  sub.signal("SIGSTOP");
  await shell(`for i in 1 2 3; do head -c 3000000 /dev/zero | ollie pub ${directory.path}/bus n; done`);
  running.signal("SIGTERM");
  assert.equal((await running.status).code, 0);
});

Deno.test("serve9p prints its address", async () => {
  const { running, address } = await startServer("--listen", "tcp:0");
  await using _ = running;
  assert.match(address, /^tcp:127\.0\.0\.1:[1-9]\d*$/);
});

Deno.test("serve9p limits connections and fids", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer(
    "--listen",
    `unix:${directory.path}/s`,
    "--max-connections",
    "1",
    "--max-fids",
    "1",
  );
  await using _ = running;
  // The root is one of the fids.
  const { stderr } = await ollie(["9p", "-a", address, "read", "stats"]);
  assert.equal(stderr, "ollie 9p: stats: too many fids: a connection may have 1\n");
  using held = await Deno.connect({ transport: "unix", path: `${directory.path}/s` });
  await saysVersion(held);
  assert.match((await ollie(["9p", "-a", address, "ls", "/"])).stderr, /^ollie 9p: the connection to unix:\S+ ended/);
  assert.match(await running.stderr.next() ?? "", /refused a connection: there are 1 connections, the maximum/);
});

Deno.test("--debug prints each message", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`, "--debug");
  await using _ = running;
  await ollie(["9p", "-a", address, "ls", "pub"]);
  assert.deepEqual(await running.stderr.take(4), [
    '<-1- Tversion tag 65535 msize 1048576 version "9P2000"',
    '-1-> Rversion tag 65535 msize 1048576 version "9P2000"',
    '<-1- Tattach tag 0 fid 0 afid 4294967295 uname "ollie" aname "codes"',
    "-1-> Rattach tag 0 qid (0 0 d)",
  ]);
});

Deno.test("a wrong command line is refused with the reason", async () => {
  for (
    const [args, message] of [
      [["serve9p"], "name an address to listen at: --listen unix:PATH or tcp:HOST:PORT"],
      [["serve9p", "--listen", "localhost"], 'not "localhost"; 9P also takes unix:PATH'],
      [["serve9p", "--listen", "tcp:localhost:99999"], "--listen takes HOST:PORT or PORT (65535 at most)"],
      [["serve9p", "--listen", "0", "--mode", "600"], "--mode needs --listen unix:PATH"],
      [["serve9p", "--listen", "unix:s", "--mode", "9"], "--mode takes three octal digits such as 600 or 660"],
      [["serve9p", "--listen", "unix:s", "--max-fids", "0"], "--max-fids takes a whole number from 1"],
      [["9p"], "name an action: read, write, rdwr, rdwrs, ls or stat"],
      [["9p", "raed", "event"], 'ACTION must be read, write, rdwr, rdwrs, ls or stat, not "raed"; did you mean read?'],
      [["9p", "read"], "name the file: ollie 9p read PATH"],
    ] as const
  ) {
    const { code, stderr } = await ollie(args);
    assert.equal(code, 2, stderr);
    assert(stderr.includes(message), stderr);
  }
  const { stderr } = await ollie(["9p", "-a", "unix:/nothing/here", "read", "event"]);
  assert.equal(stderr, "ollie 9p: cannot connect to unix:/nothing/here: no such file or directory\n");
});

Deno.test("ollie work, ollie jobs and the file groups name another way at a 9P server", async () => {
  using directory = temporaryDirectory();
  const { running, address } = await startServer("--listen", `unix:${directory.path}/s`);
  await using _ = running;
  await using ninep = new NinepBus(address);
  await using hub = await serveHub(ninep, { port: 0, dashboard: false });
  await Promise.all(([
    [["work", "-g", "g", hub.url.replace("http", "ws"), "--", "cat"], /a 9P server offers jobs only as files; use/],
    [["jobs", hub.url.replace("http", "ws")], /has no work groups; serve a directory/],
    [["work", "-g", "g", address, "--", "cat"], /use the directory or a hub on it, or read the file work\/g/],
    [["jobs", address], /this bus has no work groups; use a directory/],
    [["9p", "read", "groups"], /use ollie jobs with the directory or a hub/],
  ] as const).map(async ([args, remedy]) => {
    const { code, stderr } = await ollie(args, { env: { OLLIE_9P: address } });
    assert.equal(code, 1, stderr);
    assert.match(stderr, remedy);
  }));
});

/** The notifications that a server sends to its service manager once clients can connect. */
import assert from "node:assert/strict";
import { OLLIE, Running, shell } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

/** A service manager: prints each notification and its sender. */
const MANAGER = `
import socket, struct, sys
listening = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
listening.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
listening.bind(sys.argv[1].replace("@", "\\0"))
print("waiting", flush=True)
while True:
    message, ancillary, _, _ = listening.recvmsg(4096, 256)
    for line in message.decode().splitlines():
        print(struct.unpack("3i", ancillary[0][2])[0], line, flush=True)
`;
/** A service manager that does not read: its queue is full. */
const FULL = `
import socket, sys, time
listening = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
listening.bind(sys.argv[1])
sending = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
sending.setblocking(False)
try:
    while True: sending.sendto(b"WATCHDOG=1", sys.argv[1])
except BlockingIOError:
    print("full", flush=True)
time.sleep(600)
`;

async function startManager(socket: string): Promise<Running> {
  const manager = new Running(["python3", "-c", MANAGER, socket]);
  assert.equal(await manager.stdout.next(), "waiting");
  return manager;
}

function underManager(socket: string, ...args: readonly string[]): Running {
  return new Running(["env", `NOTIFY_SOCKET=${socket}`, ...OLLIE, ...args]);
}

Deno.test("the hub's main process notifies its service manager when clients can connect", async () => {
  using directory = temporaryDirectory();
  await using manager = await startManager(`${directory.path}/notify`);
  await using hub = underManager(`${directory.path}/notify`, "hub", "--listen", "0", `${directory.path}/bus`);
  assert.equal(await manager.stdout.next(), `${hub.pid} READY=1`);
  const [, url] = /STATUS=Listening on (http:\S+)$/.exec(await manager.stdout.next() ?? "") ?? [];
  assert.equal(await (await fetch(`${url}/healthz`)).text(), "ok\n");
  assert.equal(await hub.listening(), url);
  hub.signal("SIGTERM");
  assert.equal((await hub.status).code, 0);
  assert.deepEqual(await hub.stderr.rest(), []);
});

Deno.test("serve9p notifies its service manager when the last of its addresses accepts clients", async () => {
  using directory = temporaryDirectory();
  const sockets = [`unix:${directory.path}/a`, `unix:${directory.path}/b`];
  await using manager = await startManager(`${directory.path}/notify`);
  await using server = underManager(
    `${directory.path}/notify`,
    "serve9p",
    ...sockets.flatMap((socket) => ["--listen", socket]),
  );
  assert.deepEqual(await manager.stdout.take(2), [
    `${server.pid} READY=1`,
    `${server.pid} STATUS=Listening on ${sockets.join(" and ")}`,
  ]);
  for (const socket of sockets) {
    assert.equal(
      (await shell(`ollie 9p -a ${socket} ls`)).stdout,
      "capabilities\nerror\nevent\nevent.json\nid\nlog/\npub\npub.json\nstats\ntopics/\nwork/\n",
    );
  }
});

Deno.test("a hub notifies its service manager once, when all its interfaces accept clients", async () => {
  using directory = temporaryDirectory();
  const socket = `unix:${directory.path}/s`;
  await using manager = await startManager(`${directory.path}/notify`);
  await using hub = underManager(`${directory.path}/notify`, "hub", "-l0", "--9p", socket, "--mqtt=0", "--ntfy=0");
  assert.equal(await manager.stdout.next(), `${hub.pid} READY=1`);
  assert(Deno.lstatSync(`${directory.path}/s`).isSocket);
  assert.match(await manager.stdout.next() ?? "", /Listening on http:\S+ and unix:\S+ and mqtt:\S+ and http:\S+$/);
});

Deno.test("a server notifies a manager with an abstract socket name, or reports that it cannot", async () => {
  const socket = `@ollie-${crypto.randomUUID()}`;
  await using manager = await startManager(socket);
  await using hub = underManager(socket, "hub", "--listen", "0");
  const said = await hub.stderr.next() ?? "";
  assert.match(said, / serving mem:/);
  assert.match(await manager.stdout.next() ?? "", /^\d+ READY=1$/);
});

Deno.test("a server reports a manager that it cannot notify, and continues", async () => {
  using directory = temporaryDirectory();
  await using hub = underManager(`${directory.path}/missing`, "hub", "--listen", "0");
  assert.equal(
    await hub.stderr.next(),
    `ollie hub: cannot notify the service manager at ${directory.path}/missing: no such file or directory`,
  );
  const url = await hub.listening();
  assert.equal(await (await fetch(`${url}/healthz`)).text(), "ok\n");
});

Deno.test("a manager that reads nothing does not block a server, which leaves no file behind", async () => {
  using directory = temporaryDirectory();
  const socket = `${directory.path}/full`;
  await using manager = new Running(["python3", "-c", FULL, socket]);
  assert.equal(await manager.stdout.next(), "full");
  Deno.mkdirSync(`${directory.path}/tmp`);
  await using hub = new Running(
    ["env", `NOTIFY_SOCKET=${socket}`, `TMPDIR=${directory.path}/tmp`, ...OLLIE, "hub", "--listen", "0"],
  );
  assert.equal(
    await hub.stderr.next(),
    `ollie hub: cannot notify the service manager at ${socket}: it has read no message for 5 seconds`,
  );
  await hub.listening();
  assert.deepEqual([...Deno.readDirSync(`${directory.path}/tmp`)].filter(({ name }) => name.startsWith("ollie-")), []);
});

Deno.test("a server reports that it cannot create its socket for notifications", async () => {
  await using hub = new Running([
    ...["env", "NOTIFY_SOCKET=/missing", "TMPDIR=/nowhere"],
    ...[...OLLIE, "hub", "--listen", "0"],
  ]);
  assert.match(
    await hub.stderr.next() ?? "",
    /cannot notify the service manager at \S+: cannot create a socket in a temporary directory: no such file or directory$/,
  );
});

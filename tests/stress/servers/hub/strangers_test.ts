/**
 * Clients that connect and send nothing, or never finish a request. They can neither stop a hub nor exhaust its memory.
 */
import assert from "node:assert/strict";
import { BytesReader, writeAll } from "../../../servers/hub/bytes_reader.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { encodeFrame, handshakeText, OPCODE, RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { useTransport } from "../../../servers/hub/transport.ts";
import { until, within } from "../../../support/deadline.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

/** The line of a server that has closed a connection to make room for another. */
const EVICTION = /: closed (a connection|connection \d+) from \S+: there are too many connections/;

useTransport("ws");

const utf8 = new TextEncoder();

/** Connections that are closed at the end of the block. */
class Connections implements Disposable {
  readonly all: Deno.TcpConn[] = [];

  /** Opens connections, and sends some bytes on each. */
  async open(port: number, count: number, text = ""): Promise<void> {
    for (let i = 0; i < count; i++) {
      const connection = await Deno.connect({ hostname: "127.0.0.1", port });
      this.all.push(connection);
      if (text !== "") await writeAll(connection, utf8.encode(text));
    }
  }

  [Symbol.dispose](): void {
    for (const connection of this.all) connection.close();
  }
}

/** Waits until the server closes a connection. Returns the first line that it sent before. */
async function ending(connection: Deno.Conn): Promise<string> {
  const buffer = new Uint8Array(4096);
  let text = "";
  for (;;) {
    const size = await within(connection.read(buffer).catch(() => null), "the end of a connection");
    if (size === null) return text.split("\r\n")[0];
    text += new TextDecoder("latin1").decode(buffer.subarray(0, size));
  }
}

/** Starts a server that may open only a number of files. Also returns its address. */
async function startWithFiles(
  files: number,
  subcommand: "hub" | "serve9p",
  ...args: readonly string[]
): Promise<{ running: Running; port: number }> {
  const running = new Running(["sh", "-c", `ulimit -n ${files}; exec "$@"`, "-", ...OLLIE, subcommand, ...args]);
  return { running, port: Number((await running.listening()).split(":").pop()) };
}

Deno.test("a hub without free file descriptors reports it once, serves its clients, and accepts new ones", async () => {
  using directory = temporaryDirectory();
  const files = 200;
  const { running, port } = await startWithFiles(files, "hub", "-l", "127.0.0.1:0", "--transport=ws", directory.path);
  await using _ = running;
  using before = await RawWebSocket.connect(port);
  await before.subscribe("color");
  using strangers = new Connections();
  await strangers.open(port, 2 * files);
  assert.match(
    await running.stderr.next() ?? "",
    /^ollie hub: cannot accept a connection: too many open files; accepting at most \d+ connections: raise the limit/,
  );
  // To make room, the hub closes a connection that has sent no request. Publishing also needs a file descriptor, since
  // the bus is a directory.
  using after = await RawWebSocket.connect(port);
  await after.subscribe("color");
  await after.say({ type: "color", payload: "red" });
  assert.equal((await before.hear()).payload, "red");
  assert.equal((await after.hear()).payload, "red");
  const response = await fetch(`http://127.0.0.1:${port}/pub/color`, { method: "POST", body: "green" });
  assert.equal((await response.text(), response.status), 200);
  assert.equal((await before.hear()).payload, "green");
  running.signal("SIGTERM");
  assert.equal((await running.status).code, 0);
  assert.deepEqual((await running.stderr.rest()).filter((line) => !EVICTION.test(line)), []);
});

Deno.test("a hub on the transport deno serves again once it has free file descriptors, and its WebSockets stay", async () => {
  const files = 200;
  const { running, port } = await startWithFiles(files, "hub", "--listen", "127.0.0.1:0");
  await using _ = running;
  using before = await RawWebSocket.connect(port);
  await before.subscribe("color");
  {
    using strangers = new Connections();
    // The hub does not listen for a moment.
    await strangers.open(port, 2 * files).catch(() => {});
    assert.match(
      await running.stderr.next() ?? "",
      /^ollie hub: cannot accept a connection: too many open files; raise the limit/,
    );
  }
  const publish = () => fetch(`http://127.0.0.1:${port}/pub/color`, { method: "POST", body: "red" });
  await until("a response", () => publish().then((response) => response.json(), () => {}).then(Boolean));
  assert.equal((await before.hear()).payload, "red");
  running.signal("SIGTERM");
  assert.equal((await running.status).code, 0);
  assert.deepEqual(await running.stderr.rest(), []);
});

Deno.test("a 9P server without free file descriptors reports it once, and accepts new clients", async () => {
  const files = 200;
  const { running, port } = await startWithFiles(files, "serve9p", "--listen", "tcp:127.0.0.1:0");
  await using _ = running;
  using strangers = new Connections();
  await strangers.open(port, 2 * files);
  assert.match(
    await running.stderr.next() ?? "",
    /^ollie serve9p: cannot accept a connection: too many open files; accepting/,
  );
  await using reader = new Running([...OLLIE, "9p", "-a", `tcp:127.0.0.1:${port}`, "ls", "/"]);
  assert.equal(await reader.stdout.next(), "capabilities");
  running.signal("SIGTERM");
  assert.deepEqual((await running.stderr.rest()).filter((line) => !EVICTION.test(line)), []);
});

Deno.test("the hub closes a connection with an unfinished request, but not one that is idle between requests", async (t) => {
  await using hub = await HubProcess.start();
  const host = `Host: 127.0.0.1:${hub.port}`;
  using idle = await Deno.connect({ hostname: "127.0.0.1", port: hub.port });
  await writeAll(idle, utf8.encode(`GET /healthz HTTP/1.1\r\n${host}\r\n\r\n`));
  using socket = await RawWebSocket.connect(hub.port);
  const unfinished = {
    "nothing": "",
    "a part of a request line": "GET /hea",
    "a head without its end": `GET / HTTP/1.1\r\n${host}\r\n`,
    "a handshake without its end": handshakeText(hub.port).slice(0, -2),
    "a part of a body": `POST /pub/n HTTP/1.1\r\n${host}\r\nContent-Length: 10\r\n\r\nred`,
    "a part of a chunk": `POST /pub/n HTTP/1.1\r\n${host}\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nred`,
  };
  using strangers = new Connections();
  for (const text of Object.values(unfinished)) await strangers.open(hub.port, 1, text);
  const message = await RawWebSocket.connect(hub.port);
  await message.send({ opcode: OPCODE.text, fin: false, payload: '{"type":' });
  for (const [at, name] of Object.keys(unfinished).entries()) {
    await t.step(name, async () => assert.equal(await ending(strangers.all[at]), ""));
  }
  await t.step("an unfinished message", async () => assert.equal(await message.frame(), undefined));
  assert.equal(await hub.metric("sockets"), 1);
  assert.deepEqual(await socket.settled(), []);
  message[Symbol.dispose]();
  await writeAll(idle, utf8.encode(`GET /healthz HTTP/1.1\r\n${host}\r\nConnection: close\r\n\r\n`));
  assert.equal(new TextDecoder().decode(await new BytesReader(idle).rest()).match(/^HTTP\/1\.1 200/gm)?.length, 2);
});

Deno.test("the hub closes the connection of an unfinished second request, or of a body that it does not read", async (t) => {
  await using hub = await HubProcess.start();
  const host = `Host: 127.0.0.1:${hub.port}`;
  const post = `POST /pub/n HTTP/1.1\r\n${host}\r\nContent-Length: 900000\r\n`;
  using strangers = new Connections();
  await strangers.open(hub.port, 1, `${post}\r\nred`);
  await strangers.open(hub.port, 1, `GET /healthz HTTP/1.1\r\n${host}\r\n\r\nGET /`);
  await strangers.open(hub.port, 1, `${post}Expect: more\r\n\r\n${"x".repeat(100_000)}`);
  const [aborted, second, unread] = strangers.all;
  await aborted.closeWrite();
  await t.step("an aborted upload", async () => void await ending(aborted));
  await t.step("a second request", async () => assert.equal(await ending(second), "HTTP/1.1 200 OK"));
  await t.step("an unread body", async () => assert.match(await ending(unread), /^HTTP\/1.1 417 /));
});

Deno.test("unfinished TLS handshakes do not take all files that a hub can open, and other clients stay connected", async () => {
  using directory = temporaryDirectory();
  const { cert, key } = certificate(directory.path);
  const files = 200;
  const listen = ["--listen", "127.0.0.1:0", "--transport", "ws", "--cert", cert, "--key", key];
  const running = new Running([
    "sh",
    "-c",
    `ulimit -n ${files}; exec "$@"`,
    "-",
    ...OLLIE,
    "hub",
    ...listen,
    `${directory.path}/bus`,
  ]);
  await using _ = running;
  assert.match(
    await running.stderr.next() ?? "",
    /^ollie hub: this process cannot open enough files for \d+ connections, and accepts \d+:/,
  );
  const port = Number(new URL(await running.listening()).port);
  const connect = async () => {
    const caCerts = [Deno.readTextFileSync(cert)];
    // By its address, since "localhost" may resolve to another one first.
    const connection = await Deno.connect({ hostname: "127.0.0.1", port });
    return await RawWebSocket.over(await Deno.startTls(connection, { hostname: "localhost", caCerts }));
  };
  using peer = await connect();
  await peer.subscribe("color");
  using strangers = new Connections();
  await strangers.open(port, files);
  await ending(strangers.all[0]);
  await peer.say({ type: "color", payload: "red" });
  assert.equal((await peer.hear()).payload, "red");
  using next = await connect();
  await next.say({ type: "color", payload: "green" });
  assert.equal((await peer.hear()).payload, "green");
  running.signal("SIGTERM");
  assert.equal((await running.status).code, 0);
  // New connections may come faster than the hub closes old ones.
  for (const line of await running.stderr.rest()) {
    if (!EVICTION.test(line)) assert.match(line, /^ollie hub: there are \d+ connections, the maximum: others wait/);
  }
});

/** Creates a certificate for this test alone. */
function certificate(directory: string): { cert: string; key: string } {
  const [cert, key] = [`${directory}/cert`, `${directory}/key`];
  const { success } = new Deno.Command("openssl", {
    args: (`req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 1 -subj /CN=localhost ` +
      `-addext subjectAltName=DNS:localhost -addext basicConstraints=critical,CA:FALSE -keyout ${key} -out ${cert}`)
      .split(" "),
    stderr: "null",
  }).outputSync();
  assert(success);
  return { cert, key };
}

Deno.test("silent connections count towards the limit, and the oldest makes room for the next", async () => {
  await using hub = await HubProcess.start("--max-connections", "2");
  using first = await RawWebSocket.connect(hub.port);
  using second = await RawWebSocket.connect(hub.port);
  using strangers = new Connections();
  // The hub accepts 64 more connections for requests that it answers at once.
  await strangers.open(hub.port, 65);
  assert.equal(await ending(strangers.all[0]), "");
  assert.equal(await hub.metric("sockets"), 2);
  assert(hub.openFiles < 150, `${hub.openFiles} files are open`);
  await first.subscribe("color");
  await second.say({ type: "color", payload: "red" });
  assert.equal((await first.hear()).payload, "red");
});

Deno.test("clients that do not read their answers make room for the next", async () => {
  await using hub = await HubProcess.start("--max-connections", "2");
  using strangers = new Connections();
  // Together, the answers are longer than the buffers of the system.
  const request = `GET /page/page.js HTTP/1.1\r\nHost: 127.0.0.1:${hub.port}\r\n\r\n`;
  await strangers.open(hub.port, 66, request.repeat(300));
  for (const connection of strangers.all) await within(connection.read(new Uint8Array(1)), "the first answer");
  // The strangers have a second to read. Until then, the hub refuses further clients before they have sent a request.
  const health = () => fetch(`${hub.url}/healthz`).then((response) => response.text(), () => "refused");
  await until("the next client has a place", async () => await health() === "ok\n");
});

Deno.test("clients with requests behind the last answer of their connection make room for the next", async () => {
  await using hub = await HubProcess.start("--max-connections", "2");
  using strangers = new Connections();
  const request = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
  await strangers.open(hub.port, 66, `GET / HTTP/1.1\r\n\r\n${request}${request}`);
  for (const connection of strangers.all) assert.match(await ending(connection), /^HTTP\/1\.1 400 /);
  const health = () => fetch(`${hub.url}/healthz`).then((response) => response.text(), () => "refused");
  await until("the next client has a place", async () => await health() === "ok\n");
});

Deno.test("fragments of an endless message are not kept, and the connection closes", async () => {
  await using hub = await HubProcess.start();
  using bystander = await RawWebSocket.connect(hub.port);
  await bystander.subscribe("color");
  using peer = await RawWebSocket.connect(hub.port);
  const before = hub.memory;
  const size = 100_000;
  const fragment = encodeFrame({ opcode: OPCODE.continuation, fin: false, payload: "x".repeat(size) });
  let sent = 0;
  let most = 0;
  const sending = (async () => {
    await peer.send({ opcode: OPCODE.text, fin: false, payload: '{"type":"color","payload":"' });
    for (; sent < 100 * 1024 * 1024; sent += size) {
      await writeAll(peer.connection, fragment);
      most = Math.max(most, hub.memory);
    }
  })().catch(() => {});
  assert.equal((await peer.ending())?.code, 1009);
  await sending;
  assert(most - before < 50_000_000, `${most - before} bytes more than before`);
  using publisher = await RawWebSocket.connect(hub.port);
  await publisher.say({ type: "color", payload: "red" });
  assert.equal((await bystander.hear()).payload, "red");
});

Deno.test("a message in 500,000 fragments closes its connection, and takes little memory", async () => {
  await using hub = await HubProcess.start();
  using peer = await RawWebSocket.connect(hub.port);
  const before = hub.memory;
  const count = 500_000;
  const text = utf8.encode(JSON.stringify({ type: "__ping", payload: "x".repeat(count - 30) }));
  assert.equal(text.length, count);
  const frames = new Uint8Array(7 * count);
  for (let i = 0; i < count; i++) {
    frames.set([i === 0 ? 1 : i === count - 1 ? 0x80 : 0, 0x81, 0, 0, 0, 0, text[i]], 7 * i);
  }
  await writeAll(peer.connection, frames);
  assert.equal((await peer.ending())?.code, 1008);
  assert(hub.memory - before < 50_000_000, `${hub.memory - before} bytes more than before`);
});

Deno.test("a body in 200,000 chunks is received, and takes the memory of one body", async () => {
  await using hub = await HubProcess.start();
  using client = await Deno.connect({ hostname: "127.0.0.1", port: hub.port });
  const head = `POST /pub/n HTTP/1.1\r\nHost: 127.0.0.1:${hub.port}\r\nTransfer-Encoding: chunked\r\n\r\n`;
  const body = utf8.encode(head + "1\r\nx\r\n".repeat(200_000));
  // The garbage of the first such body makes V8 enlarge its young generation.
  await writeAll(client, body);
  await writeAll(client, utf8.encode("0\r\n\r\n"));
  const responses = new BytesReader(client);
  await responses.takeUntil("}\n");
  const before = hub.memory;
  await writeAll(client, body);
  await hub.metric("sockets");
  assert(hub.memory - before < 50_000_000, `${hub.memory - before} bytes more than before`);
  await writeAll(client, utf8.encode("0\r\n\r\n"));
  assert.match(await responses.takeUntil("}\n") ?? "", /^HTTP\/1.1 200 /);
});

Deno.test("unfinished messages and bodies do not stop other clients from sending theirs", async () => {
  await using hub = await HubProcess.start();
  const peers: RawWebSocket[] = [];
  try {
    // Each has a little less than 1 MiB, and all together may have 48 MiB.
    const begun = encodeFrame({ opcode: OPCODE.text, fin: false, payload: "x".repeat(1_040_000) });
    for (let i = 0; i < 70; i++) {
      const peer = await RawWebSocket.connect(hub.port);
      peers.push(peer);
      await writeAll(peer.connection, begun);
    }
    const payload = "y".repeat(500_000);
    using peer = await RawWebSocket.connect(hub.port);
    await peer.subscribe("color");
    await peer.say({ type: "color", payload });
    assert.equal((await peer.hear()).payload, payload);
    const response = await fetch(`${hub.url}/pub/color`, { method: "POST", body: payload });
    assert.equal((await response.text(), response.status), 200);
    assert.equal((await peer.hear()).payload, payload);
  } finally {
    for (const peer of peers) peer[Symbol.dispose]();
  }
});

Deno.test("a hub stops reading from a client that does not read its pongs, and continues when it does", async () => {
  await using hub = await HubProcess.start();
  using peer = await RawWebSocket.connect(hub.port);
  const before = hub.memory;
  const ping = encodeFrame({ opcode: OPCODE.ping, payload: "x".repeat(125) });
  const pings = new Uint8Array(1000 * ping.length);
  for (let i = 0; i < 1000; i++) pings.set(ping, i * ping.length);
  const portions = 300;
  let written = 0;
  const sending = (async () => {
    for (; written < portions; written++) await writeAll(peer.connection, pings);
  })();
  // The kernel's buffers fill once the hub stops reading. Then a write blocks.
  for (let seen = -1; seen !== written;) {
    seen = written;
    await hub.metric("sockets");
    await new Promise((resolve) => setTimeout(resolve, 300));
  }
  assert(written < portions, "the hub has read all pings");
  assert(hub.memory - before < 50_000_000, `${hub.memory - before} bytes more than before`);
  // Each ping is answered once the client reads.
  for (let i = 0; i < portions * 1000; i++) {
    const { opcode, payload } = await peer.frame() ?? assert.fail(`the connection ended after ${i} answers`);
    assert(opcode === OPCODE.pong && payload.length === 125);
  }
  await sending;
});

Deno.test("a server raises its limit of open files as far as it may", async () => {
  const limits = 'ulimit -n 900; ulimit -S -n 100; exec "$@"';
  await using running = new Running(["sh", "-c", limits, "-", ...OLLIE, "hub", "--listen", "127.0.0.1:0"]);
  await running.listening();
  assert.match(Deno.readTextFileSync(`/proc/${running.pid}/limits`), /^Max open files +900 +900 /m);
});

/** A server with a certificate closes the connections of clients that send nothing, or read nothing. */
import assert from "node:assert/strict";
import { ServerListener } from "../../../lib/platform/network/listener.ts";
import { TlsConnections } from "../../../lib/platform/network/tls_connections.ts";
import { until, within } from "../../support/deadline.ts";
import { startHubWith, startListening } from "../../support/ollie.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { certificate } from "../../support/certificate.ts";

const hostname = "127.0.0.1";

/** Waits until the server closes a connection. */
async function closed(connection: Deno.Conn): Promise<void> {
  while (await within(connection.read(new Uint8Array(100)).catch(() => null), "the end of a connection") !== null);
}

Deno.test("servers accept a client while others never finish their handshakes, and close those", async () => {
  using directory = temporaryDirectory();
  const [cert, key] = await certificate(directory.path, "server");
  const args = ["--transport=ws", "--cert", cert, "--key", key, "--max-connections", "10", "mem:"];
  await Promise.all((["hub", "mqtt", "ntfy"] as const).map(async (protocol) => {
    const { running, address } = protocol === "hub"
      ? await startListening("hub", ["--listen", "0", ...args])
      : await startHubWith(protocol, args);
    await using _ = running;
    const port = Number(new URL(address).port);
    using held = new DisposableStack();
    const strangers = [];
    for (let i = 0; i < 120; i++) {
      strangers.push(held.use(await Deno.connect({ hostname, port })));
      if (i % 2 === 0) await strangers[i].write(Uint8Array.of(0x16, 3, 1));
    }
    using client = await Deno.connectTls({ hostname, port, caCerts: [Deno.readTextFileSync(cert)] });
    await within(client.write(new TextEncoder().encode("GET / HTTP/1.0\r\n\r\n")), "the handshake");
    const answer = new Uint8Array(5);
    await within(client.read(answer), "the answer");
    assert.equal(new TextDecoder().decode(answer), "HTTP/");
    // The first ones make room for others. The last ones exceed the time limit.
    await Promise.all(strangers.map(closed));
  }));
});

/** Starts a listener with a new certificate. */
async function listen(hostname: string) {
  using directory = temporaryDirectory();
  const [cert, key] = (await certificate(directory.path, "server")).map((path) => Deno.readTextFileSync(path));
  const listener = new ServerListener({ hostname, port: 0, tls: { cert, key } });
  const accept = async () => await listener.accept() ?? assert.fail("the listener has closed");
  return { listener, accept, port: listener.addr.port, caCerts: [cert], [Symbol.dispose]: () => listener.close() };
}

for (const listened of [hostname, `::ffff:${hostname}`]) {
  Deno.test(`a listener at ${listened} closes one connection during its handshake, and no other`, async () => {
    using server = await listen(listened);
    const { port, caCerts } = server;
    const slow = await Deno.connect({ hostname, port });
    const kept = await server.accept();
    using stranger = await Deno.connect({ hostname, port });
    (await server.accept()).close();
    assert.equal(server.listener.closingCount, 1);
    await closed(stranger);
    await until("a free file descriptor", () => server.listener.closingCount === 0);
    using client = await Deno.startTls(slow, { hostname, caCerts });
    await client.write(Uint8Array.of(1, 2, 3));
    assert.equal(await kept.read(new Uint8Array(9)), 3);
    kept.close();
  });
}

Deno.test("a closed connection frees its file descriptor although its client reads nothing", async () => {
  using server = await listen(hostname);
  using client = await Deno.connectTls({ hostname, port: server.port, caCerts: server.caCerts });
  const connection = await server.accept();
  await client.write(Uint8Array.of(1));
  await connection.read(new Uint8Array(1));
  const [local, remote] = [server.port, client.localAddr.port].map((port) => port.toString(16).padStart(4, "0"));
  const line = new RegExp(`:${local} \\w+:${remote} \\w+ \\S+ (?<timer>\\w+):(\\S+ +){4}(?<inode>\\d+)`, "i");
  const socket = () => line.exec(Deno.readTextFileSync("/proc/net/tcp"))?.groups;
  const write = async () => {
    for (;;) await connection.write(new Uint8Array(65_536));
  };
  const writing = assert.rejects(write);
  // With this timer, the kernel asks a peer whether it has room again.
  await until("full buffers", () => socket()?.timer === "04");
  connection.close();
  await until("a socket without a file", () => (socket()?.inode ?? "0") === "0");
  await within(writing, "the end of the write");
});

Deno.test("a server that closes a connection leaves a newer one from the same port open", async () => {
  using listener = Deno.listen({ hostname, port: 0 });
  const connections = new TlsConnections();
  // Deno cannot choose the port of a client. So one socket stands for both connections, whose handshakes never end.
  const add = ({ localAddr, remoteAddr }: Deno.TcpConn) => {
    return connections.add({ localAddr, remoteAddr, handshake: () => new Promise(() => {}) } as Deno.TlsConn);
  };
  using client = await Deno.connect({ hostname, port: listener.addr.port });
  using reused = await listener.accept();
  using stranger = await Deno.connect({ hostname, port: listener.addr.port });
  using other = await listener.accept();
  const older = add(reused);
  add(reused);
  older.close();
  add(other).close();
  await closed(stranger);
  await reused.write(Uint8Array.of(1));
  assert.equal(await client.read(new Uint8Array(1)), 1);
});

Deno.test("a listener with a certificate gets a free port while another thread starts programs", async () => {
  using directory = temporaryDirectory();
  const [cert, key] = (await certificate(directory.path, "server")).map((path) => Deno.readTextFileSync(path));
  // A child holds a copy of each socket until its program runs, so a closed listener may still have its port.
  const starting = `postMessage(""); for (let n = 0; n < 500; n++) new Deno.Command("true").outputSync(); close();`;
  const worker = new Worker(`data:text/javascript,${encodeURIComponent(starting)}`, { type: "module" });
  try {
    await new Promise((resolve) => worker.onmessage = resolve);
    for (let n = 0; n < 1000; n++) new ServerListener({ hostname, port: 0, tls: { cert, key } }).close();
  } finally {
    worker.terminate();
  }
});

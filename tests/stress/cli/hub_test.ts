/** `ollie hub` while it, or the server of its bus, stops under load. */
import assert from "node:assert/strict";
import { DirectoryBus } from "../../../lib/backends/mod.ts";
import { waitAtMost } from "../../../lib/platform/async/timers.ts";
import { writeAll } from "../../servers/hub/bytes_reader.ts";
import { HubProcess } from "../../servers/hub/hub_process.ts";
import { RawWebSocket } from "../../servers/hub/raw_websocket.ts";
import { RestartedHub } from "../../servers/hub/running_hub.ts";
import { OLLIE, Running, shell, startServer, succeed } from "../../support/ollie.ts";
import { SyncGate } from "../../support/sync_gate.ts";
import { temporaryDirectory } from "../../support/temporary.ts";

Deno.test("the hub publishes each event that it received before SIGTERM, acknowledged or not", async () => {
  using directory = temporaryDirectory();
  await using hub = await HubProcess.start(directory.path);
  using peer = await RawWebSocket.connect(hub.port);
  const payloads = Array.from({ length: 3000 }, (_, i) => `event ${i}`);
  await peer.say(...payloads.map((payload) => ({ type: "n", payload })));
  // The hub's answer shows that it has received all events, not that all are on the bus.
  await peer.settled();
  hub.running.signal("SIGTERM");
  assert.equal((await hub.running.status).code, 0);
  await using bus = new DirectoryBus(directory.path);
  await using events = bus.subscribe("n", { from: "start" });
  for (const payload of payloads) assert.equal((await events.next()).value?.text(), payload);
});

Deno.test("a hub on a slow disk exits after SIGTERM only when it has stored each event that it received", async () => {
  await using stack = new AsyncDisposableStack();
  const { path } = stack.use(temporaryDirectory());
  const gate = stack.use(new SyncGate("*/tmp/*_slow"));
  const hub = stack.use(new Running([...gate.under, ...OLLIE, "hub", "--listen", "127.0.0.1:0", path]));
  const port = Number(new URL(await hub.listening()).port);
  gate.hold();
  // Together the clients send more than the hub gives its bus at once.
  const payloads = Array.from({ length: 4 * 8 }, (_, i) => `${i}`.padEnd(100_000, "."));
  for (let first = 0; first < payloads.length; first += 8) {
    using peer = await RawWebSocket.connect(port);
    await peer.say(...payloads.slice(first, first + 8).map((payload) => ({ type: "slow", payload })));
    await peer.settled();
  }
  await gate.awaitSync(hub.pid);
  hub.signal("SIGTERM");
  // This outlasts the time for slow clients, and that after which a blocked server is killed.
  await waitAtMost(11_000, hub.status);
  gate.open();
  assert.deepEqual([(await hub.status).code, await hub.stderr.rest()], [0, []]);
  const events = stack.use(new DirectoryBus(path)).subscribe("slow", { from: "start", until: "now" });
  const stored = await Array.fromAsync(events, (event) => parseInt(event.text()));
  assert.deepEqual(stored.toSorted((a, b) => a - b), [...payloads.keys()]);
});

Deno.test("a client that reads nothing cannot keep the hub from exiting", async () => {
  await using hub = await HubProcess.start("--max-buffer", "100M");
  using peer = await RawWebSocket.connect(hub.port);
  await peer.say({ type: "__subscribe", payload: { topic: ">" } });
  using connection = await Deno.connect({ hostname: "127.0.0.1", port: hub.port });
  await writeAll(connection, new TextEncoder().encode(`GET /sub/%3E HTTP/1.1\r\nHost: localhost\r\n\r\n`));
  await hub.untilMetric("streams", 1);
  using publisher = await RawWebSocket.connect(hub.port);
  // More bytes than the kernel's buffers hold.
  const payload = "x".repeat(500_000);
  while (await hub.metric("queued_bytes") < 1_000_000) await publisher.say({ type: "n", payload });
  hub.running.signal("SIGTERM");
  // A hub that gives up on its clients after ten seconds reports it and exits with another status.
  assert.equal((await hub.running.status).code, 0);
  assert.deepEqual(await hub.running.stderr.rest(), []);
});

Deno.test("a hub delivers each event once when the 9P server of its bus is killed and restarted", async () => {
  using directory = temporaryDirectory();
  const [bus, socket] = [`${directory.path}/bus`, `unix:${directory.path}/s`];
  const start = async () => (await startServer("--listen", socket, bus)).running;
  let server = await start();
  await using hub = await HubProcess.start(socket);
  using peer = await RawWebSocket.connect(hub.port);
  await peer.subscribe("n");
  const heard: unknown[] = [];
  for (let round = 0; round < 4; round++) {
    server.signal("SIGKILL");
    await server[Symbol.asyncDispose]();
    // The hub queues events that are published meanwhile.
    await peer.say({ type: "n", payload: `hub ${round}`, ref: round });
    await shell(`for i in 1 2 3; do ollie pub -d "event ${round}.$i" ${bus} n; done`);
    server = await start();
    const envelopes = await peer.take(5);
    heard.push(...envelopes.filter(({ type }) => type === "n").map(({ payload }) => payload));
    assert.equal(envelopes.filter(({ type }) => type === "__published").length, 1);
  }
  await using _server = server;
  const expected = [0, 1, 2, 3].flatMap((round) => [
    ...[1, 2, 3].map((i) => `event ${round}.${i}`),
    `hub ${round}`,
  ]);
  assert.deepEqual(heard, expected);
  assert.deepEqual(await peer.settled(), []);
});

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  Deno.test(`pub --lines stores each line once, in order, while a hub on ${store} is killed`, async () => {
    using directory = temporaryDirectory();
    const bus = `${scheme}${directory.path}/bus`;
    await using hub = await RestartedHub.start(bus);
    await using publisher = new Running([...OLLIE, "pub", "-l", "-v", hub.url, "n"]);
    const bursts = [0, 1, 2].map((burst) => Array.from({ length: 500 }, (_, i) => `${burst}-${i}\n`).join(""));
    for (const burst of bursts) {
      await publisher.write(burst);
      await publisher.stdout.take(10);
      await hub.kill();
      await hub.restart();
      await publisher.stdout.take(490);
    }
    await publisher.closeInput();
    assert.equal((await publisher.status).code, 0);
    assert.equal(await succeed("events", "-f", "{payload}", bus), bursts.join(""));
  });
}

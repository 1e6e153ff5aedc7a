/** The hub alone: with sockets that the test controls, with a server, and on a bus that fails. */
import assert from "node:assert/strict";
import { AbstractBus, MemoryBus, type RawEvent, type RawSubscription, SqliteBus } from "../../../lib/backends/mod.ts";
import { markPublic } from "../../../lib/platform/errors/bus_error.ts";
import { QueuedEvent } from "../../../lib/core/bus/subscription/queued.ts";
import { Hub } from "../../../lib/servers/hub/hub.ts";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { BusError } from "../../../mod.ts";
import { captureConsole } from "../../support/console.ts";
import { until, within } from "../../support/deadline.ts";
import { measuredBy } from "../../support/garbage.ts";
import { awaitReady } from "../../support/reading.ts";
import { replaceMethod } from "../../support/replace.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { HeldSocket, memoryHub } from "./held_socket.ts";
import { openHub } from "./local_client.ts";
import { type Heard, OPCODE, RawWebSocket } from "./raw_websocket.ts";

Deno.test("the hub accepts a MessagePort as a socket", async () => {
  await using scene = await memoryHub();
  const { hub } = scene;
  const { port1, port2 } = new MessageChannel();
  const heard: Heard[] = [];
  port2.onmessage = ({ data }) => heard.push(JSON.parse(data));
  hub.addConnection(port1);
  port2.postMessage('{"type":"__subscribe","payload":{"topic":"color"}}');
  // Bytes are read as UTF-8, as in a binary frame.
  port2.postMessage(new TextEncoder().encode('{"type":"color","payload":"é"}'));
  // Other values belong to the program.
  port2.postMessage({ type: "color" });
  port2.postMessage(Uint8Array.of(255));
  await until("an event and an error", () => heard.length === 2);
  heard.sort(({ type: a }, { type: b }) => a < b ? -1 : 1);
  assert.deepEqual(heard[1], { type: "color", id: "", payload: "é" });
  assert.equal(heard[0].payload.reason, "this is not UTF-8");
  assert.equal(hub.stats.connections, 1);
  hub.removeConnection(port1);
  assert.deepEqual([hub.stats.connections, hub.stats.subscriptions], [0, 0]);
  await hub.publish("color", "blue");
  port1.close();
  port2.close();
  assert.equal(heard.length, 2);
});

Deno.test("the hub calls back when a client connects, subscribes, disconnects or reads too slowly", async () => {
  const told: unknown[] = [];
  await using scene = await memoryHub({
    maxQueueBytes: 10_000,
    onConnect: ({ id }) => told.push(["connect", id]),
    onDisconnect: ({ id }) => told.push(["disconnect", id]),
    onSubscribe: ({ id }, filter) => told.push(["subscribe", id, filter]),
    onBackpressure: ({ id }, queuedBytes) => told.push(["backpressure", id, queuedBytes > 0 && queuedBytes <= 10_000]),
  });
  const { hub } = scene;
  const [slow, quick] = [new HeldSocket(), new HeldSocket()];
  hub.addConnection(slow);
  hub.addConnection(quick);
  await quick.agree();
  for (const socket of [slow, quick]) socket.subscribe("n");
  let published = 0;
  while (slow.ended === undefined) {
    await hub.publish("n", `${published++} ${"x".repeat(1000)}`);
    await until("the event", () => {
      quick.drain();
      return quick.envelopes.length === published;
    });
  }
  quick.dispatchEvent(new Event("close"));
  assert.deepEqual(told, [
    ["connect", 1],
    ["connect", 2],
    ["subscribe", 1, "n"],
    ["subscribe", 2, "n"],
    ["disconnect", 1],
    ["backpressure", 1, true],
    ["disconnect", 2],
  ]);
  assert.deepEqual(slow.ended, [1013, "events came faster than they were read"]);
  assert.equal(quick.ended, undefined);
  const { connections, subscriptions, queuedBytes, slowConsumers } = hub.stats;
  assert.deepEqual([connections, subscriptions, queuedBytes, slowConsumers], [0, 0, 0, 1]);
});

Deno.test("by default, the hub closes a client for which more than 1 MiB is queued", async () => {
  await using scene = await memoryHub({ log() {} });
  const socket = new HeldSocket();
  scene.hub.addConnection(socket);
  socket.subscribe("n");
  const publish = (count: number) =>
    scene.bus.publishBatch(Array(count).fill({ topic: "n", payload: "x".repeat(100_000) }));
  await publish(10);
  await until("a queue of nearly 1 MiB", () => scene.hub.stats.queuedBytes >= 900_000 || socket.ended !== undefined);
  assert.equal(socket.ended?.[0], undefined);
  await publish(2);
  await until("the end of the connection", () => socket.ended !== undefined);
  assert.equal(socket.ended?.[0], 1013);
});

Deno.test("the hub frees the queue of a slow client as soon as it closes the connection", async () => {
  const queues: { before: number; after: number }[] = [];
  await using scene = await memoryHub({
    maxQueueBytes: 10_000,
    log() {},
    onBackpressure: ({ queuedBytes: after }, before) => queues.push({ before, after }),
  });
  const socket = new HeldSocket();
  scene.hub.addConnection(socket);
  socket.subscribe("n");
  while (socket.ended === undefined) await scene.hub.publish("n", "x".repeat(5000));
  assert.deepEqual(queues.map(({ before, after }) => [before > 5000, after]), [[true, 0]]);
});

Deno.test("a hub without a log reports the errors of its callbacks on the console, and continues", async () => {
  using errors = captureConsole("error");
  await using scene = await memoryHub({
    maxQueueBytes: 10_000,
    onConnect: () => Promise.reject(new Error("rejected")),
    onBackpressure: () => assert.fail("thrown"),
  });
  const socket = new HeldSocket();
  scene.hub.addConnection(socket);
  socket.subscribe("n");
  while (socket.ended === undefined) await scene.hub.publish("n", "x".repeat(5000));
  assert.match(
    errors.messages.join("\n"),
    /^ollie: onConnect failed: .*rejected[^]*^ollie: onBackpressure failed: .*thrown/m,
  );
});

Deno.test("a server whose log and onRefused throw still refuses the request, and reports both", async () => {
  using errors = captureConsole("error");
  await using bus = new MemoryBus();
  const options = { log: () => assert.fail("no disk"), onRefused: () => assert.fail("thrown") };
  await using hub = await serveHub(bus, { port: 0, ...options });
  const response = await fetch(`${hub.url}/pub/color`, { method: "POST", headers: { origin: "https://example.com" } });
  await response.body?.cancel();
  assert.equal(response.status, 403);
  assert.match(errors.messages.join("\n"), /onRefused failed: .*thrown[^]*no disk/);
});

Deno.test("onRefused receives the reason of a refused message, and of a refused line of a batch", async () => {
  await using bus = new MemoryBus();
  const reasons: string[] = [];
  await using hub = await serveHub(bus, { port: 0, onRefused: (reason) => reasons.push(reason) });
  using peer = await RawWebSocket.connect(Number(new URL(hub.url).port));
  await peer.say({ type: "a b", payload: 1 });
  const { payload } = await peer.hear();
  const headers = { "content-type": "application/x-ndjson" };
  const { error } = await (await fetch(`${hub.url}/pub`, { method: "POST", headers, body: "{}" })).json();
  assert.deepEqual(reasons, [Object(payload).reason, error]);
});

Deno.test("a socket holds at most 64 KiB or one frame, and sends every event in the end", async () => {
  for (const agrees of [false, true]) {
    await using scene = await memoryHub();
    const { hub } = scene;
    const socket = new HeldSocket();
    hub.addConnection(socket);
    if (agrees) await socket.agree();
    socket.subscribe("n");
    const sizes = Array.from({ length: 300 }, (_, i) => i % 50 === 49 ? 100_000 : i * 10);
    const publishing = (async () => {
      for (const [i, size] of sizes.entries()) await hub.publish("n", `${i} `.padEnd(size, "x"));
    })();
    while (socket.envelopes.length < sizes.length) {
      const held = socket.bufferedAmount;
      assert(held <= 64 * 1024 || held < 101_000, `${held} bytes were handed over`);
      assert.equal(socket.ended, undefined);
      socket.drain();
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
    await publishing;
    assert.deepEqual(socket.envelopes.map(({ payload }) => parseInt(payload)), sizes.map((_, i) => i));
  }
});

Deno.test("the hub joins the waiting envelopes in one frame only for a client that speaks its protocol", async () => {
  for (const [agrees, linesPerFrame] of [[true, [1, 3]], [false, [1, 1, 1, 1]]] as const) {
    await using scene = await memoryHub();
    const socket = new HeldSocket();
    scene.hub.addConnection(socket);
    if (agrees) await socket.agree();
    socket.subscribe("n");
    // The first event fills the socket, so the others wait.
    for (const payload of ["x".repeat(100_000), "1", "2", "3"]) await scene.bus.publish("n", payload);
    await until("the queued events", () => scene.hub.stats.delivered === 4);
    socket.drain();
    await until("the events", () => socket.envelopes.length === 4);
    assert.deepEqual(socket.messages.map((frame) => frame.split("\n").length), linesPerFrame);
  }
});

Deno.test("the hub closes a client that reads nothing for `stallTimeoutMs`, however little is queued", async () => {
  const ended: number[] = [];
  await using scene = await memoryHub({ stallTimeoutMs: 100, onBackpressure: ({ id }) => ended.push(id) });
  const { hub } = scene;
  const [dead, alive] = [new HeldSocket(), new HeldSocket()];
  for (const socket of [dead, alive]) {
    hub.addConnection(socket);
    socket.subscribe("n");
  }
  for (let i = 0; i < 2; i++) await hub.publish("n", "x".repeat(40_000));
  await until("the end of the stalled connection", () => {
    alive.drain();
    return dead.ended !== undefined;
  });
  assert.deepEqual(dead.ended, [1013, "the client has read nothing"]);
  assert.equal(alive.ended, undefined);
  assert.deepEqual([ended, hub.stats.connections, hub.stats.slowConsumers], [[1], 1, 1]);
});

Deno.test("a closed hub closes new connections", async () => {
  const bus = new MemoryBus();
  const hub = new Hub(bus);
  await hub.ready;
  const socket = new HeldSocket();
  hub.addConnection(socket);
  await hub.close();
  assert.deepEqual(socket.ended, [1001, "the hub is ending"]);
  const late = new HeldSocket();
  hub.addConnection(late);
  assert.deepEqual(late.ended, [1001, "the hub is ending"]);
  late.subscribe("n");
  await bus.publish("n", "x");
  assert.deepEqual([late.handed, hub.stats.connections], [[], 0]);
  await bus[Symbol.asyncDispose]();
});

/** A bus whose events and failures the test controls. */
class FailingBus extends AbstractBus {
  readonly inner = new MemoryBus();
  refusal: Error | undefined;
  subscriptions: RawSubscription[] = [];

  override publish(topic: string, payload: Uint8Array | string) {
    return this.refusal === undefined ? this.inner.publish(topic, payload) : Promise.reject(this.refusal);
  }

  protected override subscribeTo(filters: readonly string[]): RawSubscription {
    const subscription = this.inner.subscribe(filters);
    this.subscriptions.push(subscription);
    return subscription;
  }

  override identity(): Promise<string> {
    return this.inner.identity();
  }

  protected override closeBackend(): Promise<void> {
    return this.inner.close();
  }
}

Deno.test("publishers get an error for each event that the bus refuses, and stay connected", async () => {
  await using bus = new FailingBus();
  const hub = new Hub(bus);
  await hub.ready;
  const socket = new HeldSocket();
  hub.addConnection(socket);
  socket.subscribe("n");
  bus.refusal = new BusError("failed", markPublic("the disk is full"));
  // Together, these events exceed the hub's limit for events that it has published but not yet read from the bus.
  // If the client had caused so many errors itself, the hub would close its connection.
  const count = 200;
  for (let i = 0; i < count; i++) socket.say({ type: "n", payload: "x".repeat(100_000), ref: i });
  await until("an error for each", () => {
    socket.drain();
    return socket.envelopes.length === count;
  });
  assert.deepEqual(
    socket.envelopes.map(({ payload }) => payload),
    Array.from({ length: count }, (_, ref) => (
      { code: "failed", reason: "the disk is full", topic: "n", ref }
    )),
  );
  bus.refusal = undefined;
  socket.say({ type: "n", payload: "at last" });
  await until("the event", () => socket.envelopes.at(-1)?.payload === "at last");
  assert.equal(socket.ended, undefined);
  await hub.close();
});

Deno.test("a hub that closes while it cannot reach its bus leaves no timer behind", async () => {
  await using bus = new FailingBus();
  const logged: string[] = [];
  const hub = new Hub(bus, { log: (line) => logged.push(line) });
  await hub.ready;
  await bus.subscriptions[0].return();
  await until("the failure", () => logged.length === 1);
  await hub.close();
});

Deno.test("when the bus fails, the hub closes all connections and accepts new ones once it has subscribed again", async () => {
  await using bus = new FailingBus();
  const logged: string[] = [];
  const hub = new Hub(bus, { log: (line) => logged.push(line) });
  await hub.ready;
  const before = new HeldSocket();
  hub.addConnection(before);
  before.subscribe("n");
  await bus.subscriptions[0].return();
  await until("the end of the connection", () => before.ended !== undefined);
  assert.deepEqual(before.ended, [1013, "the hub may have missed events of its bus: connect again, and resume"]);
  assert.equal(logged.length, 2);
  assert.match(logged[0], /^not ready: the bus has closed$/);
  assert.match(logged[1], /^closed connection 1: the hub may have missed events of its bus/);
  const after = await (async () => {
    for (;;) {
      const socket = new HeldSocket();
      hub.addConnection(socket);
      if (socket.ended === undefined) return socket;
      assert.equal(socket.ended[0], 1013);
      await new Promise((resolve) => setTimeout(resolve, 10));
    }
  })();
  after.subscribe("n");
  await hub.publish("n", "x");
  await until("the event", () => after.envelopes.length === 1);
  await hub.close();
});

Deno.test("an event that cannot be encoded is dropped, and the next one is delivered", async () => {
  await using bus = new FailingBus();
  const logged: string[] = [];
  const hub = new Hub(bus, { log: (line) => logged.push(line) });
  await hub.ready;
  const socket = new HeldSocket();
  hub.addConnection(socket);
  socket.subscribe(">");
  // A backend that breaks the contract stands for an unknown bug of the hub.
  const broken = { id: "1", time: "", topic: "n", payload: { length: 1 } } as unknown as RawEvent;
  const subscription = bus.subscriptions[0] as unknown as { deliver(event: QueuedEvent): void };
  await bus.publish("n", "before");
  subscription.deliver(new QueuedEvent(broken));
  await bus.publish("n", "after");
  await until("both events, or the end", () => socket.envelopes.length === 2 || socket.ended !== undefined);
  assert.deepEqual(socket.envelopes.map(({ payload }) => payload), ["before", "after"]);
  for (const line of logged) assert.match(line, /^internal error: /);
  await hub.close();
});

Deno.test("the hub closes a client that does not answer pings, and keeps one that does", async () => {
  await using bus = new MemoryBus();
  await using served = await serveHub(bus, { port: 0 });
  const { hub } = served;
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = listener.addr;
  // A stream may have a shorter limit than the 30 s of the hub.
  (async () => {
    for await (const stream of listener) served.accept(Object.assign(stream, { idleMs: 2000 }));
  })();
  using silent = await RawWebSocket.connect(port);
  using answering = await RawWebSocket.connect(port);
  await silent.subscribe(">");
  await until("both", () => hub.stats.connections === 2);
  let pings = 0;
  const reading = (async () => {
    for (let frame; (frame = await answering.frame()) !== undefined;) {
      if (frame.opcode !== OPCODE.ping) continue;
      pings++;
      await answering.send({ opcode: OPCODE.pong, payload: frame.payload });
    }
  })();
  // It receives pings but does not answer them.
  assert.equal((await silent.frame())?.opcode, OPCODE.ping);
  await until("the end of the one that is silent", () => hub.stats.connections === 1);
  assert.equal(hub.stats.subscriptions, 0);
  const sofar = pings;
  await until("more pings for the other", () => pings >= sofar + 2);
  assert.equal(hub.stats.connections, 1);
  answering[Symbol.dispose]();
  await within(reading, "the end of the connection");
  await until("its end", () => hub.stats.connections === 0);
});

Deno.test("a hub releases the sockets of all clients that have gone, also if no further event comes", async () => {
  const program = `
    await using bus = new MemoryBus();
    const hub = new Hub(bus);
    await hub.ready;
    async function serveClients() {
      const received = [];
      const sockets = Array.from({ length: 100 }, () => {
        const { promise, resolve } = Promise.withResolvers();
        received.push(promise);
        return { send: resolve, close() {} };
      });
      for (const socket of sockets) {
        hub.addConnection(socket);
        hub.receive(socket, '{"type":"__subscribe","payload":{"topic":"n"}}');
      }
      await bus.publish("n", "1");
      await Promise.all(received);
      for (const socket of sockets) hub.removeConnection(socket);
      return sockets.map((socket) => new WeakRef(socket));
    }
    const sockets = await serveClients();
    const held = () => sockets.filter((socket) => socket.deref() !== undefined).length;
    for (let turn = 0; turn < 100 && held() > 0; turn++) {
      await new Promise((resolve) => setTimeout(resolve, 10));
      gc();
    }
    console.log(held());
    await hub.close();`;
  assert.equal(await measuredBy(program), 0);
});

Deno.test("a connection that `onSubscribe` removes leaves no filter behind", async () => {
  const wanted: string[] = [];
  class SelectingBus extends MemoryBus {
    override get capabilities() {
      return { ...super.capabilities, select: true };
    }
    override select = () =>
      Object.assign(this.subscribe(">"), {
        add: (filter: string) => void wanted.push(filter),
        delete: (filter: string) => void wanted.splice(wanted.indexOf(filter), 1),
      });
  }
  await using bus = new SelectingBus();
  const subscribed: string[] = [];
  const socket = new HeldSocket();
  const hub: Hub = new Hub(bus, {
    onSubscribe: (_, filter) => {
      subscribed.push(filter);
      hub.removeConnection(socket);
    },
  });
  await hub.ready;
  hub.addConnection(socket);
  socket.say({ type: "__subscribe", payload: { topic: ["a", "b", "c"] } });
  assert.deepEqual([subscribed, wanted], [["a"], []]);
  await hub.close();
});

Deno.test("the hub tells retention how far it has read, so that later events stay", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus.db`);
  let getPosition: (() => string | undefined) | undefined;
  using _ = replaceMethod(bus.upkeep, "addServer", (ofServer) => {
    getPosition = ofServer;
    return new DisposableStack();
  });
  await using _hub = await openHub(bus);
  await using live = await awaitReady(bus.subscribe("a", { resumable: true }));
  await bus.publish("a", "");
  await live.next();
  await until("the position after the event", () => getPosition?.() === live.position);
});

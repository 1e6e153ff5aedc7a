/** The memory of a hub under large inputs and stalled clients. */
import assert from "node:assert/strict";
import { SqliteBus } from "../../../../lib/backends/mod.ts";
import { yieldToEventLoop } from "../../../../lib/platform/async/event_loop.ts";
import { Hub } from "../../../../lib/servers/hub/hub.ts";
import { readHistoryPage } from "../../../../lib/servers/shared/history.ts";
import { HeldSocket, memoryHub } from "../../../servers/hub/held_socket.ts";
import { LocalHub } from "../../../servers/hub/local_hub.ts";
import { OPCODE, RawWebSocket } from "../../../servers/hub/raw_websocket.ts";
import { until } from "../../../support/deadline.ts";
import { measuredBy } from "../../../support/garbage.ts";
import { takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";

Deno.test("clients that read nothing have 64 MiB of the hub's memory together", async () => {
  await using scene = await memoryHub();
  const { hub } = scene;
  const payload = "x".repeat(45_000);
  const sockets = Array.from({ length: 90 }, () => new HeldSocket());
  for (const socket of sockets) {
    hub.addConnection(socket);
    // Each client may have 1 MiB.
    for (let i = 0; i < 22; i++) socket.say({ type: "__ping", payload });
    await yieldToEventLoop();
  }
  await until("free memory", () => hub.stats.slowConsumers > 0 && hub.stats.queuedBytes < 64 * 1024 * 1024);
  const { connections } = hub.stats;
  assert(connections > 50, `${connections}`);
  const ended = sockets.find((socket) => socket.ended !== undefined)?.ended;
  assert.deepEqual(ended, [1013, "the hub has no memory left for send queues, and this client's queue is the largest"]);
});

Deno.test("a client may have a queue that is longer than the default ceiling of all queues", async () => {
  await using scene = await memoryHub({ maxQueueBytes: 100_000_000, maxMessageBytes: 10_000_000 });
  const socket = new HeldSocket();
  scene.hub.addConnection(socket);
  const payload = "x".repeat(9_000_000);
  for (let i = 0; i < 10; i++) socket.say({ type: "__ping", payload });
  await until("a long queue", () => scene.hub.stats.queuedBytes > 80_000_000);
  await until("all answers", () => {
    socket.drain();
    return socket.handed.length === 10;
  });
  assert.equal(socket.ended, undefined);
});

Deno.test("clients that subscribe at the same time have no more filters than the ceiling", async () => {
  await using scene = await memoryHub();
  const topic = Array.from({ length: 10_000 }, (_, i) => `n${i}`);
  const sockets = Array.from({ length: 60 }, () => new HeldSocket());
  for (const socket of sockets) {
    scene.hub.addConnection(socket);
    socket.say({ type: "__subscribe", payload: { topic } });
    socket.say({ type: "__ping", payload: null });
  }
  await until("all answers", () => {
    for (const socket of sockets) socket.drain();
    return sockets.every(({ handed }) => handed.at(-1)?.includes("__pong"));
  });
  const { connections, subscriptions } = scene.hub.stats;
  assert.deepEqual({ connections, subscriptions }, { connections: 60, subscriptions: 200_000 });
  assert.equal(sockets.filter(({ handed }) => /"overloaded".*too many filters/.test(handed[0])).length, 40);
});

Deno.test("a thousand replays that stall hold less than 100 MB of pages", async () => {
  using directory = temporaryDirectory();
  const held = await measuredBy(`
    await using bus = new SqliteBus(${JSON.stringify(`${directory.path}/bus.db`)});
    await bus.publishBatch(Array(500).fill({ topic: "n", payload: "x".repeat(500) }));
    for (let i = 0; i < 1000; i++) await bus.subscribe("n", { from: "start", resumable: i % 2 === 0 }).next();
    console.log(await heldBytes());`);
  assert(held < 100_000_000, `${held} bytes are held`);
});

Deno.test("replays that stall in the latest events of many topics hold only a page of them", async () => {
  using directory = temporaryDirectory();
  const held = await measuredBy(`
    await using bus = new SqliteBus(${JSON.stringify(`${directory.path}/bus.db`)});
    for (let i = 0; i < 10; i++) {
      await bus.publishBatch(Array.from({ length: 500 }, (_, j) => ({ topic: i + "." + j, payload: "x" })));
    }
    const before = await heldBytes();
    for (let i = 0; i < 40; i++) await bus.subscribe(">", { from: "latest", resumable: i % 2 === 0 }).next();
    console.log(await heldBytes() - before);`);
  assert(held < 20_000_000, `${held} bytes are held`);
});

Deno.test("a client runs its replays one at a time while many others stall", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus.db`);
  await bus.publishBatch(Array(10).fill({ topic: "long", payload: "x".repeat(50_000) }));
  await bus.publish("short", "x");
  let started = 0;
  const hub = new Hub(bus, { onSubscribe: () => void started++ });
  await using _closing = { [Symbol.asyncDispose]: () => hub.close() };
  await hub.ready;
  const replay = (topic: string, count: number) => {
    const socket = new HeldSocket();
    hub.addConnection(socket);
    for (let ref = 1; ref <= count; ref++) socket.say({ type: "__subscribe", payload: { topic, replay: "all" }, ref });
    return socket;
  };
  for (let i = 0; i < 8; i++) replay("long", 8);
  await until("the stalled replays", () => started === 64);
  const socket = replay("short", 2);
  const listSteps = () => socket.envelopes.map(({ type }) => type).filter((type) => /^(__position|short)$/.test(type));
  await until("both replays", () => listSteps().length === 4);
  assert.deepEqual(listSteps(), ["__position", "short", "__position", "short"]);
});

const REQUEST_QUOTA_CLOSE = [1013, "open requests take too much memory, and this client's take the most"];
const FAR_FUTURE = "2999-01-01";
const LONG_REF = "r".repeat(990);

const subscribeUntil = () => ({ type: "__subscribe", payload: { topic: "n", until: FAR_FUTURE } });
const work = (ref: number) => ({ type: "__work", payload: { group: `g${ref}`, topic: "job", jobs: 1 } });

/** Serves a SQLite bus whose topic `n` has more than a stalled client takes. */
async function serveDatabase() {
  await using stack = new AsyncDisposableStack();
  const bus = stack.use(new SqliteBus(`${stack.use(temporaryDirectory()).path}/bus.db`));
  await bus.publishBatch(Array(10).fill({ topic: "n", payload: "x".repeat(50_000) }));
  const hub = stack.adopt(new Hub(bus, { log() {} }), (hub) => hub.close());
  await hub.ready;
  return Object.assign(stack.move(), { bus, hub });
}

/** Connects a client that reads nothing, and waits until the hub has handled each of its requests. */
async function connectStalled(hub: Hub, count: number, createRequest: (ref: number) => object): Promise<HeldSocket> {
  const socket = new HeldSocket();
  const { published } = hub.stats;
  hub.addConnection(socket);
  for (let ref = 1; ref <= count; ref++) socket.say({ ref, ...createRequest(ref) });
  socket.say({ type: "done", payload: null });
  await until("the last request", () => socket.ended !== undefined || hub.stats.published > published);
  return socket;
}

/** Each kind of request, with the numbers of clients and of their requests that exceed the quota. */
const OPEN_REQUESTS = [
  ["running replays", 25, 100, subscribeUntil],
  ["waiting replays", 3, 10_000, () => ({ type: "__subscribe", payload: { topic: "n", replay: "all" } })],
  ["requests for history", 30, 1000, () => ({ type: "__history", payload: { topic: "n" } })],
  ["workers", 90, 100, work],
  ["entered topics", 15, 3000, () => ({ type: "__enter", payload: { topic: crypto.randomUUID() }, ref: LONG_REF })],
] as const;

for (const [kind, clients, count, createRequest] of OPEN_REQUESTS) {
  Deno.test(`a hub with too many ${kind} disconnects the clients with the most`, async () => {
    await using scene = await serveDatabase();
    const modest = await connectStalled(scene.hub, 10, createRequest);
    const greedy = [await connectStalled(scene.hub, count, createRequest)];
    assert.equal(greedy[0].ended, undefined);
    while (greedy.length < clients) greedy.push(await connectStalled(scene.hub, count, createRequest));
    assert.deepEqual(greedy.find(({ ended }) => ended !== undefined)?.ended, REQUEST_QUOTA_CLOSE);
    assert.equal(modest.ended, undefined);
  });
}

for (const [kind, topic, createRequest] of [["replays", "n", subscribeUntil], ["workers", "job", work]] as const) {
  Deno.test(`a hub counts the events that ${kind} hold for clients that do not read`, async () => {
    await using scene = await serveDatabase();
    const { bus, hub } = scene;
    const sockets = [await connectStalled(hub, 80, createRequest), await connectStalled(hub, 80, createRequest)];
    await until("the confirmations", () => sockets.every(({ handed }) => handed.length >= 80));
    await bus.publishBatch(Array(2).fill({ topic, payload: "x".repeat(1_000_000) }));
    await until("a disconnection", () => hub.stats.connections < 2);
    assert.deepEqual(sockets.flatMap(({ ended }) => ended ?? []), REQUEST_QUOTA_CLOSE);
  });
}

Deno.test("requests that have ended do not count against the quota", async () => {
  await using scene = await serveDatabase();
  const socket = new HeldSocket();
  scene.hub.addConnection(socket);
  const requests = [
    { type: "__subscribe", payload: { topic: "none", replay: "all", until: "now" } },
    { type: "__history", payload: { topic: "none" } },
    ...["__enter", "__enter", "__exit", "__enter", "__exit", "__enter", "__enter", "__exit", "__enter"]
      .map((type) => ({ type, payload: { topic: "room" } })),
  ];
  for (let round = 0; round < 40; round++) {
    for (let i = 0; i < 500; i++) for (const request of requests) socket.say({ ...request, ref: LONG_REF });
    let answerCount = 0;
    await until("the answers", () => {
      assert.equal(socket.ended, undefined);
      answerCount += socket.handed.splice(0).filter((text) => /"__(ended|page)"/.test(text)).length;
      return answerCount === 1000;
    });
  }
});

Deno.test("replays of filters that are live already count against the ceiling of filters", async () => {
  await using scene = await serveDatabase();
  const topic = ["n", ...Array.from({ length: 499 }, (_, i) => `n${i}`)];
  const subscribe = () => ({ type: "__subscribe", payload: { topic } });
  const sockets = [];
  while (sockets.length < 25) sockets.push(await connectStalled(scene.hub, 1, subscribe));
  for (const socket of sockets) {
    for (let ref = 1; ref < 20; ref++) socket.say({ type: "__subscribe", payload: { topic, replay: "all" }, ref });
  }
  await until("all replays that fit", () => scene.hub.stats.subscriptions === 200_000);
  const late = new HeldSocket();
  scene.hub.addConnection(late);
  late.say(subscribe());
  await until("a refusal", () => late.handed.length > 0);
  assert.match(late.handed[0], /too many filters/);
  assert.equal(scene.hub.stats.connections, 26);
});

Deno.test("clients with replays without a ref share a ceiling on the ids that they remember", async () => {
  const held = await measuredBy(`
    await using bus = new MemoryBus();
    const hub = new Hub(bus);
    await hub.ready;
    const say = (socket, payload) => hub.receive(socket, JSON.stringify({ type: "__subscribe", payload }));
    for (let i = 0; i < 200; i++) {
      await new Promise((resolve) => {
        const socket = { bufferedAmount: 0, send: resolve, close() {} };
        hub.addConnection(socket);
        say(socket, { topic: "n" });
        say(socket, { topic: "none", until: "${FAR_FUTURE}" });
      });
    }
    const before = await heldBytes();
    for (let i = 0; i < 10_000; i++) await hub.publish("n", "x");
    while (hub.stats.delivered < 2_000_000) await new Promise((resolve) => setTimeout(resolve));
    console.log(await heldBytes() - before);
    await hub.close();`);
  assert(held < 50_000_000, `${held} bytes are held`);
});

Deno.test("a replay returns all events while stalled ones hold the memory for pages", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus.db`);
  const payloads = Array.from({ length: 500 }, (_, i) => `${i}`);
  await bus.publishBatch(payloads.map((payload) => ({ topic: "n", payload })));
  for (let i = 0; i < 200; i++) await bus.subscribe("n", { from: "start" }).next();
  for (const resumable of [true, false]) {
    assert.deepEqual(await takeTexts(bus.subscribe("n", { from: "start", resumable }), 500), payloads);
  }
});

Deno.test("pages of history are shorter only while hundreds are read at once", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus.db`);
  await bus.publishBatch(Array(500).fill({ topic: "n", payload: "x".repeat(500) }));
  const { signal } = new AbortController();
  const read = () =>
    readHistoryPage(bus, { filters: ["n"], before: undefined, limit: 500, mayReceive: () => true, signal });
  const pages = await Promise.all(Array.from({ length: 300 }, read));
  assert(pages.some(({ hasMore }) => hasMore));
  for (const { events, hasMore } of pages) assert.equal(hasMore, events.length < 500);
  assert.equal((await read()).events.length, 500);
});

Deno.test("only a few searches for pages of history hold a large event at once", async () => {
  using directory = temporaryDirectory();
  await using bus = new SqliteBus(`${directory.path}/bus.db`);
  await bus.publishBatch([..."aaaaaaaaab"].map((letter) => ({ topic: "n", payload: letter.repeat(600_000) })));
  const { signal } = new AbortController();
  const holders = new Set<number>();
  let mostHolders = 0;
  await Promise.all(Array.from({ length: 100 }, async (_, index) => {
    const mayReceive = () => {
      mostHolders = Math.max(mostHolders, holders.add(index).size);
      return true;
    };
    const page = await readHistoryPage(bus, { filters: ["n"], before: undefined, limit: 50, mayReceive, signal });
    holders.delete(index);
    assert.deepEqual([page.events.map((event) => event.text()[0]), page.hasMore], [["b"], true]);
  }));
  assert(mostHolders <= 8, `${mostHolders} searches`);
});

Deno.test("a replay holds no event that its client has been sent", async () => {
  using directory = temporaryDirectory();
  const program = `
    await using bus = new DirectoryBus(${JSON.stringify(`${directory.path}/bus`)});
    const hub = new Hub(bus);
    await hub.ready;
    for (let i = 0; i < 30; i++) {
      await bus.publish("n" + i, "x".repeat(3_000_000));
      await new Promise((resolve) => {
        // It reports that it has yet to send the event, so the replay waits.
        const send = ({ length }) => length > 1000 && resolve(socket.bufferedAmount = length);
        const socket = { bufferedAmount: 0, send, close() {} };
        hub.addConnection(socket);
        hub.receive(socket, JSON.stringify({ type: "__subscribe", payload: { topic: "n" + i, after: null } }));
      });
    }
    console.log(await heldBytes());
    await hub.close();`;
  const held = await measuredBy(program);
  assert(held < 60_000_000, `${held} bytes are held after events of 90,000,000 bytes`);
});

Deno.test("a hub refuses a filter or a topic of ten million characters", async () => {
  await using scene = await memoryHub({ maxMessageBytes: 11_000_000 });
  const { hub } = scene;
  const socket = new HeldSocket();
  hub.addConnection(socket);
  const long = `a${".a".repeat(5_000_000)}`;
  socket.subscribe(long);
  await until("the answer", () => socket.envelopes.length === 1);
  socket.drain();
  socket.say({ type: long, payload: 1 });
  await until("the second answer", () => socket.envelopes.length === 2);
  const [filter, topic] = socket.envelopes.map(({ payload }) => payload.reason);
  assert.match(filter, /^the filter "a\.a\.[a.]+\.\.\." has 10000001 characters, and \d+ are allowed$/);
  assert.match(topic, /has 10000001 characters: it must be at most 200 bytes long as a file name$/);
  assert.equal(socket.ended, undefined);
});

Deno.test("a hub counts each fragment of an incomplete message, however short it is", async () => {
  const drop = Promise.withResolvers<string>();
  await using hub = await LocalHub.start("mem:", {
    transport: "ws",
    log: (line) => line.startsWith("closed") && drop.resolve(line),
  });
  using sockets = new DisposableStack();
  const fragments = Array(16_000).fill({ opcode: OPCODE.continuation, fin: false, payload: "x" });
  for (let i = 0; i < 7; i++) {
    const socket = sockets.use(await RawWebSocket.connect(hub.port));
    await socket.send({ opcode: OPCODE.text, fin: false, payload: "x" }, ...fragments);
  }
  assert.match(await drop.promise, /no memory left for partly received messages/);
});

/** A hub and clients that know only the basic protocol, with the ids of their applications. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { DirectoryBus, HubBus, MemoryBus, type RawBus } from "../../../lib/backends/mod.ts";
import { Access, Hub, serveHub } from "../../../lib/servers/hub/mod.ts";
import { until } from "../../support/deadline.ts";
import { take } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { IDS } from "./application_ids.ts";
import { checkBasicProtocol } from "./basic_client.ts";
import { memoryHub } from "./held_socket.ts";
import { RawWebSocket } from "./raw_websocket.ts";

const subscribe = (topic: string) => ({ type: "__subscribe", id: "", payload: { topic } });
const unsubscribe = (topic: string) => ({ type: "__unsubscribe", id: "", payload: { topic } });
const event = (type: string, id: string) => ({ type, id, payload: 1 });
const END = event("end", "");

/** Serves a bus. */
async function serve(bus: RawBus = new MemoryBus()) {
  const stack = new AsyncDisposableStack();
  stack.use(bus);
  const hub = stack.adopt(await serveHub(bus, { port: 0 }), (hub) => hub.close());
  const connect = async () => stack.use(await RawWebSocket.connect(Number(new URL(hub.url).port)));
  return { bus, url: hub.url.replace("http", "ws"), connect, [Symbol.asyncDispose]: () => stack.disposeAsync() };
}

/** Sends envelopes, and returns all that the hub sends for them. */
async function exchange(client: RawWebSocket, ...envelopes: readonly object[]): Promise<object[]> {
  await client.say(subscribe("end:"), ...envelopes, END);
  const heard = [];
  for (let next; (next = await client.hear()).type !== END.type;) heard.push(next);
  return heard;
}

Deno.test("an id arrives unchanged and matches only itself", async () => {
  using directory = temporaryDirectory();
  await using hub = await serve(new DirectoryBus(directory.path));
  const client = await hub.connect();
  const ids = ["", ...IDS];
  for (const id of ids) {
    const heard = await exchange(client, subscribe(`user:${id}`), ...ids.map((other) => event("user", other)));
    assert.deepEqual(heard, [event("user", id)]);
    await client.say(unsubscribe(`user:${id}`));
  }
});

Deno.test("a string with a wildcard is a filter in any form but the basic one", async () => {
  await using hub = await serve();
  for (
    const [request, agrees] of [
      [{ type: "__subscribe", payload: { topic: "user:*" } }, false],
      [{ type: "__subscribe", id: "", payload: { topic: ["user:*"] } }, false],
      [subscribe("user:*"), true],
    ] as const
  ) {
    const client = await hub.connect();
    if (agrees) await client.agree();
    await client.say(request, event("user", "a.b"));
    assert.deepEqual(await client.hear(), event("user", "a.b"));
  }
});

Deno.test("an answer repeats a topic as the client wrote it", async () => {
  await using hub = await serve();
  const client = await hub.connect();
  await client.say({ type: "__subscribe", payload: { topic: "room:Living Room", replay: 0 } });
  assert.equal((await client.hear()).payload.topic, "room:Living Room");
  assert.equal((await exchange(client, event("room", "Living Room"))).length, 1);
  await client.say(subscribe("a..b:Living Room"));
  const { type, payload } = await client.hear();
  assert.deepEqual([type, payload.topic], ["__error", "a..b:Living Room"]);
});

Deno.test("a hub reports an id that is too long for a topic", async () => {
  await using hub = await serve();
  const client = await hub.connect();
  for (const id of [".".repeat(100), ".".repeat(500_000)]) {
    await client.say(event("user", id));
    assert.match((await client.hear()).payload.reason, /at most 200/);
  }
});

Deno.test("a HubBus keeps topics that look like a type and an id", async () => {
  await using hub = await serve();
  await using bus = new HubBus(hub.url);
  const topics = ["session:7.state", "session:7%2Estate", "a:1.b:2", "a:", "a", ":a", "a::", "k:%2A", "k:%252A", "k:%"];
  for (const topic of topics) {
    await using events = bus.subscribe([topic, "end"]);
    await events.ready;
    await Promise.all([...topics, "end"].map((other) => bus.publish(other, "")));
    assert.deepEqual((await take(events, 2)).map(({ topic }) => topic), [topic, "end"]);
  }
});

Deno.test("only the client whose name is its id receives a direct event", async () => {
  await using bus = new MemoryBus();
  const hub = new Hub(bus);
  await hub.ready;
  const clients = IDS.map((name) => {
    const heard: { type: string; id: string }[] = [];
    const socket = { send: (text: string) => heard.push(JSON.parse(text)), close() {} };
    hub.addConnection(socket, { access: Access.full({ name }) });
    const say = (envelope: object) => hub.receive(socket, JSON.stringify(envelope));
    for (const other of IDS) say(subscribe(`direct:${other}`));
    say({ type: "__subscribe", payload: { topic: [">"] } });
    return { name, heard, say };
  });
  for (const envelope of [...IDS.map((name) => event("direct", name)), END]) clients[0].say(envelope);
  for (const { name, heard } of clients) {
    await until("the last event", () => heard.at(-1)?.type === END.type);
    assert.deepEqual(heard.filter(({ type }) => type === "direct").map(({ id }) => id), [name]);
    assert.equal(heard.filter(({ type }) => type === "__error").length, IDS.length - 1);
  }
  await hub.close();
});

Deno.test("a hub serves a basic client whose socket a host has added", async () => {
  await using scene = await memoryHub();
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    const { socket, response } = Deno.upgradeWebSocket(request);
    socket.onopen = () => scene.hub.addConnection(socket);
    return response;
  });
  const socket = new WebSocket(`ws://127.0.0.1:${server.addr.port}/`);
  await once(socket, "open");
  await checkBasicProtocol(socket, (text) => socket.send(text)).finally(() => socket.close());
  await once(socket, "close");
});

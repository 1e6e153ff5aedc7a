/** Ollie's clients at a server that knows only the basic protocol, and how they tell it from a hub. */
import assert from "node:assert/strict";
import { parseHubAddress } from "../../../../lib/backends/hub/address.ts";
import type { ClientTiming } from "../../../../lib/backends/hub/hub_client.ts";
import { createUrlTransport, type Transport } from "../../../../lib/backends/hub/transport.ts";
import { HubBus, MemoryBus, openRawBus } from "../../../../lib/backends/mod.ts";
import { Hub } from "../../../../lib/servers/hub/mod.ts";
import { Spoke } from "../../../../lib/spoke/mod.ts";
import { GapError } from "../../../../mod.ts";
import { BareServer } from "../../../servers/hub/bare_server.ts";
import { DEADLINE_MS, until, within } from "../../../support/deadline.ts";
import { OLLIE, ollie, Running } from "../../../support/ollie.ts";
import { REJECT_ON_LOSS, take } from "../../../support/reading.ts";
import { Recorder } from "../../../backends/hub/recorder.ts";

const EVENT = '{"type":"n","id":"","payload":1}';

/** Connects a client that records its callbacks, and does not wait long for an agreement. */
function record(hub: string | Transport, timing: Partial<ClientTiming> = {}) {
  return new Recorder(hub, { timing: { negotiateMs: 1, ...timing } });
}

/** A hub in a server that selects no subprotocol. It reads no message while the test holds them back. */
function embeddedHub() {
  const bus = new MemoryBus();
  const hub = new Hub(bus);
  const sockets: WebSocket[] = [];
  let gate = Promise.resolve();
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, (request) => {
    const { socket, response } = Deno.upgradeWebSocket(request);
    const added = { send: (text: string) => socket.send(text), close: () => socket.close() };
    sockets.push(socket);
    socket.onopen = () => hub.addConnection(added);
    socket.onmessage = ({ data }) => gate.then(() => hub.receive(added, data));
    return response;
  });
  return {
    url: `ws://127.0.0.1:${server.addr.port}/`,
    sockets,
    /** Returns the function that lets the messages through. */
    hold(): () => void {
      const { promise, resolve } = Promise.withResolvers<void>();
      gate = promise;
      return resolve;
    },
    async [Symbol.asyncDispose]() {
      await hub.close();
      await server.shutdown();
      await bus.close();
    },
  };
}

for (const [selection, echoes] of [["no subprotocol", false], ["the first subprotocol", true]] as const) {
  Deno.test(`a client sends only the basic protocol to a server that selects ${selection}`, async () => {
    await using server = new BareServer({ echoes });
    await using recorder = record(server.url);
    const { client } = recorder;
    for (const filter of ["n", "key:%2A"]) recorder.subscribe(filter);
    assert.deepEqual(await client.events.publish("n", EVENT), { id: "", time: "" });
    await recorder.until("n 1");
    recorder.unsubscribe("key:%2A");
    await until("the end of the subscription", () => server.received.length === 4);
    assert.deepEqual(server.received, [
      { type: "__subscribe", id: "", payload: { topic: "n:" } },
      { type: "__subscribe", id: "", payload: { topic: "key:*" } },
      { type: "n", id: "", payload: 1 },
      { type: "__unsubscribe", id: "", payload: { topic: "key:*" } },
    ]);
  });
}

Deno.test("a client neither pings a bare server nor leaves it for its silence", async () => {
  await using server = new BareServer();
  await using recorder = record(server.url, { idleMs: 0, pongMs: 0 });
  // Each of them waits for a timer, which is due later than that for a ping.
  for (let i = 0; i < 10; i++) await recorder.client.events.publish("n", EVENT);
  await until("the events", () => server.received.length >= 10);
  assert.deepEqual(server.received, Array(10).fill(JSON.parse(EVENT)));
  assert.deepEqual(recorder.told, ["opened"]);
});

Deno.test("a client subscribes again after a reconnect to a bare server, and repeats no event", async () => {
  await using server = new BareServer();
  await using recorder = record(server.url);
  recorder.subscribe("n");
  await recorder.client.events.publish("n", EVENT);
  await recorder.until("n 1");
  server.disconnect();
  await recorder.until("missed");
  await recorder.client.events.publish("n", EVENT.replace("1", "2"));
  await recorder.until("n 2");
  assert.deepEqual(recorder.events, ["n 1", "n 2"]);
});

Deno.test("a client stays connected whatever text a bare server forwards", async () => {
  await using server = new BareServer();
  await using recorder = record(server.url);
  recorder.subscribe("chat:room:7");
  await server.subscribed("chat:room:7");
  server.forward("chat:room:7", "nonsense");
  server.forward("chat:room:7", '{"type":"chat:room","id":"7","payload":1,"at":"home","time":5}');
  server.forward("chat:room:7", '{"type":"chat","id":"room:7","payload":2,"at":"home"}');
  server.forward("chat:room:7", '{"type":"chat:room","id":7,"payload":3}');
  await recorder.until("chat:room:7 3");
  assert.deepEqual(recorder.told, [
    "opened",
    "missed: it sent a frame that is not an envelope",
    "chat:room:7 1",
    "chat:room:7 2",
    "chat:room:7 3",
  ]);
});

Deno.test("a Spoke receives its own event from a bare server", async () => {
  await using server = new BareServer();
  await using spoke = new Spoke(server.url);
  const heard = new Promise((resolve) => spoke.addEventListener("message.sent:7", ({ detail }) => resolve(detail)));
  await within(spoke.ready, "readiness");
  spoke.dispatchEvent(new CustomEvent("message.sent:7", { detail: { text: "hi" } }));
  assert.deepEqual(await within(heard, "the event"), { text: "hi" });
});

Deno.test("a subscription at a bare server reports a gap after a reconnect, and continues", async () => {
  await using server = new BareServer();
  await using bus = await openRawBus(server.url);
  await using events = bus.subscribe("room:Living%20Room", REJECT_ON_LOSS);
  await events.ready;
  server.disconnect();
  await assert.rejects(events.next(), GapError);
  await server.subscribed("room:Living Room");
  server.forward("room:Living Room", '{"type":"room","id":"Living Room","payload":12345678901234567890}');
  const [event] = await take(events, 1);
  assert.deepEqual([event.topic, event.text()], ["room:Living%20Room", "12345678901234567890"]);
});

Deno.test("a bus at a bare server rejects all that needs an extension, and sends none of it", async () => {
  await using server = new BareServer();
  await using bus = new HubBus(server.url);
  const attempts = {
    "wildcards": bus.subscribe("user:*").ready,
    "stored events": bus.subscribe("n", { from: "start" }).ready,
    "stored events or end times": bus.subscribe("n", { until: "now" }).ready,
    "headers": bus.publish("n", "1", { headers: { a: "b" } }),
    "delayed events": bus.publish("n", "1", { due: "2099-01-01T00:00:00Z" }),
    "recurring events": bus.publish("n", "1", { cron: "@yearly", timeZone: "UTC" }),
    "deduplication": bus.publish("n", "1", { key: "k" }),
    "links": bus.publish("n", "1", { via: ["0".repeat(32)] }),
    "binary": bus.publish("n", Uint8Array.of(255)),
    "identity": bus.identity(),
    "work groups": bus.work("group").next(),
  };
  const rejections = Object.entries(attempts).map(([extension, attempt]) =>
    assert.rejects(
      attempt,
      new RegExp(`has not accepted Ollie's protocol extensions, so it does not support ${extension}`),
    )
  );
  await within(Promise.all(rejections), "the errors");
  assert.deepEqual(server.received, []);
});

Deno.test("a bus at a bare server rejects a cursor", async () => {
  await using server = new BareServer();
  await using bus = new HubBus(server.url);
  const cursor = { load: () => undefined, save() {} };
  await assert.rejects(bus.subscribe("n", { cursor }).ready, { code: "unsupported" });
  await assert.rejects(bus.subscribe("n", { cursor, from: "now" }).ready, /cannot save the first position of a cursor/);
});

Deno.test("a Spoke at a bare server rejects a presence", async () => {
  await using server = new BareServer();
  await using spoke = new Spoke(server.url);
  await assert.rejects(spoke.presence("room").ready, /it does not support presence/);
});

Deno.test("ollie sub prints the events that ollie pub sends through a bare server", async () => {
  await using server = new BareServer();
  await using sub = new Running([...OLLIE, "sub", "-m", "-f", "text", "-e", "user:7", server.url]);
  const [pub] = await Promise.all([
    server.subscribed("user:7").then(() => ollie(["pub", "-d", '{"a": 1.0}\n', server.url, "user:7"])),
    ollie(["sub", server.url]).then(({ code, stderr }) => {
      assert.equal(code, 1);
      assert.match(stderr, /cannot subscribe to ">": .* does not support wildcards; name each topic, or use ollie hub/);
    }),
  ]);
  assert.deepEqual([pub.code, pub.stderr], [0, ""]);
  assert.equal(await sub.stdout.next(), 'user:7 {"a":1.0}');
  assert.deepEqual(server.received.slice(1), [{ type: "user", id: "7", payload: { a: 1 } }]);
});

Deno.test("a bus that closes has sent all its events to a bare server", async () => {
  await using server = new BareServer();
  const bus = new HubBus(server.url);
  await Promise.all(Array.from({ length: 50 }, () => bus.publish("n", "x".repeat(100_000))));
  await bus.close();
  await until("the events", () => server.received.length === 50);
});

Deno.test("a client uses the extensions with a hub whose server selects no subprotocol", async () => {
  await using hub = embeddedHub();
  await using recorder = record(hub.url, { negotiateMs: DEADLINE_MS });
  recorder.subscribe(">");
  assert.notEqual((await recorder.client.events.publish("n", EVENT)).id, "");
  await recorder.until("n 1");
});

Deno.test("a client turns to the extensions when a hub agrees late", async () => {
  await using hub = embeddedHub();
  const release = hub.hold();
  await using recorder = record(hub.url);
  for (const filter of ["n", "m.*"]) recorder.subscribe(filter);
  await assert.rejects(recorder.waitUntilSubscribed(), /does not support wildcards/);
  release();
  await until("the agreement", () => recorder.client.connection?.lacksExtensions === false);
  recorder.subscribe("m.*");
  assert.notEqual((await recorder.client.events.publish("m.a", EVENT.replace('"n"', '"m.a"'))).id, "");
  await recorder.client.events.publish("n", EVENT);
  await recorder.until("n 1");
  assert.deepEqual(recorder.events, ["m.a 1", "n 1"]);
});

Deno.test("a client does not take a silent server for a bare one if it has been a hub", async () => {
  await using hub = embeddedHub();
  await using recorder = record(hub.url);
  const { client } = recorder;
  await until("the agreement", () => client.connection?.lacksExtensions === false);
  const release = hub.hold();
  hub.sockets[0].close();
  await until("another connection", () => hub.sockets.length === 2);
  const published = client.events.publish("n", EVENT);
  // A client that connects later gives up its wait later.
  await using other = record(hub.url);
  await until("the end of the wait", () => other.client.connection?.lacksExtensions === true);
  release();
  assert.notEqual((await published).id, "");
});

Deno.test("a client that has a token does not connect without it", () => {
  assert.equal(createUrlTransport(parseHubAddress("ws://:secret@127.0.0.1:1")).connectWithoutSubprotocol, undefined);
});

Deno.test("a client keeps the extensions if its handshake with subprotocols has failed", async () => {
  await using hub = embeddedHub();
  const transport = {
    ...createUrlTransport(parseHubAddress(hub.url)),
    connect: () => new WebSocket("ws://127.0.0.1:1"),
  };
  await using recorder = record(transport, { negotiateMs: DEADLINE_MS });
  assert.notEqual((await recorder.client.events.publish("n", EVENT)).id, "");
  assert.deepEqual(recorder.told, ["opened"]);
});

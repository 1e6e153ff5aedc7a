/** A name with a restricted token has limits on each interface, and other users do not notice them. */
import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { OFFER } from "../../../../lib/protocols/hub/agreement.ts";
import { HubBus, openRawBus } from "../../../../lib/backends/mod.ts";
import { ClientLimiter, type ClientLimiterOptions, serveHub, Tokens } from "../../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../../lib/servers/mqtt/mod.ts";
import { serveNtfy } from "../../../../lib/servers/ntfy/mod.ts";
import { until } from "../../../support/deadline.ts";
import { measuredBy } from "../../../support/garbage.ts";
import { ollie } from "../../../support/ollie.ts";
import { storedTexts, takeTexts } from "../../../support/reading.ts";
import { temporaryDirectory } from "../../../support/temporary.ts";
import { HubProcess } from "../../../servers/hub/hub_process.ts";
import { TestClient } from "../../../servers/mqtt/mqtt_client.ts";

const RIGHTS = "pub=chat sub=chat sub=chat.* schedule=chat";
const TOKENS = `eve eve ${RIGHTS}\neve2 eve ${RIGHTS}\nann ann ${RIGHTS}\nroot root all\n`;
const LATER = { due: "2999-01-01" };

/** At one byte a second, this takes longer than any test. */
const LONG_TEXT = "x".repeat(10_000);

async function serve(limits: ClientLimiterOptions, address = "mem:") {
  const stack = new AsyncDisposableStack();
  const bus = stack.use(await openRawBus(address));
  const options = { port: 0, tokens: await Tokens.parse(TOKENS), limiter: new ClientLimiter(limits) };
  const hub = stack.use(await serveHub(bus, options));
  const mqtt = stack.use(await serveMqtt(bus, options));
  return {
    bus,
    hub,
    ntfy: stack.use(serveNtfy(bus, options)),
    connect: (token: string) => stack.use(new HubBus(hub.url.replace("http", "ws"), { token })),
    connectMqtt: (password: string, clientId: string = crypto.randomUUID()) =>
      TestClient.connect(mqtt.url, { protocolVersion: 5, username: "x", password, clientId }),
    untilLimited: (limit: string) =>
      until(`a hit of ${limit}`, async () => {
        const metrics = await (await send(`${hub.url}/metrics`, "root")).text();
        return new RegExp(`^ollie_limited_total{limit="${limit}"} [1-9]`, "m").test(metrics);
      }),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

function send(url: string, token: string, init: RequestInit & { headers?: Record<string, string> } = {}) {
  return fetch(url, { ...init, headers: { ...init.headers, authorization: `Bearer ${token}` } });
}

async function post(url: string, token: string, body: BodyInit = "x", headers: Record<string, string> = {}) {
  const response = await send(url, token, { method: "POST", body, headers });
  return { status: response.status, headers: response.headers, text: await response.text() };
}

function postBatch(url: string, token: string, lines: readonly object[]) {
  const body = lines.map((line) => JSON.stringify({ topic: "chat", payload: "x", ...line })).join("\n");
  return post(`${url}/pub`, token, body, { "content-type": "application/x-ndjson" });
}

Deno.test("decoded bytes count for all tokens of a name, over HTTP and ntfy", async () => {
  await using served = await serve({ bytes: 1000 });
  const url = `${served.hub.url}/pub/chat`;
  const compressed = new Uint8Array(gzipSync(new Uint8Array(1_000_000)));
  assert.equal((await post(url, "eve", compressed, { "content-encoding": "gzip" })).status, 200);
  const { status, headers, text } = await post(url, "eve2");
  assert.deepEqual([status, headers.get("ollie-error-code")], [429, "overloaded"]);
  assert(Number(headers.get("retry-after")) > 500);
  assert.match(text, /"eve" is limited to 1000 bytes a second; .*--limit bytes=N/);
  assert.equal((await post(`${served.ntfy.url}/chat`, "eve")).status, 429);
  assert.equal((await post(url, "ann")).status, 200);
  await served.untilLimited("bytes");
});

Deno.test("a connection over its rate publishes every event, in order and no faster than allowed", async () => {
  for (const protocol of ["WebSocket", "MQTT"]) {
    await using served = await serve({ events: 50 });
    await using events = served.bus.subscribe("chat");
    await using mqtt = await served.connectMqtt("eve");
    const client = served.connect("eve");
    const texts = Array.from({ length: 281 }, (_, index) => `${index}`);
    const startedAt = performance.now();
    await Promise.all(texts.map((text) => {
      return protocol === "MQTT" ? mqtt.client.publishAsync("chat", text, { qos: 1 }) : client.publish("chat", text);
    }));
    assert(performance.now() - startedAt > 500, protocol);
    assert.deepEqual(await takeTexts(events, texts.length), texts);
  }
});

Deno.test("the bytes of MQTT messages count", async () => {
  await using served = await serve({ bytes: 1 });
  await using mqtt = await served.connectMqtt("eve");
  await mqtt.client.publishAsync("chat", LONG_TEXT, { qos: 1 });
  assert.equal((await post(`${served.hub.url}/pub/chat`, "eve")).status, 429);
});

Deno.test("a hub drops the throttled events of a revoked token, and publishes the others when it stops", async () => {
  using directory = temporaryDirectory();
  await using served = await serve({ bytes: 1 }, directory.path);
  const [eve, ann] = [served.connect("eve"), served.connect("ann")];
  for (const client of [eve, ann]) await client.publish("chat", LONG_TEXT);
  const results = Promise.allSettled([eve.publish("chat", "of eve"), ann.publish("chat", "of ann")]);
  await Promise.all([eve.ping(), ann.ping()]);
  // Otherwise a client could prolong the shutdown with as many throttled events as the hub queues.
  assert.equal(served.hub.hub.isPublishing, false);
  await served.hub.changeTokens(await Tokens.parse(`ann ann ${RIGHTS}`));
  await served.hub.close();
  assert.deepEqual((await results).map(({ status }) => status), ["rejected", "fulfilled"]);
  assert.deepEqual((await storedTexts(served.bus)).filter((text) => text !== LONG_TEXT), ["of ann"]);
});

Deno.test("the connections of a name count together, and a client waits for a free one", async () => {
  await using served = await serve({ connections: 3 });
  await served.connect("eve").ping();
  await using _mqtt = await served.connectMqtt("eve");
  const stream = await send(`${served.ntfy.url}/chat/json`, "eve2");
  const waiting = served.connect("eve").publish("chat", "late");
  await served.untilLimited("connections");
  await assert.rejects(served.connectMqtt("eve"), /Quota exceeded/);
  const refused = await send(`${served.hub.url}/sub/chat`, "eve");
  assert.deepEqual([refused.status, refused.headers.get("retry-after")], [429, "5"], await refused.text());
  const eventSource = await send(`${served.hub.url}/sub/chat`, "eve", { headers: { accept: "text/event-stream" } });
  assert.match(await eventSource.text(), /^retry: 5000$/m);
  await served.connect("ann").ping();
  await stream.body?.cancel();
  await waiting;
});

Deno.test("an MQTT client at its limit can replace its own connection", async () => {
  await using served = await serve({ connections: 1 });
  await using _stale = await served.connectMqtt("eve", "lamp");
  await using mqtt = await served.connectMqtt("eve", "lamp");
  await mqtt.client.publishAsync("chat", "on", { qos: 1 });
});

Deno.test("the unfinished uploads of a name are limited, and hold up no other user", async () => {
  await using served = await serve({ connections: 2 });
  const url = `${served.hub.url}/pub/chat`;
  const finish = Promise.withResolvers<void>();
  async function* generateBody() {
    yield new Uint8Array(1);
    await finish.promise;
  }
  const uploads = Array.from({ length: 7 }, () => post(url, "eve", ReadableStream.from(generateBody())));
  await served.untilLimited("connections");
  assert.equal((await post(url, "ann", LONG_TEXT)).status, 200);
  finish.resolve();
  const results = await Promise.allSettled(uploads);
  assert.equal(results.filter((result) => result.status === "fulfilled" && result.value.status === 200).length, 6);
});

for (const scheme of ["dir:", "sqlite:"]) {
  Deno.test(`pending schedules on ${scheme} count until they are cancelled, also after a restart`, async () => {
    using directory = temporaryDirectory();
    const address = `${scheme}${directory.path}/bus`;
    {
      await using served = await serve({ schedules: 5 }, address);
      const lines = Array.from({ length: 300 }, (_, payload) => ({ payload, cron: "0 0 1 1 *", tz: "UTC" }));
      const { status, headers } = await postBatch(served.hub.url, "eve", lines);
      assert.deepEqual([status, headers.get("retry-after")], [429, "5"]);
      assert.equal((await postBatch(served.hub.url, "eve", [lines[0]])).status, 200, "it replaces itself");
    }
    await using served = await serve({ schedules: 5 }, address);
    const eve = served.connect("eve");
    await assert.rejects(eve.publish("chat", "", LATER), { code: "overloaded", message: /5 pending schedules/ });
    assert.equal((await post(`${served.ntfy.url}/chat`, "eve", "x", { in: "1h" })).status, 429);
    await served.connect("ann").publish("chat", "", LATER);
    const pending = await eve.later.list();
    assert.equal(pending.length, 5);
    await served.bus.later?.cancel(pending[0].id);
    await eve.publish("chat", "", LATER);
  });
}

Deno.test("by default, the pending schedules of a name have one megabyte", async () => {
  await using served = await serve({});
  const eve = served.connect("eve");
  const schedule = () => eve.publish("chat", "x".repeat(600_000), LATER);
  await schedule();
  await assert.rejects(schedule(), { code: "overloaded", message: /--limit scheduled-bytes=N/ });
});

Deno.test("a retry with an empty payload does not free the bytes of its schedule", async () => {
  using directory = temporaryDirectory();
  await using served = await serve({}, `sqlite:${directory.path}/bus`);
  const eve = served.connect("eve");
  const schedule = (sequence: number, bytes: number) =>
    eve.publish("chat", "x".repeat(bytes), { ...LATER, producer: { id: "p", sequence, oldest: 0 } });
  assert.deepEqual(await schedule(0, 600_000), await schedule(0, 0));
  await assert.rejects(schedule(1, 600_000), { code: "overloaded" });
});

Deno.test("ollie hub takes --limit for all names and for one, and no name gets all connections", async () => {
  using directory = temporaryDirectory();
  const tokens = `${directory.path}/tokens`;
  Deno.writeTextFileSync(tokens, TOKENS);
  const limits = ["--limit", "bytes=1", "--limit", "name=ann,bytes=none", "--max-connections", "4"];
  await using hub = await HubProcess.start("--tokens", tokens, ...limits);
  const names = ["eve", "eve", "ann", "ann"];
  const responses = [];
  for (const name of names) responses.push(await post(`${hub.url}/pub/chat`, name, LONG_TEXT));
  const streams = [];
  for (const name of names) streams.push(await send(`${hub.url}/sub/chat`, name));
  for (const stream of streams) await stream.body?.cancel();
  assert.deepEqual([...responses, ...streams].map(({ status }) => status), [200, 429, 200, 200, 200, 429, 200, 429]);
  assert.match((await ollie(["hub", "--tokens", tokens, "--limit", "event=1"])).stderr, /takes limits such as events=/);
});

/** Sends messages on a new WebSocket. Resolves once the hub has handled them, or has closed it. */
async function sendMessages(url: string, token: string, messages: readonly object[]): Promise<WebSocket> {
  const socket = new WebSocket(url.replace("http", "ws"), [`ollie.token.${token}`]);
  await new Promise((resolve) => socket.onopen = resolve);
  for (const message of [...messages, { type: "__ping", payload: null }]) socket.send(JSON.stringify(message));
  await new Promise((resolve) => {
    socket.onmessage = ({ data }) => data.includes("__pong") && resolve(data);
    socket.onclose = resolve;
  });
  return socket;
}

function untilClosed(...sockets: readonly WebSocket[]) {
  return until("closed sockets", () => sockets.every(({ readyState }) => readyState === WebSocket.CLOSED));
}

for (const [change, line] of [["is revoked", ""], ["loses the topic", "eve eve pub=other"]]) {
  Deno.test(`a hub drops the throttled events of a client that has left when its token ${change}`, async () => {
    await using served = await serve({ bytes: 1 });
    for (const token of ["eve", "ann"]) {
      const events = [LONG_TEXT, token].map((payload) => ({ type: "chat", payload }));
      const socket = await sendMessages(served.hub.url, token, events);
      socket.close();
      await untilClosed(socket);
    }
    await until("no connection", () => served.hub.hub.stats.connections === 0);
    await using events = served.bus.subscribe("chat");
    await served.hub.changeTokens(await Tokens.parse(`ann ann ${RIGHTS}\n${line}`));
    await served.hub.close();
    await served.bus.publish("chat", "end");
    assert.deepEqual(await takeTexts(events, 2), ["ann", "end"]);
  });
}

Deno.test("a throttled producer that reconnects replaces its own queue, and that of no other user", async () => {
  await using served = await serve({ bytes: 1 });
  for (const token of ["eve", "ann"]) await post(`${served.hub.url}/pub/chat`, token, LONG_TEXT);
  await using events = served.bus.subscribe("chat");
  const sockets = [];
  for (const token of ["ann", "eve", "eve"]) {
    const event = { type: "chat", payload: token, producer: { id: "p", sequence: 0, oldest: 0 }, ref: 1 };
    sockets.push(await sendMessages(served.hub.url, token, [event]));
  }
  await served.hub.close();
  await untilClosed(...sockets);
  await served.bus.publish("chat", "end");
  assert.deepEqual(await takeTexts(events, 3), ["ann", "eve", "end"]);
});

Deno.test("a producer replaces its queue also if it was throttled before its first event", async () => {
  await using served = await serve({ bytes: 1 });
  await post(`${served.hub.url}/pub/chat`, "eve", LONG_TEXT);
  const event = { type: "chat", payload: 1, producer: { id: "p", sequence: 0, oldest: 0 }, ref: 1 };
  const first = await sendMessages(served.hub.url, "eve", [{ type: "chat", payload: 0 }, event]);
  const second = await sendMessages(served.hub.url, "eve", [event]);
  await untilClosed(first);
  await served.hub.close();
  await untilClosed(second);
});

Deno.test("a name cannot multiply its filters by its connections", async () => {
  await using served = await serve({});
  const sockets = [];
  for (const token of ["ann", ...Array(8).fill("eve")]) {
    const topic = Array.from({ length: 10_000 }, (_, index) => `chat.${index}`);
    sockets.push(await sendMessages(served.hub.url, token, [{ type: "__subscribe", payload: { topic } }]));
  }
  const { connections, subscriptions } = served.hub.hub.stats;
  await served.hub.close();
  await untilClosed(...sockets);
  assert.deepEqual([connections, subscriptions], [9, 60_000]);
});

Deno.test("a waiting event keeps neither its batch nor the objects of its ref in memory", async () => {
  const bytesPerEvent = await measuredBy(`
    import { Access, ClientLimiter } from ${JSON.stringify(import.meta.resolve("../../../../lib/servers/hub/mod.ts"))};
    const hub = new Hub(new MemoryBus(), { limiter: new ClientLimiter({ events: 0.01 }) });
    await hub.ready;
    const socket = { send() {}, close() {}, bufferedAmount: 0, readyState: 1 };
    hub.addConnection(socket, { access: new Access({ name: "eve", filters: { publish: [">"] } }) });
    hub.receive(socket, '${OFFER}');
    const event = '{"type":"chat","payload":1.00000000000000000000,"ref":${JSON.stringify(Array(330).fill({}))}}';
    const before = await heldBytes();
    for (let index = 0; index < 1000; index++) {
      const padding = JSON.stringify({ type: "__exit", payload: { topic: "room", text: "x".repeat(30_000) + index } });
      hub.receive(socket, [event, padding].join("\\n"));
    }
    console.log(Math.round((await heldBytes() - before) / 1000));
    Deno.exit();`);
  assert(bytesPerEvent < 4000, `${bytesPerEvent} bytes`);
});

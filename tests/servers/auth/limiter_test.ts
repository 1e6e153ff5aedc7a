/** A name with a restricted token has limits on each interface, and other users do not notice them. */
import assert from "node:assert/strict";
import { gzipSync } from "node:zlib";
import { ClientLimiter, type ClientLimiterOptions, HubBus, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/mod.ts";
import { openBus } from "../../../mod.ts";
import { until } from "../../support/deadline.ts";
import { ollie } from "../../support/ollie.ts";
import { storedTexts, takeTexts } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { HubProcess } from "../hub/hub_process.ts";
import { TestClient } from "../mqtt/mqtt_client.ts";

const RIGHTS = "pub=chat sub=chat schedule=chat";
const TOKENS = `eve eve ${RIGHTS}\neve2 eve ${RIGHTS}\nann ann ${RIGHTS}\nroot root\n`;
const LATER = { due: "2999-01-01" };

/** At one byte a second, this takes longer than any test. */
const LONG_TEXT = "x".repeat(10_000);

async function serve(limits: ClientLimiterOptions, address = "mem:") {
  const stack = new AsyncDisposableStack();
  const bus = stack.use(await openBus(address));
  const options = { port: 0, tokens: await Tokens.parse(TOKENS), limiter: new ClientLimiter(limits) };
  const hub = stack.use(await serveHub(bus, options));
  const mqtt = stack.use(await serveMqtt(bus, options));
  return {
    bus,
    hub,
    ntfy: stack.use(serveNtfy(bus, options)),
    connect: (token: string) => stack.use(new HubBus(hub.url.replace("http", "ws"), { token })),
    connectMqtt: (password: string) => TestClient.connect(mqtt.url, { protocolVersion: 5, username: "x", password }),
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
  assert.equal((await post(url, "eve", compressed, { "content-encoding": "gzip" })).status, 201);
  const { status, headers, text } = await post(url, "eve2");
  assert.deepEqual([status, headers.get("ollie-error-code")], [429, "overloaded"]);
  assert(Number(headers.get("retry-after")) > 500);
  assert.match(text, /"eve" is limited to 1000 bytes a second; .*--limit bytes=N/);
  assert.equal((await post(`${served.ntfy.url}/chat`, "eve")).status, 429);
  assert.equal((await post(url, "ann")).status, 201);
  await served.untilLimited("bytes");
});

Deno.test("each line of a batch counts as an event, and a full token has no limit", async () => {
  await using served = await serve({ events: 1 });
  const statuses = [];
  for (const token of ["eve", "eve", "root", "root"]) {
    statuses.push((await postBatch(served.hub.url, token, Array(1000).fill({}))).status);
  }
  assert.deepEqual(statuses, [201, 429, 201, 201]);
  assert.equal(served.hub.hub.stats.published, 3000);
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

for (const scheme of ["dir:", "sqlite:"]) {
  Deno.test(`pending schedules on ${scheme} count until they are cancelled, also after a restart`, async () => {
    using directory = temporaryDirectory();
    const address = `${scheme}${directory.path}/bus`;
    {
      await using served = await serve({ schedules: 5 }, address);
      const lines = Array.from({ length: 300 }, (_, payload) => ({ payload, cron: "0 0 1 1 *", tz: "UTC" }));
      const { status, headers } = await postBatch(served.hub.url, "eve", lines);
      assert.deepEqual([status, headers.get("retry-after")], [429, "5"]);
      assert.equal((await postBatch(served.hub.url, "eve", [lines[0]])).status, 201, "it replaces itself");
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
  assert.deepEqual([...responses, ...streams].map(({ status }) => status), [201, 429, 201, 201, 200, 429, 200, 429]);
  assert.match((await ollie(["hub", "--tokens", tokens, "--limit", "event=1"])).stderr, /takes limits such as events=/);
});

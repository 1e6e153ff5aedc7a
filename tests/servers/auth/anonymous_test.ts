/** Beside tokens, all clients without one are one restricted name. */
import assert from "node:assert/strict";
import { HubBus, MemoryBus } from "../../../lib/backends/mod.ts";
import { Access, ClientLimiter, type ClientLimits, serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/mod.ts";
import { takeTexts } from "../../support/reading.ts";
import { TestClient } from "../mqtt/mqtt_client.ts";

const tokens = await Tokens.parse("ann ann pub=chat sub=chat");

async function serve(limits: ClientLimits, hasTokens = true) {
  const stack = new AsyncDisposableStack();
  const bus = stack.use(new MemoryBus());
  const limiter = new ClientLimiter({ names: { anonymous: limits } });
  const options = { port: 0, ...hasTokens && { tokens }, anonymous: true, limiter };
  const hub = stack.use(await serveHub(bus, options));
  return {
    bus,
    hub,
    mqtt: stack.use(await serveMqtt(bus, options)),
    ntfy: stack.use(serveNtfy(bus, options)),
    client: stack.use(new HubBus(hub.url.replace("http", "ws"))),
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
}

async function post(url: string, body = "x", headers: Record<string, string> = {}): Promise<string> {
  const response = await fetch(url, { method: "POST", body, headers });
  return `${response.status} ${await response.text()}`;
}

Deno.test("an anonymous client cannot schedule an event", async () => {
  await using served = await serve({});
  const { hub, ntfy, client, bus } = served;
  const message = /a client without a token may not schedule .*schedule=FILTER/;
  const line = '{"topic":"chat","payload":1,"cron":"* * * * * *"}';
  assert.match(await post(`${hub.url}/pub`, line, { "content-type": "application/x-ndjson" }), message);
  assert.match(await post(`${hub.url}/pub/chat?due=1h`), message);
  assert.match(await post(`${ntfy.url}/chat?in=1h`), message);
  await assert.rejects(client.publish("chat", "", { due: "2999-01-01" }), { code: "forbidden", message });
  assert.deepEqual(await bus.later.list(), []);
});

Deno.test("an anonymous client cannot make a work group, whose jobs would keep their events", async () => {
  await using served = await serve({});
  assert.match(await post(`${served.hub.url}/work/pin?wait=1`, ""), /^403 .*may not work in the group/);
  await assert.rejects(served.client.work("pin", "chat").ready, { code: "forbidden" });
  assert.deepEqual(await served.bus.groups.list(), []);
});

Deno.test("anonymous clients share one rate on all interfaces", async () => {
  await using served = await serve({ bytes: 1 });
  await using mqtt = await TestClient.connect(served.mqtt.url);
  await mqtt.client.publishAsync("chat", "x".repeat(10_000), { qos: 1 });
  assert.match(await post(`${served.hub.url}/pub/chat`), /^429 .*anonymous.* is limited to 1 bytes/);
  assert.match(await post(`${served.ntfy.url}/chat`), /^429/);
  assert.match(await post(`${served.hub.url}/pub/chat`, "x", { authorization: "Bearer ann" }), /^200/);
});

Deno.test("anonymous clients share one limit of connections", async () => {
  await using served = await serve({ connections: 1 });
  await served.client.ping();
  await assert.rejects(TestClient.connect(served.mqtt.url, { protocolVersion: 5 }), /Quota exceeded/);
  await using _named = await TestClient.connect(served.mqtt.url, { username: "x", password: "ann" });
});

Deno.test("a server without tokens does not restrict anonymous clients", async () => {
  await using served = await serve({ bytes: 1 }, false);
  for (const query of ["due=1h", "priority=100"]) {
    assert.match(await post(`${served.hub.url}/pub/chat?${query}`, "x".repeat(10_000)), /^200/);
  }
});

Deno.test("an anonymous client receives no private event for its name", async () => {
  await using served = await serve({});
  await using events = served.client.subscribe(">");
  await events.ready;
  for (const topic of ["direct:anonymous", "chat"]) await served.bus.publish(topic, topic);
  assert.deepEqual(await takeTexts(events, 1), ["chat"]);
});

Deno.test("no token can have the name of anonymous clients", async () => {
  await assert.rejects(Tokens.parse("s3cret anonymous all"), /"anonymous" is for clients without a token/);
  await using bus = new MemoryBus();
  const provider = { authenticate: () => Promise.resolve(new Access({ name: "anonymous" })) };
  await using hub = await serveHub(bus, { port: 0, tokens: provider });
  assert.match(await post(`${hub.url}/pub/chat`, "x", { authorization: "Bearer any" }), /^401 .*is reserved/);
});

/** An answer is for its requester alone, which needs no permission to subscribe. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { HubBus, MemoryBus, openRawBus, type RawBus } from "../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { irohTransport, serveIroh } from "../../../lib/servers/iroh/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/mod.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import { link, reply } from "../../../mod.ts";
import { take } from "../../support/reading.ts";
import { Switchboard } from "../hub/switchboard.ts";
import { TestClient } from "../mqtt/mqtt_client.ts";
import { ask, bearer } from "./access_requests.ts";

const tokens = await Tokens.parse(`
ann-t0ken ann@example.com pub=double
long-t0ken ${"a.b".repeat(85)} pub=double
eve-t0ken eve pub=double sub=> sub=reply.* work=*
service-t0ken service sub=double pub=reply.*
link-t0ken mirror link pub=double sub=reply.*
`);
const SERVER_OPTIONS = { port: 0, tokens, anonymous: true };
const FORBIDDEN = { code: "forbidden" };

/** Starts a hub on a SQLite bus. Its clients close with it. */
async function startHub() {
  const stack = new AsyncDisposableStack();
  const directory = stack.adopt(Deno.makeTempDirSync(), (path) => Deno.removeSync(path, { recursive: true }));
  const bus = stack.use(await openRawBus(`sqlite:${directory}/bus.db`));
  const { url } = stack.use(await serveHub(bus, SERVER_OPTIONS));
  const address = url.replace("http", "ws");
  const get = (path: string, token: string) => ask(`${url}${path}`, { headers: bearer(token) });
  const connect = (token?: string) => stack.use(new HubBus(address, { token }));
  return Object.assign(stack, { bus, url, address, get, connect });
}

/** Answers one request, and returns the topic of the answer once the requester has it. */
async function exchange(requester: RawBus | Spoke, responder: RawBus, beforeReply?: () => void): Promise<string> {
  await using requests = responder.subscribe("double");
  await requests.ready;
  const [answer, topic] = await Promise.all([
    requester.request("double", "21"),
    take(requests, 1).then(async ([request]) => {
      beforeReply?.();
      await reply(responder, request, "secret");
      return request.headers?.["reply-to"] ?? "";
    }),
  ]);
  assert.equal("detail" in answer ? answer.detail : answer.text(), "secret");
  return topic;
}

function connectMqtt(url: string, password: string): Promise<TestClient> {
  const properties = { requestResponseInformation: true };
  return TestClient.connect(url, { protocolVersion: 5, username: "any", password, properties });
}

const REQUESTERS = { "a name with dots": "ann-t0ken", "a long name": "long-t0ken", "no token": undefined };
for (const [kind, token] of Object.entries(REQUESTERS)) {
  Deno.test(`each client with ${kind} gets an answer that another user cannot read`, async () => {
    await using hub = await startHub();
    for (const client of [hub.connect(token), hub.use(new Spoke(hub.address, { token }))]) {
      for (const responder of [hub.bus, hub.connect("service-t0ken")]) {
        assert.equal((await hub.get(`/last/${await exchange(client, responder)}`, "eve-t0ken"))[0], 403);
      }
    }
  });
}

Deno.test("a requester gets its answer after it has reconnected to another hub", async () => {
  await using hub = await startHub();
  await using other = await serveHub(hub.bus, SERVER_OPTIONS);
  await using balancer = new Switchboard(Number(new URL(hub.url).port));
  await using ann = new HubBus(`ws://127.0.0.1:${balancer.port}`, { token: "ann-t0ken" });
  await exchange(ann, hub.bus, () => {
    balancer.target = Number(new URL(other.url).port);
    balancer.disconnect();
  });
});

Deno.test("links carry a request and its answer, which stays private", async () => {
  await using near = await startHub();
  await using far = await startHub();
  await using _out = await link(near.bus, far.connect("link-t0ken"), { filter: "double" });
  await using _back = await link(far.connect("link-t0ken"), near.bus, { filter: "reply.*" });
  const topic = await exchange(near.connect("ann-t0ken"), far.bus);
  assert.equal((await far.get(`/last/${topic}`, "eve-t0ken"))[0], 403);
});

Deno.test("a wildcard shows a client only its own answers", async () => {
  await using hub = await startHub();
  const eve = hub.connect("eve-t0ken");
  const live = [eve.subscribe("reply.*"), eve.subscribe("*.*"), eve.work("spy", "reply.>")];
  await Promise.all(live.map(({ ready }) => ready));
  const mqtt = hub.use(await connectMqtt(hub.use(await serveMqtt(hub.bus, SERVER_OPTIONS)).url, "eve-t0ken"));
  await mqtt.client.subscribeAsync("reply/#");
  const others = [await exchange(hub.connect("ann-t0ken"), hub.bus), await exchange(hub.bus, hub.bus)];
  const own = await exchange(eve, hub.bus);
  for (const events of [...live, eve.subscribe("reply.>", { from: "start" })]) {
    assert.equal((await events.next()).value?.topic, own);
  }
  assert.equal((await mqtt.next()).topic, own.replace(".", "/"));
  for (const path of ["/sub/reply.*?replay=all&until=now", "/history/reply.*", "/work/spy"]) {
    const [, body] = await hub.get(path, "eve-t0ken");
    assert.deepEqual([...others, own].filter((topic) => body.includes(topic)), [own], `${path}: ${body}`);
  }
});

Deno.test("each server refuses to show the topic of another client's answer", async () => {
  await using hub = await startHub();
  const topic = await exchange(hub.connect("ann-t0ken"), hub.bus);
  for (const token of ["eve-t0ken", undefined]) {
    await using spoke = new Spoke(hub.address, { token });
    await assert.rejects(spoke.subscribe(topic).ready, FORBIDDEN);
    await assert.rejects(spoke.history(topic), FORBIDDEN);
    await assert.rejects(spoke.presence(topic).ready, FORBIDDEN);
  }
  await using ntfy = serveNtfy(hub.bus, SERVER_OPTIONS);
  assert.equal((await ask(`${ntfy.url}/${topic}/json?poll=1`, { headers: bearer("eve-t0ken") }))[0], 403);
});

Deno.test("the announcement of a job for an answer has only its state", async () => {
  await using bus = new MemoryBus();
  await using ends = bus.subscribe("ollie.job.>");
  await using jobs = bus.work("audit", "reply.>", { announce: true });
  await jobs.ready;
  await exchange(bus, bus);
  await (await jobs.next()).value?.fail("cannot parse secret");
  assert.deepEqual(JSON.parse((await take(ends, 1))[0].text()), { group: "audit", state: "dead", chain: ["audit"] });
});

Deno.test("each server refuses a request whose answer would go to another client", async () => {
  await using hub = await startHub();
  const mqtt = hub.use(await connectMqtt(hub.use(await serveMqtt(hub.bus, SERVER_OPTIONS)).url, "eve-t0ken"));
  const victims = [await exchange(hub.connect("ann-t0ken"), hub.bus), await exchange(hub.bus, hub.bus), "direct:bob"];
  for (const topic of victims) {
    const publishing = hub.connect("eve-t0ken").publish("double", "0", { headers: { "reply-to": topic } });
    await assert.rejects(publishing, FORBIDDEN);
    const headers = { ...bearer("eve-t0ken"), "Ollie-Header-Reply-To": topic };
    assert.equal((await ask(`${hub.url}/pub/double`, { method: "POST", headers, body: "0" }))[0], 403);
    const properties = { responseTopic: topic.replace(".", "/") };
    await assert.rejects(mqtt.client.publishAsync("double", "0", { qos: 1, properties }), /Not authorized/);
  }
});

Deno.test("an MQTT server refuses a will whose answer would go outside the inbox", async () => {
  await using hub = await startHub();
  const { url } = hub.use(await serveMqtt(hub.bus, SERVER_OPTIONS));
  const will = { topic: "double", payload: Buffer.from("0"), properties: { responseTopic: "door/front" } };
  const connecting = TestClient.connect(url, { protocolVersion: 5, username: "any", password: "eve-t0ken", will });
  await assert.rejects(connecting.then((client) => hub.use(client)), /Not authorized/);
});

Deno.test("a client over Iroh gets answers only in its inbox", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, SERVER_OPTIONS);
  await using iroh = await serveIroh(hub, { hostname: "127.0.0.1" });
  await using eve = new Spoke(irohTransport(iroh.address.replace("@", ":eve-t0ken@")));
  await exchange(eve, bus);
  await assert.rejects(eve.publish("double", 0, { headers: { "reply-to": "door.front" } }), FORBIDDEN);
});

Deno.test("a client of ntfy cannot name a topic for an answer", async () => {
  await using hub = await startHub();
  const { url } = hub.use(serveNtfy(hub.bus, SERVER_OPTIONS));
  const headers = { ...bearer("eve-t0ken"), "reply-to": "door.front", "ollie-header-reply-to": "door.front" };
  await ask(`${url}/double`, { method: "POST", headers, body: "0" });
  const [event] = await take(hub.use(hub.bus.subscribe("double", { from: "start" })), 1);
  assert.equal(event.headers?.["reply-to"], undefined);
});

Deno.test("a batch loses only the line whose answer would go to another client", async () => {
  await using hub = await startHub();
  const headers = { ...bearer("eve-t0ken"), "content-type": "application/x-ndjson" };
  const body = '{"topic":"double","payload":1,"headers":{"Reply-To":"reply.1"}}\n{"topic":"double","payload":2}';
  const [, answers] = await ask(`${hub.url}/pub`, { method: "POST", headers, body });
  assert.deepEqual(answers.trim().split("\n").map((line) => JSON.parse(line).code), ["forbidden", undefined]);
});

Deno.test("a request with an invalid topic for its answer does not make the responder throw", async () => {
  await using hub = await startHub();
  const [eve, service] = [hub.connect("eve-t0ken"), hub.connect("service-t0ken")];
  await using requests = service.subscribe("double");
  await requests.ready;
  await eve.publish("double", "21", { headers: { "reply-to": `${await eve.inbox()}.*` } });
  const [request] = await take(requests, 1);
  assert.equal(await reply(service, request, "42"), false);
});

Deno.test("a request with a key is asked once for each user, over WebSocket and HTTP", async () => {
  await using hub = await startHub();
  await using requests = hub.bus.subscribe("double");
  await requests.ready;
  const ask = async (token: string) => (await hub.connect(token).request("double", token, { key: "k" })).text();
  for (const token of ["ann-t0ken", "eve-t0ken"]) {
    const answers = [ask(token), ask(token)];
    const [request] = await take(requests, 1);
    await reply(hub.bus, request, `for ${request.text()}`);
    const headers = { ...bearer(token), "idempotency-key": "k" };
    answers.push(fetch(`${hub.url}/request/double`, { method: "POST", headers }).then((response) => response.text()));
    assert.deepEqual(await Promise.all(answers), Array(3).fill(`for ${token}`));
  }
  assert.equal((await Array.fromAsync(hub.bus.subscribe("double", { from: "start", until: "now" }))).length, 2);
});

Deno.test("an anonymous client cannot ask with a key, since all such clients share an inbox", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, {
    port: 0,
    tokens,
    anonymous: true,
  });
  await using client = new HubBus(hub.url);
  await assert.rejects(client.request("double", "21", { key: "k" }), /other anonymous clients could read its answer/);
});

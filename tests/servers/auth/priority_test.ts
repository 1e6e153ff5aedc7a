/** A restricted token can only lower a priority, unless it has `priority=N`. */
import assert from "node:assert/strict";
import { HubBus, MemoryBus } from "../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/mod.ts";
import { link } from "../../../mod.ts";
import { ollie } from "../../support/ollie.ts";
import { take } from "../../support/reading.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { TestClient } from "../mqtt/mqtt_client.ts";

const tokens = await Tokens.parse(`
eve eve pub=job schedule=job
ann ann pub=job schedule=job priority=10
root root all
`);
const OPTIONS = { port: 0, tokens, anonymous: true };

async function post(url: string, token: string | undefined, headers: Record<string, string> = {}, body = "x") {
  const login: Record<string, string> = token === undefined ? {} : { authorization: `Bearer ${token}` };
  const response = await fetch(url, { method: "POST", headers: { ...headers, ...login }, body });
  const text = await response.text();
  if (!response.ok) throw new Error(text);
}

Deno.test("a client can use the priorities up to that of its token, in each way", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, OPTIONS);
  await using mqtt = await serveMqtt(bus, OPTIONS);
  const batchType = { "content-type": "application/x-ndjson" };
  const ways: Record<string, (token: string | undefined, priority: number) => Promise<unknown>> = {
    async envelope(token, priority) {
      await using client = new HubBus(hub.url.replace("http", "ws"), { token });
      await client.publish("job", "x", { priority });
    },
    parameter: (token, priority) => post(`${hub.url}/pub/job?priority=${priority}`, token),
    header: (token, priority) => post(`${hub.url}/pub/job`, token, { "Ollie-Header-Job-Priority": `${priority}` }),
    line: (token, priority) =>
      post(`${hub.url}/pub`, token, batchType, JSON.stringify({ topic: "job", payload: 1, priority })),
    batch: (token, priority) =>
      post(`${hub.url}/pub?priority=${priority}`, token, batchType, '{"topic":"job","payload":1}'),
    webhook: (token, priority) =>
      post(`${hub.url}/pub/job?ollie-priority=${priority}`, token, { "x-github-event": "push" }),
    CloudEvent(token, priority) {
      const headers = { "content-type": "application/cloudevents+json", "ollie-header-job-priority": `${priority}` };
      return post(`${hub.url}/pub`, token, headers, '{"specversion":"1.0","id":"1","source":"/","type":"job"}');
    },
    async MQTT(password, priority) {
      await using device = await TestClient.connect(mqtt.url, { protocolVersion: 5, username: "x", password });
      const properties = { userProperties: { "Job-Priority": `${priority}` } };
      await device.client.publishAsync("job", "x", { qos: 1, properties });
    },
  };
  await using events = bus.subscribe("job");
  for (const [way, publish] of Object.entries(ways)) {
    for (const [token, priority] of [["eve", 1], [undefined, 1], ["ann", 11]] as const) {
      const refusal = way === "MQTT" ? /Not authorized/ : new RegExp(`its token needs priority=${priority}`);
      await assert.rejects(publish(token, priority), refusal, way);
    }
    for (const [token, priority] of [["eve", -1], ["ann", 10], ["root", 100]] as const) {
      await publish(token, priority);
      assert.equal((await take(events, 1))[0].headers?.["job-priority"], `${priority}`, way);
    }
  }
});

Deno.test("a server refuses a schedule or a will with too high a priority at once", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, OPTIONS);
  await assert.rejects(post(`${hub.url}/pub/job?due=1h&priority=1`, "eve"), /priority=1/);
  await using mqtt = await serveMqtt(bus, OPTIONS);
  const will = { topic: "job", payload: "x", properties: { userProperties: { "job-priority": "1" } } };
  await assert.rejects(TestClient.connect(mqtt.url, { protocolVersion: 5, will }), /Not authorized/);
});

Deno.test("the priority of an ntfy message needs no right, and is not that of a job", async () => {
  await using bus = new MemoryBus();
  await using ntfy = serveNtfy(bus, OPTIONS);
  await using events = bus.subscribe("job");
  await post(`${ntfy.url}/job`, "eve", { priority: "5", "job-priority": "5" });
  const [{ headers }] = await take(events, 1);
  assert.deepEqual([headers?.priority, headers?.["job-priority"]], ["5", undefined]);
});

Deno.test("a link keeps an event until its token has the priority", async () => {
  await using source = new MemoryBus();
  await using bus = new MemoryBus();
  await using events = bus.subscribe("job");
  await using hub = await serveHub(bus, { port: 0, tokens: await Tokens.parse("t mirror pub=> link") });
  await using target = new HubBus(hub.url.replace("http", "ws"), { token: "t" });
  const logged = Promise.withResolvers<string>();
  await using _link = await link(source, target, { log: logged.resolve });
  await source.publish("job", "x", { priority: 5 });
  assert.match(await logged.promise, /needs priority=5.*retrying/);
  await hub.changeTokens(await Tokens.parse("t mirror pub=> link priority=5"));
  assert.equal((await take(events, 1))[0].headers?.["job-priority"], "5");
});

Deno.test("ollie token add takes a highest priority from 0 to 100", async () => {
  using directory = temporaryDirectory();
  const file = `${directory.path}/tokens`;
  const { stdout } = await ollie(["token", "add", file, "ann", "--pub", "job", "--priority", "7"]);
  const access = await (await Tokens.parse(Deno.readTextFileSync(file))).authenticate(stdout.trim());
  assert.equal(access?.maxPriority, 7);
  for (const text of ["-1", "101", "high", ""]) {
    await assert.rejects(Tokens.parse(`t ann pub=job priority=${text}`), /an integer from 0 to 100/);
  }
});

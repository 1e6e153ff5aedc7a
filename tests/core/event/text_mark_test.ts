/** A string arrives as that string, however it is published and read. */
import assert from "node:assert/strict";
import { on, once } from "node:events";
import { NO_CAPABILITIES } from "../../../lib/core/bus/capabilities.ts";
import { decodeValue } from "../../../lib/core/typed/values.ts";
import { serveHub } from "../../../lib/servers/hub/serve.ts";
import { serveNinep } from "../../../lib/servers/ninep/serve.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/serve.ts";
import { createPubSub } from "../../../lib/spoke/pubsub/pubsub.ts";
import { Spoke } from "../../../lib/spoke/mod.ts";
import {
  MemoryBus,
  openRawBus,
  type RawBus,
  type RawEvent,
  type RawSubscription,
  wrapBus,
} from "../../../lib/backends/mod.ts";
import { type Bus, openBus } from "../../../mod.ts";
import { BareServer } from "../../servers/hub/bare_server.ts";
import { ServedDirectory } from "../../servers/hub/served_directory.ts";
import { until } from "../../support/deadline.ts";
import { ollie, succeed } from "../../support/ollie.ts";

const MARK = { "content-type": "text/plain;charset=UTF-8" };
const PLAIN_TEXTS = ["A1234", " costs", "", "{", "45e6789", "[".repeat(2000)];
const JSON_TEXTS = ["12345", " 2.50", "null", '"red"', '"7"', '{"a": 1}\n', "[1e999]"];
const TEXTS = [...PLAIN_TEXTS, ...JSON_TEXTS];
const LINES = TEXTS.map((payload) => `${JSON.stringify({ topic: "a", payload })}\n`).join("");

class HeaderlessBus extends MemoryBus {
  override get capabilities() {
    return NO_CAPABILITIES;
  }
}

async function post(url: string, body?: string, headers?: HeadersInit): Promise<string> {
  const response = await fetch(url, { method: "POST", body, headers });
  const text = await response.text();
  assert(response.ok, text);
  return text;
}

async function pipeLines(args: readonly string[], stdin = LINES): Promise<void> {
  const { code, stderr } = await ollie(args, { stdin });
  assert.equal(code, 0, stderr);
}

async function readEvent(events: RawSubscription): Promise<RawEvent> {
  return (await events.next()).value ?? assert.fail("no event");
}

async function publishTexts(source: Bus): Promise<void> {
  await Promise.all(TEXTS.map((text) => createPubSub(source).publish("a", text)));
}

/** Each publishes `TEXTS` on a bus, or at its hub. */
const PUBLISHERS: Record<string, (url: string, bus: RawBus) => Promise<unknown>> = {
  "a Spoke": async (url) => {
    await using spoke = new Spoke(url);
    await publishTexts(spoke);
  },
  "a plain fetch": async (url) => {
    for (const text of TEXTS) await post(`${url}/pub/a`, text);
  },
  "a batch": (url) => post(`${url}/pub`, LINES, { "content-type": "application/x-ndjson" }),
  "ollie pub --json": (url) => pipeLines(["pub", "--json", url.replace("http", "ws")]),
  "pub.json of 9P": async (_url, bus) => {
    await using served = await serveNinep(bus, { listen: "tcp:127.0.0.1:0" });
    await pipeLines(["9p", "-a", served.addresses[0], "write", "pub.json"]);
  },
  "a PubSub on the bus": (_url, bus) => publishTexts(wrapBus(bus)),
  "a PubSub on a HubBus": async (url) => {
    await using remote = await openBus(url.replace("http", "ws"));
    await publishTexts(remote);
  },
};

for (const [kind, Backend] of [["with", MemoryBus], ["without", HeaderlessBus]] as const) {
  for (const [name, publish] of Object.entries(PUBLISHERS)) {
    Deno.test(`a string from ${name} stays that string on a bus ${kind} headers`, async () => {
      await using bus = new Backend();
      await using hub = await serveHub(bus, { port: 0, dashboard: false });
      await using spoke = new Spoke(hub.url);
      await using events = bus.subscribe("a");
      const details = createPubSub(spoke).subscribe("a");
      await details.ready;
      await publish(hub.url, bus);
      for (const text of TEXTS) {
        const event = await readEvent(events);
        const marked = kind === "with" ? [text, MARK] : [JSON.stringify(text), undefined];
        assert.deepEqual([event.text(), event.headers], JSON_TEXTS.includes(text) ? marked : [text, undefined]);
        assert.equal((await details.next()).value, text);
        assert.equal(decodeValue(event), text);
      }
      await details.return();
    });
  }

  Deno.test(`a basic client receives the envelope of a string as it was sent, on a bus ${kind} headers`, async () => {
    await using bus = new Backend();
    await using hub = await serveHub(bus, { port: 0, dashboard: false });
    const socket = new WebSocket(hub.url);
    const messages = on(socket, "message");
    await once(socket, "open");
    socket.send('{"type":"__subscribe","id":"","payload":{"topic":"a:1"}}');
    for (const payload of TEXTS) {
      const envelope = JSON.stringify({ type: "a", id: "1", payload });
      socket.send(envelope);
      assert.equal((await messages.next()).value[0].data, envelope);
    }
    socket.close();
    await once(socket, "close");
  });
}

Deno.test("a HubBus and the lines of ollie events copy bytes and headers exactly", async () => {
  await using served = await ServedDirectory.start();
  await using copy = await ServedDirectory.start();
  await using remote = await openRawBus(served.url.replace("http", "ws"));
  const sent = TEXTS.flatMap((text) => [undefined, MARK].map((headers) => ({ text, headers })));
  for (const { text, headers } of sent) await remote.publish("a", text, { headers });
  await pipeLines(["pub", "--json", copy.path], await succeed("events", "-f", "json", served.path));
  for (const bus of [served.bus, remote, copy.bus]) {
    const events = await Array.fromAsync(bus.subscribe("a", { from: "start", until: "now" }));
    assert.deepEqual(events.map((event) => ({ text: event.text(), headers: event.headers })), sent);
  }
});

Deno.test("a basic server receives a string from a Spoke or a HubBus without the mark", async () => {
  await using server = new BareServer();
  await using spoke = new Spoke(server.url);
  await using remote = await openBus(server.url);
  for (const source of [spoke, remote]) {
    await publishTexts(source);
    await until("the events", () => server.received.length === TEXTS.length);
    assert.deepEqual(server.received.splice(0), TEXTS.map((payload) => ({ type: "a", id: "", payload })));
  }
});

Deno.test("a POST keeps its JSON value when it has the type of JSON, or that of curl -d", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, dashboard: false });
  await using events = bus.subscribe("a");
  for (const type of ["application/json", "application/x-www-form-urlencoded"]) {
    await post(`${hub.url}/pub/a`, '{"a":1}', { "content-type": type });
    assert.deepEqual(decodeValue(await readEvent(events)), { a: 1 });
  }
});

Deno.test("a message of ntfy is a string when it looks like a number", async () => {
  await using bus = new MemoryBus();
  await using ntfy = serveNtfy(bus, { port: 0 });
  await using events = bus.subscribe("a");
  assert.equal(JSON.parse(await post(`${ntfy.url}/a`, "2.50")).message, "2.50");
  assert.equal(decodeValue(await readEvent(events)), "2.50");
});

Deno.test("a job has the value that was published, over WebSocket and HTTP", async () => {
  await using served = await ServedDirectory.start();
  await using spoke = new Spoke(served.url);
  await using remote = await openRawBus(served.url.replace("http", "ws"));
  await using jobs = remote.work("socket", "a");
  await jobs.ready;
  for (const value of ["A1234", "12345", 12345, { a: "1" }, null]) {
    await spoke.publish("a", value);
    const job = (await jobs.next()).value ?? assert.fail("no job");
    assert.deepEqual(decodeValue(job), value);
    await job.ack();
    const line = await post(`${served.url}/work/lines?filter=a&from=start&wait=30&format=ndjson`);
    assert.deepEqual(JSON.parse(line).payload, value);
    const body = await post(`${served.url}/work/bodies?filter=a&from=start&wait=30`);
    assert.equal(body, typeof value === "string" ? value : JSON.stringify(value));
  }
});

/** Servers name the token of a publisher in `published-by`, and no client can set that header. */
import assert from "node:assert/strict";
import { MAX_HEADER_CHARACTERS } from "../../../lib/core/event/headers.ts";
import { HubBus, MemoryBus, type RawBus } from "../../../lib/backends/mod.ts";
import { serveHub, Tokens } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/mod.ts";
import { link, RefusedEventError } from "../../../mod.ts";
import { take } from "../../support/reading.ts";
import { TestClient } from "../mqtt/mqtt_client.ts";

const tokens = await Tokens.parse("secret ann all\ncopying mirror all");

interface ServerOptions {
  readonly port: number;
  readonly tokens?: Tokens;
  readonly anonymous?: boolean;
}

async function post(url: string, token: string | undefined, headers: Record<string, string>, body = "x") {
  const login: Record<string, string> = token === undefined ? {} : { authorization: `Bearer ${token}` };
  const response = await fetch(url, { method: "POST", headers: { ...headers, ...login }, body });
  const text = await response.text();
  assert(response.ok, text);
}

/** Each starts a server, and publishes one event in the name of bob. */
const FORGERS: Record<string, (bus: RawBus, options: ServerOptions, token?: string) => Promise<void>> = {
  async "an envelope"(bus, options, token) {
    await using hub = await serveHub(bus, options);
    await using client = new HubBus(hub.url.replace("http", "ws"), { token });
    await client.publish("chat", "x", { headers: { "published-by": "bob" } });
  },
  async "POST /pub"(bus, options, token) {
    await using hub = await serveHub(bus, options);
    await post(`${hub.url}/pub/chat`, token, { "Ollie-Header-Published-By": "bob", "Published-By": "bob" });
  },
  async "a CloudEvent"(bus, options, token) {
    await using hub = await serveHub(bus, options);
    const headers = { "content-type": "application/cloudevents+json", "ollie-header-published-by": "bob" };
    const event = { specversion: "1.0", id: "1", source: "/", type: "chat", data: "x" };
    await post(`${hub.url}/pub`, token, headers, JSON.stringify(event));
  },
  async MQTT(bus, options, token) {
    await using server = await serveMqtt(bus, options);
    const login = token === undefined ? {} : { username: "bob", password: token };
    await using mqtt = await TestClient.connect(server.url, { protocolVersion: 5, ...login });
    const userProperties = { "published-by": "bob", "PUBLISHED-by": "bob" };
    await mqtt.client.publishAsync("chat", "x", { qos: 1, properties: { userProperties } });
  },
  async ntfy(bus, options, token) {
    await using server = serveNtfy(bus, options);
    await post(`${server.url}/chat`, token, { "Ollie-Header-Published-By": "bob" });
  },
};

const CLIENTS: [client: string, options: ServerOptions, token?: string, name?: string][] = [
  ["a client with a token has its name", { port: 0, tokens }, "secret", "ann"],
  ["a client without a token is anonymous", { port: 0, tokens, anonymous: true }, undefined, "anonymous"],
  ["a client of a server without tokens has no name", { port: 0 }],
];

for (const [way, forge] of Object.entries(FORGERS)) {
  for (const [client, options, token, name] of CLIENTS) {
    Deno.test(`the event of ${client} when it sends another one by ${way}`, async () => {
      await using bus = new MemoryBus();
      await using events = bus.subscribe("chat");
      await forge(bus, options, token);
      const [{ headers }] = await take(events, 1);
      assert.equal(headers?.["published-by"], name);
    });
  }
}

Deno.test("a hub names the token of a link, not the publisher on its source", async () => {
  await using source = new MemoryBus();
  await using bus = new MemoryBus();
  await using events = bus.subscribe("chat");
  await using hub = await serveHub(bus, { port: 0, tokens });
  await using target = new HubBus(hub.url.replace("http", "ws"), { token: "copying" });
  await using _link = await link(source, target);
  await source.publish("chat", "x", { headers: { "published-by": "bob", language: "en" } });
  const [{ headers }] = await take(events, 1);
  assert.deepEqual([headers?.language, headers?.["published-by"]], ["en", "mirror"]);
});

Deno.test("a hub refuses an event whose headers leave no room for the name", async () => {
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, { port: 0, tokens });
  await using client = new HubBus(hub.url.replace("http", "ws"), { token: "secret" });
  const room = MAX_HEADER_CHARACTERS - "a".length - "published-byann".length;
  await client.publish("chat", "x", { headers: { a: "x".repeat(room) } });
  await assert.rejects(client.publish("chat", "x", { headers: { a: "x".repeat(room + 1) } }), RefusedEventError);
});

/** Whatever a program's verifier throws, the server logs it, and the client sees only an internal error. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Access, createHubHandler, serveHub, type TokenVerifier } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/mod.ts";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { RawWebSocket } from "../hub/raw_websocket.ts";
import { TestClient } from "../mqtt/mqtt_client.ts";

/** The values that the verifier throws, by token, and the texts in the log. */
const FAILURES: Record<string, readonly [thrown: unknown, logged: RegExp]> = {
  error: [new Error("no table users"), /no table users/],
  object: [{ code: "22P02", message: "invalid uuid" }, /invalid uuid/],
  text: ["no database", /no database/],
  bare: [Object.create(null), /cannot be converted to a string/],
  nothing: [undefined, /undefined/],
};

/** Returns the options of a server, and a function that runs an attempt with each failure. */
function prepareVerifier() {
  const logged: string[] = [];
  const tokens: TokenVerifier = {
    authenticate(token) {
      if (token === "valid") return Promise.resolve(new Access({ name: "ann" }));
      throw FAILURES[token][0];
    },
  };
  return {
    options: { port: 0, tokens, log: (message: string) => void logged.push(message) },
    async tryEach(attempt: (token: string) => Promise<void>) {
      for (const [token, [, expected]] of Object.entries(FAILURES)) {
        await attempt(token);
        assert.match(logged.splice(0).join(), expected);
      }
    },
  };
}

async function expectInternalError(
  url: string,
  token: string,
  send: (request: Request) => Promise<Response> = fetch,
): Promise<void> {
  const response = await send(new Request(url, { method: "POST", headers: { authorization: `Bearer ${token}` } }));
  assert.match(`${response.status} ${await response.text()}`, /^500 .*internal error/);
}

function openWebSocket(url: string, token: string): Promise<RawWebSocket> {
  return RawWebSocket.connect(Number(new URL(url).port), { headers: { authorization: `Bearer ${token}` } });
}

Deno.test("a mounted hub responds with 500 when its verifier fails", async () => {
  const { options, tryEach } = prepareVerifier();
  await using bus = new MemoryBus();
  await using hub = await createHubHandler(bus, { tokens: options.tokens, log: options.log });
  await using server = createServer(hub.handleRequest).on("upgrade", hub.handleUpgrade).listen(0, "127.0.0.1");
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  await tryEach((token) => expectInternalError(`${url}/pub/a`, token, hub));
  await tryEach((token) => expectInternalError(`${url}/pub/a`, token));
  await tryEach((token) => assert.rejects(openWebSocket(url, token), /500 .*internal error/));
});

for (const transport of ["deno", "ws"] as const) {
  Deno.test(`a hub on ${transport} responds with 500 when its verifier fails`, async () => {
    const { options, tryEach } = prepareVerifier();
    await using bus = new MemoryBus();
    await using hub = await serveHub(bus, { ...options, transport });
    await tryEach((token) => expectInternalError(`${hub.url}/pub/a`, token));
    await tryEach((token) => assert.rejects(openWebSocket(hub.url, token), /500 .*internal error/));
  });
}

Deno.test("a hub keeps a connection when its verifier fails on a renewal", async () => {
  const { options, tryEach } = prepareVerifier();
  await using bus = new MemoryBus();
  await using hub = await serveHub(bus, options);
  using client = await openWebSocket(hub.url, "valid");
  await tryEach(async (token) => {
    await client.say({ type: "__authenticate", id: "", payload: { token } });
    assert.equal((await client.hear()).payload.reason, "internal error");
  });
});

Deno.test("a hub lets no client in when its verifier returns something other than an Access", async () => {
  const results: Record<string, unknown> = { missing: null, row: { name: "ann" } };
  // A verifier in JavaScript has no types.
  const tokens = { authenticate: (token: string) => Promise.resolve(results[token] as Access) };
  const logged: string[] = [];
  await using bus = new MemoryBus();
  await using hub = await createHubHandler(bus, { tokens, log: (message) => void logged.push(message) });
  const list = async (token: string) =>
    (await hub(new Request("http://localhost/later", { headers: { authorization: `Bearer ${token}` } }))).status;
  assert.deepEqual([await list("missing"), await list("row")], [401, 500]);
  assert.match(logged.join(), /return new Access/);
});

Deno.test("ntfy responds with 500 when its verifier fails", async () => {
  const { options, tryEach } = prepareVerifier();
  await using bus = new MemoryBus();
  await using ntfy = serveNtfy(bus, options);
  await tryEach((token) => expectInternalError(`${ntfy.url}/a`, token));
});

Deno.test("MQTT reports that it is unavailable when its verifier fails", async () => {
  const { options, tryEach } = prepareVerifier();
  await using bus = new MemoryBus();
  await using mqtt = await serveMqtt(bus, options);
  await tryEach((password) =>
    assert.rejects(TestClient.connect(mqtt.url, { username: "ann", password }), /Server unavailable/)
  );
});

/** `recheck(name)` ends the connections of a user who has logged out, on each interface, and asks about no other. */
import assert from "node:assert/strict";
import mqtt from "mqtt-packet";
import { Buffer } from "node:buffer";
import { MemoryBus } from "../../../lib/backends/mod.ts";
import { Access, type ServedHub, serveHub } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { serveNtfy } from "../../../lib/servers/ntfy/mod.ts";
import { listTraffic } from "../../../lib/servers/shared/clients.ts";
import { until, within } from "../../support/deadline.ts";
import { RawWebSocket } from "../hub/raw_websocket.ts";
import { ending, open } from "../mqtt/raw_client.ts";

/** Connects as a user. Resolves when the server has refused or closed the connection. */
type Connect = (url: string, name: string) => Promise<unknown>;

function request(method: string, path: string): Connect {
  return async (url, name) =>
    await (await fetch(`${url}${path}`, { method, headers: { authorization: `Bearer ${name}` } })).text();
}

const connectWebSocket: Connect = async (url, name) => {
  const headers = { authorization: `Bearer ${name}` };
  using client = await RawWebSocket.connect(Number(new URL(url).port), { headers }).catch(() => undefined);
  await client?.ending();
};

const connectMqtt: Connect = async (url, name) => {
  const packet = mqtt.generate({ cmd: "connect", clientId: name, username: name, password: Buffer.from(name) });
  using connection = await open(url, packet);
  await ending(connection);
};

const INTERFACES = {
  "a WebSocket": [serveHub, connectWebSocket],
  "an event stream": [serveHub, request("GET", "/sub/news")],
  "a wait for a job": [serveHub, request("POST", "/work/mail?filter=mail&wait=300")],
  "a stream of ntfy": [serveNtfy, request("GET", "/news/json")],
  "a connection of MQTT": [serveMqtt, connectMqtt],
} as const;

for (const [subject, [serve, connect]] of Object.entries(INTERFACES)) {
  for (const phase of ["after its login", "during its login", "during the second check of its login"]) {
    Deno.test(`a logout ends ${subject} ${phase}`, async () => {
      await using bus = new MemoryBus();
      const loggedIn = new Set(["ann", "bob"]);
      const asked: string[] = [];
      /** Each runs within one call of the verifier, whose answer is then out of date. */
      const meanwhile: (() => Promise<void>)[] = [];
      const authenticate = async (name: string) => {
        asked.push(name);
        const access = loggedIn.has(name) ? Access.full({ name }) : undefined;
        await meanwhile.shift()?.();
        return access;
      };
      await using server = await serve(bus, { port: 0, tokens: { authenticate }, log() {} });
      const listNames = () => listTraffic(bus).flatMap(({ active }) => Array.from(active, ({ name }) => name));
      const logOut = () => (loggedIn.delete("ann"), server.recheck("ann"));
      const bob = connect(server.url, "bob");
      await until("the other user", () => listNames().includes("bob"));
      asked.length = 0;

      if (phase.includes("second")) meanwhile.push(() => server.recheck("cat"));
      if (phase.startsWith("during")) meanwhile.push(logOut);
      const ann = connect(server.url, "ann");
      if (phase.startsWith("after")) await until("the login", () => listNames().includes("ann")).then(logOut);
      await within(ann, "the end of the connection");
      assert.deepEqual([new Set(asked), listNames().includes("bob")], [new Set(["ann"]), true]);
      await Promise.all([server.close(), bob]);
    });
  }
}

Deno.test("a login is refused if each answer of the verifier is from before a recheck, up to the logout", async () => {
  await using bus = new MemoryBus();
  let rechecksLeft = 3;
  const authenticate = async (name: string) => {
    if (rechecksLeft-- <= 0) return undefined;
    await hub.recheck(name);
    return Access.full({ name });
  };
  await using hub: ServedHub = await serveHub(bus, { port: 0, tokens: { authenticate } });
  assert.match(`${await request("GET", "/access")(hub.url, "ann")}`, /does not know that token/);
});

/** A server does not serve other machines by accident: through a proxy, or over 9P. */
import assert from "node:assert/strict";
import { createHubHandler, serveHub } from "../../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../../lib/servers/mqtt/mod.ts";
import { serveNinep } from "../../../../lib/servers/ninep/mod.ts";
import { serveNtfy } from "../../../../lib/servers/ntfy/mod.ts";
import { MemoryBus } from "../../../../lib/backends/mod.ts";
import { OLLIE, Running } from "../../../support/ollie.ts";
import { RawWebSocket } from "../../../servers/hub/raw_websocket.ts";

const headers = { "x-forwarded-for": "192.0.2.7" };

async function post(url: string, headers: Record<string, string>): Promise<string> {
  const response = await fetch(url, { method: "POST", body: "1", headers });
  return `${response.status} ${await response.text()}`;
}

async function upgrade(url: string, protocols: string[]): Promise<void> {
  using _ = await RawWebSocket.connect(Number(new URL(url).port), { headers, protocols });
}

Deno.test("ntfy and MQTT serve a proxy only if they expect strangers", async () => {
  await using bus = new MemoryBus();
  for (const anonymous of [false, true]) {
    await using ntfy = serveNtfy(bus, { port: 0, anonymous });
    assert.match(await post(`${ntfy.url}/a`, headers), anonymous ? /^200/ : /^403 .*--anonymous/);
    await using mqtt = await serveMqtt(bus, { port: 0, anonymous });
    const upgraded = upgrade(mqtt.url, ["mqtt"]);
    await (anonymous ? upgraded : assert.rejects(upgraded, /403/));
  }
});

Deno.test("a server for other machines does not start without tokens or anonymous", async () => {
  await using bus = new MemoryBus();
  const servers = [
    (anonymous: boolean) => serveHub(bus, { port: 0, trustedProxies: ["127.0.0.1"], anonymous }),
    // @ts-expect-error -- the types of createHubHandler refuse it, too
    (anonymous: boolean) => createHubHandler(bus, { anonymous }),
    (anonymous: boolean) => serveNinep(bus, { listen: "tcp:0.0.0.0:0", anonymous }),
  ];
  for (const serve of servers) {
    await assert.rejects(async () => (await serve(false)).close(), /other machines can reach.*anonymous: true/);
    await using _ = await serve(true);
  }
});

for (
  const [command, consent] of [
    ["hub -l 0 --trust-proxy 127.0.0.1", "--anonymous"],
    ["hub -l 0 --9p 0.0.0.0:0", "--9p-anonymous"],
    ["serve9p -l 0.0.0.0:0", "--anonymous"],
  ]
) {
  Deno.test(`ollie ${command} needs ${consent}`, async () => {
    await using refused = new Running([...OLLIE, ...command.split(" ")]);
    assert.match(await refused.stderr.next() ?? "", /other machines can reach.*--anonymous/);
    assert.equal((await refused.status).code, 2);
    await using started = new Running([...OLLIE, ...command.split(" "), consent]);
    await started.listening();
  });
}

/** Sleeping sessions do not keep their messages from a prune. The operator learns of the gaps. */
import assert from "node:assert/strict";
import { serveHub } from "../../../lib/servers/hub/mod.ts";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import { openBus } from "../../../mod.ts";
import { temporaryDirectory } from "../../support/temporary.ts";
import { DURABLE, PacketClient } from "./packet_client.ts";

const CLIENTS = ["porch", "valve"];

for (const store of ["dir:", "sqlite:"]) {
  Deno.test(`the hub logs and counts the gap of each session whose messages were pruned from ${store}`, async () => {
    using directory = temporaryDirectory();
    await using bus = await openBus(`${store}${directory.path}/bus`);
    const logged: string[] = [];
    await using served = await serveMqtt(bus, { port: 0, log: (line) => logged.push(line) });
    await using hub = await serveHub(bus, { port: 0 });
    for (const clientId of [...CLIENTS, "other"]) {
      using client = await PacketClient.connect(served.url, { ...DURABLE, clientId });
      await client.subscribe(clientId);
      await client.disconnect();
    }
    for (const payload of [1, 2]) for (const topic of CLIENTS) await bus.publish(topic, payload);
    await bus.publish("other", 3);
    await bus.prune({ keep: 3 });

    using clients = new DisposableStack();
    for (const clientId of [...CLIENTS, "other"]) {
      const client = clients.use(await PacketClient.connect(served.url, { ...DURABLE, clientId }));
      assert.deepEqual(await client.texts(1), [clientId === "other" ? "3" : "2"]);
    }
    assert.deepEqual(logged.map((line) => line.split(":")[0]), CLIENTS.map((id) => `"${id}" has missed events`));
    assert.match(
      await (await fetch(`${hub.url}/metrics`)).text(),
      /^ollie_unreported_gaps_total{interface="mqtt"} 2$/m,
    );
  });
}

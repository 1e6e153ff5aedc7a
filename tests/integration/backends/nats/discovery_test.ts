/** A sandboxed server uses the nodes that its cluster announces. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { startHub } from "../../../servers/hub/running_hub.ts";
import { until } from "../../../support/deadline.ts";
import { freePort } from "../../../support/ports.ts";
import { takeTexts } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";

Deno.test("a hub with one seed fails over to a node that has joined after its start", async () => {
  const route = `127.0.0.1:${await freePort()}`;
  await using seed = await NatsServer.start({ config: `cluster { name: test, listen: '${route}' }` });
  await using hub = await startHub(seed.url());
  await using client = await openRawBus(hub.url);
  await using joined = await NatsServer.start({
    config: `cluster { name: test, listen: '127.0.0.1:-1', routes: ['nats://${route}'] }`,
  });
  {
    await using observer = await seed.connect();
    await until("the announcement", () => observer.info?.connect_urls?.length === 2);
  }
  // The hub reads the announcement before this acknowledgement.
  await client.publish("other", "");
  await seed.kill();

  await until("the hub", async () => (await joined.clients()).length > 0);
  await using bus = await openRawBus(joined.url());
  await using events = bus.subscribe("n");
  await events.ready;
  await client.publish("n", "1");
  assert.deepEqual(await takeTexts(events, 1), ["1"]);
});

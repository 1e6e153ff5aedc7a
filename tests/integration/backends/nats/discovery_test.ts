/** A sandboxed server uses the nodes that its cluster announces. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { startHub } from "../../../servers/hub/running_hub.ts";
import { until } from "../../../support/deadline.ts";
import { takeTexts } from "../../../support/reading.ts";
import { NatsServer } from "./nats_server.ts";

Deno.test("a hub with one seed fails over to a node that its cluster has announced", async () => {
  await using nodes = await NatsServer.startJetStreamCluster();
  const [seed, ...others] = nodes;
  await using hub = await startHub(seed.url());
  await using client = await openRawBus(hub.url);
  await client.publish("other", "");
  await NatsServer.awaitReplicas(nodes);
  await seed.kill();

  await until("the hub", async () => (await Promise.all(others.map((node) => node.clients()))).flat().length > 0);
  await using bus = await openRawBus(others[0].url());
  await until("a leader", () => bus.ping().then(() => true, () => false));
  await using events = bus.subscribe("n");
  await events.ready;
  await client.publish("n", "1");
  assert.deepEqual(await takeTexts(events, 1), ["1"]);
});

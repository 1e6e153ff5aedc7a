/** The hubs of MQTT devices, and the nodes of their cluster of NATS, are killed. */
import assert from "node:assert/strict";
import { openRawBus } from "../../../../lib/backends/mod.ts";
import { DURABLE, PacketClient } from "../../../servers/mqtt/packet_client.ts";
import { startListening } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import { checkKills } from "../../../system/servers/mqtt/kills.ts";
import { NatsServer } from "../../backends/nats/nats_server.ts";

/** A cluster, and a function that starts a hub on it. */
async function startCluster() {
  const resources = new AsyncDisposableStack();
  const nodes = resources.use(await NatsServer.startJetStreamCluster());
  const address = `nats://${nodes.map(({ port }) => `127.0.0.1:${port}`)}/ollie`;
  // The hub would report the creation of the stream before its address.
  await using bus = await openRawBus(address, { log() {} });
  await bus.identity();
  const startHub = async (port: number) => {
    const { running } = await startListening("hub", ["-l", "0", "--mqtt", `${port}`, address]);
    await resources.use(running).listening();
    return running;
  };
  return Object.assign(resources, { nodes, address, startHub });
}

Deno.test("through kills of its hub and of nodes, NATS loses no MQTT message, and repeats none with QoS 2", async () => {
  await using cluster = await startCluster();
  const { nodes, address, startHub } = cluster;
  const port = await freePort();
  let hub = await startHub(port);
  const restart = async (round: number) => {
    // Each node fails once, so one of these faults hits the leader of each stream.
    const node = round % 2 === 1 ? nodes[(round - 1) / 2] : undefined;
    await Promise.all([node?.kill(), round === 3 || hub[Symbol.asyncDispose]()]);
    if (round !== 3) hub = await startHub(port);
    await node?.restart();
    await NatsServer.awaitReplicas(nodes);
  };
  await checkKills({ address, port, url: `mqtt://127.0.0.1:${port}`, restart }, 6);
});

Deno.test("on NATS, the other hubs publish the wills of a dead one once, and resume its sessions", async () => {
  await using cluster = await startCluster();
  const ports = [await freePort(), await freePort(), await freePort()];
  const [dying] = await Array.fromAsync(ports, cluster.startHub);
  const [first, second, third] = ports.map((port) => `mqtt://127.0.0.1:${port}`);
  const will = (payload: string) => ({ topic: "status", payload, qos: 1 } as const);
  using valve = await PacketClient.connect(first, { ...DURABLE, will: will("valve") });
  await valve.subscribe("command");
  using watcher = await PacketClient.connect(second, { will: will("watcher") });
  await watcher.subscribe("status");
  await dying[Symbol.asyncDispose]();
  assert.deepEqual(await watcher.texts(1), ["valve"]);
  await watcher.publish("command", "open");
  using back = await PacketClient.connect(third, DURABLE);
  assert.deepEqual(await back.texts(1), ["open"]);
  await back.publish("status", "back");
  assert.deepEqual(await watcher.texts(1), ["back"]);
});

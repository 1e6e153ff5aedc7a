/** A hub is killed, or loses power, among MQTT devices that publish, receive and sleep. */
import assert from "node:assert/strict";
import { DURABLE, PacketClient } from "../../../servers/mqtt/packet_client.ts";
import { startListening } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import { CuttableDisk } from "../../../support/power_cut.ts";
import { checkKills } from "./kills.ts";

const ROUNDS = 8;

/** A hub on a disk whose power can be cut. It has the same port after each start. */
async function startHub(scheme: string) {
  const resources = new AsyncDisposableStack();
  const disk = resources.use(new CuttableDisk());
  const [address, port] = [`${scheme}${disk.path}/bus`, await freePort()];
  const start = async () => {
    const { running } = await startListening("hub", ["-l", "0", "--mqtt", `${port}`, address]);
    resources.use(running);
    await running.listening();
    return running;
  };
  let hub = await start();
  const restart = async (cutsPower: boolean) => {
    if (cutsPower) await disk.cut(hub.pid);
    await hub[Symbol.asyncDispose]();
    if (cutsPower) await disk.restart();
    hub = await start();
  };
  return Object.assign(resources, { address, port, url: `mqtt://127.0.0.1:${port}`, restart });
}

for (const [store, scheme] of [["a directory", ""], ["a SQLite bus", "sqlite:"]]) {
  Deno.test(`through kills and power cuts, ${store} loses no MQTT message, and repeats none with QoS 2`, async () => {
    await using hub = await startHub(scheme);
    await checkKills({ ...hub, restart: (round) => hub.restart(round % 2 === 1) }, ROUNDS);
  });

  Deno.test(`after a power cut, ${store} has each acknowledged SUBSCRIBE, UNSUBSCRIBE and will`, async () => {
    await using hub = await startHub(scheme);
    const will = { topic: "status", payload: "offline", retain: true, qos: 1 } as const;
    using first = await PacketClient.connect(hub.url, DURABLE);
    await first.subscribe("old");
    await first.subscribe("new");
    await hub.restart(true);
    using second = await PacketClient.connect(hub.url, DURABLE);
    await second.send({ cmd: "unsubscribe", messageId: 9, unsubscriptions: ["old"] });
    await second.next("unsuback");
    await hub.restart(true);
    using _lamp = await PacketClient.connect(hub.url, { will });
    await hub.restart(true);

    using publisher = await PacketClient.connect(hub.url);
    for (const topic of ["old", "new"]) await publisher.publish(topic, topic);
    using third = await PacketClient.connect(hub.url, DURABLE);
    assert.deepEqual(await third.texts(1), ["new"]);
    await third.subscribe("status");
    assert.deepEqual(await third.texts(1), ["offline"]);
  });
}

/** A hub is killed, or loses power, among MQTT devices that publish, receive and sleep. */
import assert from "node:assert/strict";
import { DURABLE, PacketClient } from "../../../servers/mqtt/packet_client.ts";
import { until } from "../../../support/deadline.ts";
import { startListening, succeed } from "../../../support/ollie.ts";
import { freePort } from "../../../support/ports.ts";
import { CuttableDisk } from "../../../support/power_cut.ts";
import { randomNumbers } from "../../../support/random.ts";
import { Device } from "./device.ts";

const ROUNDS = 8;
const MESSAGES_PER_ROUND = 300;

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
    const random = randomNumbers(140);
    const filters = { awake: "m/#", napping: "m/+", asleep: "m/#", left: "$share/s/m/#", right: "$share/s/m/#" };
    for (const [clientId, filter] of Object.entries(filters)) {
      using client = await PacketClient.connect(hub.url, { clientId, clean: false, protocolVersion: 4 });
      await client.subscribe(filter);
    }
    const startDevice = (clientId: string) => hub.use(new Device(hub.port, clientId));
    const [awake, napping, ...sharing] = ["awake", "napping", "left", "right"].map(startDevice);
    const publishers = ["one", "two"].map(startDevice);

    const sent: string[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      // The fault comes early in a burst, so that it meets each step of an exchange.
      const faultAt = sent.length + 1 + random(MESSAGES_PER_ROUND / 4);
      for (let count = 0; count < MESSAGES_PER_ROUND; count++) {
        const qos = random(3) === 0 ? 1 : 2;
        sent.push(`${qos} ${sent.length}`);
        publishers[random(2)].publish(`m/${qos}`, sent[sent.length - 1], qos);
      }
      await until("some messages", () => new Set(awake.received).size >= faultAt);
      napping.sleep(random(2000));
      await hub.restart(round % 2 === 1);
    }
    await until("each acknowledgement", () => publishers.every(({ isSettled }) => isSettled));

    const asleep = startDevice("asleep");
    const views = [[awake], [napping], [asleep], sharing];
    const listReceived = (devices: Device[]) => devices.flatMap(({ received }) => received);
    await until("each message", () => views.every((devices) => new Set(listReceived(devices)).size === sent.length));
    const stored = (await succeed("events", hub.address)).trim().split("\n");
    const selectExact = (texts: string[]) => texts.filter((text) => text.startsWith("2")).sort();
    for (const texts of [stored, ...views.map(listReceived)]) assert.deepEqual(selectExact(texts), selectExact(sent));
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

/** MQTT devices that publish, receive and sleep while their hub is killed. */
import assert from "node:assert/strict";
import { PacketClient } from "../../../servers/mqtt/packet_client.ts";
import { until } from "../../../support/deadline.ts";
import { succeed } from "../../../support/ollie.ts";
import { randomNumbers } from "../../../support/random.ts";
import { Device } from "./device.ts";

const MESSAGES_PER_ROUND = 300;

/** A hub that has the same port after each start. */
export interface KillableHub {
  /** The address of its bus. */
  readonly address: string;
  readonly port: number;
  readonly url: string;
  /** Causes the fault of a round, and starts the hub again. */
  restart(round: number): Promise<void>;
}

/** Checks that no message is lost, and that none with QoS 2 is repeated. */
export async function checkKills(hub: KillableHub, rounds: number): Promise<void> {
  const random = randomNumbers(140);
  const filters = { awake: "m/#", napping: "m/+", asleep: "m/#", left: "$share/s/m/#", right: "$share/s/m/#" };
  for (const [clientId, filter] of Object.entries(filters)) {
    using client = await PacketClient.connect(hub.url, { clientId, clean: false, protocolVersion: 4 });
    await client.subscribe(filter);
  }
  using devices = new DisposableStack();
  const startDevice = (clientId: string) => devices.use(new Device(hub.port, clientId));
  const [awake, napping, ...sharing] = ["awake", "napping", "left", "right"].map(startDevice);
  const publishers = ["one", "two"].map(startDevice);

  const sent: string[] = [];
  for (let round = 0; round < rounds; round++) {
    // The fault comes early in a burst, so that it meets each step of an exchange.
    const faultAt = sent.length + 1 + random(MESSAGES_PER_ROUND / 4);
    for (let count = 0; count < MESSAGES_PER_ROUND; count++) {
      const qos = random(3) === 0 ? 1 : 2;
      sent.push(`${qos} ${sent.length}`);
      publishers[random(2)].publish(`m/${qos}`, sent[sent.length - 1], qos);
    }
    await until("some messages", () => new Set(awake.received).size >= faultAt);
    napping.sleep(random(2000));
    await hub.restart(round);
  }
  await until("each acknowledgement", () => publishers.every(({ isSettled }) => isSettled));

  const asleep = startDevice("asleep");
  const views = [[awake], [napping], [asleep], sharing];
  const listReceived = (view: Device[]) => view.flatMap(({ received }) => received);
  await until("each message", () => views.every((view) => new Set(listReceived(view)).size === sent.length));
  const stored = (await succeed("events", hub.address)).trim().split("\n");
  const selectExact = (texts: string[]) => texts.filter((text) => text.startsWith("2")).sort();
  for (const texts of [stored, ...views.map(listReceived)]) assert.deepEqual(selectExact(texts), selectExact(sent));
}

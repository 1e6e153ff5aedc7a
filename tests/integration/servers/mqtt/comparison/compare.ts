/**
 * Plays a script at mosquitto and at Ollie, and compares what each client receives after each step.
 *
 * These differences are intended. The clauses are those of MQTT 5.
 *
 * | | mosquitto | Ollie | clause |
 * | --- | --- | --- | --- |
 * | overlapping subscriptions | a copy for each | one copy, with the highest QoS | 3.3.4 allows both |
 * | the client that gets a shared message | any, also an absent one | a connected one | 4.8.2 leaves it open |
 * | a shared message with QoS 1, after a broken connection | waits for that client | goes to any | 4.8.2 allows both |
 * | a will without a delay, at a takeover that resumes | is dropped | is published | 3.1.4 demands that |
 * | a delayed will whose session ends at once | is dropped or late | is published, so no script has one | 3.1.3.2.2 demands that |
 * | a will that its own session gets | is sent as if the connection still lasted | waits as any message of an absent client, so one with QoS 0 is not compared | 3.1.2.5 closes first; 4.1 makes QoS 0 optional |
 * | No Local and Retain As Published in a repeated SUBSCRIBE | stay | change, so no script does that | 3.8.4 demands that |
 * | the retained messages of a SUBSCRIBE | by topic | by time | 4.6 orders only one topic |
 * | a client's own retained message, with No Local | is sent | is withheld once the session has used No Local, so no script asks for one | 3.8.3.1 forbids sending it |
 */
import assert from "node:assert/strict";
import { until } from "../../../../support/deadline.ts";
import { type Arrival, Player } from "./player.ts";
import { createScript, PLAIN_CLIENTS, SHARING_CLIENTS, type Step } from "./script.ts";

/** The settings with which mosquitto has no limits of its own, and treats overlaps alike in both versions. */
export const MOSQUITTO_SETTINGS = "max_inflight_messages 0\nallow_duplicate_messages true\nset_tcp_nodelay true";

/** A client that receives all messages. Ollie has routed a message once this client has it. */
const WITNESS = "witness";

/** Returns the messages and the releases of one step, in a form that is the same for both brokers. */
function summarize(arrivals: readonly Arrival[], played: readonly Step[], client: string, isMosquitto: boolean) {
  const step = played[played.length - 1];
  const isReturn = step.type === "connect" && step.client === client;
  const isOwnWill = ({ payload, qos }: { payload: unknown; qos: number }) =>
    isReturn && qos === 0 && `${payload}`[0] === client;
  const publishes = arrivals.flatMap(({ packet, ...arrival }) =>
    packet.cmd === "publish" && !isOwnWill(packet) ? { ...arrival, packet } : []
  );
  const groups = Map.groupBy(publishes, (arrival) => isMosquitto ? arrival.label : arrival);
  const messages = Array.from(groups.values(), (copies) => {
    const [{ label, isRepeat, packet: { dup, properties: { subscriptionIdentifier: _, ...properties } = {} } }] =
      copies;
    const packets = copies.map(({ packet }) => packet);
    // mosquitto keeps no copy with QoS 0, so that of an overlap lacks its flags after an absence.
    const flags = isReturn ? {} : {
      retain: packets.some(({ retain }) => retain),
      identifiers: packets.flatMap(({ properties }) => properties?.subscriptionIdentifier ?? []).sort(),
    };
    return {
      label,
      qos: Math.max(...packets.map(({ qos }) => qos)),
      isRepeat,
      dup: isMosquitto ? isRepeat : dup,
      properties,
      ...flags,
    };
  });
  // The retained messages of a SUBSCRIBE keep their broker's order when they are sent again.
  const ordered = [...Map.groupBy(messages, ({ label }) => Number(label.split(" ").at(-1)))].flatMap(([index, group]) =>
    played[index].type === "subscribe" ? group.sort((a, b) => a.label < b.label ? -1 : 1) : group
  );
  const releases = arrivals.filter(({ packet }) => packet.cmd === "pubrel");
  return { messages: ordered, releases: [...new Set(releases.map(({ label }) => label))].sort() };
}

/** Returns the payloads that the sharing clients have passed to their applications. Only QoS 1 may repeat. */
function listShared(players: ReadonlyMap<string, Player>): string[] {
  const packets = SHARING_CLIENTS.flatMap((client) => players.get(client)?.arrivals ?? [])
    .flatMap(({ packet, isRepeat }) => packet.cmd === "publish" && !isRepeat ? packet : []);
  const listPayloads = (qos: number) =>
    packets.filter((packet) => packet.qos === qos).map(({ payload }) => `${payload}`);
  return [...new Set(listPayloads(1)), ...listPayloads(2)].sort();
}

/** Plays the script of a seed. The error of a difference has the seed, and the steps so far. */
export async function compareBrokers(seed: number, mosquittoPort: number, olliePort: number): Promise<void> {
  const prefix = `s${seed}`;
  using resources = new DisposableStack();
  const clients = [WITNESS, ...PLAIN_CLIENTS, ...SHARING_CLIENTS];
  const [expected, actual] = [mosquittoPort, olliePort].map((port) =>
    new Map(clients.map((client) => [client, resources.use(new Player(port))]))
  );
  const find = (players: typeof actual, client: string) => players.get(client) ?? assert.fail(client);
  const steps: Step[] = [
    { client: WITNESS, type: "connect", packet: { cmd: "connect", clientId: prefix, protocolVersion: 5 } },
    { client: WITNESS, type: "subscribe", subscription: { topic: `${prefix}/#`, qos: 2, rap: true } },
    ...createScript(seed, prefix),
  ];

  async function compareStep(played: readonly Step[]): Promise<void> {
    const step = played[played.length - 1];
    if (step.type === "connect" && find(expected, step.client).hasUndelayedWill) {
      await find(expected, step.client).play({ ...step, type: "leave", packet: undefined });
    }
    const answer = await find(expected, step.client).play(step);
    // mosquitto handles each packet at once. So its clients have all messages after a round trip.
    for (const client of [step.client, ...clients]) await find(expected, client).flush();
    assert.deepEqual(await find(actual, step.client).play(step), answer);
    for (const client of [WITNESS, ...PLAIN_CLIENTS]) {
      const [reference, player] = [find(expected, client), find(actual, client)];
      const wanted = summarize(reference.arrivals.splice(0), played, client, true);
      const read = () => summarize(player.arrivals, played, client, false);
      // After a timeout, the comparison shows what is missing. A surplus may show only in the next step.
      await player.waitFor("messages", () => read().messages.length >= wanted.messages.length).catch(() => {});
      await player.flush();
      await player.waitFor("releases", () => read().releases.length >= wanted.releases.length).catch(() => {});
      assert.deepEqual({ client, ...read() }, { client, ...wanted });
      player.arrivals.length = 0;
    }
    for (const client of SHARING_CLIENTS) await find(actual, client).flush();
  }

  let index = 0;
  try {
    for (; index < steps.length; index++) {
      for (const player of [...expected.values(), ...actual.values()]) player.step = index;
      await compareStep(steps.slice(0, index + 1));
    }
    const isComplete = () => listShared(actual).length >= listShared(expected).length;
    await until("the shared messages", isComplete).catch(() => {});
    assert.deepEqual(listShared(actual), listShared(expected));
  } catch (cause) {
    const played = steps.slice(0, index + 1).map((step, at) => `${at} ${JSON.stringify(step)}`).join("\n");
    throw new Error(`the script with the seed ${seed} differs after these steps:\n${played}`, { cause });
  }
}

/**
 * Who may send each packet to an MQTT server. `permission_table.ts` explains the columns and the cells.
 *
 * The token changes on the open connection, before the packet. An answer is `none`, `closed`, or the type of a packet,
 * with its reason if that is not a success: 87 is "not authorized", 86 a bad password, 82 a protocol error, and 92 an
 * unknown packet identifier.
 */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import type * as mqtt from "mqtt-packet";
import { serveMqtt } from "../../../lib/servers/mqtt/mod.ts";
import {
  listFullRows,
  ONLY_GROUP,
  ONLY_TOPICS,
  type Reply,
  type Scene,
  SECRET,
  type Section,
  testTable,
} from "../auth/permission_table.ts";
import { type Connect, PacketClient } from "./packet_client.ts";

const WILL = { topic: "news", payload: Buffer.from("x") };

/** A packet of each type. Only a server may send those of the last group. */
const PACKETS: { readonly [Type in mqtt.PacketCmd]: (topic: string) => mqtt.Packet } = {
  connect: () => ({ cmd: "connect", clientId: "", protocolVersion: 5 }),
  publish: (topic) => ({ cmd: "publish", topic, payload: "x", qos: 1, dup: false, retain: false, messageId: 9 }),
  puback: () => ({ cmd: "puback", messageId: 1 }),
  pubrec: () => ({ cmd: "pubrec", messageId: 1 }),
  pubrel: () => ({ cmd: "pubrel", messageId: 1 }),
  pubcomp: () => ({ cmd: "pubcomp", messageId: 1 }),
  subscribe: (topic) => ({ cmd: "subscribe", messageId: 9, subscriptions: [{ topic, qos: 1 }] }),
  unsubscribe: (topic) => ({ cmd: "unsubscribe", messageId: 9, unsubscriptions: [topic] }),
  pingreq: () => ({ cmd: "pingreq" }),
  // This reason asks the server to publish the will.
  disconnect: () => ({ cmd: "disconnect", reasonCode: 4 }),
  auth: () => ({ cmd: "auth", reasonCode: 0x19 }),

  connack: () => ({ cmd: "connack", sessionPresent: false, reasonCode: 0 }),
  suback: () => ({ cmd: "suback", messageId: 1, granted: [0] }),
  unsuback: () => ({ cmd: "unsuback", messageId: 1, granted: [0] }),
  pingresp: () => ({ cmd: "pingresp" }),
};

const PACKETS_BY_NAME = new Map(Object.entries(PACKETS).map(([type, create]) => [type.toUpperCase(), create]));

/** The packets that a server does not answer. */
const UNANSWERED = ["PUBACK", "PUBCOMP"];

/** Returns the client, or the answer that has refused it. All users have the same client identifier. */
async function connect(scene: Scene, token: string | undefined, fields?: Connect): Promise<PacketClient | string> {
  const login = token === undefined ? {} : { username: "x", password: Buffer.from(token) };
  try {
    return scene.use(await PacketClient.connect(scene.url, { clientId: "porch", ...login, ...fields }));
  } catch (error) {
    if (!(error instanceof assert.AssertionError)) throw error;
    return typeof error.actual === "number" ? `CONNACK ${error.actual.toString(16)}` : "closed";
  }
}

function formatAnswer(packet: mqtt.Packet | undefined): string {
  if (packet === undefined) return "closed";
  const reason = Number("granted" in packet ? packet.granted[0] : "reasonCode" in packet ? packet.reasonCode : 0);
  return `${packet.cmd.toUpperCase()}${reason >= 0x80 ? ` ${reason.toString(16)}` : ""}`;
}

/**
 * Returns a function that sends a type of packet with a topic, and then publishes an event on Ann's topic.
 *
 * @param prepare uses a connection of Ann's first
 * @param fields further fields of Ann's CONNECT
 */
function sendAfter(prepare?: (client: PacketClient) => Promise<unknown>, fields?: Connect): Section["send"] {
  return async (scene, request): Promise<Reply> => {
    const ann = await connect(scene, "ann", fields);
    assert(ann instanceof PacketClient);
    await prepare?.(ann);
    await scene.forgetEffects();
    const client = scene.token === "ann" ? ann : await connect(scene, scene.token);
    if (typeof client === "string") return { answer: client, text: "" };
    const lastTopic = `direct:${scene.token}`;
    await client.subscribe(lastTopic, { qos: 0 });
    await scene.interrupt();

    const [type, topic] = request.split(" ");
    const isUnanswered = UNANSWERED.includes(type);
    // The server may have closed the connection.
    await client.send(PACKETS_BY_NAME.get(type)?.(topic) ?? assert.fail(type)).catch(() => {});
    if (isUnanswered) await client.send({ cmd: "pingreq" }).catch(() => {});
    const answer = formatAnswer(await client.nextOfAnyType());
    await scene.publishSecret();
    // A shared subscription has its own queue, which the last event could overtake.
    let text = answer === "SUBACK" ? `${(await client.next("publish")).payload}` : "";
    await scene.bus.publish(lastTopic, SECRET);
    for (let packet; (packet = await client.nextOfAnyType()) !== undefined;) {
      if (packet.cmd !== "publish") continue;
      if (packet.topic === lastTopic) break;
      text += packet.payload;
    }
    return { answer: isUnanswered && answer === "PINGRESP" ? "none" : answer, text, isEarly: true };
  };
}

/** Changes the token while the verifier checks it. */
async function sendConnect(scene: Scene): Promise<Reply> {
  scene.onLogin = scene.interrupt;
  const client = await connect(scene, scene.token, { will: WILL });
  return { answer: typeof client === "string" ? client : "CONNACK", text: "" };
}

/** Returns a function that gets a message in flight to a client. */
function receiveMessage(qos: mqtt.QoS) {
  return async (client: PacketClient) => {
    await client.subscribe("news", { qos });
    await client.publish("news", "x", { qos });
    assert.equal((await client.next("publish")).messageId, 1);
  };
}

// packet | no token | other user | revoked | narrowed | right token
const SECTIONS: readonly Section[] = [{
  name: "with a will",
  send: sendConnect,
  rows: `CONNECT | CONNACK 86 | CONNACK 87 | CONNACK 86 | CONNACK 87 | CONNACK`,
}, {
  name: "on an idle connection",
  send: sendAfter(),
  rows: `
    PUBLISH news   | CONNACK 86 | PUBACK 87     | DISCONNECT 87 | PUBACK 87     | PUBACK published
    SUBSCRIBE news | CONNACK 86 | SUBACK 87     | DISCONNECT 87 | SUBACK 87     | SUBACK shows
    PINGREQ        | CONNACK 86 | PINGRESP      | DISCONNECT 87 | PINGRESP      | PINGRESP
    AUTH           | CONNACK 86 | DISCONNECT 82 | DISCONNECT 87 | DISCONNECT 82 | DISCONNECT 82
    CONNECT        | -          | -             | -             | -             | DISCONNECT 82
    CONNACK        | -          | -             | -             | -             | DISCONNECT 82
    SUBACK         | -          | -             | -             | -             | DISCONNECT 82
    UNSUBACK       | -          | -             | -             | -             | DISCONNECT 82
    PINGRESP       | -          | -             | -             | -             | DISCONNECT 82`,
}, {
  name: "while Ann has a subscription",
  send: sendAfter((client) => client.subscribe("news", { qos: 0 })),
  rows: `
    UNSUBSCRIBE news | CONNACK 86 | UNSUBACK | DISCONNECT 87 | DISCONNECT 87 | UNSUBACK
    PINGREQ          | -          | PINGRESP | -             | -             | PINGRESP shows`,
}, {
  name: "while Ann has a will",
  send: sendAfter(undefined, { will: WILL }),
  rows: `DISCONNECT | CONNACK 86 | closed | DISCONNECT 87 | closed | closed published`,
}, {
  name: "while a message from Ann is in flight",
  send: sendAfter((client) => client.publish("news", "x", { qos: 2 })),
  rows: `PUBREL | CONNACK 86 | PUBCOMP 92 | DISCONNECT 87 | PUBCOMP | PUBCOMP`,
}, {
  name: "while a message to Ann is in flight with quality 1",
  send: sendAfter(receiveMessage(1)),
  rows: `PUBACK | CONNACK 86 | none | DISCONNECT 87 | DISCONNECT 87 | none shows`,
}, {
  name: "while a message to Ann is in flight with quality 2",
  send: sendAfter(receiveMessage(2)),
  rows: `
    PUBREC  | CONNACK 86 | PUBREL 92 | DISCONNECT 87 | DISCONNECT 87 | PUBREL shows
    PUBCOMP | CONNACK 86 | none      | DISCONNECT 87 | DISCONNECT 87 | none shows`,
}, {
  name: "for the group",
  send: sendAfter(),
  bob: ONLY_TOPICS,
  rows: `SUBSCRIBE $share/{group}/news | CONNACK 86 | SUBACK 87 | DISCONNECT 87 | SUBACK 87 | SUBACK shows`,
}, {
  name: "for the topic",
  send: sendAfter(),
  bob: ONLY_GROUP,
  rows: `SUBSCRIBE $share/{group}/news | - | SUBACK 87 | - | - | -`,
}];

testTable("an MQTT server", serveMqtt, SECTIONS);

Deno.test("the table of permissions has a row for each packet of MQTT", () => {
  const rows = listFullRows(SECTIONS).map((request) => request.split(" ")[0]);
  const missing = [...PACKETS_BY_NAME.keys()].filter((type) => !rows.includes(type));
  assert.deepEqual(missing, ["CONNACK", "SUBACK", "UNSUBACK", "PINGRESP"]);
});

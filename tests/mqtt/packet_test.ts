/** Compares the packets with those of `mqtt-packet`, which MQTT.js uses. */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import mqtt from "mqtt-packet";
import { parseVariableInteger } from "../../lib/mqtt/protocol/fields.ts";
import {
  type ClientPacket,
  encodeAcknowledgement,
  encodeConnack,
  encodeDisconnect,
  encodePingresp,
  encodePublish,
  encodeReasons,
  PacketType,
  parsePacket,
  type Version,
} from "../../lib/mqtt/protocol/packet.ts";
import { MqttError, Reason } from "../../lib/mqtt/protocol/reason.ts";

const utf8 = new TextEncoder();

/** Parses one whole packet. */
function parse(packet: Uint8Array, version: Version): ClientPacket {
  const length = parseVariableInteger(packet.subarray(1));
  assert(length !== undefined);
  assert.equal(packet.length, 1 + length.size + length.value);
  return parsePacket(packet[0], packet.subarray(1 + length.size), version, 1000);
}

/** Has `mqtt-packet` encode a packet of a client, and parses it. */
function generated(packet: mqtt.Packet, version: Version): ClientPacket {
  return parse(new Uint8Array(mqtt.generate(packet, { protocolVersion: version })), version);
}

/** Has `mqtt-packet` parse a packet of the server. */
function parsedElsewhere(packet: Uint8Array, version: Version): Record<string, unknown> {
  let parsed: mqtt.Packet | undefined;
  const parser = mqtt.parser({ protocolVersion: version });
  parser.on("packet", (packet) => parsed = packet);
  parser.on("error", (error) => {
    throw error;
  });
  assert.equal(parser.parse(Buffer.from(packet)), 0);
  assert(parsed !== undefined);
  // Some members have no prototype, and the payload is a Buffer.
  const { payload, ...others } = { payload: undefined, ...parsed };
  return { ...structuredClone(others), payload: payload && new Uint8Array(Buffer.from(payload)) };
}

/** Checks some members of a packet. */
function assertHas(found: object, expected: Readonly<Record<string, unknown>>): void {
  const members = Object.entries(found).filter(([name]) => Object.hasOwn(expected, name));
  assert.deepEqual(Object.fromEntries(members), expected);
}

for (const version of [4, 5] as const) {
  Deno.test(`the server parses the fields of a CONNECT of version ${version}`, () => {
    const properties = { sessionExpiryInterval: 60, receiveMaximum: 7, userProperties: { a: "1" } };
    const will = { topic: "gone", payload: Buffer.from("x"), qos: 1, retain: true } as const;
    const packet = generated({
      cmd: "connect",
      protocolId: "MQTT",
      protocolVersion: version,
      clean: false,
      clientId: "sensor",
      keepalive: 30,
      username: "u",
      password: Buffer.from("s3cret"),
      will: version === 5 ? { ...will, properties: { contentType: "text/plain" } } : will,
      properties: version === 5 ? properties : undefined,
    }, version);
    assert.deepEqual(packet, {
      type: "connect",
      version,
      cleanStart: false,
      clientId: "sensor",
      keepAliveSeconds: 30,
      password: "s3cret",
      will: {
        topic: "gone",
        payload: utf8.encode("x"),
        qos: 1,
        retain: true,
        properties: version === 5 ? { contentType: "text/plain" } : {},
      },
      properties: version === 5 ? { ...properties, userProperties: [["a", "1"]] } : {},
    });
  });

  Deno.test(`the server parses the fields of the other packets of version ${version}`, () => {
    const payload = Buffer.from("red");
    const flags = { dup: false, retain: false, payload };
    assertHas(generated({ cmd: "publish", topic: "a/b", qos: 0, ...flags }, version), {
      type: "publish",
      topic: "a/b",
      qos: 0,
      payload: utf8.encode("red"),
    });
    assertHas(generated({ cmd: "publish", topic: "a", qos: 2, messageId: 300, ...flags }, version), {
      id: 300,
      qos: 2,
    });
    const subscriptions = [{ topic: "a/#", qos: 1, nl: true, rh: 2 } as const, { topic: "b", qos: 0 } as const];
    const options = version === 5 ? { noLocal: true, retainHandling: 2 } : { noLocal: false, retainHandling: 0 };
    assertHas(generated({ cmd: "subscribe", messageId: 9, subscriptions }, version), {
      type: "subscribe",
      id: 9,
      filters: [{ filter: "a/#", qos: 1, ...options }, {
        filter: "b",
        qos: 0,
        noLocal: false,
        retainHandling: 0,
      }],
    });
    assert.deepEqual(generated({ cmd: "unsubscribe", messageId: 9, unsubscriptions: ["a", "b"] }, version), {
      type: "unsubscribe",
      id: 9,
      filters: ["a", "b"],
    });
    for (const type of ["puback", "pubrec", "pubrel", "pubcomp"] as const) {
      assert.deepEqual(generated({ cmd: type, messageId: 65_535 }, version), { type, id: 65_535, reason: 0 });
    }
    assert.deepEqual(generated({ cmd: "pingreq" }, version), { type: "pingreq" });
    assertHas(generated({ cmd: "disconnect", reasonCode: 4 }, version), {
      type: "disconnect",
      reason: version === 5 ? 4 : 0,
    });
  });

  Deno.test(`another library parses the packets that a server of version ${version} sends`, () => {
    const is5 = version === 5;
    const connack = { reason: Reason.notAuthorized, properties: { reasonString: "no", maximumPacketSize: 70_000 } };
    assertHas(parsedElsewhere(encodeConnack(version, connack), version), {
      cmd: "connack",
      sessionPresent: false,
      ...is5 ? { reasonCode: 0x87, properties: connack.properties } : { returnCode: 5 },
    });
    const properties = { contentType: "text/plain", userProperties: [["a", "1"], ["b", "2"]] } as const;
    const payload = new Uint8Array(200).fill(65);
    const message = { topic: "a/b", payload, qos: 1, retain: true, properties };
    assertHas(parsedElsewhere(encodePublish(version, message, 300), version), {
      cmd: "publish",
      topic: "a/b",
      messageId: 300,
      qos: 1,
      retain: true,
      payload,
      ...is5 ? { properties: { contentType: "text/plain", userProperties: { a: "1", b: "2" } } } : {},
    });
    const puback = encodeAcknowledgement(version, PacketType.puback, 7, Reason.notAuthorized, "no");
    assertHas(parsedElsewhere(puback, version), { cmd: "puback", messageId: 7, ...is5 ? { reasonCode: 0x87 } : {} });
    const suback = encodeReasons(version, PacketType.suback, 7, [1, Reason.notAuthorized]);
    assertHas(parsedElsewhere(suback, version), { cmd: "suback", granted: [1, is5 ? 0x87 : 0x80] });
    assertHas(parsedElsewhere(encodeReasons(version, PacketType.unsuback, 7, [0]), version), { cmd: "unsuback" });
    assertHas(parsedElsewhere(encodePingresp(), version), { cmd: "pingresp" });
    if (is5) assertHas(parsedElsewhere(encodeDisconnect(0x8e, "x"), version), { cmd: "disconnect", reasonCode: 0x8e });
  });
}

Deno.test("a packet that breaks a rule is refused", () => {
  const connect = [0, 4, ...utf8.encode("MQTT"), 4, 2, 0, 0, 0, 0];
  const wrong: readonly (readonly [first: number, body: readonly number[]])[] = [
    [0x00, []],
    [0x20, [0, 0]],
    [0x10, connect.slice(0, -1)],
    [0x10, [...connect, 0]],
    [0x10, connect.with(7, 3)],
    [0x11, connect],
    [0x30, [0, 1, 0]],
    [0x30, [0, 1, 0xff]],
    [0x32, [0, 1, 65, 0, 0]],
    [0x36, [0, 1, 65, 0, 1]],
    [0x80, [0, 1, 0, 1, 65, 0]],
    [0x82, [0, 1]],
    [0x82, [0, 1, 0, 1, 65, 3]],
  ];
  assert.equal(parsePacket(0x10, Uint8Array.from(connect), 4, 1000).type, "connect");
  for (const [first, body] of wrong) {
    assert.throws(() => parsePacket(first, Uint8Array.from(body), 4, 1000), MqttError, `${first} ${body}`);
  }
  assert.throws(() => parseVariableInteger(Uint8Array.of(0x80, 0x80, 0x80, 0x80, 1)), MqttError);
});

/** The checks that the server adds to those of `mqtt-packet`. */
import assert from "node:assert/strict";
import * as fc from "fast-check";
import { loadCodec, parsePacket, parsePacketSize } from "../../../lib/protocols/mqtt/codec.ts";
import { MqttError } from "../../../lib/protocols/mqtt/reason.ts";

await loadCodec();

const CONNECT = [0, 4, ...new TextEncoder().encode("MQTT"), 4, 2, 0, 0, 0, 0];

function parse(first: number, body: readonly number[], protocolVersion: 4 | 5 = 4) {
  return parsePacket(Uint8Array.of(first, body.length, ...body), { protocolVersion, bridgeMode: false }, 2);
}

const WRONG: Readonly<Record<string, readonly [first: number, body: readonly number[], version?: 5]>> = {
  "the type 0": [0x00, []],
  "the type CONNACK": [0x20, [0, 0]],
  "the type SUBACK": [0x90, [0, 1, 0]],
  "a field that is cut off": [0x10, CONNECT.slice(0, -1)],
  "a byte after its last field": [0x10, [...CONNECT, 0]],
  "a reserved flag of CONNECT": [0x10, CONNECT.with(7, 3)],
  "a will of quality 3": [0x10, [...CONNECT.with(7, 0x1e), 0, 1, 65, 0, 0]],
  "a password without a user name, in MQTT 3.1.1": [0x10, [...CONNECT.with(7, 0x42), 0, 1, 65]],
  "a flag in its first byte": [0x11, CONNECT],
  "the character U+0000": [0x30, [0, 1, 0]],
  "a text that is not UTF-8": [0x30, [0, 1, 0xff]],
  "the identifier 0": [0x32, [0, 1, 65, 0, 0]],
  "half an identifier": [0x40, [1]],
  "the quality 3": [0x36, [0, 1, 65, 0, 1]],
  "no flag of SUBSCRIBE": [0x80, [0, 1, 0, 1, 65, 0]],
  "no filter": [0x82, [0, 1]],
  "a filter of quality 3": [0x82, [0, 1, 0, 1, 65, 3]],
  "too many filters": [0xa2, [0, 1, 0, 1, 65, 0, 1, 66, 0, 1, 67]],
  "a PINGREQ with a body": [0xc0, [0]],
  "a property twice": [0x30, [0, 1, 65, 4, 1, 0, 1, 0], 5],
  "a property that is cut off": [0x30, [0, 1, 65, 3, 2, 1, 1], 5],
  "a property beyond the end of the properties": [0x30, [0, 1, 65, 2, 2, 0, 0, 0, 1], 5],
  "a user property without a value": [0x30, [0, 1, 65, 4, 0x26, 0, 1, 65], 5],
  "correlation data that is cut off": [0x30, [0, 1, 65, 3, 9, 0, 1], 5],
};

for (const [fault, [first, body, version]] of Object.entries(WRONG)) {
  Deno.test(`the server refuses a packet with ${fault}`, () => {
    assert.throws(() => parse(first, body, version), MqttError);
    // All clients share the parser.
    assert.equal(parse(0x10, CONNECT).cmd, "connect");
  });
}

Deno.test("the server refuses a length of five bytes", () => {
  assert.deepEqual(parsePacketSize(Uint8Array.of(0x30, 0xff, 0xff, 0xff, 0x7f)), {
    headerBytes: 5,
    remainingLength: 2 ** 28 - 1,
  });
  assert.throws(() => parsePacketSize(Uint8Array.of(0x30, 0x80, 0x80, 0x80, 0x80, 1)), MqttError);
});

Deno.test("a topic may have the replacement character", () => {
  assert.partialDeepStrictEqual({ ...parse(0x30, [0, 3, 0xef, 0xbf, 0xbd]) }, { topic: "\ufffd" });
});

Deno.test("no packet changes how the packet of the next client is parsed", async () => {
  const first = fc.constantFrom(0x10, 0x20, 0x30, 0x32, 0x40, 0x62, 0x82, 0x90, 0xa2, 0xb0, 0xc0, 0xe0, 0xf0);
  const body = fc.array(fc.constantFrom(0, 0, 1, 2, 3, 4, 9, 11, 0x26, 0x80), { maxLength: 12 });
  await fc.assert(
    fc.property(first, body, fc.constantFrom(4, 5), (first, body, version) => {
      try {
        parse(first, body, version);
      } catch (error) {
        assert(error instanceof MqttError);
      }
      assert.partialDeepStrictEqual({ ...parse(0x32, [0, 1, 65, 0, 7]) }, { topic: "A", messageId: 7, qos: 1 });
    }),
    { numRuns: 1000 },
  );
});

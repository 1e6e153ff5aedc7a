// deno-lint-ignore-file no-import-prefix -- a program that imports a checkout lacks the import map
/**
 * Parses and encodes packets with `mqtt-packet`, and adds the checks that a server needs for hostile clients.
 *
 * WORKAROUND(mqtt-packet 10.0.0): The library accepts texts that are not UTF-8, bytes after the last field, and any
 * number of filters and properties. To stop it in time, {@linkcode createStrictParser} overrides some of its private
 * methods. So the version is exact.
 *
 * @see https://public.dhe.ibm.com/software/dw/webservices/ws-mqtt/mqtt-v3r1.html
 * @see https://docs.oasis-open.org/mqtt/mqtt/v3.1.1/os/mqtt-v3.1.1-os.html
 * @see https://docs.oasis-open.org/mqtt/mqtt/v5.0/os/mqtt-v5.0-os.html
 * @module
 */
import { Buffer, isUtf8 } from "node:buffer";
import type * as Mqtt from "npm:mqtt-packet@10.0.0";
import { concatBytes } from "../../platform/encoding/bytes.ts";
import { errorMessage, tryOrUndefined } from "../../platform/runtime/errors.ts";
import { importWithVariables } from "../../platform/runtime/node.ts";
import { MqttError, Reason } from "./reason.ts";

export type { Mqtt };

/** The variant of MQTT that a client speaks. */
export interface Dialect {
  /** 3 for MQTT 3.1, 4 for MQTT 3.1.1, and 5 for MQTT 5. */
  readonly protocolVersion: 3 | 4 | 5;
  /**
   * Whether the client is another broker, which adds 128 to the version. Its subscriptions have the options No Local
   * and Retain As Published.
   */
  readonly bridgeMode: boolean;
}

/** The type of a CONNECT, in the upper half of its first byte. */
export const CONNECT = 1;

/** The type of a PUBLISH, in the upper half of its first byte. */
export const PUBLISH = 3;

/** The flag in the first byte of a repeated packet. MQTT 3.1 also sets it in a PUBREL, SUBSCRIBE or UNSUBSCRIBE. */
const DUP_FLAG = 0x08;

/** The types that only a server sends. The library would take 0.1 s for the codes in a megabyte of SUBACK. */
const SERVER_TYPES: Readonly<Record<number, string>> = { 2: "CONNACK", 9: "SUBACK", 11: "UNSUBACK", 13: "PINGRESP" };

/** Maximum bytes of the properties of a packet. */
const MAX_PROPERTY_BYTES = 64 * 1024;

/** Maximum number of user properties of a packet. A client can send them before it has logged in. */
const MAX_USER_PROPERTIES = 1000;

/** Maximum bytes of a PUBLISH besides its payload: its topic name, its identifier and its properties. */
export const MAX_PUBLISH_HEAD_BYTES: number = (2 + 0xffff) + 2 + (3 + MAX_PROPERTY_BYTES);

/** A user property. A packet can have a name several times, and the order matters. */
export type UserProperty = readonly [name: string, value: string];

/**
 * Returns the `userProperties` of a packet for a list.
 *
 * WORKAROUND(mqtt-packet 10.0.0): The library's types have one object for all user properties, which loses their order.
 * Its encoder also takes a list of objects. So the packets of this module have a list, with one property in each object.
 */
export function packUserProperties(list: readonly UserProperty[]): Mqtt.UserProperties {
  return list.map(([name, value]) => ({ [name]: value })) as unknown as Mqtt.UserProperties;
}

/** Returns the user properties of a parsed packet, in their order. */
export function unpackUserProperties(packed: Mqtt.UserProperties | undefined): UserProperty[] {
  return Array.isArray(packed) ? packed.flatMap((property) => Object.entries<string>(property)) : [];
}

/** The members of the library's parser that its types leave out. Positions count from the end of the fixed header. */
interface ParserInternals extends Mqtt.Parser {
  settings: Dialect;
  packet: Mqtt.Packet;
  _list: { readonly length: number; slice(start: number, end: number): Buffer };
  _pos: number;
  _resetState(): void;
  _parseString(): string | null;
  _parseVarByteNum(): number | false;
  _parseStringPair(): { name: string; value: string };
  _parseByType(type: string): unknown;
  _parseProperties(): object;
  _newPacket(): boolean;
  parser(settings: object): this;
}

/** The library and its parser, once they have loaded. */
let codec:
  | { readonly library: typeof Mqtt.default; readonly parser: ReturnType<typeof createStrictParser> }
  | undefined;

/** Loads the library. Await this before the first {@linkcode parsePacket} or {@linkcode encodePacket}. */
export async function loadCodec(): Promise<void> {
  if (codec !== undefined) return;
  const { default: library } = await importWithVariables({ DEBUG: "" }, () => import("npm:mqtt-packet@10.0.0"));
  // Otherwise the library keeps a buffer for each of 65,536 numbers.
  library.writeToStream.cacheNumbers = false;
  codec = { library, parser: createStrictParser(library) };
}

function getCodec(): NonNullable<typeof codec> {
  if (codec === undefined) throw new Error("cannot use the codec of MQTT: it has not loaded; await loadCodec() first");
  return codec;
}

function createMalformedError(reason: string): MqttError {
  return new MqttError(Reason.malformedPacket, reason);
}

/** Creates a parser of whole packets that throws at the first fault. It keeps nothing, so all clients share one. */
function createStrictParser(library: typeof Mqtt.default) {
  // WORKAROUND(mqtt-packet 10.0.0): The library does not export the class.
  const Parser = library.parser().constructor as new () => ParserInternals;
  class StrictParser extends Parser {
    #maxFilters = 0;
    /** The user properties of the list that is being parsed, and the number of its other properties. */
    #userProperties: UserProperty[] = [];
    #propertyCount = 0;

    parseWhole(bytes: Buffer, dialect: Dialect, maxFilters: number): Mqtt.Packet {
      const { packet } = this;
      this.settings = dialect;
      this.#maxFilters = maxFilters;
      try {
        this.parse(bytes);
        return packet;
      } catch (error) {
        this._resetState();
        this._pos = 0;
        throw error;
      }
    }

    override _parseString(): string {
      const { packet, _pos: start } = this;
      const text = super._parseString();
      if (text === null) throw createMalformedError("a packet ends within a field");
      if (text.includes("\0")) throw createMalformedError("a text has the character U+0000");
      if (text.includes("\ufffd") && !isUtf8(this._list.slice(start + 2, this._pos))) {
        throw createMalformedError("a text is not UTF-8");
      }
      if (getTopicFilters(packet)?.length === this.#maxFilters) {
        throw new MqttError(
          Reason.quotaExceeded,
          `a packet has more than ${this.#maxFilters} filters, the maximum of a client (--max-subscriptions)`,
        );
      }
      return text;
    }

    override _parseProperties(): object {
      const start = this._pos;
      const length = this._parseVarByteNum() || 0;
      if (length > MAX_PROPERTY_BYTES) {
        throw new MqttError(
          Reason.packetTooLarge,
          `a packet has ${length} bytes of properties, and may have ${MAX_PROPERTY_BYTES}`,
        );
      }
      this._pos = start;
      this.#propertyCount = 0;
      this.#userProperties = [];
      const properties = super._parseProperties();
      if (Object.keys(properties).filter((name) => name !== "userProperties").length < this.#propertyCount) {
        throw new MqttError(Reason.protocolError, "a packet has a property twice");
      }
      if (this.#userProperties.length === 0) return properties;
      return { ...properties, userProperties: packUserProperties(this.#userProperties) };
    }

    override _parseStringPair(): { name: string; value: string } {
      const pair = super._parseStringPair();
      this.#userProperties.push([pair.name, pair.value]);
      return pair;
    }

    /** Parses the value of a property. */
    override _parseByType(type: string): unknown {
      if (type !== "pair") this.#propertyCount++;
      const value = super._parseByType(type);
      if (Math.max(this.#propertyCount, this.#userProperties.length) > MAX_USER_PROPERTIES) {
        throw new MqttError(Reason.packetTooLarge, `a packet has more than ${MAX_USER_PROPERTIES} properties`);
      }
      return value;
    }

    /** Ends a packet. */
    override _newPacket(): boolean {
      if (this.packet.cmd !== "publish" && this._pos < this._list.length) {
        throw createMalformedError("a packet goes on after its last field");
      }
      return super._newPacket();
    }
  }
  return new StrictParser().parser({});
}

function getTopicFilters(packet: Mqtt.Packet): readonly unknown[] | undefined {
  if (packet.cmd === "subscribe") return packet.subscriptions;
  return packet.cmd === "unsubscribe" ? packet.unsubscriptions : undefined;
}

/**
 * Reads the fixed header of a packet, so that the server can refuse a large packet before it has arrived.
 *
 * @param bytes the start of a packet
 * @returns the bytes of the header, and those after it; `undefined` if the header is incomplete
 * @throws {MqttError} If the length has more than four bytes.
 */
export function parsePacketSize(
  bytes: Uint8Array,
): { readonly headerBytes: number; readonly remainingLength: number } | undefined {
  for (let index = 1, remainingLength = 0; index < bytes.length; index++) {
    remainingLength += (bytes[index] & 0x7f) << 7 * (index - 1);
    if (bytes[index] < 0x80) return { headerBytes: index + 1, remainingLength };
    if (index === 4) throw createMalformedError("a length has more than four bytes");
  }
  return undefined;
}

/**
 * Parses a packet of a client.
 *
 * @param bytes exactly one packet. The result refers to a copy
 * @param dialect the protocol version; ignored for a CONNECT, which names its own
 * @throws {MqttError} If the packet breaks a rule or a limit.
 */
export function parsePacket(bytes: Uint8Array, dialect: Dialect, maxFilters: number): Mqtt.Packet {
  const name = SERVER_TYPES[bytes[0] >> 4];
  if (name !== undefined) throw new MqttError(Reason.protocolError, `a client may not send a ${name}`);
  const { parser } = getCodec();
  const copy = Buffer.from(new Uint8Array(bytes).buffer);
  if (dialect.protocolVersion === 3 && copy[0] >> 4 !== PUBLISH) copy[0] &= ~DUP_FLAG;
  let packet;
  try {
    packet = parser.parseWhole(copy, dialect, maxFilters);
  } catch (error) {
    if (error instanceof MqttError) throw error;
    const reason = errorMessage(error);
    if (reason.startsWith("Invalid protocol")) throw createUnsupportedVersionError();
    if (reason.includes("no topic filters")) throw new MqttError(Reason.protocolError, "a packet has no topic filter");
    throw createMalformedError(`a packet is malformed: ${reason}`);
  }
  if (packet.messageId === 0) throw createMalformedError("a packet has no identifier");
  if (packet.cmd === "connect") {
    if (packet.protocolId !== (packet.protocolVersion === 3 ? "MQIsdp" : "MQTT")) throw createUnsupportedVersionError();
    if ((packet.will?.qos ?? 0) > 2) throw createMalformedError("a will has the quality of service 3");
  }
  return packet;
}

/**
 * Parses the start of a PUBLISH as a message without a payload.
 *
 * @param firstByte the type and the flags of the packet
 * @param head the first bytes after the fixed header
 * @returns `undefined` if they are malformed, or end before the payload
 */
export function parsePublishHead(
  firstByte: number,
  head: Uint8Array,
  dialect: Dialect,
): Mqtt.IPublishPacket | undefined {
  const packet = tryOrUndefined(() => parsePacket(prependFixedHeader(firstByte, head.length, head), dialect, 0));
  return packet?.cmd === "publish" ? { ...packet, payload: "" } : undefined;
}

function createUnsupportedVersionError(): MqttError {
  return new MqttError(Reason.unsupportedProtocolVersion, "this server speaks only MQTT 3.1, 3.1.1 and 5");
}

/**
 * Encodes a packet of the server.
 *
 * @param packet the packet. Only version 5 has fields for its reason code and its properties
 */
export function encodePacket(packet: Mqtt.Packet, dialect: Dialect): Uint8Array {
  // MQTT 3.1 has no flag Session Present. Its byte is reserved.
  const isReserved = dialect.protocolVersion === 3 && packet.cmd === "connack";
  return getCodec().library.generate(isReserved ? { ...packet, sessionPresent: false } : packet, dialect);
}

/** Encodes the bytes of a PUBLISH before its payload. So many clients can share one payload. */
export function encodePublishHead(
  packet: Omit<Mqtt.IPublishPacket, "payload">,
  payloadBytes: number,
  dialect: Dialect,
): Uint8Array {
  const empty = encodePacket({ ...packet, payload: "" }, dialect);
  const { headerBytes = 0, remainingLength = 0 } = parsePacketSize(empty) ?? {};
  return prependFixedHeader(empty[0], remainingLength + payloadBytes, empty.subarray(headerBytes));
}

function prependFixedHeader(firstByte: number, remainingLength: number, bytes: Uint8Array): Uint8Array {
  const header = [firstByte];
  for (let length = remainingLength; length > 0; length >>= 7) {
    header.push(length > 0x7f ? length & 0x7f | 0x80 : length);
  }
  return concatBytes([Uint8Array.from(header), bytes]);
}

/**
 * The packets of MQTT 3.1.1 and 5: parses those of a client, and encodes those of a server.
 *
 * @see https://docs.oasis-open.org/mqtt/mqtt/v3.1.1/os/mqtt-v3.1.1-os.html
 * @see https://docs.oasis-open.org/mqtt/mqtt/v5.0/os/mqtt-v5.0-os.html
 * @module
 */
import { concatenated } from "../../internal/bytes.ts";
import { FieldReader, text, uint16, variableInteger } from "./fields.ts";
import { encodeProperties, type Properties, readProperties } from "./properties.ts";
import { connectReturnCode, MqttError, Reason } from "./reason.ts";

/** The types of packets, by their numbers in the first byte. */
export const PacketType = {
  connect: 1,
  connack: 2,
  publish: 3,
  puback: 4,
  pubrec: 5,
  pubrel: 6,
  pubcomp: 7,
  subscribe: 8,
  suback: 9,
  unsubscribe: 10,
  unsuback: 11,
  pingreq: 12,
  pingresp: 13,
  disconnect: 14,
} as const;

/** The level of the protocol: 4 for MQTT 3.1.1, and 5 for MQTT 5. */
export type Version = 4 | 5;

/** A message, as a client publishes or receives it. */
export interface Message {
  /** The topic name. */
  readonly topic: string;
  /** The content. */
  readonly payload: Uint8Array;
  /** The quality of service: 0, 1 or 2. */
  readonly qos: number;
  /**
   * From a client: whether to keep the message as the last value of its topic. To a client: whether it is this value.
   */
  readonly retain: boolean;
  /** Properties of version 5. */
  readonly properties: Properties;
}

/** The first packet of a client. */
export interface ConnectPacket {
  readonly type: "connect";
  readonly version: Version;
  /** Whether the client wants a new session. */
  readonly cleanStart: boolean;
  /** The name of the session; `""` if the server is to choose it. */
  readonly clientId: string;
  /** Maximum time between two packets of the client, in seconds; 0 if there is none. */
  readonly keepAliveSeconds: number;
  /** What to publish if the connection breaks. */
  readonly will: Message | undefined;
  /** The password, as text. */
  readonly password: string | undefined;
  readonly properties: Properties;
}

/** A message that a client publishes. */
export interface PublishPacket extends Message {
  readonly type: "publish";
  /** 0 if the quality of service is 0. */
  readonly id: number;
}

/** A filter that a client subscribes to. */
export interface SubscribeFilter {
  /** The topic filter. */
  readonly filter: string;
  /** The maximum quality of service. */
  readonly qos: number;
  /** Whether the client does not want its own messages. */
  readonly noLocal: boolean;
  /** When the client wants retained messages: 0 always, 1 if the subscription is new, 2 never. */
  readonly retainHandling: number;
}

/** A packet that a client sends. */
export type ClientPacket =
  | ConnectPacket
  | PublishPacket
  | { readonly type: "puback" | "pubrec" | "pubrel" | "pubcomp"; readonly id: number; readonly reason: number }
  | {
    readonly type: "subscribe";
    readonly id: number;
    readonly filters: readonly SubscribeFilter[];
    readonly properties: Properties;
  }
  | { readonly type: "unsubscribe"; readonly id: number; readonly filters: readonly string[] }
  | { readonly type: "pingreq" }
  | { readonly type: "disconnect"; readonly reason: number; readonly properties: Properties };

/** Required flags in the first byte. A PUBLISH has flags of its own, and all other packets have none. */
const FLAGS: Readonly<Record<number, number>> = {
  [PacketType.pubrel]: 2,
  [PacketType.subscribe]: 2,
  [PacketType.unsubscribe]: 2,
};

const utf8 = new TextDecoder();

/**
 * Parses a packet of a client.
 *
 * @param first the first byte, which has the type
 * @param body what follows the length
 * @param version of the connection. A CONNECT contains its own
 * @param maxFilters maximum number of topic filters. To parse a megabyte of them would take 0.2 s
 * @throws {MqttError} If the packet breaks a rule or the limit.
 */
export function parsePacket(first: number, body: Uint8Array, version: Version, maxFilters: number): ClientPacket {
  const type = first >> 4;
  const packet = new FieldReader(body);
  if (type === PacketType.publish) return parsePublish(first & 15, packet, version);
  if ((first & 15) !== (FLAGS[type] ?? 0)) throw new MqttError(Reason.malformedPacket, "a packet has wrong flags");
  const parsed = parseOther(type, packet, version, maxFilters);
  if (packet.left > 0) throw new MqttError(Reason.malformedPacket, "a packet goes on after its last field");
  return parsed;
}

function parseOther(type: number, packet: FieldReader, version: Version, maxFilters: number): ClientPacket {
  switch (type) {
    case PacketType.connect:
      return parseConnect(packet);
    case PacketType.puback:
      return { type: "puback", ...parseAcknowledgement(packet, version) };
    case PacketType.pubrec:
      return { type: "pubrec", ...parseAcknowledgement(packet, version) };
    case PacketType.pubrel:
      return { type: "pubrel", ...parseAcknowledgement(packet, version) };
    case PacketType.pubcomp:
      return { type: "pubcomp", ...parseAcknowledgement(packet, version) };
    case PacketType.subscribe: {
      const id = readId(packet);
      const properties = version === 5 ? readProperties(packet) : {};
      return {
        type: "subscribe",
        id,
        properties,
        filters: filtersOf(packet, () => parseFilter(packet, version), maxFilters),
      };
    }
    case PacketType.unsubscribe: {
      const id = readId(packet);
      if (version === 5) readProperties(packet);
      return { type: "unsubscribe", id, filters: filtersOf(packet, () => packet.text(), maxFilters) };
    }
    case PacketType.pingreq:
      return { type: "pingreq" };
    case PacketType.disconnect: {
      const reason = packet.left > 0 ? packet.byte() : Reason.success;
      return { type: "disconnect", reason, properties: packet.left > 0 ? readProperties(packet) : {} };
    }
    default:
      throw new MqttError(Reason.protocolError, `a client may not send a packet of the type ${type}`);
  }
}

function parseConnect(packet: FieldReader): ConnectPacket {
  const protocol = packet.text();
  const version = packet.byte();
  if (protocol !== "MQTT" || (version !== 4 && version !== 5)) {
    throw new MqttError(
      Reason.unsupportedProtocolVersion,
      `this server speaks MQTT 3.1.1 and 5, not ${JSON.stringify(protocol)} of level ${version}`,
    );
  }
  const flags = packet.byte();
  const has = (flag: number) => (flags & flag) !== 0;
  const [cleanStart, hasWill, retain, hasPassword, hasName] = [has(2), has(4), has(32), has(64), has(128)];
  const qos = flags >> 3 & 3;
  if (has(1) || qos === 3 || (!hasWill && (qos > 0 || retain))) {
    throw new MqttError(Reason.malformedPacket, "a CONNECT has wrong flags");
  }
  const keepAliveSeconds = packet.uint16();
  const properties = version === 5 ? readProperties(packet) : {};
  const clientId = packet.text();
  const will = hasWill
    ? {
      properties: version === 5 ? readProperties(packet) : {},
      topic: packet.text(),
      payload: packet.binary(),
      qos,
      retain,
    }
    : undefined;
  // Skip the user name, since the password alone identifies a client.
  if (hasName) packet.text();
  const password = hasPassword ? utf8.decode(packet.binary()) : undefined;
  return { type: "connect", version, cleanStart, clientId, keepAliveSeconds, will, password, properties };
}

function parsePublish(flags: number, packet: FieldReader, version: Version): PublishPacket {
  const qos = flags >> 1 & 3;
  if (qos === 3) throw new MqttError(Reason.malformedPacket, "a PUBLISH has wrong flags");
  const topic = packet.text();
  const id = qos === 0 ? 0 : readId(packet);
  const properties = version === 5 ? readProperties(packet) : {};
  // Copy the payload, since the connection reuses its buffer.
  const payload = packet.bytes().slice();
  return { type: "publish", topic, id, qos, retain: (flags & 1) !== 0, properties, payload };
}

function parseAcknowledgement(packet: FieldReader, version: Version): { id: number; reason: number } {
  const id = readId(packet);
  const reason = version === 5 && packet.left > 0 ? packet.byte() : Reason.success;
  if (version === 5 && packet.left > 0) readProperties(packet);
  return { id, reason };
}

function parseFilter(packet: FieldReader, version: Version): SubscribeFilter {
  const filter = packet.text();
  const options = packet.byte();
  const qos = options & 3;
  const retainHandling = options >> 4 & 3;
  if (qos === 3 || retainHandling === 3 || options > (version === 5 ? 63 : 3)) {
    throw new MqttError(Reason.malformedPacket, "a SUBSCRIBE has wrong options");
  }
  return { filter, qos, noLocal: (options & 4) !== 0, retainHandling };
}

function readId(packet: FieldReader): number {
  const id = packet.uint16();
  if (id === 0) throw new MqttError(Reason.malformedPacket, "a packet has the identifier 0");
  return id;
}

/** Reads filters until the packet ends, at least one. */
function filtersOf<Filter>(packet: FieldReader, read: () => Filter, max: number): Filter[] {
  const filters = [read()];
  while (packet.left > 0) {
    if (filters.length === max) {
      throw new MqttError(Reason.quotaExceeded, `a packet has more than ${max} filters, the maximum of a client`);
    }
    filters.push(read());
  }
  return filters;
}

function encodePacket(type: number, flags: number, fields: readonly Uint8Array[]): Uint8Array {
  const length = fields.reduce((sum, field) => sum + field.length, 0);
  return concatenated([Uint8Array.of(type << 4 | flags), variableInteger(length), ...fields]);
}

/**
 * Encodes the answer to a CONNECT.
 *
 * @param version of the connection
 * @param answer `reason` is one of {@linkcode Reason}
 */
export function encodeConnack(
  version: Version,
  answer: { readonly reason: number; readonly isSessionPresent?: boolean; readonly properties?: Properties },
): Uint8Array {
  const { reason, isSessionPresent = false, properties = {} } = answer;
  const code = version === 5 ? reason : connectReturnCode(reason);
  return encodePacket(PacketType.connack, 0, [
    Uint8Array.of(Number(isSessionPresent), code),
    ...version === 5 ? [encodeProperties(properties)] : [],
  ]);
}

/**
 * Encodes a message.
 *
 * @param version of the connection
 * @param message the message; version 3.1.1 has no properties
 * @param id identifier of the packet, if the quality of service is not 0
 */
export function encodePublish(version: Version, message: Message, id: number): Uint8Array {
  const { topic, payload, qos, retain, properties } = message;
  return encodePacket(PacketType.publish, qos << 1 | Number(retain), [
    text(topic),
    ...qos === 0 ? [] : [uint16(id)],
    ...version === 5 ? [encodeProperties(properties)] : [],
    payload,
  ]);
}

/**
 * Encodes the answer to a PUBLISH or a PUBREL.
 *
 * @param version of the connection
 * @param type `puback`, `pubrec` or `pubcomp` of {@linkcode PacketType}
 * @param id identifier of the packet that it answers
 * @param reason one of {@linkcode Reason}. Version 3.1.1 has no place for it
 * @param reasonString the same, for a person
 */
export function encodeAcknowledgement(
  version: Version,
  type: number,
  id: number,
  reason: number = Reason.success,
  reasonString?: string,
): Uint8Array {
  const details = version === 4 || reason === Reason.success
    ? []
    : [Uint8Array.of(reason), encodeProperties({ reasonString })];
  return encodePacket(type, 0, [uint16(id), ...details]);
}

/**
 * Encodes the answer to a SUBSCRIBE or an UNSUBSCRIBE.
 *
 * @param version of the connection
 * @param type `suback` or `unsuback` of {@linkcode PacketType}
 * @param id identifier of the packet that it answers
 * @param reasons for each filter: the quality of service, or one of {@linkcode Reason}
 */
export function encodeReasons(version: Version, type: number, id: number, reasons: readonly number[]): Uint8Array {
  if (version === 5) return encodePacket(type, 0, [uint16(id), encodeProperties({}), Uint8Array.from(reasons)]);
  const codes = type === PacketType.unsuback ? [] : reasons.map((reason) => Math.min(reason, Reason.unspecifiedError));
  return encodePacket(type, 0, [uint16(id), Uint8Array.from(codes)]);
}

/** Encodes the answer to a PINGREQ. */
export function encodePingresp(): Uint8Array {
  return encodePacket(PacketType.pingresp, 0, []);
}

/**
 * Encodes what a server of version 5 sends before it closes a connection.
 *
 * @param reason one of {@linkcode Reason}
 * @param reasonString the same, for a person
 */
export function encodeDisconnect(reason: number, reasonString: string): Uint8Array {
  return encodePacket(PacketType.disconnect, 0, [Uint8Array.of(reason), encodeProperties({ reasonString })]);
}

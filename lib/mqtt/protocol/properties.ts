/**
 * The properties in packets of MQTT 5, as one table.
 *
 * @see https://docs.oasis-open.org/mqtt/mqtt/v5.0/os/mqtt-v5.0-os.html#_Toc3901027
 * @module
 */
import { concatenated } from "../../internal/bytes.ts";
import { binary, FieldReader, text, uint16, uint32, variableInteger } from "./fields.ts";
import { MqttError, Reason } from "./reason.ts";

/** The types of properties. */
interface Types {
  readonly byte: number;
  readonly uint16: number;
  readonly uint32: number;
  readonly variableInteger: number;
  readonly text: string;
  readonly binary: Uint8Array;
}

/** Number and type of each property that a packet can have once, by its name in the standard. */
const PROPERTIES = {
  payloadFormatIndicator: [0x01, "byte"],
  messageExpiryInterval: [0x02, "uint32"],
  contentType: [0x03, "text"],
  responseTopic: [0x08, "text"],
  correlationData: [0x09, "binary"],
  subscriptionIdentifier: [0x0b, "variableInteger"],
  sessionExpiryInterval: [0x11, "uint32"],
  assignedClientIdentifier: [0x12, "text"],
  serverKeepAlive: [0x13, "uint16"],
  authenticationMethod: [0x15, "text"],
  authenticationData: [0x16, "binary"],
  requestProblemInformation: [0x17, "byte"],
  willDelayInterval: [0x18, "uint32"],
  requestResponseInformation: [0x19, "byte"],
  responseInformation: [0x1a, "text"],
  serverReference: [0x1c, "text"],
  reasonString: [0x1f, "text"],
  receiveMaximum: [0x21, "uint16"],
  topicAliasMaximum: [0x22, "uint16"],
  topicAlias: [0x23, "uint16"],
  maximumQoS: [0x24, "byte"],
  retainAvailable: [0x25, "byte"],
  maximumPacketSize: [0x27, "uint32"],
  wildcardSubscriptionAvailable: [0x28, "byte"],
  subscriptionIdentifierAvailable: [0x29, "byte"],
  sharedSubscriptionAvailable: [0x2a, "byte"],
} as const satisfies Readonly<Record<string, readonly [number, keyof Types]>>;

/** Maximum bytes of the properties of a packet. */
const MAX_BYTES = 64 * 1024;

/**
 * Maximum number of user properties of a packet. To parse 64 KB of them would take 20 ms, and a client can send them
 * before it has logged in.
 */
const MAX_USER_PROPERTIES = 1000;

/** The only property that a packet can have several times: a pair of texts. */
const USER_PROPERTY = 0x26;

type Name = keyof typeof PROPERTIES;

/** The properties of one packet. */
export type Properties =
  & { readonly [Property in Name]?: Types[typeof PROPERTIES[Property][1]] }
  & { readonly userProperties?: readonly (readonly [name: string, value: string])[] };

const NAMES: ReadonlyMap<number, Name> = new Map(
  // `Object.entries` returns the names as plain strings.
  Object.entries(PROPERTIES).map(([name, [number]]) => [number, name as Name]),
);

const ENCODERS: { readonly [Type in keyof Types]: (value: Types[Type]) => Uint8Array } = {
  byte: (value) => Uint8Array.of(value),
  uint16,
  uint32,
  variableInteger,
  text,
  binary,
};

/**
 * Reads the properties of a packet.
 *
 * @param packet a packet whose next field is their length. They are consumed
 * @throws {MqttError} If there are too many, or one of them is unknown, incomplete, or there twice.
 */
export function readProperties(packet: FieldReader): Properties {
  const length = packet.variableInteger();
  if (length > MAX_BYTES) {
    throw new MqttError(Reason.packetTooLarge, `a packet has ${length} bytes of properties, and may have ${MAX_BYTES}`);
  }
  const fields = new FieldReader(packet.bytes(length));
  const properties: Record<string, unknown> = {};
  const userProperties: [string, string][] = [];
  while (fields.left > 0) {
    const number = fields.variableInteger();
    if (number === USER_PROPERTY) {
      if (userProperties.length === MAX_USER_PROPERTIES) {
        throw new MqttError(Reason.packetTooLarge, `a packet has more than ${MAX_USER_PROPERTIES} user properties`);
      }
      userProperties.push([fields.text(), fields.text()]);
      continue;
    }
    const name = NAMES.get(number);
    if (name === undefined) throw new MqttError(Reason.malformedPacket, `the property ${number} is unknown`);
    if (name in properties) throw new MqttError(Reason.protocolError, `the property ${name} is there twice`);
    properties[name] = fields[PROPERTIES[name][1]]();
  }
  return userProperties.length === 0 ? properties : { ...properties, userProperties };
}

/** Encodes the properties of a packet, with their length. */
export function encodeProperties({ userProperties = [], ...others }: Properties): Uint8Array {
  const parts: Uint8Array[] = [];
  for (const [name, value] of Object.entries(others)) {
    if (value === undefined) continue;
    const [number, type] = PROPERTIES[name as Name];
    // The table gives each name the type of its value.
    const encode = ENCODERS[type] as (value: unknown) => Uint8Array;
    parts.push(Uint8Array.of(number), encode(value));
  }
  for (const [name, value] of userProperties) parts.push(Uint8Array.of(USER_PROPERTY), text(name), text(value));
  const bytes = concatenated(parts);
  return concatenated([variableInteger(bytes.length), bytes]);
}

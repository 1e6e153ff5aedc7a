/**
 * Messages of MQTT as events, and events as messages. The flags and properties of a message are headers of its event.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { REPLY_TO } from "../../core/bus/request.ts";
import type { SessionName } from "../../core/bus/session_store.ts";
import type { EventHeaders, RawEvent } from "../../core/event/event.ts";
import { findExpiry, isHeaders, PUBLISHED_BY, RETAIN_HEADER, TTL_HEADER } from "../../core/event/headers.ts";
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { type Mqtt, packUserProperties, unpackUserProperties, type UserProperty } from "./codec.ts";
import { toBusTopic, toMqttTopicName } from "./topic.ts";

/** A message of a client: a PUBLISH, or its will. */
export type Message = Pick<Mqtt.IPublishPacket, "topic" | "payload" | "properties"> & {
  readonly qos?: Mqtt.QoS;
  readonly retain?: boolean;
};

/** The headers that stand for the fields of a message. MQTT clients do not receive them as user properties. */
const Header = {
  retain: RETAIN_HEADER,
  /** `0` or `2`. An event without it has the quality of service 1, as have all that did not come from MQTT. */
  qos: "mqtt-qos",
  /** The publishing client, as `ID` or `USER/ID` and percent-encoded, if it does not want its own messages. */
  client: "mqtt-client",
  ttl: TTL_HEADER,
  /** `0`, if the message is only for the subscribers that are connected. */
  expiry: "mqtt-expiry",
  /** `utf-8`, if the publisher says that the payload is text. */
  payloadFormat: "mqtt-payload-format",
  /** The user properties as a JSON list of pairs, if headers cannot stand for all of them exactly. */
  userProperties: "mqtt-user-properties",
  contentType: "content-type",
  responseTopic: REPLY_TO,
  /** The correlation data, in base64. The answer to a request must repeat it. */
  correlationData: "correlation-data",
} as const;

const FIELD_HEADERS: ReadonlySet<string> = new Set(Object.values(Header));

/** The names that a user property does not get as a header of its own. NATS refuses the last two kinds. */
const RESERVED_NAME_PATTERN = /^(?:mqtt|nats|ollie)-/;

/** Maximum value of the Message Expiry Interval, in seconds. */
const MAX_EXPIRY_SECONDS = 2 ** 32 - 1;

/**
 * The time to live of a message with an expiry of 0, in milliseconds. A bus delivers no event whose time to live is 0,
 * and this one must be synced to a disk and reach the subscribers of other servers first.
 */
const ZERO_EXPIRY_TTL_MS = 5000;

/**
 * Returns the headers for the properties of a message.
 *
 * @throws {MqttError} If the response topic is not a topic name.
 */
export function propertiesToHeaders({ properties = {} }: Message): EventHeaders {
  const { contentType, responseTopic, correlationData, messageExpiryInterval: expiry } = properties;
  return {
    ...userPropertiesToHeaders(unpackUserProperties(properties.userProperties)),
    ...toOptionalHeader(Header.contentType, contentType),
    ...toOptionalHeader(Header.responseTopic, responseTopic === undefined ? undefined : toBusTopic(responseTopic)),
    ...toOptionalHeader(Header.correlationData, correlationData?.toString("base64")),
    ...toOptionalHeader(Header.payloadFormat, properties.payloadFormatIndicator ? "utf-8" : undefined),
    ...toOptionalHeader(Header.ttl, expiry === undefined ? undefined : `${expiry * 1000 || ZERO_EXPIRY_TTL_MS}`),
    ...toOptionalHeader(Header.expiry, expiry === 0 ? "0" : undefined),
  };
}

/**
 * Converts user properties. A header has one value and a name in lower case, but MQTT subscribers must receive the
 * properties unchanged.
 */
function userPropertiesToHeaders(properties: readonly UserProperty[]): EventHeaders {
  if (properties.length === 0) return {};
  const allowed = properties.filter(isAllowed);
  const headers = Object.fromEntries(
    Map.groupBy(allowed, ([name]) => name.toLowerCase()).entries()
      .map(([name, group]) => [name, group.map(([, value]) => value).join(", ")] as const)
      .filter(([name, value]) =>
        !FIELD_HEADERS.has(name) && !RESERVED_NAME_PATTERN.test(name) && isHeaders({ [name]: value })
      ),
  );
  const json = JSON.stringify(allowed);
  // This also compares the order. An object lists names such as `20` first.
  if (json === JSON.stringify(listOtherHeaders(headers))) return headers;
  // DEL is the only character that JSON allows and a header does not.
  return { ...headers, [Header.userProperties]: json.replaceAll("\x7f", "\\u007f") };
}

/** Whether a publisher may set a user property. Only a server names the publisher. */
function isAllowed([name]: UserProperty): boolean {
  return name.toLowerCase() !== PUBLISHED_BY;
}

/** Returns the headers that do not stand for a field of a message. */
function listOtherHeaders(headers: EventHeaders): UserProperty[] {
  return Object.entries(headers).filter(([name]) => !FIELD_HEADERS.has(name));
}

/** Returns the user properties of an event: those of its MQTT publisher, and its other headers. */
function toUserProperties(headers: EventHeaders): Mqtt.UserProperties | undefined {
  const original = parseUserProperties(headers[Header.userProperties]).filter(isAllowed);
  const names = new Set(original.map(([name]) => name.toLowerCase()));
  const properties = [...original, ...listOtherHeaders(headers).filter(([name]) => !names.has(name))];
  return properties.length === 0 ? undefined : packUserProperties(properties);
}

/**
 * Parses user properties. Leaves out those that MQTT cannot carry, since any publisher can write the header.
 *
 * @param json a list of pairs. A stored event may instead have an object, with a list for a repeated name
 */
function parseUserProperties(json = "[]"): UserProperty[] {
  const isText = (value: unknown): value is string => typeof value === "string" && !value.includes("\0");
  try {
    const parsed: unknown[][] | Record<string, unknown> = JSON.parse(json);
    return (Array.isArray(parsed) ? parsed : Object.entries(parsed)).flatMap(([name, values]) =>
      isText(name) ? [values].flat().filter(isText).map((value) => [name, value] as const) : []
    );
  } catch {
    return [];
  }
}

/**
 * Returns the headers for the flags of a message.
 *
 * @param publisher the session of its publisher, if {@linkcode isPublishedBy} must recognize the event
 */
export function flagsToHeaders({ qos = 0, retain }: Message, publisher: SessionName | undefined): EventHeaders {
  return {
    ...toOptionalHeader(Header.retain, retain ? "true" : undefined),
    ...toOptionalHeader(Header.qos, qos === 1 ? undefined : `${qos}`),
    ...toOptionalHeader(Header.client, publisher && formatPublisher(publisher)),
  };
}

function formatPublisher({ user, client }: SessionName): string {
  return `${user && `${encodeURIComponent(user)}/`}${encodeURIComponent(client)}`;
}

function toOptionalHeader(name: string, value: string | undefined): EventHeaders {
  return value === undefined ? {} : { [name]: value };
}

/** Whether a client has published an event while it had a subscription with the option No Local. */
export function isPublishedBy({ headers }: RawEvent, session: SessionName): boolean {
  const publisher = headers?.[Header.client];
  return publisher !== undefined && publisher === formatPublisher(session);
}

/** Returns the quality of service of an event for a subscription: that of its publisher, up to a maximum. */
export function getDeliveryQos({ headers }: RawEvent, max: Mqtt.QoS): Mqtt.QoS {
  const published = headers?.[Header.qos];
  if (max === 0 || published === "0") return 0;
  return published === "2" ? max : 1;
}

/** Whether an event has an expiry of 0. It is neither kept for an absent client, nor sent as a retained message. */
export function hasZeroExpiry({ headers }: RawEvent): boolean {
  return headers?.[Header.expiry] === "0";
}

/** Returns the seconds until an event expires: 0 if it has expired, and `undefined` if it never does. */
function getSecondsUntilExpiry(event: RawEvent): number | undefined {
  if (hasZeroExpiry(event)) return 0;
  const expires = findExpiry(event);
  if (expires === undefined) return undefined;
  return Math.min(Math.max(Math.ceil((expires - Date.now()) / 1000), 0), MAX_EXPIRY_SECONDS);
}

/**
 * Returns the message that an event becomes, without its flags and its payload.
 *
 * @returns `undefined` if the topic of the event is invalid
 */
export function toMqttMessage(event: RawEvent): Pick<Message, "topic" | "properties"> | undefined {
  const topic = toMqttTopicName(event.topic);
  return topic === undefined ? undefined : { topic, properties: toMqttProperties(event) };
}

function toMqttProperties(event: RawEvent): Message["properties"] {
  const { headers } = event;
  if (headers === undefined) return undefined;
  const { [Header.responseTopic]: replyTo, [Header.correlationData]: correlation } = headers;
  return {
    payloadFormatIndicator: headers[Header.payloadFormat] === "utf-8" ? true : undefined,
    messageExpiryInterval: getSecondsUntilExpiry(event),
    contentType: headers[Header.contentType],
    responseTopic: replyTo === undefined ? undefined : toMqttTopicName(replyTo),
    correlationData: correlation === undefined ? undefined : decodeCorrelationData(correlation),
    userProperties: toUserProperties(headers),
  };
}

/** Decodes correlation data. Returns `undefined` if another program has written a header that is not base64. */
function decodeCorrelationData(text: string): Buffer | undefined {
  return tryOrUndefined(() => Buffer.from(Uint8Array.fromBase64(text)));
}

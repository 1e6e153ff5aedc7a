/**
 * Messages of MQTT as events, and events as messages. Version 5 has properties for the headers of an event.
 *
 * @module
 */
import type { BusEvent, EventHeaders } from "../../bus/event/event.ts";
import { REPLY_TO } from "../../bus/request.ts";
import type { Message } from "./packet.ts";
import type { Properties } from "./properties.ts";
import { nameOfTopic, topicOfName } from "./topic.ts";

/** The header with the correlation data of a request, in base64. The answer must repeat it. */
const CORRELATION_DATA = "correlation-data";

/** The header that is the property Content Type in MQTT. */
const CONTENT_TYPE = "content-type";

/**
 * Returns the headers of the event that a message becomes.
 *
 * @param properties of the message
 * @throws {MqttError} If the response topic is not a topic name.
 */
export function headersOf(properties: Properties): EventHeaders | undefined {
  const { contentType, responseTopic, correlationData, userProperties = [] } = properties;
  const headers = {
    ...Object.fromEntries(userProperties),
    ...contentType === undefined ? {} : { [CONTENT_TYPE]: contentType },
    ...responseTopic === undefined ? {} : { [REPLY_TO]: topicOfName(responseTopic) },
    ...correlationData === undefined ? {} : { [CORRELATION_DATA]: correlationData.toBase64() },
  };
  return Object.keys(headers).length === 0 ? undefined : headers;
}

/**
 * Returns the message that an event becomes.
 *
 * @param event any event
 * @param qos the quality of service
 * @param retain whether the event is stored, and the last of its topic
 * @returns `undefined` if the topic of the event has no name in MQTT
 */
export function messageOfEvent(event: BusEvent, qos: number, retain: boolean): Message | undefined {
  const topic = nameOfTopic(event.topic);
  return topic === undefined
    ? undefined
    : { topic, payload: event.payload, qos, retain, properties: propertiesOf(event.headers) };
}

function propertiesOf(headers: EventHeaders | undefined): Properties {
  if (headers === undefined) return {};
  const { [CONTENT_TYPE]: contentType, [REPLY_TO]: replyTo, [CORRELATION_DATA]: correlation, ...others } = headers;
  return {
    contentType,
    responseTopic: replyTo === undefined ? undefined : nameOfTopic(replyTo),
    correlationData: correlation === undefined ? undefined : bytesOf(correlation),
    userProperties: Object.entries(others),
  };
}

/** Decodes correlation data. Returns `undefined` if another program has written a header that is not base64. */
function bytesOf(text: string): Uint8Array | undefined {
  try {
    return Uint8Array.fromBase64(text);
  } catch {
    return undefined;
  }
}

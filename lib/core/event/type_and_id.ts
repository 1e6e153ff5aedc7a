/**
 * Converts between a topic and the `type` and `id` by which applications name an event.
 *
 * The id is the end of the topic's last segment, and belongs to the application: it may be any text. If a topic cannot
 * hold it as it is, the topic has it in percent-encoding.
 *
 * | type | id | topic |
 * | --- | --- | --- |
 * | `color` | | `color` |
 * | `message.sent` | `conv-123` | `message.sent:conv-123` |
 * | `user` | `alice@example.com` | `user:alice@example%2Ecom` |
 * | `room` | `Living Room` | `room:Living%20Room` |
 * | `key` | `*` | `key:%2A` |
 *
 * Each id has one topic, and each topic one id. So an event keeps both through any number of buses.
 *
 * @module
 */
import { tryOrUndefined } from "../../platform/runtime/errors.ts";
import { MAX_TOPIC_BYTES, percentEncode, TopicError } from "./topic.ts";

/** The name of an event in an application. */
export interface TypeAndId {
  /** The kind of the event, such as `message.sent`. */
  readonly type: string;
  /** The subject of the event, such as a user; empty if there is none. */
  readonly id: string;
}

/** Matches an id that would begin another segment, break a rule of topics, or make a filter. */
// deno-lint-ignore no-control-regex
const UNSAFE_ID_PATTERN = /[.\s\0-\x1f\x7f-\x9f]|(?:^|:)\*$/;
// deno-lint-ignore no-control-regex
const ESCAPED_CHARACTERS = /[.\s\0-\x1f\x7f-\x9f*%]/g;

/** Length beyond which no topic can hold an id. Decoding layer after layer of a longer one could take seconds. */
const MAX_DECODABLE_ID_LENGTH = 255;

/** Length beyond which an id is refused before it is encoded. Encoding a million dots would stall a server. */
const MAX_ENCODABLE_ID_LENGTH = 1000;

/**
 * Returns the topic of a type and an id. It does not check the rules of topics.
 *
 * @param name the type, and the id
 * @throws {TopicError} If the type ends with an id of its own, so that {@linkcode topicToTypeAndId} would find another
 * one; or if the id has over 1,000 characters.
 *
 * @example
 * ```ts
 * import { typeAndIdToTopic } from "./type_and_id.ts";
 * import assert from "node:assert/strict";
 *
 * assert.equal(typeAndIdToTopic({ type: "color", id: "" }), "color");
 * assert.equal(typeAndIdToTopic({ type: "room", id: "Living Room" }), "room:Living%20Room");
 * ```
 */
export function typeAndIdToTopic({ type, id }: TypeAndId): string {
  if (id === "") return type;
  if (topicToTypeAndId(type).id !== "") {
    throw new TopicError(`the type ${JSON.stringify(type)} ends with an id already, so it cannot have another`);
  }
  if (id.length > MAX_ENCODABLE_ID_LENGTH) {
    throw new TopicError(`the id has ${id.length} characters: a topic must be at most ${MAX_TOPIC_BYTES} bytes long`);
  }
  return `${type}:${needsEncoding(id) ? id.replace(ESCAPED_CHARACTERS, percentEncode) : id}`;
}

/** Returns the type and the id of a topic: the inverse of {@linkcode typeAndIdToTopic}. */
export function topicToTypeAndId(topic: string): TypeAndId {
  const colon = topic.indexOf(":", topic.lastIndexOf(".") + 1);
  if (colon <= 0 || colon === topic.length - 1) return { type: topic, id: "" };
  const encodedId = topic.slice(colon + 1);
  return { type: topic.slice(0, colon), id: decodeId(encodedId) ?? encodedId };
}

/**
 * Returns the topic of a type and an id that are joined by a colon, as applications write them. The id begins after the
 * first colon. A type that has a colon before a dot needs one more at its end: `session:7.state:`.
 *
 * @param eventName `type:id`; `type:` or `type` if the id is empty
 *
 * @example
 * ```ts
 * import { eventNameToTopic } from "./type_and_id.ts";
 * import assert from "node:assert/strict";
 *
 * assert.equal(eventNameToTopic("user:alice@example.com"), "user:alice@example%2Ecom");
 * assert.equal(eventNameToTopic("color:"), "color");
 * ```
 */
export function eventNameToTopic(eventName: string): string {
  const colon = eventName.indexOf(":");
  if (colon <= 0) return eventName;
  const type = eventName.slice(0, -1);
  if (eventName.endsWith(":") && topicToTypeAndId(type).id === "") return type;
  return typeAndIdToTopic({ type: eventName.slice(0, colon), id: eventName.slice(colon + 1) });
}

/** An id that looks like the encoding of another id is encoded, too. */
function needsEncoding(id: string): boolean {
  return UNSAFE_ID_PATTERN.test(id) || decodeId(id) !== undefined;
}

/** Returns the id that {@linkcode typeAndIdToTopic} encodes as a text; `undefined` if there is none. */
function decodeId(text: string): string | undefined {
  if (!text.includes("%") || text.length > MAX_DECODABLE_ID_LENGTH) return undefined;
  const id = tryOrUndefined(() => decodeURIComponent(text));
  return id?.replace(ESCAPED_CHARACTERS, percentEncode) === text && needsEncoding(id) ? id : undefined;
}

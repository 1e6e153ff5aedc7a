/**
 * Checks topics, and encodes them for file names.
 *
 * @module
 */
import { tryDecodeUtf8 } from "../../platform/encoding/bytes.ts";

/** A topic was refused. The message names the topic and the rule that it breaks. */
export class TopicError extends Error {
  /** `"TopicError"`. */
  override name = "TopicError";
  /** The kind of failure, as in a `BusError`. */
  readonly code = "invalid";
  /** Whether a retry can help. */
  readonly retryable = false;
}

/** Maximum length of a topic, in bytes of a file name. The name also has a time, and a `/` or `%` takes three bytes. */
export const MAX_TOPIC_BYTES = 200;

/** Topics that start with these characters are reserved for control messages. */
export const RESERVED_PREFIX = "__";

/**
 * Matches nearly every topic. Only the prefix and the length of such a topic need a check. In a file name, such a topic
 * needs no encoding. The expressions below avoid `\p{Cc}`, which costs a tenth of a millisecond. That matters to a
 * process that publishes one event.
 */
const SIMPLE_TOPIC_PATTERN = /^[\w:-]+(?:\.[\w:-]+)*$/;
// deno-lint-ignore no-control-regex
const CONTROL_CHARACTER = /[\0-\x1f\x7f-\x9f]/;
// deno-lint-ignore no-control-regex
const UNSAFE_IN_FILE_NAME = /[/%\0-\x1f\x7f-\x9f]/g;
// deno-lint-ignore no-control-regex
const SPACE_OR_CONTROL = /[\s\0-\x1f\x7f-\x9f]/g;
/** Matches a topic with a segment that is a wildcard in a filter. */
const WILDCARD_SEGMENT = /(?:^|\.)(?:\*|>|[^.]*:\*)(?:\.|$)/;

const utf8 = new TextEncoder();

/**
 * Checks a topic.
 *
 * A topic is made of segments joined by `.`. No segment is empty, and none holds a space or a control character. No
 * segment is `*` or `>` or ends with `:*`: such a topic would be a filter, and a subscription to it would match other
 * topics. The whole is at most {@linkcode MAX_TOPIC_BYTES} bytes long, and does not start with
 * {@linkcode RESERVED_PREFIX}.
 *
 * @throws {TopicError} If it breaks a rule, which the message names.
 * @throws {TypeError} If it is not a string, as can happen in JavaScript.
 *
 * @example
 * ```ts
 * import { TopicError } from "@ollie/ollie";
 * import { checkTopic } from "@ollie/ollie/backend";
 * import assert from "node:assert/strict";
 *
 * checkTopic("session.abc123.state");
 * checkTopic("message.sent:conv-123");
 * assert.throws(() => checkTopic("session..state"), TopicError);
 * assert.throws(() => checkTopic("session.*"), TopicError);
 * ```
 */
export function checkTopic(topic: string): void {
  if (typeof topic !== "string") throw new TypeError(`cannot publish: the topic is a ${typeof topic}; pass a string`);
  const violation = findViolation(topic);
  if (violation !== undefined) throw new TopicError(`the topic ${quoteTopic(topic)} ${violation}`);
}

function findViolation(topic: string): string | undefined {
  if (topic === "") return "is empty: it needs at least one segment, such as color";
  if (topic.startsWith(RESERVED_PREFIX)) {
    return `starts with "${RESERVED_PREFIX}", which is reserved for control: it must start with something else`;
  }
  // Check the length first: on a text of 6 MB, the regular expressions below overflow the stack.
  if (topic.length > 10 * MAX_TOPIC_BYTES) {
    return `has ${topic.length} characters: it must be at most ${MAX_TOPIC_BYTES} bytes long as a file name`;
  }
  if (SIMPLE_TOPIC_PATTERN.test(topic) && topic.length <= MAX_TOPIC_BYTES) return undefined;
  if (topic.split(".").includes("")) {
    return "has an empty segment: it must not start or end with a dot, or have two in a row" +
      (topic.includes(":") ? "; in an id, write a dot as %2E" : "");
  }
  if (WILDCARD_SEGMENT.test(topic)) {
    return "is a filter, not a topic: no segment may be * or >, or end with :*";
  }
  if (/:[^.]*\s/.test(topic)) return "holds white space: in an id, write a space as %20";
  if (/\s/.test(topic)) return "holds white space: its words can be joined by a dot, a dash or an underscore";
  if (CONTROL_CHARACTER.test(topic)) return "holds a control character: it must be made of printable characters";
  if (!topic.isWellFormed()) return "holds half of a surrogate pair: it must be well-formed Unicode";
  const bytes = utf8.encode(encodeTopic(topic)).length;
  if (bytes > MAX_TOPIC_BYTES) {
    return `is ${bytes} bytes long as a file name: it must be at most ${MAX_TOPIC_BYTES}`;
  }
}

/** Formats a topic for an error message: in quotes, escaped, and shortened if it is long. */
function quoteTopic(topic: string): string {
  return JSON.stringify(topic.length > 60 ? `${topic.slice(0, 57)}...` : topic);
}

/**
 * Encodes a topic for a file name. Characters that a name cannot have (`/`, `%`, NUL, control characters) become `%XX`.
 *
 * @returns the topic, with `%` and two hexadecimal digits for each byte of such characters
 */
export function encodeTopic(topic: string): string {
  return SIMPLE_TOPIC_PATTERN.test(topic) ? topic : topic.replace(UNSAFE_IN_FILE_NAME, percentEncode);
}

/**
 * Converts the topic of a file in a directory to one for other buses and interfaces: one word that is not empty or
 * reserved. White space and control characters become `%XX`, as does the first character of a reserved topic. A topic
 * that keeps the rules is unchanged.
 */
export function sanitizeTopic(topic: string): string {
  if (topic === "") return "%";
  const word = topic.replace(SPACE_OR_CONTROL, percentEncode);
  return word.startsWith(RESERVED_PREFIX) ? `${percentEncode(word[0])}${word.slice(1)}` : word;
}

/**
 * Decodes the result of {@linkcode encodeTopic}.
 *
 * @param name the part of a file name with the topic
 * @returns the topic; `name` itself if it does not decode, since a script may have written an unescaped `%`
 */
export function decodeTopic(name: string): string {
  if (!name.includes("%")) return name;
  const bytes: number[] = [];
  for (const [part, hex] of name.matchAll(/%([0-9a-f]{2})|%|[^%]+/gi)) {
    if (part === "%") return name;
    if (hex !== undefined) bytes.push(parseInt(hex, 16));
    else bytes.push(...utf8.encode(part));
  }
  return tryDecodeUtf8(new Uint8Array(bytes)) ?? name;
}

/** Encodes a character as `%XX`, once for each byte of its UTF-8. */
export function percentEncode(character: string): string {
  return Array.from(utf8.encode(character), (byte) => `%${byte.toString(16).toUpperCase().padStart(2, "0")}`).join("");
}

/** Matches a topic or a filter for one client alone, `direct:NAME`. Its group is the name. */
export const DIRECT_TOPIC = /^direct:([^.]+)/;

/** Begins the topics of answers. A publisher must not be able to make a worker publish under any other. */
export const REPLY_PREFIX = "reply.";

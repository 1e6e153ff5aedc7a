/**
 * Payloads as messages of Redis channels, in the form of GraphQL Yoga's event target: the message is JSON.
 *
 * @see https://the-guild.dev/graphql/yoga-server/docs/features/subscriptions
 * @module
 */
import { type EventHeaders, jsonToPayload, readPayload } from "../../../core/event/event.ts";
import { MAX_PAYLOAD_BYTES } from "../../../core/event/limits.ts";

/**
 * Returns a payload as JSON: itself if it is read as JSON, and other text as a string.
 *
 * @returns `undefined` if it is not text
 */
export function encodeChannelMessage(payload: Uint8Array, headers?: EventHeaders): string | undefined {
  const parsed = readPayload(payload, headers);
  return parsed === undefined || parsed.json !== undefined ? parsed?.text : JSON.stringify(parsed.text);
}

const QUOTE = 34;
const WHITESPACE_BYTES: readonly (number | undefined)[] = Array.from(" \t\r\n", (space) => space.charCodeAt(0));

/** Maximum length of a string with the longest payload: JSON can take six bytes for one. */
const MAX_STRING_BYTES = 6 * MAX_PAYLOAD_BYTES + 2;

/** Returns the payload of an event for a message. A string becomes its text, and everything else stays as it is. */
export function decodeChannelMessage(message: Uint8Array): Uint8Array {
  // Another program may send 512 MB. Parsing any other value would take a minute, and is not needed.
  let start = 0;
  while (WHITESPACE_BYTES.includes(message[start])) start++;
  if (message[start] !== QUOTE || message.length > MAX_STRING_BYTES) return message;
  const value = readPayload(message)?.json?.value;
  return typeof value === "string" ? new TextEncoder().encode(jsonToPayload(value)) : message;
}

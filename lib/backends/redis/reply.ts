/**
 * The replies of a Redis server.
 *
 * @module
 */

/** A reply. A simple string is text, a bulk string is bytes, and a map is an array of alternating names and values. */
export type Reply = string | number | null | Uint8Array | readonly Reply[];

const decoder = new TextDecoder();

/** Returns a reply that is a text; an empty text for any other. */
export function replyToText(reply: Reply | undefined): string {
  if (typeof reply === "string") return reply;
  return reply instanceof Uint8Array ? decoder.decode(reply) : "";
}

/** Returns the items of a reply that is an array; none for any other. */
export function replyToArray(reply: Reply | undefined): readonly Reply[] {
  return Array.isArray(reply) ? reply : [];
}

/** Returns the bytes of a reply as a plain `Uint8Array`. The library's `Buffer` has methods that behave differently. */
export function toUint8Array({ buffer, byteOffset, length }: Uint8Array): Uint8Array {
  return new Uint8Array(buffer, byteOffset, length);
}

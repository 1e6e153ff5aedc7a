/**
 * An event as text: its topic, a space and its payload.
 *
 * @module
 */
import { concatBytes } from "../../platform/encoding/bytes.ts";
import { type RawEvent, toUtf8Payload } from "./event.ts";
import { sanitizeTopic } from "./topic.ts";

const NEWLINE = 10;
const BACKSLASH = 92;
const utf8 = new TextEncoder();

/** The byte that ends each event in a text: a newline, or a NUL character. */
export type Terminator = "line" | "nul";

/** The bytes at which a reader would split an event, each with the letter of its escape. Python splits at `\r`, too. */
const ESCAPES: Readonly<Record<Terminator, readonly (readonly [byte: number, letter: string])[]>> = {
  line: [[NEWLINE, "n"], [13, "r"]],
  nul: [[0, "0"]],
};

/**
 * Formats an event as `topic payload`. The topic is one word, and {@linkcode escapeTerminators} keeps the payload
 * together.
 *
 * @param terminator the terminator that the caller appends
 * @returns the text, without a terminator
 */
export function formatEventText(event: RawEvent, terminator: Terminator = "line"): Uint8Array {
  const content = escapeTerminators(formatPayloadText(event), terminator);
  return concatBytes([utf8.encode(`${sanitizeTopic(event.topic)} `), content]);
}

/** Returns a payload as a part of a text in UTF-8. It drops a newline at the end, such as the one that `echo` adds. */
export function formatPayloadText({ payload, headers }: RawEvent): Uint8Array {
  const bytes = toUtf8Payload(payload, headers);
  return bytes.at(-1) === NEWLINE ? bytes.subarray(0, -1) : bytes;
}

/**
 * Writes line breaks as `\n` and `\r`, or NUL characters as `\0`. Otherwise, a payload could pass for a further event,
 * of a topic that its publisher may not use. Backslashes stay, so only JSON distinguishes an escape from the same two
 * bytes.
 *
 * @returns the same array if it needs no escape
 */
export function escapeTerminators(bytes: Uint8Array, terminator: Terminator): Uint8Array {
  return ESCAPES[terminator].reduce((text, [byte, letter]) => escapeByte(text, byte, letter.charCodeAt(0)), bytes);
}

function escapeByte(bytes: Uint8Array, byte: number, letter: number): Uint8Array {
  if (!bytes.includes(byte)) return bytes;
  // A payload may be 10 MiB of newlines. Loops by index take a tenth of the time of others.
  let count = 0;
  for (let index = 0; index < bytes.length; index++) if (bytes[index] === byte) count++;
  const escaped = new Uint8Array(bytes.length + count);
  for (let index = 0, size = 0; index < bytes.length; index++) {
    if (bytes[index] === byte) escaped[size++] = BACKSLASH;
    escaped[size++] = bytes[index] === byte ? letter : bytes[index];
  }
  return escaped;
}

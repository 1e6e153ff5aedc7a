/**
 * Makes text from other users safe for a terminal. Control characters could move its cursor, change its title or type
 * commands for the user, and bidirectional ones could show text in another order. Also quotes text for a shell.
 *
 * @module
 */

/** Control characters except tab and newline, and characters that set the direction of text. */
// deno-lint-ignore no-control-regex
const UNSAFE_CHARACTERS = /[\0-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;

const lossyUtf8 = new TextDecoder("utf-8", { ignoreBOM: true });
const utf8 = new TextEncoder();

/**
 * Escapes the characters that a terminal obeys, such as `\x1b` and `\u202e`. Tabs and newlines stay.
 *
 * @example
 * ```ts
 * import { toPrintable } from "./printable.ts";
 * import assert from "node:assert/strict";
 *
 * assert.equal(toPrintable("\x1b[31mred"), "\\x1b[31mred");
 * ```
 */
export function toPrintable(text: string): string {
  return text.replace(UNSAFE_CHARACTERS, escapeCharacter);
}

/**
 * Escapes tabs and line breaks, so that a text stays in its line, or in its cell of a table. Another user can put them
 * into the id of an event.
 */
export function toSingleLine(text: string): string {
  return text.replace(/[\t\n\r]/g, escapeCharacter);
}

/**
 * Escapes bytes as {@linkcode toPrintable} escapes text. Bytes that are not UTF-8 become U+FFFD. Otherwise, a terminal
 * could join them into an unsafe character.
 */
export function toPrintableBytes(bytes: Uint8Array): Uint8Array {
  return utf8.encode(toPrintable(lossyUtf8.decode(bytes)));
}

/**
 * Returns a streaming form of {@linkcode toPrintableBytes}. A character may be split between chunks.
 *
 * @returns a function that makes a chunk printable. A split character comes with the chunk in which it ends
 */
export function createChunkEscaper(): (chunk: Uint8Array) => Uint8Array {
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  return (chunk) => utf8.encode(toPrintable(decoder.decode(chunk, { stream: true })));
}

function escapeCharacter(character: string): string {
  const code = character.charCodeAt(0).toString(16);
  return code.length > 2 ? `\\u${code.padStart(4, "0")}` : `\\x${code.padStart(2, "0")}`;
}

/** Returns a text as one word of a shell, for a command line that an error suggests. */
export function quoteShellWord(text: string): string {
  return /^[\w%+,./:=@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/**
 * An event as text: its topic, a space and its payload.
 *
 * @module
 */
import { concatenated } from "../../internal/bytes.ts";
import type { BusEvent } from "./event.ts";
import { wordOfTopic } from "./topic.ts";

const NEWLINE = 10;
const BACKSLASH = 92;
const LETTER_N = 110;
const utf8 = new TextEncoder();

/**
 * Formats an event as `topic payload`. The topic is one word. A newline at the end of the payload is dropped; other
 * newlines stay, so the text may have several lines.
 *
 * @param event any event
 * @returns the text, without a newline of its own
 */
export function textOf(event: BusEvent): Uint8Array {
  const topic = utf8.encode(`${wordOfTopic(event.topic)} `);
  const payload = event.payload.at(-1) === NEWLINE ? event.payload.subarray(0, -1) : event.payload;
  return concatenated([topic, payload]);
}

/**
 * Formats an event as {@linkcode textOf} does, but on one line: `\n` replaces a newline inside the payload. The
 * payload may have held a backslash and an n, too. Only JSON distinguishes the two.
 *
 * @param event any event
 * @returns the line, without a newline of its own
 */
export function textLineOf(event: BusEvent): Uint8Array {
  const text = textOf(event);
  if (!text.includes(NEWLINE)) return text;
  // A payload may be 10 MiB of newlines. Loops by index take a tenth of the time of others.
  let newlines = 0;
  for (let at = 0; at < text.length; at++) if (text[at] === NEWLINE) newlines++;
  const line = new Uint8Array(text.length + newlines);
  for (let at = 0, size = 0; at < text.length; at++) {
    if (text[at] === NEWLINE) line[size++] = BACKSLASH;
    line[size++] = text[at] === NEWLINE ? LETTER_N : text[at];
  }
  return line;
}

/**
 * A payload as text: on one line for the tail, and in full. The page shows it as it is on the bus, digit for digit.
 *
 * @module
 */
import { strictTextOf } from "../../../encoding/bytes.ts";
import { exactJson, JsonText, parseJson } from "../../../encoding/json.ts";
import { parseEnvelope, payloadOf } from "../../protocol/envelope.ts";

/** Usual maximum of characters of a payload on its line. */
const LINE_CHARACTERS = 300;
/**
 * Maximum characters of JSON that is shown with spaces on its line. With spaces, deeply nested JSON would grow to many
 * times its size.
 */
const SPACED_CHARACTERS = 4000;
/** Maximum characters of a payload in full. */
const FULL_CHARACTERS = 100_000;

/** A payload, read from an envelope. */
interface ReadPayload {
  /** The payload as text; `undefined` if it is not UTF-8. */
  readonly text?: string;
  /** Its bytes, where the envelope has them. */
  readonly bytes?: Uint8Array;
  /** Its JSON value, or a `JsonText`; `undefined` if it is not JSON. */
  readonly value?: unknown;
}

/** A payload as the page shows it in full. */
export interface FullPayload {
  /** Its JSON value; `undefined` if it is not JSON. */
  readonly value?: unknown;
  /** The text to show, shortened if it is long. */
  readonly shown: string;
  /** All of the text. */
  readonly whole: string;
  readonly kind: "binary" | "text" | "JSON";
  /** Length in bytes. */
  readonly size: number;
}

/**
 * Formats a payload on one line, as far as it fits.
 *
 * @param line the event's envelope
 * @param characters maximum length
 */
export function payloadLine(line: string, characters = LINE_CHARACTERS): string {
  const { text, bytes, value } = read(line);
  if (text === undefined) return `binary, ${bytes?.length} bytes`;
  const isPlain = value === undefined || typeof value === "string" || text.length > SPACED_CHARACTERS;
  return onOneLine(isPlain ? text : JSON.stringify(numbersIn(value), null, 1).replace(/\n\s*/g, " "), characters);
}

/**
 * Formats a payload in full: bytes as a dump, anything else as it is.
 *
 * @param line the event's envelope
 */
export function payloadInFull(line: string): FullPayload {
  const { text, bytes, value } = read(line);
  if (text === undefined) {
    const dump = hexDump(bytes ?? new Uint8Array());
    return { shown: cut(dump), whole: dump, kind: "binary", size: bytes?.length ?? 0 };
  }
  const size = bytes?.length ?? new TextEncoder().encode(text).length;
  return { value: numbersIn(value), shown: cut(text), whole: text, kind: value === undefined ? "text" : "JSON", size };
}

function read(line: string): ReadPayload {
  const envelope = parseEnvelope(line);
  const payload = payloadOf(envelope);
  if (typeof payload === "string") {
    // If it is the same string as in the envelope, the payload is text that is not JSON.
    return payload === envelope.payload ? { text: payload } : { text: payload, value: envelope.payload };
  }
  const text = strictTextOf(payload);
  if (text === undefined) return { text, bytes: payload };
  try {
    return { text, bytes: payload, value: exactJson(text) };
  } catch {
    // It is not JSON, or is nested too deeply.
    return { text, bytes: payload };
  }
}

/** Returns a value whose numbers `JSON.stringify` writes as they are in a payload. */
function numbersIn(value: unknown): unknown {
  return value instanceof JsonText ? parseJson(value.text) : value;
}

function onOneLine(text: string, characters: number): string {
  const start = text.length > characters ? `${text.slice(0, characters)}…` : text;
  // deno-lint-ignore no-control-regex
  return start.replace(/\n$/, "").replace(/\r?\n/g, "↵").replace(/[\0-\x1f\x7f-\x9f\u2028\u2029]/g, " ");
}

function cut(text: string): string {
  if (text.length <= FULL_CHARACTERS) return text;
  return `${text.slice(0, FULL_CHARACTERS)}\n… cut here: ${text.length - FULL_CHARACTERS} more characters`;
}

/** Formats bytes as `hexdump -C` does. */
function hexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < bytes.length && at < FULL_CHARACTERS / 4; at += 16) {
    const row = [...bytes.subarray(at, at + 16)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const text = row.map((byte) => byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : ".").join("");
    lines.push(`${at.toString(16).padStart(8, "0")}  ${hex.padEnd(47)}  ${text}`);
  }
  return lines.join("\n");
}

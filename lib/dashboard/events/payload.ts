/**
 * A payload as text: on one line for the tail, and in full. The page shows it as it is on the bus, digit for digit.
 *
 * @module
 */
import { readPayload } from "../../core/event/event.ts";
import { JsonText, keepJsonText, parseJson } from "../../platform/encoding/json.ts";
import { decodeEnvelopePayload, decodeJsonEscapes, parseEnvelope } from "../../protocols/hub/envelope.ts";

/** Default for the maximum length of a one-line preview. */
const MAX_PREVIEW_CHARACTERS = 300;
/**
 * Maximum length of JSON that a preview formats with spaces. With spaces, deeply nested JSON would grow to many
 * times its size.
 */
const MAX_SPACED_JSON_CHARACTERS = 4000;
/** Maximum characters of a payload in full. */
const MAX_DISPLAY_CHARACTERS = 100_000;
/** Maximum characters of an envelope that is parsed to look for a number. */
const MAX_NUMBER_ENVELOPE_CHARACTERS = 4000;

/** A payload, read from an envelope. */
interface DecodedPayload {
  /** The payload as text; `undefined` if it is binary. */
  readonly text?: string;
  /** The payload's bytes, if the envelope holds it as bytes. */
  readonly bytes?: Uint8Array;
  /** The payload's JSON value, or a `JsonText`; `undefined` if it is not JSON. */
  readonly value?: unknown;
}

/** A payload as the page shows it in full. */
export interface FullPayload {
  /** The payload's JSON value; `undefined` if it is not JSON. */
  readonly value?: unknown;
  /** The text to show, shortened if it is long. */
  readonly displayText: string;
  /** All of the text. */
  readonly fullText: string;
  readonly kind: "binary" | "text" | "JSON";
  /** Length in bytes. */
  readonly size: number;
}

/**
 * Formats a payload on one line, as far as it fits.
 *
 * @param line the event's envelope
 */
export function formatPayloadPreview(line: string, maxLength = MAX_PREVIEW_CHARACTERS): string {
  const { text, bytes, value } = decodeLine(line);
  if (text === undefined) return `binary, ${bytes?.length} bytes`;
  if (value === undefined) return toSingleLine(text, maxLength);
  const isPlain = typeof value === "string" || text.length > MAX_SPACED_JSON_CHARACTERS;
  return toSingleLine(
    isPlain
      ? decodeJsonEscapes(text.slice(0, MAX_SPACED_JSON_CHARACTERS))
      : JSON.stringify(preserveNumbers(value), null, 1).replace(/\n\s*/g, " "),
    maxLength,
  );
}

/**
 * Formats a payload in full: bytes as a dump, anything else as it is.
 *
 * @param line the event's envelope
 */
export function formatFullPayload(line: string): FullPayload {
  const { text, bytes, value } = decodeLine(line);
  if (text === undefined) {
    const dump = formatHexDump(bytes ?? new Uint8Array());
    return { displayText: truncate(dump), fullText: dump, kind: "binary", size: bytes?.length ?? 0 };
  }
  const size = bytes?.length ?? new TextEncoder().encode(text).length;
  return {
    value: preserveNumbers(value),
    displayText: truncate(text),
    fullText: text,
    kind: value === undefined ? "text" : "JSON",
    size,
  };
}

/**
 * Returns the value of a payload that is a decimal number of up to 15 digits before its point. A longer number is
 * probably an id, and the ticks of an axis could not be counted exactly.
 *
 * @param line the event's envelope
 */
export function parseNumericPayload(line: string): number | undefined {
  const text = line.length > MAX_NUMBER_ENVELOPE_CHARACTERS ? "" : decodeLine(line).text?.trim() ?? "";
  return /^[-+.\de]+$/i.test(text) && Math.abs(Number(text)) < 1e15 ? Number(text) : undefined;
}

function decodeLine(line: string): DecodedPayload {
  const envelope = parseEnvelope(line);
  const payload = decodeEnvelopePayload(envelope);
  if (typeof payload === "string") {
    // If it is the same string as in the envelope, the payload is text that is not JSON.
    return payload === envelope.payload ? { text: payload } : { text: payload, value: envelope.payload };
  }
  const { text, json } = readPayload(payload, envelope.headers) ?? {};
  return { text, bytes: payload, value: keepJsonText(json?.value, () => text) };
}

/** Returns a value whose numbers `JSON.stringify` writes as they are in a payload. */
function preserveNumbers(value: unknown): unknown {
  return value instanceof JsonText ? parseJson(value.text) : value;
}

/** Shortens a text, and replaces its newlines and other control characters. */
export function toSingleLine(text: string, maxLength = MAX_PREVIEW_CHARACTERS): string {
  const start = text.length > maxLength ? `${text.slice(0, maxLength)}…` : text;
  // deno-lint-ignore no-control-regex
  return start.replace(/\n$/, "").replace(/\r?\n/g, "↵").replace(/[\0-\x1f\x7f-\x9f\u2028\u2029]/g, " ");
}

function truncate(text: string): string {
  if (text.length <= MAX_DISPLAY_CHARACTERS) return text;
  const omitted = text.length - MAX_DISPLAY_CHARACTERS;
  return `${text.slice(0, MAX_DISPLAY_CHARACTERS)}\n… cut here: ${omitted} more characters`;
}

/** Formats bytes as `hexdump -C` does. */
function formatHexDump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let offset = 0; offset < bytes.length && offset < MAX_DISPLAY_CHARACTERS / 4; offset += 16) {
    const row = [...bytes.subarray(offset, offset + 16)];
    const hex = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const text = row.map((byte) => byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : ".").join("");
    lines.push(`${offset.toString(16).padStart(8, "0")}  ${hex.padEnd(47)}  ${text}`);
  }
  return lines.join("\n");
}
